//! `drift`: the differences between a source and its newest snapshot.

use strongroom_backup::drift::DriftTotals;
use strongroom_model::failure::Failure;
use strongroom_operations::drift::{DriftReport, drift};

use crate::app::App;
use crate::args::Drift;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::table::Table;
use crate::render::{Output, text};

/// Compares a source with its newest snapshot.
pub(super) fn run(options: &Drift, app: &App) -> Result<Exit, Failure> {
    let drifted = drift(&app.through(&options.access), &options.source, options.readers)?;
    show(&app.output, &drifted);
    app.output.document(Schema::Drift, &drifted);
    Ok(Exit::Done)
}

fn show(output: &Output, drifted: &DriftReport) {
    if drifted.equal {
        output.result(format!("{} equals its newest snapshot, {}.", drifted.source, text::short(drifted.snapshot)));
        return;
    }
    output.say(format!("{} differs from its newest snapshot, {}:", drifted.source, text::short(drifted.snapshot)));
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
