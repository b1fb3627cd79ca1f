//! Wall clocks that are wrong, each for one process.
//!
//! Owns a file that says by how many years a clock is off, which the process looks into once a second by way of libfaketime.
//! Its monotonic clocks are the machine's.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use strongroom_testkit::faketime;

use super::program::ProgramError;

/// The wall clock of one process after the other.
#[derive(Clone, Debug)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// A clock that is right until it is set.
    pub fn new(file: &Path) -> io::Result<Self> {
        let clock = Self { file: file.to_owned() };
        clock.set(0)?;
        Ok(clock)
    }

    /// Sets it off by so many years; a process that runs sees it leap.
    pub fn set(&self, years: i64) -> io::Result<()> {
        // Renamed into its place, so that no process reads half of it.
        let new = self.file.with_extension("new");
        std::fs::write(&new, format!("{years:+}y\n"))?;
        std::fs::rename(new, &self.file)
    }

    /// Has a process go by it.
    pub(super) fn give_to(&self, command: &mut Command) -> Result<(), ProgramError> {
        command.env("LD_PRELOAD", faketime::library().ok_or(ProgramError::NoClocks)?);
        command.env("FAKETIME_TIMESTAMP_FILE", &self.file);
        command.envs([("FAKETIME_CACHE_DURATION", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
        Ok(())
    }
}
