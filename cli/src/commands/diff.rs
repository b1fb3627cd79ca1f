//! `diff`: what differs between two snapshots.

use strongroom_backup::snapshot::definitions::DefinitionChange;
use strongroom_model::failure::Failure;
use strongroom_operations::read::diff::{
    ClassCounts, DiffRequest, Differences, EntityDifference, FieldCount, diff, selectors,
};
use strongroom_operations::read::secret_columns;

use crate::app::App;
use crate::args::diff::Diff;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::values::{named, show_findings, shown_value};
use crate::render::{Output, text};

/// The entities that are listed without `--records`.
const ENTITIES_SHOWN: usize = 50;

/// The same for the fields of one class.
const FIELDS_SHOWN: usize = 12;

/// The characters of a definition that are shown without `--records`.
const DETAIL_CHARS_SHOWN: usize = 140;

/// Compares two snapshots.
pub(super) fn run(options: &Diff, app: &App) -> Result<Exit, Failure> {
    let Diff { before, after, class, filter, records, show_secrets, stored } = options;
    let (before, after) = selectors(before, after.as_deref())?;
    let [before, after] = [before, &after].map(|it| app.reading(stored).snapshot(it));
    let before = before.as_str();
    let request = DiffRequest { before, after: &after, class: None, records: *records };
    let mut differences = diff(&app.reading(stored), &request, &filter.request(class))?;
    differences.duration_ms = text::fine_ms(crate::stopwatch::elapsed());
    super::point::note(&app.output, differences.before_point.as_ref());
    super::point::note(&app.output, differences.after_point.as_ref());
    if *show_secrets {
        let classes: Vec<String> = differences.classes.iter().map(|it| it.class.clone()).collect();
        // The two snapshots may be of different sources.
        for selector in [before, &after] {
            secret_columns::reveal(&app.reading(stored), selector, classes.clone())?;
        }
    }
    show(&app.output, &differences, *show_secrets);
    if app.output.is_json() && !show_secrets {
        let records = differences.records.iter_mut().flatten().flat_map(|record| {
            let mut key = record.key.as_mut();
            record.before.iter_mut().chain(&mut record.after).map(move |fields| (key.take(), fields))
        });
        secret_columns::conceal(&app.reading(stored), records);
    }
    app.output.document(Schema::Diff, &differences);
    Ok(Exit::Done)
}

fn show(output: &Output, differences: &Differences, reveal: bool) {
    if differences.equal {
        output.result("The snapshots are equal.");
        return;
    }
    let is_complete = differences.records.is_some();
    if differences.classes.is_empty() {
        output.result(if differences.filtered {
            "No differing record matches the filters."
        } else if differences.not_compared.is_empty() {
            "No records differ."
        } else {
            "No records differ in the classes that were compared."
        });
    } else {
        show_classes(output, &differences.classes);
        show_fields(output, &differences.fields, if is_complete { usize::MAX } else { FIELDS_SHOWN });
    }
    let entities = differences.entities.as_deref().unwrap_or_default();
    show_entities(output, entities, if is_complete { usize::MAX } else { ENTITIES_SHOWN });
    show_definitions(output, &differences.definitions, is_complete);
    show_findings(output, &differences.findings, true);
    let blobs = differences.other_blobs();
    if !blobs.is_empty() && !differences.filtered {
        let parts = if output.verbose > 0 { format!(": {}", blobs.join(", ")) } else { String::new() };
        output.say(format!("Definitions, settings or counters outside the records differ too{parts}."));
    }
    for record in differences.records.iter().flatten() {
        let key = record.key.as_deref().unwrap_or("(no key)");
        let key = record.before.iter().chain(&record.after).fold(key, |key, it| it.shown_key(key, reveal));
        output.result(format!(
            "{} {}",
            record.change,
            named(&format!("{}:{key}", record.class), record.name.as_deref())
        ));
        if let (Some(before), Some(after)) = (&record.before, &record.after) {
            for (name, before, after) in before.shown_differences(after, reveal) {
                let name = text::shown(name);
                output.result(format!("    {name}: {} → {}", shown_value(&before), shown_value(&after)));
            }
        }
    }
}

fn show_fields(output: &Output, fields: &[FieldCount], limit: usize) {
    let (mut table, mut more) = (Table::new(&["class", "field", "#changed"]), 0);
    for class in fields.chunk_by(|a, b| a.class == b.class) {
        for it in class.iter().take(limit) {
            table.row([it.class.clone(), it.field.clone(), text::count(it.changed)]);
        }
        more += class.len().saturating_sub(limit) as u64;
    }
    if !table.is_empty() {
        output.say("");
        output.table(&table);
    }
    if more > 0 {
        output.say(format!("… and {} more; --records lists all.", text::count(more)));
    }
}

/// Lists definitions. Long ones are cut off unless `is_complete`.
pub(super) fn show_definitions(output: &Output, definitions: &[DefinitionChange], is_complete: bool) {
    let mut table = Table::new(&["change", "definition", "detail"]);
    for it in definitions {
        let mut detail = it.detail();
        if let Some((end, _)) = detail.char_indices().nth(DETAIL_CHARS_SHOWN).filter(|_| !is_complete) {
            detail.replace_range(end.., "…");
        }
        table.row([it.change.word(), &it.object, &detail]);
    }
    if !table.is_empty() {
        output.say("");
        output.table(&table);
    }
}

fn show_entities(output: &Output, entities: &[EntityDifference], limit: usize) {
    if entities.is_empty() {
        return;
    }
    let mut table = Table::new(&["change", "entity", "name", "parts"]);
    for it in entities.iter().take(limit) {
        let parts = it.parts.iter().map(String::as_str).collect::<Vec<_>>().join(", ");
        table.row([it.change, &it.entity, &it.name, if it.change == "changed" { &parts } else { "" }]);
    }
    output.say("");
    output.table(&table);
    if entities.len() > limit {
        output.say(format!("… and {} more; --records lists all.", text::count((entities.len() - limit) as u64)));
    }
}

fn show_classes(output: &Output, classes: &[ClassCounts]) {
    let mut table = Table::new(&["class", "#added", "#removed", "#changed", "schema"]);
    for class in classes {
        table.row([
            class.class.clone(),
            text::count(class.added),
            text::count(class.removed),
            text::count(class.changed),
            if class.schema_changed { "changed".to_owned() } else { String::new() },
        ]);
    }
    output.table(&table);
}
