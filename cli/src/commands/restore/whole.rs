//! `restore` of a whole snapshot. Replacing a database needs confirmation or `--yes`.

use strongroom_client::failure::Failure;
use strongroom_client::reader::SelectedSnapshot;
use strongroom_client::restore::full::{self, FullPlan, FullRequest, FullRestore};

use super::report;
use crate::app::App;
use crate::args::Restore;
use crate::commands::recovery;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::{Output, text, values};

/// Restores an open snapshot.
pub(in crate::commands) fn into_target(
    options: &Restore,
    app: &App,
    selected: SelectedSnapshot,
) -> Result<Exit, Failure> {
    let request = FullRequest {
        to: super::destination(options),
        replace: options.over,
        loaders: options.loaders,
        options: options.choices.options(),
    };
    let restore = FullRestore::prepare(app, selected, request)?;
    let plan = restore.plan();
    show_plan(&app.output, plan);
    if options.plan {
        app.output.document(Schema::RestorePlan, plan);
        return Ok(Exit::Done);
    }
    let (target, snapshot) = (plan.target.clone(), plan.snapshot);
    if options.over && !options.yes {
        super::confirm(&format!("Replace the contents of {target}?"), "the restore would replace a database")?;
    }
    let restored = restore.run()?;
    report::show(&app.output, &target, snapshot, &restored);
    let Some(failure) = full::failure(&target, &restored.outcome) else { return Ok(Exit::Done) };
    app.output.found(&failure);
    Ok(Exit::Found(failure.code()))
}

fn show_plan(output: &Output, plan: &FullPlan) {
    output.say(format!(
        "Restore snapshot {} of {}, taken {}, into {}: {} in {}.",
        text::short(plan.snapshot),
        plan.source,
        text::time(plan.taken),
        plan.target,
        text::plural(plan.records, "record", "records"),
        text::plural(plan.classes, "class", "classes"),
    ));
    if !plan.complete {
        output.warn(super::INCOMPLETE);
    }
    values::show_findings(output, &plan.findings, true);
    recovery::show_needs(output, &plan.recovery);
}
