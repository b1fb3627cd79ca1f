//! `restore` of a whole snapshot. Replacing a database needs confirmation or `--yes`.

use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::full::{self, FullPlan, FullRequest, FullRestore, Restored};
use strongroom_operations::restore::full_undo::FullUndo;

use super::hooks::{self, DueHook};
use super::report::{self, Planned};
use crate::app::App;
use crate::args::Restore;
use crate::commands::{point, recovery};
use crate::exit::Exit;
use crate::render::json::Schema;
use crate::render::{Output, text, values};

/// Restores an open snapshot.
pub(crate) fn into_target(options: &Restore, app: &App, selected: SelectedSnapshot) -> Result<Exit, Failure> {
    let restore = FullRestore::prepare_tier(app, selected, request(options, options.target()), options.tier)?;
    let restore = if options.plan { restore.into_preview() } else { restore };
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
    let (planned, mut due) = (planned(plan), Vec::new());
    let (restored, hook) = restore.run_with_hook()?;
    let exit = conclude(&app.output, &planned, restored, hook, &mut due);
    Ok(exit.and(hooks::finish(app, freeze, &due)?))
}

/// The request for one target.
pub(super) fn request<'a>(options: &'a Restore, target: &'a str) -> FullRequest<'a> {
    FullRequest {
        to: super::destination(options, target),
        replace: options.over,
        loaders: options.loaders,
        options: options.choices.options(),
        masking: options.masking.request(),
        ignores_app_version: options.choices.ignore_app_version,
    }
}

/// What the result repeats of a plan.
pub(super) fn planned(plan: &FullPlan) -> Planned {
    Planned {
        target: plan.target.clone(),
        snapshot: plan.snapshot,
        point: plan.point.clone(),
        findings: plan.findings.clone(),
        remaining: plan.remaining.clone(),
    }
}

/// Undoes a full restore in place.
pub(super) fn undo(options: &Restore, app: &App, undo: &FullUndo<'_>) -> Result<Exit, Failure> {
    if options.on_conflict.is_some() {
        return Err(Failure::new(Code::Usage, "--on-conflict does not apply to the undo of a full restore")
            .advise("Leave it out. The undo overwrites later changes, after saving them in a new safety copy."));
    }
    let plan = undo.plan();
    let mut freeze = options.freeze.then(|| Freeze::prepare(app, &[&plan.source])).transpose()?;
    app.output.say(format!(
        "Undo the restore {} into {}: restore its safety copy of {}, also over later changes.",
        text::short(plan.undoes),
        plan.target,
        text::plural(plan.records, "record", "records"),
    ));
    values::show_findings(&app.output, &plan.findings, true);
    if options.plan {
        app.output.document(Schema::RestorePlan, plan);
        return Ok(Exit::Done);
    }
    if !options.yes {
        super::confirm(&format!("Replace the contents of {}?", plan.target), "the undo would replace a database")?;
    }
    undo.request_approval()?;
    freeze.as_mut().map(Freeze::start).transpose()?;
    let planned = Planned {
        target: plan.target.clone(),
        snapshot: plan.snapshot,
        point: None,
        remaining: None,
        findings: plan.findings.clone(),
    };
    let ((restored, hook), mut due) = (undo.run()?, Vec::new());
    let exit = conclude(&app.output, &planned, restored, hook, &mut due);
    Ok(exit.and(hooks::finish(app, freeze, &due)?))
}

/// Prints the result of a restore, and adds its hook to `due`.
pub(super) fn conclude(
    output: &Output,
    planned: &Planned,
    restored: Restored,
    hook: Option<AfterRestore>,
    due: &mut Vec<DueHook>,
) -> Exit {
    report::show(output, planned, &restored, hook.is_some());
    due.extend(hook.map(|hook| (hook, restored.recovery)));
    let Some(failure) = full::failure(&planned.target, &restored.outcome) else { return Exit::Done };
    output.found(&failure);
    Exit::Found(failure.code())
}

pub(super) fn show_plan(output: &Output, plan: &FullPlan) {
    output.say(format!(
        "Restore {} into {}: {} in {}.",
        point::origin(&plan.source, plan.snapshot, &text::time(plan.taken), plan.point.as_ref()),
        plan.target,
        text::plural(plan.records, "record", "records"),
        text::plural(plan.classes, "class", "classes"),
    ));
    point::show_plan(output, plan.point.as_ref());
    if !plan.complete {
        output.warn(super::INCOMPLETE);
    }
    if let Some(same) = plan.application.as_ref().filter(|it| it.differences.is_empty()) {
        output.say(format!("The target has the same versions of {} as the snapshot.", same.product));
    }
    values::show_findings(output, &plan.findings, true);
    recovery::show_needs(output, &plan.recovery);
}
