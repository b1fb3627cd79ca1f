//! The errors of generating or changing a sample.

use strongroom_core::error::Code;

/// A sample that could not be made or changed.
#[derive(Debug, thiserror::Error)]
pub enum SampleError {
    /// SQLite refused.
    #[error("the sample database could not be written")]
    Sqlite(#[source] rusqlite::Error),
    /// There is no site left that could be lost.
    #[error("the sample database has no site")]
    NoSite,
}

impl From<rusqlite::Error> for SampleError {
    fn from(error: rusqlite::Error) -> Self {
        Self::Sqlite(error)
    }
}

impl SampleError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Sqlite(_) => Code::TargetFailed,
            Self::NoSite => Code::NotFound,
        }
    }
}
