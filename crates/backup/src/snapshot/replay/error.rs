//! The errors of a replay.

use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::KeyError;
use strongroom_model::failure::{Failure, disk_code};

use crate::snapshot::spill::SpillError;
use crate::snapshot::view::ViewError;

/// Why a snapshot with edited records can't be built or read.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each message describes its variant")]
#[non_exhaustive]
pub enum ReplayError {
    #[error(transparent)]
    View(#[from] ViewError),
    #[error(transparent)]
    Spill(#[from] SpillError),
    #[error(transparent)]
    Malformed(#[from] Malformed),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error("in {class}, {problem}")]
    Mismatch { class: String, problem: &'static str },
}

impl ReplayError {
    pub(super) fn mismatch(class: &str, problem: &'static str) -> Self {
        Self::Mismatch { class: class.to_owned(), problem }
    }

    pub(super) const fn code(&self) -> Code {
        match self {
            Self::View(error) => error.code(),
            Self::Spill(SpillError::Disk(error)) => disk_code(error),
            Self::Spill(_) => Code::VolumeFailed,
            Self::Malformed(_) | Self::Key(_) => Code::Damaged,
            Self::Mismatch { .. } => Code::JournalMismatch,
        }
    }
}

impl From<ReplayError> for Failure {
    fn from(error: ReplayError) -> Self {
        Self::because(error.code(), "can't replay the journal", error)
    }
}
