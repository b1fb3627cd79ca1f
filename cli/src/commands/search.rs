//! `search`: records by name.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::search::{Deletion, SearchDocument, SearchRequest, search};

use crate::app::App;
use crate::args::Search;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Searches a snapshot.
pub(super) fn run(options: &Search, app: &App) -> Result<Exit, Failure> {
    let Search { snapshot, text, deleted, class, limit, stored } = options;
    let request = SearchRequest { snapshot, text, class: class.as_deref(), deleted: *deleted, limit: *limit };
    let mut found = search(&app.reading(stored), &request)?;
    found.duration_ms = text::fine_ms(crate::stopwatch::elapsed());
    app.output.document(Schema::Search, &found);
    if found.total > 0 {
        show(&app.output, &found);
        return Ok(Exit::Done);
    }
    let (id, classes) = (text::short(found.snapshot), text::plural(found.classes, "class", "classes"));
    let (what, next) = if *deleted {
        (
            "no record that was deleted before",
            "If it was deleted after this snapshot, search without --deleted. If it has no name, give --class, and \
             its key or COLUMN=VALUE as the text.",
        )
    } else if found.classes == 0 {
        (
            "no record in",
            "No class has a name column. Look records up by any column: strongroom find SNAPSHOT CLASS:COLUMN=VALUE",
        )
    } else {
        ("no record in", "Try a shorter text, or add --deleted to search the records that earlier snapshots had.")
    };
    let what = format!("{what} snapshot {id} of {} matches {text:?}; {classes} searched", found.source);
    app.output.found(&Failure::new(Code::NotFound, what).advise(next));
    Ok(Exit::Found(Code::NotFound))
}

fn show(output: &Output, found: &SearchDocument) {
    let mut columns = vec!["record", "name", "match"];
    let has_deleted = found.matches.iter().any(|it| it.deletion.is_some());
    columns.extend(["last snapshot", "taken", "state"].into_iter().filter(|_| has_deleted));
    let mut table = Table::new(&columns);
    for it in &found.matches {
        let record = it.selector.clone().unwrap_or_else(|| format!("{}:(no key)", it.class));
        // An entity whose records share a name is selected by that name.
        let name = it.name.clone().filter(|name| *name != record).or_else(|| it.entity.clone());
        let name = if it.part_of.is_empty() { name } else { Some(format!("part of {}", it.part_of.join(", "))) };
        let matched = if name.as_ref() == Some(&it.value) || it.selector.as_ref() == Some(&it.value) {
            it.column.clone()
        } else {
            format!("{}={}", it.column, it.value)
        };
        let (snapshot, taken) = if it.active {
            (text::short(it.snapshot), text::time(it.taken))
        } else {
            ("none".to_owned(), String::new())
        };
        let state = it.deletion.map_or("active", Deletion::label).to_owned();
        let cells = [record, name.unwrap_or_default(), matched, snapshot, taken, state];
        table.row(cells.into_iter().take(columns.len()));
    }
    output.table(&table);
    let more = found.total.saturating_sub(found.matches.len() as u64);
    if more > 0 {
        output.say(format!("… and {} more; --limit 0 lists all.", text::count(more)));
    }
    let Some(best) = found.matches.first() else { return };
    if !best.active {
        output.say("The first is marked as deleted in every snapshot that has it. Undelete it in the application.");
    } else if best.deletion == Some(Deletion::RenamedOrKeyReused) {
        output.say("The first may only have been renamed. Check that before you restore it as a new record.");
    }
    if let Some(command) = best.restore_command(found.target.as_deref().unwrap_or("URL")) {
        output.say(format!("To restore the first: {command}"));
    }
}
