//! `snapshots`: lists snapshots. Needs a key only to filter by tags that the coordinator does not know.

use strongroom_model::failure::Failure;
use strongroom_operations::read::list;

use crate::app::App;
use crate::args::Snapshots;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

/// Lists the snapshots of all sources or of one.
pub(super) fn run(options: &Snapshots, app: &App) -> Result<Exit, Failure> {
    let app = app.reading(&options.stored);
    let listed = list::tagged(&app, options.source.as_deref(), &options.tags)?;
    let has_copies = app.has_scheduler() && options.stored.own.from_agent.is_none();
    let mut columns = vec!["snapshot", "source", "taken", "#records", "#classes", "#stored", "state"];
    columns.extend(has_copies.then_some("places"));
    columns.push("comparison");
    let has_tags = listed.iter().any(|it| !it.tags.is_empty());
    columns.extend(has_tags.then_some("tags"));
    let mut table = Table::new(&columns);
    for (it, taken) in listed.iter().zip(list::distinct_times(&listed)) {
        let state = match (it.complete, has_copies, it.protected) {
            _ if it.damaged => "damaged",
            _ if has_copies && it.places.is_empty() && it.unreachable_places.is_empty() => "no copy",
            (false, _, _) => "INCOMPLETE",
            _ if it.unconfirmed => "unconfirmed",
            (true, false, _) => "complete",
            (true, true, true) => "protected",
            (true, true, false) => "durable",
        };
        let cells = [
            text::short(it.snapshot),
            it.former_name.as_ref().map_or_else(|| it.source.clone(), |name| format!("{name} (removed)")),
            taken,
            text::count(it.records),
            text::count(it.classes),
            text::size(it.bytes_stored),
            if it.imported { format!("{state}, imported") } else { state.to_owned() },
        ];
        let places =
            it.places.iter().cloned().chain(it.unreachable_places.iter().map(|name| format!("{name} (unreachable)")));
        let places = places.chain(it.damaged_places.iter().map(|name| format!("{name} (damaged)")));
        let places = has_copies.then(|| places.collect::<Vec<_>>().join(", "));
        let tags = has_tags.then(|| if it.are_tags_known { it.tags.join(", ") } else { "(unknown)".to_owned() });
        table.row(cells.into_iter().chain(places).chain([it.comparison.text().to_owned()]).chain(tags));
    }
    if table.is_empty() && !options.tags.is_empty() {
        app.output.say(format!("No snapshot is tagged {}.", text::shown(&options.tags.join(" and "))));
    } else if table.is_empty() {
        app.output.say("No snapshots yet. Take one: strongroom backup NAME");
    } else {
        app.output.table(&table);
    }
    app.output.documents(Schema::Snapshot, &listed);
    Ok(Exit::Done)
}
