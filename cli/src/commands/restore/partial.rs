//! `restore` of classes and records, and `restore --undo`.

use std::cell::Cell;

use strongroom_backup::repair::partial::{Action, Plan};
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::restore::after_restore::AfterRestore;
use strongroom_operations::restore::freeze::Freeze;
use strongroom_operations::restore::partial::{Narrowing, PartialRequest, restore_narrowed};
use strongroom_operations::restore::revert::RevertRange;
use strongroom_operations::restore::undo::{UndoRequest, undo_all};
use strongroom_operations::restore::{AdaptationRequest, Destination, PartialReport, Subject, require_possible};

use super::document;
use super::series::Transactions;
use crate::app::App;
use crate::args::{ConflictRule, Restore};
use crate::commands::point;
use crate::exit::Exit;
use crate::render::text;

/// Restores classes and records, or undoes that.
pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let (to, is_plan_only) = (super::destination(options, options.target()), options.plan);
    let on_conflict = options.on_conflict.map(Into::into);
    let (refusal, series) = (Cell::new(None), Transactions::new(app, to, !is_consented(options), false));
    let approve = |subject: &Subject, plan: &Plan| {
        refusal.set(require_possible(plan).err().or(refusal.take().filter(|_| series.position().is_some())));
        series.decide(options.freeze, subject, &|asks| show(options, app, subject, plan, asks))
    };
    let report = if let Some(restore) = &options.undo {
        let request = UndoRequest { restore, to, on_conflict, is_plan_only };
        undo_all(app, &request, &approve, &series, is_consented(options) && !options.freeze)?
    } else {
        let is_whole = is_whole_object(options, app)?;
        let request = PartialRequest {
            snapshot: &super::selector(options, app)?,
            classes: &options.classes,
            records: &options.records,
            with_references: options.with_references || is_whole,
            with_owned: options.with_owned || is_whole,
            overwrite_references: options.overwrite_references,
            delete_extra: options.delete_extra,
            to,
            on_conflict,
            is_plan_only,
        };
        let Restore { values, ignored_columns, new_keys, fields, conditions, .. } = options;
        let adaptation = AdaptationRequest { values, ignored_columns, new_keys: *new_keys };
        restore_narrowed(app, &request, adaptation, Narrowing { fields, conditions }, &approve)?
    };
    let concluded = match report {
        Some(it) => {
            Some((conclude(app, &to, &it, series.freeze.take(), None)?, it.carried.plan.count(Action::Skipped)))
        }
        None => series.finish()?.map(|exit| (exit, series.skipped.get())),
    };
    let Some((exit, left)) = concluded else {
        // A plan fails where the restore would.
        let refusal = refusal.take().inspect(|failure| app.output.found(failure));
        return Ok(refusal.map_or(Exit::Done, |failure| Exit::Found(failure.code())));
    };
    // An undo skips changed records by default, which the user did not ask for.
    if left == 0 || options.undo.is_none() || on_conflict.is_some() {
        return Ok(exit);
    }
    let what = format!("{} skipped", text::plural(left, "record was", "records were"));
    let failure = Failure::new(Code::RestoreConflict, what);
    app.output.found(&failure.advise(
        "See the reasons above; --on-conflict overwrite also reverts records that were changed since the restore.",
    ));
    Ok(Exit::Found(Code::RestoreConflict))
}

/// Offers both `--with-` options to a person who has named records alone.
fn is_whole_object(options: &Restore, app: &App) -> Result<bool, Failure> {
    let is_decided = options.with_owned || options.with_references || options.yes || !options.fields.is_empty();
    if options.records.is_empty() || is_decided || app.output.is_quiet() {
        return Ok(false);
    }
    crate::commands::confirm::offer("Include the missing records that belong to these, and those that they refer to?")
}

/// Prints the result, and runs the hooks.
pub(super) fn conclude(
    app: &App,
    to: &Destination<'_>,
    report: &PartialReport,
    freeze: Option<Freeze<'_>>,
    revert: Option<RevertRange>,
) -> Result<Exit, Failure> {
    let (PartialReport { subject, carried, .. }, hook) = (report, AfterRestore::of_partial(app, to, report));
    document::report(&app.output, report, &to.shell_word(app), hook.is_some(), revert);
    let due = hook.map(|hook| (hook, subject.recovery(&carried.plan)));
    super::hooks::finish(app, freeze, due.as_slice())
}

/// Shows the plan, and asks before something is overwritten or deleted.
pub(super) fn approve(options: &Restore, app: &App, subject: &Subject, plan: &Plan) -> Result<bool, Failure> {
    show(options, app, subject, plan, true)
}

fn is_consented(options: &Restore) -> bool {
    options.yes || options.on_conflict == Some(ConflictRule::Overwrite)
}

fn show(options: &Restore, app: &App, subject: &Subject, plan: &Plan, asks: bool) -> Result<bool, Failure> {
    let (output, to) = (&app.output, &super::destination(options, options.target()).shell_word(app));
    let Subject { source, target, .. } = subject;
    output.say(if let Some(restore) = subject.undoes {
        format!("Undo the restore {} into {target}:", text::short(restore))
    } else {
        let taken = subject.taken.map_or_default(text::time);
        format!(
            "Restore from {} into {target}:",
            point::origin(source, subject.snapshot, &taken, subject.point.as_ref())
        )
    });
    point::show_plan(output, subject.point.as_ref());
    if !subject.complete {
        output.warn(super::INCOMPLETE);
    }
    document::show_plan(output, subject, plan, to);
    if options.plan || plan.is_destructive() && !options.yes {
        document::show_left_alone(output, plan);
    }
    if options.plan {
        document::plan_document(app, subject, plan, to, None);
        return Ok(false);
    }
    require_possible(plan)?;
    let is_consented = !asks || is_consented(options);
    if plan.is_destructive() && !is_consented {
        let question = format!("Overwrite or delete records in {target}?");
        super::confirm(&question, "the restore would overwrite or delete records")?;
    } else if plan.leaves_dangling() && !is_consented {
        let question = format!("Write records with dangling references into {target}?");
        super::confirm(&question, "the restore would write records with dangling references")?;
    }
    Ok(true)
}
