//! The error type of all operations.
//!
//! A failure says what failed on which object; its sources give the causes. Its code decides the exit status and the
//! default next step.

use std::error::Error;

use strongroom_agent::daemon::job::JobError;
use strongroom_agent::folder::FolderError;
use strongroom_agent::host_key::HostKeyError;
use strongroom_agent::registered::RegisteredError;
use strongroom_agent::report::ErrorDetails;
use strongroom_agent::spool::SpoolError;
use strongroom_backup::backup::BackupError;
use strongroom_backup::cache::recent::RecentError;
use strongroom_backup::checkpoint::CheckpointError;
use strongroom_backup::integrity::IntegrityError;
use strongroom_backup::partial::PartialError;
use strongroom_backup::restore::RestoreError;
use strongroom_backup::view::ViewError;
use strongroom_connector::source::{Advice, SourceError};
use strongroom_coordinator::member::OpenError;
use strongroom_coordinator::server::LocalError;
use strongroom_coordinator::state::Unreadable;
use strongroom_core::entropy::EntropyError;
use strongroom_core::error::Code;
use strongroom_core::manifest::ManifestError;
use strongroom_core::seal::{KeyFileError, KeyringError, SealError};
use strongroom_depot::backend::object::StoreError;
use strongroom_depot::backend::{BackendError, disk_code};
use strongroom_depot::discover::DiscoverError;
use strongroom_depot::index::IndexError;
use strongroom_depot::reader::ReadError;
use strongroom_depot::{DepotError, FormatError};
use strongroom_host::program::Ending as _;
use strongroom_platform::disk::DiskError;
use strongroom_platform::keys::OpenKeyFileError;

/// What a verb could not do.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct Failure {
    code: Code,
    what: String,
    next: Option<String>,
    /// The id of the request that waits for an approval.
    request: Option<Box<str>>,
    #[source]
    source: Option<Box<dyn Error + Send + Sync>>,
}

impl Failure {
    /// A failure that has no cause below it.
    pub fn new(code: Code, what: impl Into<String>) -> Self {
        Self { code, what: what.into(), next: None, request: None, source: None }
    }

    /// A failure with its cause.
    pub fn because(code: Code, what: impl Into<String>, source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self { source: Some(source.into()), ..Self::new(code, what) }
    }

    /// A failure whose causes an agent has reported.
    pub(crate) fn relayed(code: Code, what: &str, details: ErrorDetails) -> Self {
        let causes = details.causes.into_iter().rev();
        let source = causes
            .fold(None, |source, what| Some(Box::new(Self { code, what, next: None, request: None, source }) as _));
        Self { code, what: what.to_owned(), next: details.next, request: None, source }
    }

    /// The same failure with better advice than that of its code.
    #[must_use]
    pub fn advise(self, next: impl Into<String>) -> Self {
        Self { next: Some(next.into()), ..self }
    }

    /// The same failure, which an approval of this request ends.
    #[must_use]
    pub(crate) fn awaiting(self, request: &str) -> Self {
        Self { request: Some(request.into()), ..self }
    }

    /// The id of the request that waits for an approval.
    pub fn request(&self) -> Option<&str> {
        self.request.as_deref()
    }

    /// The stable code.
    pub const fn code(&self) -> Code {
        self.code
    }

    /// What to do next.
    pub fn next(&self) -> &str {
        let mut causes = std::iter::successors(self.source(), |&error| error.source());
        let advice = || causes.find_map(|error| Some(error.downcast_ref::<Advice>()?.next.as_str()));
        self.next.as_deref().or_else(advice).unwrap_or_else(|| self.code.remedy())
    }

    /// The messages below the outermost one, on one line; that one itself if it has no cause.
    pub fn causes(&self) -> String {
        let chain = self.chain();
        chain.get(1..).filter(|causes| !causes.is_empty()).unwrap_or(&chain).join(": ")
    }

    /// The messages from the outermost to the innermost.
    pub fn chain(&self) -> Vec<String> {
        let mut messages = vec![self.to_string()];
        let mut below = self.source();
        while let Some(error) = below {
            let message = error.to_string();
            if messages.last() != Some(&message) && !error.is::<Advice>() {
                messages.push(message);
            }
            below = error.source();
        }
        messages
    }
}

/// Errors of the packages below, each with its code.
pub trait Coded: Error + Send + Sync + 'static {
    /// The stable code.
    fn stable_code(&self) -> Code;
}

macro_rules! coded {
    ($($error:ty),* $(,)?) => {
        $(impl Coded for $error {
            fn stable_code(&self) -> Code {
                self.code()
            }
        })*
    };
}

coded!(
    BackendError,
    BackupError,
    DepotError,
    DiscoverError,
    FolderError,
    HostKeyError,
    FormatError,
    IndexError,
    IntegrityError,
    JobError,
    KeyFileError,
    KeyringError,
    CheckpointError,
    ManifestError,
    PartialError,
    ReadError,
    RecentError,
    RegisteredError,
    RestoreError,
    SealError,
    SourceError,
    SpoolError,
    StoreError,
    ViewError,
);

impl Coded for DiskError {
    fn stable_code(&self) -> Code {
        disk_code(self)
    }
}

impl Coded for LocalError {
    fn stable_code(&self) -> Code {
        match self {
            Self::NoSpace => Code::NoSpace,
            Self::Open(OpenError::InUse) => Code::Busy,
            Self::Rejected(_) | Self::TooLong | Self::Unknown => Code::Internal,
            _ => below(self),
        }
    }
}

impl Coded for strongroom_agent::daemon::DaemonError {
    fn stable_code(&self) -> Code {
        self.code()
    }
}

impl Coded for strongroom_depot::daemon::DaemonError {
    fn stable_code(&self) -> Code {
        self.code()
    }
}

impl Coded for Unreadable {
    fn stable_code(&self) -> Code {
        below(self)
    }
}

/// The code of a member that can't be used: that of its disk, if it is the disk.
fn below(error: &(dyn Error + 'static)) -> Code {
    let mut next = Some(error);
    while let Some(error) = next {
        match error.downcast_ref::<DiskError>().map(disk_code) {
            Some(code @ (Code::NoSpace | Code::VolumeFailed)) => return code,
            _ => next = error.source(),
        }
    }
    Code::MemberUnusable
}

impl Coded for EntropyError {
    fn stable_code(&self) -> Code {
        Code::Internal
    }
}

impl Coded for OpenKeyFileError {
    fn stable_code(&self) -> Code {
        match self {
            Self::Document(error) => error.code(),
            Self::Disk(DiskError::NotFound { .. }) => Code::WrongKey,
            Self::Disk(error) => disk_code(error),
        }
    }
}

impl Coded for std::io::Error {
    fn stable_code(&self) -> Code {
        match self.kind() {
            std::io::ErrorKind::NotFound => Code::NotFound,
            std::io::ErrorKind::StorageFull | std::io::ErrorKind::QuotaExceeded => Code::NoSpace,
            _ => Code::VolumeFailed,
        }
    }
}

impl Coded for serde_json::Error {
    fn stable_code(&self) -> Code {
        Code::Damaged
    }
}

/// Says what was being done when a lower package failed.
pub trait Attempt<T> {
    /// Turns the error into a failure; `what` is made only if there is one.
    fn attempt<W: Into<String>>(self, what: impl FnOnce() -> W) -> Result<T, Failure>;
}

impl<T, E: Coded> Attempt<T> for Result<T, E> {
    fn attempt<W: Into<String>>(self, what: impl FnOnce() -> W) -> Result<T, Failure> {
        self.map_err(|error| Failure::because(error.stable_code(), what(), error))
    }
}
