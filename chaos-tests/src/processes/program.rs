//! Locates the coordinator binary and controls its processes.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

use rustix::process::{Pid, Signal, kill_process};

use super::wall_clock::WallClock;

/// The file name of the binary.
const NAME: &str = "strongroom-coordinator";

/// A failure to run or control a process.
#[derive(Debug, thiserror::Error)]
pub enum ProgramError {
    /// libfaketime is not installed, so a process can't be given its own clock.
    #[error("`faketime` is missing; scripts/check.sh installs it")]
    NoClocks,
    /// The binary has not been built.
    #[error("{} is missing: build it with `cargo build -p strongroom-coordinator`", path.display())]
    Missing {
        /// The expected path of the binary.
        path: PathBuf,
    },
    /// An I/O operation failed.
    #[error("the program can't be run")]
    Io(#[source] io::Error),
    /// A signal could not be sent to the process.
    #[error("the process can't be signalled")]
    Signal(#[source] rustix::io::Errno),
    /// A command that should have succeeded failed.
    #[error("{verb} ended with {status}: {said}")]
    Failed {
        /// The subcommand.
        verb: String,
        /// The exit status.
        status: ExitStatus,
        /// The command's standard output and standard error.
        said: String,
    },
}

impl From<io::Error> for ProgramError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl From<rustix::io::Errno> for ProgramError {
    fn from(error: rustix::io::Errno) -> Self {
        Self::Signal(error)
    }
}

/// Returns the path of the binary, which is in the parent of the `build` directory that holds the test executable.
pub fn find() -> Result<PathBuf, ProgramError> {
    let own = std::env::current_exe()?;
    let folder = own.ancestors().find(|folder| folder.file_name().is_some_and(|name| name == "build"));
    let path = folder.and_then(Path::parent).or_else(|| own.parent()).unwrap_or(&own).join(NAME);
    if path.is_file() { Ok(path) } else { Err(ProgramError::Missing { path }) }
}

/// Runs a command to completion and returns its output. `STRONGROOM_*` environment variables are not inherited.
pub fn run(arguments: &[&str]) -> Result<String, ProgramError> {
    let output = command(arguments)?.output()?;
    let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() {
        return Ok(said);
    }
    Err(ProgramError::Failed {
        verb: arguments.first().copied().unwrap_or_default().to_owned(),
        status: output.status,
        said,
    })
}

/// A member's process, which is killed on drop.
pub struct Process {
    child: Child,
    wall_clock: Option<WallClock>,
}

impl Process {
    /// Starts the member in `folder` and appends its standard error to `log`. Without `wall_clock`, it uses the system
    /// clock.
    pub fn start(folder: &Path, log: &Path, wall_clock: Option<WallClock>) -> Result<Self, ProgramError> {
        let log = File::options().create(true).append(true).open(log)?;
        let folder = folder.to_string_lossy();
        let mut command = command(&["run", folder.as_ref()])?;
        if let Some(clock) = &wall_clock {
            clock.apply_to(&mut command)?;
        }
        let child = command.stdout(Stdio::null()).stderr(log).spawn()?;
        Ok(Self { child, wall_clock })
    }

    /// Kills the process with `SIGKILL` and waits for it.
    pub fn kill(&mut self) -> Result<(), ProgramError> {
        self.child.kill()?;
        self.child.wait()?;
        if self.wall_clock.is_some() {
            strongroom_testkit::faketime::clean_up(self.child.id());
        }
        Ok(())
    }

    /// Pauses the process with `SIGSTOP`.
    pub fn pause(&self) -> Result<(), ProgramError> {
        self.signal(Signal::STOP)
    }

    /// Resumes the process with `SIGCONT`.
    pub fn resume(&self) -> Result<(), ProgramError> {
        self.signal(Signal::CONT)
    }

    /// Sends `SIGTERM` and waits for the process to exit.
    pub fn stop(&mut self) -> Result<ExitStatus, ProgramError> {
        self.signal(Signal::TERM)?;
        Ok(self.child.wait()?)
    }

    /// Returns the exit status if the process has exited.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>, ProgramError> {
        Ok(self.child.try_wait()?)
    }

    fn signal(&self, signal: Signal) -> Result<(), ProgramError> {
        let pid = i32::try_from(self.child.id()).ok().and_then(Pid::from_raw);
        pid.map_or(Ok(()), |pid| Ok(kill_process(pid, signal)?))
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The process may have exited already.
        self.kill().ok();
    }
}

fn command(arguments: &[&str]) -> Result<Command, ProgramError> {
    let mut command = Command::new(find()?);
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_")) {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::null());
    Ok(command)
}
