//! What keeps a depot from being made or from running, with the code that people and scripts meet.

use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_host::program::Ending;

use crate::backend::object::{LocationError, StoreCheckError};
use crate::depot::DepotError;

/// What a verb of the daemon ends with when it could not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// A file of the folder does not say what it should.
    #[error("the depot's directory can't be used: {what}")]
    Settings {
        /// What is wrong.
        what: String,
    },
    /// The value of `--store`, or of `store` in `config.toml`, is invalid.
    #[error("the store URL is invalid")]
    StoreUrl(#[source] LocationError),
    /// The object store is unreachable or unsuitable.
    #[error(transparent)]
    Store(#[from] StoreCheckError),
    /// The configured directory, or the shared repository, cannot be opened.
    #[error("failed to open the repository storage {location}")]
    Storage {
        /// The path or URL.
        location: String,
        /// The cause.
        source: Box<DepotError>,
    },
    /// Enrolment was repeated with the opposite of `--fips`.
    #[error("the depot is already enrolled {} --fips, and its receipt key cannot change", if *fips { "with" } else { "without" })]
    ProfileChanged {
        /// Whether it was enrolled with `--fips`.
        fips: bool,
    },
    /// The address can't be listened at.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: String,
        /// Why.
        #[source]
        source: std::io::Error,
    },
    /// The packs of a room can't be taken over.
    #[error("failed to import the packs")]
    Packs(#[source] DepotError),
    /// There is no runtime to be had.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
}

impl DaemonError {
    /// The address of the pages on health can't be listened at.
    pub(super) fn listen(address: Option<&str>, source: std::io::Error) -> Self {
        Self::Listen { address: address.unwrap_or_default().to_owned(), source }
    }
}

impl Ending for DaemonError {
    fn code(&self) -> Code {
        match self {
            Self::Host(error) => error.code(),
            Self::Settings { .. } | Self::ProfileChanged { .. } => Code::Usage,
            Self::Storage { source, .. } => source.code(),
            Self::StoreUrl(error) => error.code(),
            Self::Store(error) => error.code(),
            Self::Packs(error) => error.code(),
            Self::Listen { .. } | Self::Runtime(_) => Code::MemberEnded,
        }
    }

    fn next_step(&self) -> &'static str {
        match self {
            Self::StoreUrl(error) => error.next_step(),
            Self::Store(error) => error.next_step(),
            Self::Storage { .. } => {
                "Check `store` or `directory` in the depot's config.toml. The directory must exist, and with \
                 layout = \"shared\" its top must hold a repository's `format` file."
            }
            Self::ProfileChanged { .. } => "Keep the depot as it is, or enrol a new one in an empty directory.",
            _ => self.code().remedy(),
        }
    }
}
