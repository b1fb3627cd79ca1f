//! Storage backends of a depot: a directory, an object store, another depot over the network, or an agent's local cache.
//!
//! A [`Backend`] stores opaque files by id. Packs, manifests, journal segments and coordinator state backups are immutable;
//! keyrings are replaced atomically. A successful write is durable. The outcome of a failed write is *unknown*: the
//! file may exist after a crash. A manifest is named by its sequence number, so one of two concurrent writers gets
//! [`BackendError::Conflict`].
//!
//! ```text
//!   put packs ──► put manifest ──► acknowledge        readers go the other way: a manifest names packs that are there
//! ```

mod directory;
mod image;
mod inventory;
mod segment_index;
pub mod layout;
pub mod object;
pub(crate) mod prefetch;
mod reads;
pub mod remote;
mod roles;
mod sequential;
#[cfg(test)]
mod tests;

use std::fmt;

pub use directory::DirectoryBackend;
pub use image::ImageBackend;
pub use layout::{KEYS, keyring_domain, keyring_path};
pub use object::ObjectBackend;
use object::StoreError;
pub use prefetch::ReadRequest;
pub use reads::{ReadCounter, Reads};
pub use remote::RemoteBackend;
use remote::RemoteError;
pub use roles::{Backend, PackIntake, PackRetention, ReadOnly, Repair, RepositoryReader, RepositoryWriter, StateStore};
pub use sequential::Sequential;
use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SourceId};
use strongroom_core::time::WallTime;
pub use strongroom_model::failure::disk_code;
use strongroom_platform::disk::DiskError;

/// A depot's files can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    /// The pack is not here.
    #[error("pack {pack} is not in this depot")]
    NoPack {
        /// The requested pack.
        pack: PackId,
    },
    /// A pack of this id is here already; packs are never written twice.
    #[error("pack {pack} is already in this depot")]
    PackExists {
        /// The pack to be put.
        pack: PackId,
    },
    /// The state is not here.
    #[error("state {state} is not in this depot")]
    NoState {
        /// The requested state backup.
        state: StateName,
    },
    /// A state of this name is here already.
    #[error("state {state} is already in this depot")]
    StateExists {
        /// The state to be put.
        state: StateName,
    },
    /// The manifest is not here.
    #[error("source {source_id} has no manifest {sequence} in this depot")]
    NoManifest {
        /// The source.
        source_id: SourceId,
        /// The sequence number.
        sequence: u64,
    },
    /// Another writer has already used this sequence number.
    #[error("another writer has already stored manifest {sequence} of source {source_id}")]
    Conflict {
        /// The source.
        source_id: SourceId,
        /// The sequence number.
        sequence: u64,
    },
    /// The depot is read-only, or its storage does not support the operation.
    #[error("the depot is read-only here, or its storage does not support this change")]
    OnlyRead,
    /// The depot does not answer over the network, or refuses.
    #[error(transparent)]
    Remote(#[from] RemoteError),
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The object store failed or refused.
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl BackendError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::NoPack { .. } | Self::NoManifest { .. } | Self::NoState { .. } => Code::NotFound,
            Self::PackExists { .. } | Self::OnlyRead => Code::Internal,
            Self::Remote(error) => error.code(),
            Self::Conflict { .. } | Self::StateExists { .. } => Code::Busy,
            Self::Disk(error) => disk_code(error),
            Self::Store(error) => error.code(),
        }
    }

    /// What the operator should do next.
    pub const fn next_step(&self) -> &'static str {
        match self {
            Self::Store(StoreError::CredentialsFile { .. } | StoreError::CredentialsLine { .. }) => {
                "Set credentials_file to the absolute path of a readable file of NAME=VALUE lines, such as \
                 AWS_ACCESS_KEY_ID=…."
            }
            Self::Store(StoreError::Settings { .. }) => "Check the settings in the URL and the store's credentials.",
            _ => self.code().remedy(),
        }
    }

    /// Whether an object store as a whole is unavailable, so that the error says nothing about the stored data.
    pub const fn is_outage(&self) -> bool {
        matches!(
            self,
            Self::Store(
                StoreError::Unreachable { .. }
                    | StoreError::Throttled { .. }
                    | StoreError::Denied { .. }
                    | StoreError::WrongRegion { .. }
                    | StoreError::NoBucket { .. }
                    | StoreError::ClockSkewed { .. }
            )
        )
    }
}

/// A stored pack.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredPack {
    /// Its id.
    pub pack: PackId,
    /// Its size as a file.
    pub bytes: u64,
}

/// A stored manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredManifest {
    /// Its source.
    pub source: SourceId,
    /// The sequence number.
    pub sequence: u64,
}

/// A file that garbage collection may delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoredFile {
    /// A pack.
    Pack(PackId),
    /// The manifest of a source with a sequence number.
    Manifest(SourceId, u64),
}

/// The result of deleting a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deletion {
    /// It is gone, with all its versions.
    Done,
    /// An Object Lock protects it until then.
    Locked(WallTime),
}

/// Identifies a coordinator state backup by its log position.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StateName {
    /// The cluster's id.
    pub cluster: [u8; 16],
    /// How many times a new cluster was forced.
    pub epoch: u64,
    /// The last entry of the log that is part of it.
    pub index: u64,
}

impl fmt::Display for StateName {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{:020}-{:020}", hex::encode(self.cluster), self.epoch, self.index)
    }
}

/// A stored state backup.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredState {
    /// Its name.
    pub state: StateName,
    /// Its size as a file.
    pub bytes: u64,
}

/// The result of a listing: recognised items, and unexpected paths.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listing<T> {
    /// In ascending order.
    pub items: Vec<T>,
    /// Paths that no release so far has written.
    pub foreign: Vec<String>,
}

impl<T> Default for Listing<T> {
    fn default() -> Self {
        Self { items: Vec::new(), foreign: Vec::new() }
    }
}

/// The names at one level of a directory tree or an object store.
#[derive(Default)]
pub(crate) struct Entries {
    /// In ascending order.
    pub(crate) directories: Vec<String>,
    pub(crate) files: Vec<String>,
}

impl Entries {
    pub(crate) fn has_directory(&self, name: &str) -> bool {
        self.directories.iter().any(|found| found == name)
    }
}

/// A file that is created only if its name is unused.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Put {
    Pack(PackId),
    State(StateName),
}

impl Put {
    /// The error of a name that is taken.
    const fn taken(self) -> BackendError {
        match self {
            Self::Pack(pack) => BackendError::PackExists { pack },
            Self::State(state) => BackendError::StateExists { state },
        }
    }
}

/// A pack or state backup that is being written. Dropping it before the commit discards it.
pub trait PackSink: Send {
    /// Appends bytes.
    fn write(&mut self, bytes: &[u8]) -> Result<(), BackendError>;

    /// Makes it durable under its name.
    fn commit(self: Box<Self>) -> Result<(), BackendError>;

    /// Commits a verified pack, and replaces a damaged one of the same id. A sink that cannot replace fails with
    /// [`BackendError::PackExists`].
    fn commit_replacing(self: Box<Self>) -> Result<(), BackendError> {
        self.commit()
    }
}

/// A pack, or a state, that is open for reading.
pub trait PackSource: Send {
    /// Its size as a file.
    fn bytes(&self) -> Result<u64, BackendError>;

    /// Fills `bytes` from `offset` on; one read.
    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<(), BackendError>;

    /// Hints that the next read should bypass the page cache.
    fn forget(&self) {}
}
