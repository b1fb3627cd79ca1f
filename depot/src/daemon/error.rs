//! Errors in enrolling or running a depot, with their stable codes.

use strongroom_core::error::Code;
use strongroom_host::HostError;
use strongroom_host::program::ExitError;

use crate::backend::object::{LocationError, StoreCheckError};
use crate::depot::DepotError;

/// The error of a failed daemon command.
#[derive(Debug, thiserror::Error)]
pub enum DaemonError {
    /// The host's identity is missing or unusable.
    #[error(transparent)]
    Host(#[from] HostError),
    /// A file in the depot's directory is invalid.
    #[error("the depot's directory can't be used: {what}")]
    Settings {
        /// A description of the problem.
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
    /// Enrolment was repeated with a different `--fips` setting than the first time.
    #[error("the depot is already enrolled {} --fips, and its receipt key cannot change", if *fips { "with" } else { "without" })]
    ProfileChanged {
        /// Whether the depot was enrolled with `--fips`.
        fips: bool,
    },
    /// Binding to the address failed.
    #[error("failed to listen on {address}")]
    Listen {
        /// The address.
        address: String,
        /// The cause.
        #[source]
        source: std::io::Error,
    },
    /// Importing a room's packs failed.
    #[error("failed to import the packs")]
    Packs(#[source] DepotError),
    /// The async runtime failed to start.
    #[error("failed to start the async runtime")]
    Runtime(#[source] std::io::Error),
}

impl DaemonError {
    /// Builds the error for a failure to listen on `address`.
    pub(super) fn listen(address: Option<&str>, source: std::io::Error) -> Self {
        Self::Listen { address: address.unwrap_or_default().to_owned(), source }
    }
}

impl ExitError for DaemonError {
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
