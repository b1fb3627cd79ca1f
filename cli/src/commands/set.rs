//! `set`: recovery sets.

use strongroom_model::failure::Failure;
use strongroom_operations::sources::recovery_sets::{self, RecoverySet, SetChange, SetSnapshot};

use crate::app::App;
use crate::args::set::{SetLs, SetVerb};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Runs a subcommand.
pub(super) fn run(verb: &SetVerb, app: &App) -> Result<Exit, Failure> {
    match verb {
        SetVerb::Add(it) => {
            show_change(
                &app.output,
                &recovery_sets::add(&app.at(&it.asked.cluster), &it.name, &it.sources, it.asked.plan)?,
            );
        }
        SetVerb::Rm(it) => {
            show_change(&app.output, &recovery_sets::remove(&app.at(&it.asked.cluster), &it.name, it.asked.plan)?);
        }
        SetVerb::Ls(options) => ls(options, app)?,
    }
    Ok(Exit::Done)
}

fn show_change(output: &Output, change: &SetChange) {
    let (name, members) = (&change.set, change.after.join(", "));
    output.result(match (change.after.is_empty(), change.plan) {
        (true, true) => format!("Would remove the recovery set {name}."),
        (true, false) => format!("Removed the recovery set {name}. Its members keep their snapshots and schedules."),
        (false, true) => format!("The recovery set {name} would have the members {members}, restored in this order."),
        (false, false) => format!("The recovery set {name} has the members {members}, restored in this order."),
    });
    if !change.after.is_empty() && !change.plan {
        output.say(format!(
            "Whenever one of them is due, all are captured. To do that now: strongroom backup --set {name}"
        ));
    }
    output.document(Schema::SetChange, change);
}

fn ls(options: &SetLs, app: &App) -> Result<(), Failure> {
    let (app, output) = (&app.reading(&options.stored), &app.output);
    let Some(name) = &options.name else {
        let sets = recovery_sets::list(app)?;
        let mut table = Table::new(&["set", "members in restore order"]);
        for it in &sets {
            table.row([it.set.clone(), it.members.join(", ")]);
        }
        if sets.is_empty() {
            output.say("There are no recovery sets. Create one: strongroom set add NAME SOURCE SOURCE");
        } else {
            output.table(&table);
        }
        output.documents(Schema::Set, &sets);
        return Ok(());
    };
    let mut found: RecoverySet = recovery_sets::find(app, name)?;
    let snapshots = recovery_sets::snapshots(app, &found)?;
    let mut table = Table::new(&["snapshot", "taken", "state", "#window", "members"]);
    for it in &snapshots {
        let state = if it.complete { "complete".to_owned() } else { format!("lacks {}", it.lacking()) };
        let members = it.members.iter().filter_map(|it| Some(format!("{}@{}", it.source, text::short(it.snapshot?))));
        table.row([text::short(it.id), text::time(it.taken), state, window(it), members.collect::<Vec<_>>().join(" ")]);
    }
    if snapshots.is_empty() {
        output.say(format!("The recovery set {name} has no snapshots yet. Take one: strongroom backup --set {name}"));
    } else {
        output.table(&table);
    }
    found.snapshots = Some(snapshots);
    output.documents(Schema::Set, &[found]);
    Ok(())
}

/// The width of a snapshot's window.
pub(super) fn window(snapshot: &SetSnapshot) -> String {
    format!("{:.1} ms", snapshot.window_ms)
}
