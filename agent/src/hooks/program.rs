//! Runs one hook program until it exits or times out.
//!
//! The program gets its own process group, so a timeout also kills its child processes.

use std::io::{self, Read as _, Write as _};
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use strongroom_platform::disk::DiskError;

use crate::daemon::memory::LIMITS;

/// The number of trailing bytes of standard error that are reported.
const STDERR_BYTES_MAX: usize = 1_024;

/// A failed hook.
#[derive(Debug, thiserror::Error)]
pub enum HookError {
    /// The program can't be started.
    #[error("the hook {program} can't be started")]
    Start {
        /// The program's path.
        program: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
    /// The program exited with a failure status.
    #[error("the hook {program} has failed ({status}): {said}")]
    Failed {
        /// The program's path.
        program: String,
        /// The program's exit status.
        status: ExitStatus,
        /// The last bytes of the program's standard error.
        said: String,
    },
    /// The program timed out, and was killed.
    #[error("the hook {program} timed out after {} seconds", time_max.as_secs())]
    Late {
        /// The program's path.
        program: String,
        /// The timeout.
        time_max: Duration,
    },
    /// The marker file that records a freeze can't be written, so the application was not frozen.
    #[error("failed to write the freeze marker")]
    Unnoted(#[source] DiskError),
    /// The application was thawed before a consistent view was established.
    #[error("the application was thawed after {} seconds, before a consistent view was established", frozen.as_secs())]
    Thawed {
        /// How long the application was frozen.
        frozen: Duration,
    },
}

/// Runs a program with `stdin_bytes` on its standard input. Does nothing for an empty command.
pub(super) fn run(command: &[String], stdin_bytes: &[u8], time_max: Duration) -> Result<(), HookError> {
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
        // Write the input on another thread. An input that exceeds the pipe's capacity blocks if the hook never reads
        // it, and the timeout must still apply.
        let document = stdin_bytes.to_vec();
        let write = move || drop(input.write_all(&document));
        std::thread::Builder::new().name("hook-input".into()).spawn(write).map_err(start)?;
    }
    let (sender, ended) = sync_channel(1);
    let waiting = std::thread::Builder::new().name("hook".into()).spawn(move || drop(sender.send(wait(child))));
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

/// Waits for a program to exit. Returns the exit status and the last bytes of standard error, because a stack trace
/// ends with the cause.
fn wait(mut child: Child) -> io::Result<(ExitStatus, String)> {
    let mut said = Vec::new();
    if let Some(mut errors) = child.stderr.take() {
        while errors.by_ref().take(STDERR_BYTES_MAX as u64).read_to_end(&mut said)? > 0 {
            said.drain(..said.len().saturating_sub(STDERR_BYTES_MAX));
        }
    }
    Ok((child.wait()?, String::from_utf8_lossy(&said).trim().to_owned()))
}
