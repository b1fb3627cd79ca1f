//! Per-process wall clock offsets, implemented with libfaketime.
//!
//! A file holds the offset in years, and the process rereads it once a second. Monotonic clocks are unaffected.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use strongroom_testkit::faketime;

use super::program::ProgramError;

/// An adjustable wall clock that persists across restarts of a process.
#[derive(Clone, Debug)]
pub struct WallClock {
    file: PathBuf,
}

impl WallClock {
    /// Creates a clock with no offset.
    pub fn new(file: &Path) -> io::Result<Self> {
        let clock = Self { file: file.to_owned() };
        clock.set(0)?;
        Ok(clock)
    }

    /// Sets the offset in years. A running process sees its clock jump.
    pub fn set(&self, years: i64) -> io::Result<()> {
        // Replace the file atomically, so that no process reads a partial write.
        let new = self.file.with_extension("new");
        std::fs::write(&new, format!("{years:+}y\n"))?;
        std::fs::rename(new, &self.file)
    }

    /// Configures `command` to use this clock.
    pub(super) fn apply_to(&self, command: &mut Command) -> Result<(), ProgramError> {
        command.env("LD_PRELOAD", faketime::library().ok_or(ProgramError::NoClocks)?);
        command.env("FAKETIME_TIMESTAMP_FILE", &self.file);
        command.envs([("FAKETIME_CACHE_DURATION", "1"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]);
        Ok(())
    }
}
