//! `hold add`, `hold ls` and `hold release`.

use strongroom_model::failure::Failure;
use strongroom_operations::govern::retention::holds::{self, HoldChange, HoldLine, NewHold};

use super::confirm::confirm;
use crate::app::App;
use crate::args::retention::{HoldAdd, HoldLs, HoldRelease, HoldVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

pub(super) fn run(verb: &HoldVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        HoldVerb::Add(options) => add(options, &app.at(&options.asked.cluster)),
        HoldVerb::Ls(options) => ls(options, &app.at(&options.cluster)),
        HoldVerb::Release(options) => release(options, &app.at(&options.confirmed.asked.cluster)),
    }?;
    Ok(Exit::Done)
}

fn subject(hold: &HoldLine) -> String {
    format!("{} of {} ({} now)", hold.covers, hold.source, text::plural(hold.snapshots, "snapshot", "snapshots"))
}

fn add(options: &HoldAdd, app: &App) -> Result<(), Failure> {
    let HoldAdd { target, reason, from, until, asked } = options;
    let mut change = HoldChange::add(app, &NewHold { target, from: from.as_deref(), until: until.as_deref(), reason })?;
    if asked.plan {
        app.output.result(format!("Would hold {}.", subject(&change.hold)));
    } else {
        change.apply(app)?;
        app.output.result(format!("Hold {} covers {}.", change.hold.hold, subject(&change.hold)));
    }
    app.output.document(Schema::HoldChange, &change);
    Ok(())
}

fn release(options: &HoldRelease, app: &App) -> Result<(), Failure> {
    let mut change = HoldChange::release(app, &options.hold, &options.reason)?;
    let hold = format!("hold {} on {}", change.hold.hold, subject(&change.hold));
    if options.confirmed.asked.plan {
        app.output.result(format!("Would release {hold}."));
    } else {
        if !options.confirmed.yes {
            confirm(&format!("Release {hold}?"), &format!("this would release {hold}"), "nothing was released")?;
        }
        change.apply(app)?;
        app.output.result(format!("Released {hold}."));
    }
    app.output.document(Schema::HoldChange, &change);
    Ok(())
}

fn ls(options: &HoldLs, app: &App) -> Result<(), Failure> {
    let all = holds::list(app, options.source.as_deref())?;
    let mut table = Table::new(&["hold", "source", "covers", "#snapshots", "added", "reason"]);
    for it in &all {
        let added = it.added.split('T').next().unwrap_or_default();
        table.row([&it.hold, &it.source, &it.covers, &text::count(it.snapshots), added, &it.reason]);
    }
    if all.is_empty() {
        app.output.say("There are no holds.");
    } else {
        app.output.table(&table);
    }
    app.output.documents(Schema::Hold, &all);
    Ok(())
}
