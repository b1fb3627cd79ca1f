//! `restore`: a snapshot, or classes and records of one, into a database.
//!
//! The plan is made and shown first. What overwrites or deletes something asks, unless `--yes`.

mod delta;
pub(crate) mod document;
mod hooks;
mod login;
mod partial;
pub(crate) mod report;
pub(super) mod revert;
mod series;
mod set;
mod tiers;
mod whole;

use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
use strongroom_model::failure::Failure;
use strongroom_operations::read::reader::SelectedSnapshot;
use strongroom_operations::restore::Destination;
use strongroom_operations::restore::full_undo::FullUndo;
use strongroom_operations::restore::rescue_hint::{self, Attempted};
pub(super) use whole::into_target;

use crate::app::App;
use crate::args::Restore;
use crate::exit::Exit;

const INCOMPLETE: &str = "the snapshot is incomplete: the missing data can't be restored. `strongroom show` lists it";

/// Restores.
pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let selections = [&options.classes, &options.records, &options.fields, &options.conditions];
    let is_whole = options.undo.is_none() && options.after_tier.is_none() && selections.iter().all(|it| it.is_empty());
    if !is_whole && options.masking.request().is_some() {
        return Err(Failure::new(Code::Usage, "--mask and --clone apply only to full restores")
            .advise("Restore the full snapshot into another database, or export single classes with --mask."));
    }
    if options.set.is_none() && options.to.len() > 1 {
        return Err(
            Failure::new(Code::Usage, "--to was given more than once").advise("Give one target, or --set NAME.")
        );
    }
    let app = &app.reading(&options.stored).with_agent(&options.keeper);
    let to = destination(options, if options.set.is_some() { "" } else { options.target() });
    login::with_login(app, &to, || dispatch(options, app, is_whole)).map_err(|failure| {
        let Some(snapshot) = &selector(options, app).ok().filter(|_| options.snapshot.is_some()) else {
            return failure;
        };
        let to = is_whole.then(|| destination(options, options.target()));
        rescue_hint::advise(app, failure, &Attempted { snapshot, to, options: options.for_rescue() })
    })
}

fn dispatch(options: &Restore, app: &App, is_whole: bool) -> Result<Exit, Failure> {
    if is_whole {
        let partial = [
            ("--with-references", options.with_references),
            ("--with-owned", options.with_owned),
            ("--on-conflict", options.on_conflict.is_some()),
            ("--delete-extra", options.delete_extra),
            ("--value", !options.values.is_empty()),
            ("--ignore-column", !options.ignored_columns.is_empty()),
            ("--new-keys", options.new_keys),
        ];
        if let Some((option, _)) = partial.iter().find(|(_, is_given)| *is_given) {
            let what = format!("{option} applies only to restores of records and classes");
            return Err(Failure::new(Code::Usage, what).advise("Select what to restore with --record or --class."));
        }
        if options.delta {
            return delta::run(options, app);
        }
        if let Some(name) = &options.set {
            return set::run(options, app, name);
        }
        return into_target(options, app, SelectedSnapshot::open(app, &selector(options, app)?)?);
    }
    if let Some(restore) = &options.undo
        && let Some(undo) =
            FullUndo::prepare(app, restore, destination(options, options.target()), options.choices.options())?
    {
        let undo = if options.plan { undo.into_preview() } else { undo };
        return whole::undo(options, app, &undo);
    }
    if options.choices.options() != RestoreOptions::default() || options.choices.ignore_app_version {
        let what = "--no-owner, --no-privileges, --strict, --accept-differences and --ignore-app-version apply only to full restores";
        return Err(Failure::new(Code::Usage, what).advise("Leave them out: a partial restore creates no definitions."));
    }
    options.after_tier.map_or_else(|| partial::run(options, app), |after| tiers::add(options, app, after))
}

/// The snapshot to restore. With `--to NAME`, `latest` is that source's.
fn selector(options: &Restore, app: &App) -> Result<String, Failure> {
    destination(options, options.target()).own_latest(app, &options.selector()?)
}

/// Asks whether to go on. `what` says what would happen, for when nobody is there to ask.
fn confirm(question: &str, what: &str) -> Result<(), Failure> {
    super::confirm::confirm(question, what, "nothing was restored")
}

fn destination<'a>(options: &'a Restore, url: &'a str) -> Destination<'a> {
    Destination {
        password: None,
        url,
        password_file: options.password_file.as_deref(),
        role: options.choices.role.as_deref(),
        environment: options.target_environment.as_deref(),
        may_cross_environments: options.cross_environment,
    }
}
