//! A private directory with a server in it. Both are removed at the end, even if this process is killed.
//!
//! A small shell process waits on a pipe. If the pipe closes before the directory was removed, it stops the server and
//! removes the directory, so decrypted data is not left behind. If both end together, as in a power cut, the directory's lock
//! is free, and the next sandbox in the same place removes it.

use std::fs::{DirBuilder, File};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Signal, geteuid, kill_process};

use super::{failed, remove_tree};
use crate::source::SourceError;

const GUARD: &str = r#"trap '' INT TERM HUP
while read -r line; do server=$line; done
[ -d "$1" ] || exit 0
[ -z "$server" ] || { kill -s $server; sleep 1; }
chmod -R u+rwx -- "$1"; rm -rf -- "$1""#;

/// The user and group `nobody`, as which servers run if this process is root.
const NOBODY: u32 = 65_534;

const PREFIX: &str = "strongroom-drill-";
/// Locked for as long as the sandbox is in use.
const LOCK: &str = "sandbox.lock";
const LOG: &str = "server.log";
const LOG_LINES_SHOWN: usize = 5;
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Two minutes of polling.
const POLLS_MAX: u32 = 2_400;

/// The signal that stops a server at once, together with its child processes.
#[derive(Clone, Copy, Debug)]
pub enum StopSignal {
    /// `SIGQUIT`.
    Quit,
    /// `SIGKILL`.
    Kill,
}

impl StopSignal {
    const fn parts(self) -> (&'static str, Signal) {
        match self {
            Self::Quit => ("QUIT", Signal::QUIT),
            Self::Kill => ("KILL", Signal::KILL),
        }
    }
}

/// The directory, and the server that runs in it.
#[derive(Debug)]
pub struct Scratch {
    path: PathBuf,
    guard: Child,
    server: Option<(Child, StopSignal)>,
    /// The user and group of its programs if this process is root.
    owner: (u32, u32),
    _lock: File,
}

impl Scratch {
    /// Creates the directory in `parent`. `token` makes its name unique.
    pub fn create(parent: &Path, token: &str) -> Result<Self, SourceError> {
        let unusable = |error| {
            failed(parent.display(), format!("can't create a sandbox directory: {error}"))
                .advise("Name a writable directory with enough space: --sandbox-dir, or `directory` in the playbook.")
        };
        let path = parent.canonicalize().map_err(unusable)?.join(format!("{PREFIX}{token}"));
        remove_abandoned(parent);
        let mut guard = Command::new("/bin/sh");
        guard.args(["-c", GUARD, "strongroom-drill-guard"]).arg(&path).current_dir("/").process_group(0);
        DirBuilder::new().mode(0o700).create(&path).map_err(unusable)?;
        let lock = lock(&path).map_err(unusable).inspect_err(|_| drop(remove_tree(&path)))?;
        match guard.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn() {
            Ok(guard) => Ok(Self { path, guard, server: None, owner: (NOBODY, NOBODY), _lock: lock }),
            Err(error) => remove_tree(&path).and(Err(failed("/bin/sh", error))),
        }
    }

    /// Gives the sandbox to this user and group instead of `nobody`, so that their processes can connect to it.
    pub const fn set_owner(&mut self, user: u32, group: u32) {
        self.owner = (user, group);
    }

    /// The directory.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Runs a program that prepares the server's files, and waits for its end.
    pub fn run(&self, command: &mut Command) -> Result<(), SourceError> {
        let status = self.spawn(command)?.wait().map_err(|error| failed(program(command), error))?;
        if status.success() { Ok(()) } else { Err(self.ended(command, &format!("failed ({status})"))) }
    }

    /// Starts the server, and waits until `is_ready` returns true.
    pub fn serve(
        &mut self,
        command: &mut Command,
        signal: StopSignal,
        mut is_ready: impl FnMut() -> bool,
    ) -> Result<(), SourceError> {
        let child = self.spawn(command)?;
        let line = format!("{} {}\n", signal.parts().0, child.id());
        self.server = Some((child, signal));
        let input = self.guard.stdin.as_mut().map(|input| input.write_all(line.as_bytes()));
        input.transpose().map_err(|error| failed("/bin/sh", error))?;
        for _ in 0..POLLS_MAX {
            if is_ready() {
                return Ok(());
            }
            if let Some(status) = self.server.as_mut().and_then(|(child, _)| child.try_wait().ok()?) {
                self.server = None;
                return Err(self.ended(command, &format!("ended ({status})")));
            }
            std::thread::park_timeout(POLL_INTERVAL);
        }
        Err(self.ended(command, "did not accept connections within two minutes"))
    }

