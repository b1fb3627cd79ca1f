//! The exit status of a command that ran to its end.

use std::process::ExitCode;

use strongroom_core::error::Code;

/// How a verb ended that did its work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Exit {
    /// All is well.
    Done,
    /// The work was done, and what it found has a code of its own.
    Found(Code),
}

impl Exit {
    /// The first of two statuses that is not a success.
    pub(crate) const fn and(self, next: Self) -> Self {
        if matches!(self, Self::Done) { next } else { self }
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        match exit {
            Exit::Done => Self::SUCCESS,
            Exit::Found(code) => Self::from(code.exit()),
        }
    }
}
