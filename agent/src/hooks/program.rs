//! One program of an operator's, run to its end or to the end of its time.
//!
//! Owns its process group: whatever it has started ends with it when its time is over.

use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use strongroom_platform::disk::DiskError;

use crate::daemon::memory::LIMITS;

/// How much of the end of its standard error is reported.
const SAID_BYTES_MAX: usize = 1_024;

/// Why a hook did not do what it should.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    /// The program can't be started.
    #[error("the hook {program} can't be started")]
    Start {
        /// Its path.
        program: String,
        /// Why.
        #[source]
        source: io::Error,
    },
    /// The program says that it failed.
    #[error("the hook {program} has failed ({status}): {said}")]
    Failed {
        /// Its path.
        program: String,
        /// How it ended.
        status: ExitStatus,
        /// What it said on stderr.
        said: String,
    },
    /// The program took too long, and was ended.
    #[error("the hook {program} timed out after {} seconds", time_max.as_secs())]
    Late {
        /// Its path.
        program: String,
        /// The time that it had.
        time_max: Duration,
    },
    /// What would be frozen can't be noted, so it is not frozen.
    #[error("failed to write the freeze marker")]
    Unnoted(#[source] DiskError),
    /// The application was thawed before the cut was made.
    #[error("the application was thawed after {} seconds, before a consistent view was established", frozen.as_secs())]
    Thawed {
        /// How long it was frozen.
        frozen: Duration,
    },
}

/// Runs a program, which reads `told`; none for an empty command.
pub(super) fn run(command: &[String], told: &[u8], time_max: Duration) -> Result<(), HookError> {
    let [program, arguments @ ..] = command else { return Ok(()) };
    let start = |source| HookError::Start { program: program.clone(), source };
    let mut process = Command::new(program);
    process.args(arguments).stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).process_group(0);
    for (limit, _) in LIMITS {
        process.env_remove(limit);
    }
    let mut child = process.spawn().map_err(start)?;
    let group = Pid::from_child(&child);
    if let Some(mut input) = child.stdin.take() {
        // The input may exceed the pipe's capacity, and the timeout also applies to a hook that never reads it.
        let document = told.to_vec();
        let write = move || drop(input.write_all(&document));
        std::thread::Builder::new().name("hook-input".into()).spawn(write).map_err(start)?;
    }
    let (tell, ended) = sync_channel(1);
    let waiting = std::thread::Builder::new().name("hook".into()).spawn(move || drop(tell.send(wait(child))));
    waiting.map_err(start)?;
    let Ok(waited) = ended.recv_timeout(time_max) else {
        if let Err(error) = kill_process_group(group, Signal::KILL) {
            tracing::warn!(%error, program, "failed to kill a hook that timed out");
        }
        drop(ended.recv());
        return Err(HookError::Late { program: program.clone(), time_max });
    };
    match waited.map_err(start)? {
        (status, _) if status.success() => Ok(()),
        (status, said) => Err(HookError::Failed { program: program.clone(), status, said }),
    }
}

/// Waits for a program's exit, and returns the end of its standard error, where a stack trace has the cause.
fn wait(mut child: Child) -> io::Result<(ExitStatus, String)> {
    let mut said = Vec::new();
    if let Some(mut errors) = child.stderr.take() {
        while errors.by_ref().take(SAID_BYTES_MAX as u64).read_to_end(&mut said)? > 0 {
            said.drain(..said.len().saturating_sub(SAID_BYTES_MAX));
        }
    }
    Ok((child.wait()?, String::from_utf8_lossy(&said).trim().to_owned()))
}
