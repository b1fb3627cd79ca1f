//! `restore`: a snapshot, or classes and records of one, into a database.
//!
//! The plan is made and shown first. What overwrites or deletes something asks, unless `--yes`.

mod document;
mod job;
mod partial;
mod report;
mod undo;
mod whole;

use strongroom_connector::target::RestoreOptions;
use strongroom_core::error::Code;
pub(super) use whole::into_target;

use crate::app::App;
use crate::args::Restore;
use crate::failure::{Exit, Failure};

/// Restores.
pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let is_whole = options.undo.is_none() && options.classes.is_empty() && options.records.is_empty();
    if !is_whole && options.choices.options() != RestoreOptions::default() {
        let what = "--no-owner, --no-privileges, --strict and --accept-differences are for whole restores";
        return Err(Failure::new(Code::Usage, what).advise("Leave them out: a partial restore creates no definitions."));
    }
    if let Some(restore) = &options.undo {
        return undo::run(options, restore, app);
    }
    if is_whole {
        if options.with_references || options.with_owned || options.on_conflict.is_some() {
            let what = "--with-references, --with-owned and --on-conflict are for single records and classes";
            return Err(Failure::new(Code::Usage, what).advise("Name what is wanted with --record or --class."));
        }
        return whole::run(options, app);
    }
    partial::run(options, app)
}

/// Asks whether to go on. `what` says what would happen, for when nobody is there to ask.
fn confirm(question: &str, what: &str) -> Result<(), Failure> {
    super::confirm::confirm(question, what, "nothing was restored")
}
