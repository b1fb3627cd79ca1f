//! Logging and exit handling that all binaries share.
//!
//! The log is human-readable on a terminal, and one JSON object per line otherwise. Log lines about a backup run carry
//! the run's id on every host involved: the agent, the depots that receive the packs, and the member that commits the
//! snapshot.

mod repeats;

use std::io::{IsTerminal as _, Write as _};
use std::process::ExitCode;
use std::sync::Arc;
use tracing_subscriber::filter::Targets;

use strongroom_core::error::Code;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::rng::SystemEntropy;
use tracing::Level;
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::util::SubscriberInitExt as _;

use self::repeats::RepeatLimit;
use crate::problems::ErrorRecorder;
use crate::{Machine, Notify, chain_of};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ExitError as Ending;

/// An error that ends a program, with its stable code.
pub trait ExitError: std::error::Error {
    /// The stable code of the error.
    fn code(&self) -> Code;

    /// What the operator should do next.
    fn next_step(&self) -> &'static str {
        self.code().remedy()
    }
}

/// Starts logging to stderr. Later calls have no effect.
pub fn start_log(level: Level, has_colour: bool) {
    start_filtered_log(level, Targets::new().with_default(level), has_colour);
}

/// The log target of the single event that each successful backup logs.
#[doc(hidden)]
pub const BACKUP_TARGET: &str = "strongroom::backup";

/// Like [`start_log`], with only warnings, errors and one line for each backup.
#[doc(hidden)]
pub fn start_brief_log(has_colour: bool) {
    let targets = Targets::new().with_default(Level::WARN).with_target(BACKUP_TARGET, Level::INFO);
    start_filtered_log(Level::INFO, targets, has_colour);
}

fn start_filtered_log(level: Level, targets: Targets, has_colour: bool) {
    let log = tracing_subscriber::fmt().with_writer(std::io::stderr).with_max_level(level).with_target(false);
    // Don't let the logger report its own write failures. It would print them to stderr, which panics if stderr is a
    // file on a full volume.
    let log = log.log_internal_errors(false);
    let limit = RepeatLimit::new(Arc::new(SystemClock));
    let _ = if std::io::stderr().is_terminal() {
        log.with_ansi(has_colour).finish().with(targets).with(limit).with(ErrorRecorder).try_init()
    } else {
        log.json()
            .flatten_event(true)
            .with_current_span(false)
            .finish()
            .with(targets)
            .with(limit)
            .with(ErrorRecorder)
            .try_init()
    };
}

/// Runs a daemon's command, prints its error if it fails, and returns the exit code.
pub fn conclude<E: ExitError>(carry_out: impl FnOnce(&Machine, &Notify) -> Result<(), E>) -> ExitCode {
    start_log(Level::INFO, false);
    let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
    match carry_out(&machine, &Notify::of_this_process()) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            let code = error.code();
            // If stderr is closed, the failure can't be reported anywhere.
            let _ = writeln!(std::io::stderr(), "error {code}: {}\n  next: {}", chain_of(&error), error.next_step());
            ExitCode::from(code.exit())
        }
    }
}
