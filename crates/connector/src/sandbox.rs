//! Sandboxes: the throwaway targets into which drills restore.

pub mod query;
mod scratch;

use std::path::Path;
use std::time::Duration;

pub use scratch::{Scratch, StopSignal};
#[doc(hidden)]
pub use scratch::{abandoned, remove_abandoned, version_of};
use strongroom_core::error::Code;

use crate::ConnectOptions;
use crate::comparison::Difference;
use crate::source::{Finding, SourceError, SourceMetadata};

/// What a throwaway target is started for.
#[derive(Clone, Copy, Debug)]
pub struct SandboxRequest<'a> {
    /// The snapshot's metadata, with the version of its server and the name of its database.
    pub metadata: &'a SourceMetadata,
    /// The directory of the server's programs. Without it, they are searched for.
    pub programs: Option<&'a Path>,
}

/// What drills need of an engine besides its targets.
pub trait Sandboxes: Send + Sync {
    /// Describes the target that [`Self::start`] would start. Fails if this host lacks its programs.
    fn describe(&self, request: &SandboxRequest<'_>) -> Result<String, SourceError>;

    /// Starts a target in a scratch directory, and returns its URL.
    fn start(&self, request: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError>;

    /// The same for a target whose restore time is not measured, so that it need not survive a crash.
    #[doc(hidden)]
    fn start_volatile(&self, request: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError> {
        self.start(request, scratch)
    }

    /// Whether the database or directory at a URL exists.
    fn exists(&self, url: &str, options: &ConnectOptions) -> Result<bool, SourceError>;

    /// Removes the database or directory at a URL, if it exists.
    fn remove(&self, url: &str, options: &ConnectOptions) -> Result<(), SourceError>;

    /// Runs a query. Returns the first column of its first row, or `None` if there is no row or the value is null.
    fn query(
        &self,
        url: &str,
        _options: &ConnectOptions,
        _sql: &str,
        _timeout: Duration,
    ) -> Result<Option<String>, SourceError> {
        let error = SourceError::engine(Code::Usage, url, "it can't be queried with SQL");
        Err(error.advise("Use a [[command]] check instead."))
    }

    /// Opens a read-only session on the database that was restored into a target of [`Self::start`].
    fn read_only_session(&self, url: &str) -> Result<Box<dyn query::QuerySession>, SourceError> {
        Err(SourceError::engine(Code::Usage, url, "it can't be queried with SQL"))
    }

    /// Gives a read-only session the source's settings. Returns the remaining differences that can change an answer.
    #[doc(hidden)]
    fn match_source(
        &self,
        _source: &SourceMetadata,
        _session: &mut dyn query::QuerySession,
    ) -> Result<Vec<String>, SourceError> {
        Ok(Vec::new())
    }

    /// The owners and grants that a restore has not re-created. `None` if the engine has no privileges.
    fn privilege_problems(&self, _differences: &[Difference], _findings: &[Finding]) -> Option<Vec<String>> {
        None
    }
}

/// The error of a sandbox that can't be started or removed.
pub fn failed(subject: impl std::fmt::Display, message: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::SandboxFailed, subject.to_string(), message.to_string())
}

/// Whether anything, even a dangling link, is at a path.
pub fn path_exists(path: &Path) -> Result<bool, SourceError> {
    match path.symlink_metadata() {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
        Err(error) => Err(failed(path.display(), error)),
    }
}

/// Removes a directory tree, including directories without write permission.
pub fn remove_tree(path: &Path) -> Result<(), SourceError> {
    use std::os::unix::fs::PermissionsExt as _;

    let mut directories = vec![path.to_owned()];
    while let Some(directory) = directories.pop() {
        // A directory that stays closed is reported by the removal.
        drop(std::fs::set_permissions(&directory, std::fs::Permissions::from_mode(0o700)));
        let entries = std::fs::read_dir(&directory).into_iter().flatten().flatten();
        directories.extend(entries.filter(|it| it.file_type().is_ok_and(|kind| kind.is_dir())).map(|it| it.path()));
    }
    match std::fs::remove_dir_all(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(failed(path.display(), format!("can't be removed: {error}")))
        }
        _ => Ok(()),
    }
}
