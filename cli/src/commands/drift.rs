//! `drift`: the differences between a source and its newest snapshot.

use strongroom_backup::capture::drift::DriftTotals;
use strongroom_model::failure::Failure;
use strongroom_operations::sources::drift::{DriftReport, drift};

use super::diff::show_definitions;
use crate::app::App;
use crate::args::Drift;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Compares a source with its newest snapshot.
pub(super) fn run(options: &Drift, app: &App) -> Result<Exit, Failure> {
    let mut drifted = drift(&app.through(&options.access), &options.source, options.readers)?;
    drifted.duration_ms = crate::stopwatch::elapsed_ms();
    show(&app.output, &drifted);
    app.output.document(Schema::Drift, &drifted);
    Ok(Exit::Done)
}

fn show(output: &Output, drifted: &DriftReport) {
    let (source, snapshot) = (&drifted.source, text::short(drifted.snapshot));
    match (drifted.equal, drifted.definitions_changed) {
        (true, Some(_)) => output.result(format!("{source} equals its newest snapshot, {snapshot}.")),
        (true, None) => output.result(format!("No record of {source} differs from its newest snapshot, {snapshot}.")),
        (false, _) => output.say(format!("{source} differs from its newest snapshot, {snapshot}:")),
    }
    if drifted.totals.classes > 0 {
        show_classes(output, drifted);
    }
    match drifted.definitions_changed {
        None => output.result("Definitions were not compared: upgrade the source's agent."),
        Some(count @ 1..) if drifted.definitions.is_empty() => {
            output.result(format!("{}.", text::plural(count, "definition differs", "definitions differ")));
        }
        Some(_) => show_definitions(output, &drifted.definitions, false),
    }
}

fn show_classes(output: &Output, drifted: &DriftReport) {
    let mut table = Table::new(&["class", "#added", "#removed", "#changed", "schema"]);
    let number = |number: Option<u64>| number.map_or_else(|| "?".to_owned(), text::count);
    for class in &drifted.classes {
        let schema = if class.schema_changed { "changed" } else { "" };
        table.row([
            class.class.clone(),
            number(class.added),
            number(class.removed),
            number(class.changed),
            schema.to_owned(),
        ]);
    }
    if table.is_empty() {
        let DriftTotals { classes, added, removed, changed } = drifted.totals;
        let classes = text::plural(classes, "class", "classes");
        table.row([classes, number(added), number(removed), number(changed), "?".to_owned()]);
    }
    output.table(&table);
}
