//! `restore` of a whole snapshot. Replacing a database needs confirmation or `--yes`.

use strongroom_model::failure::Failure;
use strongroom_operations::reader::SelectedSnapshot;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::full::{self, FullPlan, FullRequest, FullRestore};

use super::hooks::{self, DueHook};
use super::report;
use crate::app::App;
use crate::args::Restore;
use crate::commands::recovery;
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::{Output, text, values};

/// Restores an open snapshot.
pub(crate) fn into_target(options: &Restore, app: &App, selected: SelectedSnapshot) -> Result<Exit, Failure> {
    let restore = prepare(options, app, selected, options.target())?;
    let plan = restore.plan();
    let mut freeze = options.freeze.then(|| Freeze::prepare(app, &[&plan.source])).transpose()?;
    show_plan(&app.output, plan);
    if options.plan {
        app.output.document(Schema::RestorePlan, plan);
        return Ok(Exit::Done);
    }
    if options.over && !options.yes {
        super::confirm(&format!("Replace the contents of {}?", plan.target), "the restore would replace a database")?;
    }
    restore.request_approval()?;
    freeze.as_mut().map(Freeze::start).transpose()?;
    let mut due = Vec::new();
    let exit = execute(&app.output, restore, &mut due)?;
    Ok(exit.and(hooks::finish(app, freeze, &due)?))
}

/// Plans the restore into one target.
pub(super) fn prepare<'a>(
    options: &'a Restore,
    app: &'a App,
    selected: SelectedSnapshot,
    target: &'a str,
) -> Result<FullRestore<'a>, Failure> {
    let request = FullRequest {
        to: super::destination(options, target),
        replace: options.over,
        loaders: options.loaders,
        options: options.choices.options(),
        masking: options.masking.request(),
        ignores_app_version: options.choices.ignore_app_version,
    };
    FullRestore::prepare(app, selected, request)
}

/// Runs a restore, prints its result, and adds its hook to `due`.
pub(super) fn execute(output: &Output, restore: FullRestore<'_>, due: &mut Vec<DueHook>) -> Result<Exit, Failure> {
    let (target, snapshot) = (restore.plan().target.clone(), restore.plan().snapshot);
    let (restored, hook) = restore.run_with_hook()?;
    report::show(output, &target, snapshot, &restored, hook.is_some());
    due.extend(hook.map(|hook| (hook, restored.recovery)));
    let Some(failure) = full::failure(&target, &restored.outcome) else { return Ok(Exit::Done) };
    output.found(&failure);
    Ok(Exit::Found(failure.code()))
}

pub(super) fn show_plan(output: &Output, plan: &FullPlan) {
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
    if let Some(same) = plan.application.as_ref().filter(|it| it.differences.is_empty()) {
        output.say(format!("The target has the same versions of {} as the snapshot.", same.product));
    }
    values::show_findings(output, &plan.findings, true);
    recovery::show_needs(output, &plan.recovery);
}