    /// Starts a program with an environment of its own, so that it gets no secret and no setting of another server.
    fn spawn(&self, command: &mut Command) -> Result<Child, SourceError> {
        let unusable = |error| failed(self.path.display(), error);
        let log = File::create(self.path.join(LOG)).map_err(unusable)?;
        command.env_clear().env("HOME", &self.path).env("TMPDIR", &self.path);
        command.envs(["PATH", "LD_LIBRARY_PATH"].into_iter().filter_map(|it| Some((it, std::env::var_os(it)?))));
        command.current_dir(&self.path).process_group(0).stdin(Stdio::null());
        command.stdout(log.try_clone().map_err(unusable)?).stderr(log);
        if geteuid().is_root() {
            let (user, group) = self.owner;
            std::os::unix::fs::chown(&self.path, Some(user), Some(group)).map_err(unusable)?;
            command.uid(user).gid(group);
        }
        command.spawn().map_err(|error| {
            let failure = failed(program(command), format!("can't be started in {}: {error}", self.path.display()));
            failure.advise("A drill that runs as root starts servers as nobody, who must be able to reach both paths.")
        })
    }

    fn ended(&self, command: &Command, what: &str) -> SourceError {
        let log = std::fs::read(self.path.join(LOG)).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let mut last: Vec<&str> = log.lines().rev().filter(|it| !it.trim().is_empty()).take(LOG_LINES_SHOWN).collect();
        last.reverse();
        failed(program(command), format!("{what}: {}", last.join(" ")))
    }

    /// Stops the server and removes the directory.
    pub fn remove(&mut self) -> Result<(), SourceError> {
        if let Some((mut child, signal)) = self.server.take() {
            let stopped = kill_process(Pid::from_child(&child), signal.parts().1).map_err(std::io::Error::from);
            stopped.and_then(|()| child.wait()).map_err(|error| failed("the sandbox's server", error))?;
        }
        // The guard must not signal a process id that has been released.
        drop(self.guard.stdin.as_mut().map(|input| input.write_all(b"\n")));
        remove_tree(&self.path)
    }
}

/// The output of a server's `--version`; `None` if the user as which sandboxes run can't start it.
#[doc(hidden)]
pub fn version_of(server: &Path) -> Option<String> {
    let mut command = Command::new(server);
    if geteuid().is_root() {
        command.uid(NOBODY).gid(NOBODY);
    }
    let output = command.args(["--no-defaults", "--version"]).current_dir("/").stdin(Stdio::null()).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The lock file gets its name only when it is held.
fn lock(directory: &Path) -> std::io::Result<File> {
    let unnamed = directory.join(format!("{LOCK}.new"));
    let file = File::create_new(&unnamed)?;
    file.lock()?;
    std::fs::rename(unnamed, directory.join(LOCK)).map(|()| file)
}

/// The sandboxes of this user in a directory whose processes have ended without removing them.
#[doc(hidden)]
pub fn abandoned(parent: &Path) -> Vec<PathBuf> {
    let is_abandoned = |entry: &std::fs::DirEntry| {
        let lock = entry.path().join(LOCK);
        entry.file_name().to_string_lossy().starts_with(PREFIX)
            && entry.file_type().is_ok_and(|it| it.is_dir())
            && lock.symlink_metadata().is_ok_and(|it| it.is_file() && it.uid() == geteuid().as_raw())
            && File::open(&lock).is_ok_and(|it| it.try_lock().is_ok())
    };
    std::fs::read_dir(parent).into_iter().flatten().flatten().filter(is_abandoned).map(|it| it.path()).collect()
}

/// Removes them. `doctor` reports one that stays.
#[doc(hidden)]
pub fn remove_abandoned(parent: &Path) {
    for path in abandoned(parent) {
        drop(remove_tree(&path));
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        // The guard tries again if this fails. Waiting closes its input.
        drop(self.remove());
        drop(self.guard.wait());
    }
}

fn program(command: &Command) -> String {
    command.get_program().to_string_lossy().into_owned()
}
