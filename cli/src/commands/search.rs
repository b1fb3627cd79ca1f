//! `search`: records by name, and deleted records by any text.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::write_login;
use strongroom_operations::read::search::{Deletion, SearchDocument, SearchRequest, search, search_with_deleted};

use crate::app::App;
use crate::args::Search;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::text;

/// Searches a snapshot.
pub(super) fn run(options: &Search, app: &App) -> Result<Exit, Failure> {
    let Search { snapshot, text, deleted, class, limit, stored } = options;
    let app = &app.reading(stored);
    let selector = &app.snapshot(snapshot);
    let request = SearchRequest { snapshot: selector, text, class: class.as_deref(), deleted: *deleted, limit: *limit };
    let is_both = selector != snapshot && !deleted;
    let mut found = if is_both { search_with_deleted(app, &request) } else { search(app, &request) }?;
    found.duration_ms = text::fine_ms(crate::stopwatch::elapsed());
    app.output.document(Schema::Search, &found);
    if found.total > 0 {
        show(app, &found);
        return Ok(Exit::Done);
    }
    let (id, classes) = (text::short(found.snapshot), text::plural(found.classes, "class", "classes"));
    let (what, next) = if *deleted {
        (
            "no record that was deleted before",
            "If it was deleted after this snapshot, search without --deleted. If it has no text, give --class, and \
             its key or COLUMN=VALUE as the text.",
        )
    } else if found.classes == 0 {
        (
            "no record in",
            "No class has a name column. Look records up by any column: strongroom find SNAPSHOT CLASS:COLUMN=VALUE",
        )
    } else if is_both {
        ("no record in or before", "Try a shorter text, or give --class, and a key or COLUMN=VALUE as the text.")
    } else {
        ("no record in", "Try a shorter text, or add --deleted to search the records that earlier snapshots had.")
    };
    let what = format!("{what} snapshot {id} of {} matches {text:?}; {classes} searched", found.source);
    app.output.found(&Failure::new(Code::NotFound, what).advise(next));
    Ok(Exit::Found(Code::NotFound))
}

fn show(app: &App, found: &SearchDocument) {
    let output = &app.output;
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
        let parents = (!it.parents.is_empty()).then(|| format!("({})", it.parents.join(", ")));
        let name = name.into_iter().chain(parents).collect::<Vec<_>>().join(" ");
        let cells = [record, name, matched, snapshot, taken, state];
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
    if output.is_quiet() {
        return;
    }
    let target = found.target.as_deref().map_or_else(|| "URL".to_owned(), |name| write_login::target_words(app, name));
    if let Some(command) = best.command_with(&target) {
        output.say(format!("To restore the first: {command}"));
    }
}
