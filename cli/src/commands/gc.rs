//! `gc`: frees the space of snapshots that have left the trash.

use strongroom_model::failure::Failure;
use strongroom_model::text::rough;
use strongroom_operations::govern::retention::gc::{GcPlan, SourceGarbage};

use super::confirm::confirm;
use crate::app::App;
use crate::args::retention::Gc;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

pub(super) fn run(options: &Gc, app: &App) -> Result<Exit, Failure> {
    let (app, asked) = (&app.at(&options.confirmed.asked.cluster), &options.confirmed.asked);
    let (mut plan, output) =
        (GcPlan::new(app, options.source.as_deref(), options.trash_period.as_deref())?, &app.output);
    let period = rough(plan.trash_ms);
    if !asked.plan {
        if let Some(before) = plan.previous_trash_ms.filter(|before| *before > plan.trash_ms && !options.confirmed.yes)
        {
            let what = format!("shorten the trash period of all sources from {} to {period}", rough(before));
            confirm(&format!("Really {what}?"), &format!("this would {what}"), "nothing was changed")?;
        }
        plan.apply(app)?;
    }
    let mut table = Table::new(&["source", "#stored", "#freed now", "#after the trash", "#after the chain"]);
    for it in &plan.sources {
        let sizes = [it.stored_bytes, it.freed_bytes, it.in_trash_bytes, it.in_chain_bytes].map(text::size);
        table.row([it.source.clone()].into_iter().chain(sizes));
    }
    if !table.is_empty() && !output.is_quiet() {
        output.table(&table);
        output.say("");
    }
    for (source, note) in plan.sources.iter().flat_map(|it| notes(it).map(move |note| (&it.source, note))) {
        output.say(format!("{}: {note}.", text::shown(source)));
    }
    let freed = text::size(plan.sources.iter().map(|it| it.freed_bytes).sum());
    let copies = match plan.safety_copies {
        0 => String::new(),
        count => format!(", and {}", text::plural(count, "expired safety copy", "expired safety copies")),
    };
    output.result(match (asked.plan, plan.in_background) {
        (true, _) => format!("Would free {freed} in each depot{copies}, with a trash period of {period}."),
        (false, true) => format!("Each depot frees {freed} in the background{copies}. The trash period is {period}."),
        (false, false) => format!("Freed {freed}{copies}. The trash period is {period}."),
    });
    output.document(Schema::Gc, &plan);
    Ok(Exit::Done)
}

fn notes(source: &SourceGarbage) -> impl Iterator<Item = String> {
    let day = |time: &String| time.split('T').next().unwrap_or_default().to_owned();
    let until = source.recoverable_until.as_ref().map(|time| format!("until {} at the latest", day(time)));
    let until =
        until.unwrap_or_else(|| format!("indefinitely: {}", source.recoverable_indefinitely.unwrap_or_default()));
    let notes = [
        source.paused.as_ref().map(|why| format!("deletion is paused: {why}")),
        source.postponed.then(|| "some packs stay while a snapshot is being read".to_owned()),
        source
            .locked_until
            .as_ref()
            .map(|time| format!("a deletion delay or Object Lock keeps some packs until {}", day(time))),
        source.oldest_data.as_ref().map(|time| {
            format!(
                "the depots hold its records since {}; one that is deleted today can be recovered {until}",
                day(time)
            )
        }),
    ];
    notes.into_iter().flatten()
}
