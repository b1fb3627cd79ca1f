//! `diff`: what differs between two snapshots of one source. Reads what differs, and not the rest.

use strongroom_model::failure::Failure;
use strongroom_operations::diff::{ClassCounts, DiffRequest, Differences, EntityDifference, diff};

use crate::app::App;
use crate::args::Diff;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::values::{named, shown_value};
use crate::render::{Output, text};

/// The entities that are listed without `--records`.
const ENTITIES_SHOWN: usize = 50;

/// Compares two snapshots.
pub(super) fn run(options: &Diff, app: &App) -> Result<Exit, Failure> {
    let Diff { before, after, class, records, stored } = options;
    let differences =
        diff(&app.reading(stored), &DiffRequest { before, after, class: class.as_deref(), records: *records })?;
    show(&app.output, &differences);
    app.output.document(Schema::Diff, &differences);
    Ok(Exit::Done)
}

fn show(output: &Output, differences: &Differences) {
    if differences.equal {
        output.result("The snapshots are equal.");
        return;
    }
    if differences.classes.is_empty() {
        output.result("No records differ.");
    } else {
        show_classes(output, &differences.classes);
    }
    let entities = differences.entities.as_deref().unwrap_or_default();
    show_entities(output, entities, if differences.records.is_some() { usize::MAX } else { ENTITIES_SHOWN });
    if !differences.not_compared.is_empty() {
        let classes = differences.not_compared.join(", ");
        output.say(format!(
            "Not compared (excluded from one snapshot, or its schema differs): {}",
            text::shown(&classes)
        ));
    }
    if !differences.blobs.is_empty() {
        output.say(format!("Other differences: {}", differences.blobs.join(", ")));
    }
    for record in differences.records.iter().flatten() {
        let key = record.key.as_deref().unwrap_or("(no key)");
        output.result(format!(
            "{} {}",
            record.change,
            named(&format!("{}:{key}", record.class), record.name.as_deref())
        ));
        if let (Some(before), Some(after)) = (&record.before, &record.after) {
            for (name, before, after) in before.differences(after) {
                let name = text::shown(name);
                output.result(format!("    {name}: {} → {}", shown_value(&before), shown_value(&after)));
            }
        }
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
