//! Runs a playbook's command in a process group of its own, which ends with the check.

use std::ffi::OsString;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process_group};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::policy::format;
use strongroom_operations::installation::observer::Operation;

use crate::playbook::timeout;
use crate::{Check, CheckKind, CommandCheck};

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The end of a command's output that a failed check shows.
const OUTPUT_BYTES_MAX: u64 = 600;

/// Runs a command in `directory`. Only an interruption is an error.
pub(super) fn run(
    client: &Client,
    check: &CommandCheck,
    directory: &Path,
    variables: Vec<(String, OsString)>,
) -> Result<Check, Failure> {
    let (program, arguments) = check.run.split_first().map_or(("", &[][..]), |(first, rest)| (first.as_str(), rest));
    let what = || format!("can't run {program}");
    let mut output = tempfile::tempfile().attempt(what)?;
    let mut command = Command::new(if program.contains('/') { directory.join(program) } else { program.into() });
    command.args(arguments).current_dir(directory).process_group(0).stdin(Stdio::null());
    command.stdout(output.try_clone().attempt(what)?).stderr(output.try_clone().attempt(what)?);
    // These hold passphrases and one-time passwords, among other things.
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_")) {
        command.env_remove(name);
    }
    let progress = Arc::new(Progress::default());
    let _tracker = client.track(Operation::Query, format!("checking {}", check.name), &progress);
    let (limit, began) = (timeout(check.timeout.as_deref())?, client.clock.monotonic());
    let mut child = match command.envs(variables).spawn() {
        Ok(child) => child,
        Err(error) => return Ok(Check::of(CheckKind::Command, false, format!("{}: {error}", what()))),
    };
    let is_stopped = || progress.stop.load(Ordering::Relaxed);
    let mut status = None;
    while status.is_none() && !is_stopped() && client.clock.monotonic().since(began) < limit {
        std::thread::park_timeout(POLL_INTERVAL);
        status = child.try_wait().attempt(what)?;
    }
    // The group is gone already unless the command timed out or left a process behind.
    let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
    child.wait().attempt(what)?;
    let problem = match status {
        Some(status) if status.success() => {
            let took = text::span(client.clock.monotonic().since(began));
            return Ok(Check::of(CheckKind::Command, true, format!("it succeeded in {took}")));
        }
        Some(status) => format!("it failed ({status})"),
        None if is_stopped() => return Err(Failure::new(Code::Interrupted, "the drill was interrupted")),
        None => format!("it did not end within {}", format::duration(limit.as_secs())),
    };
    let (mut end, length) = (Vec::new(), output.seek(SeekFrom::End(0)).attempt(what)?);
    output.seek(SeekFrom::Start(length.saturating_sub(OUTPUT_BYTES_MAX))).attempt(what)?;
    output.take(OUTPUT_BYTES_MAX).read_to_end(&mut end).attempt(what)?;
    let end = String::from_utf8_lossy(&end).split_whitespace().collect::<Vec<_>>().join(" ");
    Ok(Check::of(CheckKind::Command, false, if end.is_empty() { problem } else { format!("{problem}: {end}") }))
}
