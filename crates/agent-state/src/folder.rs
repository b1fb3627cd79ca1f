//! An agent's directory: its identity, and the private state of its sources.
//!
//! ```text
//!   DIR/identity.pem, root.pem       the agent's identity
//!   DIR/config.toml                  coordinators and resource limits; written last
//!   DIR/fips                         exists if the agent uses the FIPS algorithms
//!   DIR/sources/host.key             the key of this host; made with the first source
//!   DIR/sources/<source>/source      URL, password, id key, signing seed, profile, name; encrypted by the host key
//!   DIR/sources/<source>/keyring     the public keys for its packs, and its wrapped id key
//!   DIR/sources/<source>/history     recent runs with the reasons for failures; encrypted
//!   DIR/sources/<source>/ledger …    the source checkpoint
//!   DIR/sources/slots/               the servers on which it has replication slots, with their logins; encrypted
//!   DIR/sources/standby/             the restore targets of sources that can fail over to this host; encrypted
//!   DIR/sources/thresholds/          the sources' thresholds for suspect snapshots; encrypted
//!   DIR/sources/time-zones/          the zones of the sources' zoneless times; encrypted
//!   DIR/sources/write-logins/        the logins with which restores write into the sources; encrypted
//!   DIR/cache/<source>/              index and local snapshot cache; disposable
//!   DIR/residency/                   its jurisdiction, and its sources' residency policies
//!   DIR/spool/<source>/              packs and manifests that await upload
//! ```
//!
//! This module manages `sources`, except the checkpoints. Files are replaced atomically, before the source is
//! registered with the cluster, so every registered source has connection details. An unreadable file affects only its
//! own source.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_backup::snapshot::cache::disk_code;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::{Entropy, EntropyError};
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, SourceId};
use strongroom_core::seal::{HostKey, Keyring, KeyringError};
use strongroom_host::{Home, HostError};
use strongroom_platform::disk::{Disk, DiskError, RealDisk, durable_replace};
use strongroom_platform::tls::{Role, SpiffeId};

use crate::host_key::{HostKeyError, ensure_host_key, read_host_key};
use crate::registered::{RegisteredError, RegisteredSource};

/// The algorithms of an agent that was not enrolled with `--fips`.
pub const PROFILE: CipherSuite = CipherSuite::Blake3;
/// An empty file that selects the FIPS algorithms. It is not a setting, because stored data depends on it.
const FIPS: &str = "fips";
const SOURCES: &str = "sources";
/// The file of the host's key, within the directory.
pub const HOST_KEY: &str = "sources/host.key";
/// The directory of the sources' state, within a room.
pub const ROOM_SOURCES: &str = "state/agent";
/// The file of the host's key, within a room.
pub const ROOM_HOST_KEY: &str = "state/host.key";
/// A URL and a password have some kilobytes at most.
const SOURCE_BYTES_MAX: u64 = 1 << 20;
/// A keyring of one source has a few hundred bytes for each epoch.
const KEYRING_BYTES_MAX: u64 = 4 << 20;

/// The agent's directory can't be used.
#[derive(Debug, thiserror::Error)]
pub enum FolderError {
    /// The host has no identity, or can't use it.
    #[error(transparent)]
    Host(#[from] HostError),
    /// The identity is not an agent's.
    #[error("{} is not an agent identity", .path.display())]
    NoAgent {
        /// The directory.
        path: PathBuf,
    },
    /// The directory already has data of the other algorithms.
    #[error("the agent in {} already has keys that are not FIPS keys; enrol a new agent with --fips", .path.display())]
    NotFips {
        /// The directory.
        path: PathBuf,
    },
    /// A file is corrupt.
    #[error("{file} in the agent's directory is corrupt")]
    Damaged {
        /// The file.
        file: String,
    },
    /// A file can't be read or written.
    #[error("{file} in the agent's directory can't be used")]
    Disk {
        /// The file.
        file: String,
        /// The cause.
        #[source]
        source: DiskError,
    },
    /// A source's state can't be decrypted.
    #[error("failed to decrypt the local state of source {id} with the agent's key")]
    Sealed {
        /// The source.
        id: SourceId,
        /// The cause.
        #[source]
        source: RegisteredError,
    },
    /// A source's keyring is invalid.
    #[error("the keyring of source {id} can't be used")]
    Keyring {
        /// The source.
        id: SourceId,
        /// The cause.
        #[source]
        source: KeyringError,
    },
    /// The agent has no keyring for a source.
    #[error("the agent has no keyring for source {id}")]
    NoKeyring {
        /// The source.
        id: SourceId,
    },
    /// The random number generator failed.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
}

impl FolderError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Host(error) => error.code(),
            Self::NoAgent { .. } | Self::NotFips { .. } => Code::Usage,
            Self::Damaged { .. } => Code::Damaged,
            Self::Disk { source, .. } => disk_code(source),
            Self::Sealed { source, .. } => source.code(),
            Self::Keyring { source, .. } => source.code(),
            Self::NoKeyring { .. } => Code::WrongKey,
            Self::Entropy(_) => Code::Internal,
        }
    }
}

/// The agent's sources, with an error for each unreadable one.
pub type Kept = BTreeMap<SourceId, Result<RegisteredSource, FolderError>>;

/// An agent's directory on this host.
#[derive(Clone)]
pub struct AgentFolder {
    path: PathBuf,
    identity: SpiffeId,
    profile: CipherSuite,
    /// The directory of the sources' state, and the host key file.
    layout: (&'static str, &'static str),
    disk: Arc<dyn Disk>,
    entropy: Arc<dyn Entropy>,
    /// The ids by name, as last read. Other processes change the directory, so each is checked before it is used.
    ids: Arc<Mutex<BTreeMap<String, SourceId>>>,
}

impl AgentFolder {
    /// The directory, which must hold an agent's identity.
    pub fn open(path: &Path, entropy: Arc<dyn Entropy>) -> Result<Self, FolderError> {
        let home = Home::open(path)?;
        let identity = home.identity("")?.id().clone();
        if identity.role != Role::Agent {
            return Err(FolderError::NoAgent { path: path.to_owned() });
        }
        let disk = RealDisk::open(path).and_then(RealDisk::for_its_owner);
        let disk = disk.map_err(|source| FolderError::Disk { file: ".".into(), source })?;
        let profile = if disk.exists(FIPS).map_err(failed(FIPS))? { CipherSuite::Fips } else { PROFILE };
        Ok(Self {
            path: path.to_owned(),
            identity,
            profile,
            layout: (SOURCES, HOST_KEY),
            disk: Arc::new(disk),
            entropy,
            ids: Arc::default(),
        })
    }

    /// An agent directory on the given disk, with the given identity.
    pub fn on(disk: Arc<dyn Disk>, identity: SpiffeId, entropy: Arc<dyn Entropy>) -> Self {
        Self {
            path: PathBuf::new(),
            identity,
            profile: PROFILE,
            layout: (SOURCES, HOST_KEY),
            disk,
            entropy,
            ids: Arc::default(),
        }
    }

    /// The same disk, as the room in `path`. A room has its own places for the sources' state and the host key.
    #[must_use]
    pub fn in_room(self, path: &Path, profile: CipherSuite) -> Self {
        Self { path: path.to_owned(), profile, layout: (ROOM_SOURCES, ROOM_HOST_KEY), ..self }
    }

    /// Selects the FIPS algorithms for a directory that has no sources yet.
    pub fn require_fips(path: &Path) -> Result<(), FolderError> {
        let disk: Arc<dyn Disk> =
            Arc::new(RealDisk::open(path).and_then(RealDisk::for_its_owner).map_err(failed(FIPS))?);
        if disk.exists(HOST_KEY).map_err(failed(HOST_KEY))? && !disk.exists(FIPS).map_err(failed(FIPS))? {
            return Err(FolderError::NotFips { path: path.to_owned() });
        }
        durable_replace(&disk, FIPS, b"").map_err(failed(FIPS))
    }

    /// The algorithms of its host key and of all its sources.
    pub const fn profile(&self) -> CipherSuite {
        self.profile
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The directory as a volume.
    pub const fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    pub(crate) fn entropy(&self) -> &dyn Entropy {
        self.entropy.as_ref()
    }

    /// The agent's identity.
    pub const fn identity(&self) -> &SpiffeId {
        &self.identity
    }

    /// The agent's id in the cluster.
    pub const fn agent(&self) -> AgentId {
        AgentId(self.identity.subject.0)
    }

    /// Returns the host key, creating it if necessary.
    pub fn ensure_host_key(&self) -> Result<HostKey, FolderError> {
        ensure_host_key(&self.disk, self.layout.1, self.profile, self.entropy.as_ref())
            .map_err(|it| self.no_host_key(it))
    }

    /// The key of this host, if it has one.
    pub fn host_key(&self) -> Result<Option<HostKey>, FolderError> {
        read_host_key(self.disk.as_ref(), self.layout.1, self.profile).map_err(|it| self.no_host_key(it))
    }

    /// Saves a source's state.
    pub fn keep(&self, source: &RegisteredSource) -> Result<(), FolderError> {
        let id = source.facts.id;
        let sealed = source.seal(&self.ensure_host_key()?, self.entropy.as_ref());
        let sealed = sealed.map_err(|source| FolderError::Sealed { id, source })?;
        self.write(id, &self.file_of(id), hex::encode(&sealed).as_bytes())
    }

    /// Saves a source's keyring.
    pub fn keep_keyring(&self, source: SourceId, keyring: &Keyring) -> Result<(), FolderError> {
        let json = keyring.to_json().map_err(|error| FolderError::Keyring { id: source, source: error })?;
        self.write(source, &self.keyring_of(source), &json)
    }

    fn write(&self, source: SourceId, file: &str, bytes: &[u8]) -> Result<(), FolderError> {
        self.disk.create_dir_all(&self.state_of(source)).map_err(failed(file))?;
        durable_replace(&self.disk, file, bytes).map_err(failed(file))
    }

    /// A source's keyring, if one was saved.
    pub fn keyring(&self, id: SourceId) -> Result<Option<Keyring>, FolderError> {
        let file = self.keyring_of(id);
        let json = self.disk.read_if_there(&file, KEYRING_BYTES_MAX).map_err(failed(&file))?;
        let keyring = json.map(|json| Keyring::from_json(&json)).transpose();
        keyring.map_err(|source| FolderError::Keyring { id, source })
    }

    /// Reads all sources. An unreadable file is reported with its source's id.
    pub fn all(&self) -> Result<Kept, FolderError> {
        let Some(host) = self.host_key()? else { return Ok(Kept::new()) };
        let entries = match self.disk.list(self.layout.0) {
            // A room has no such directory before its first source.
            Err(DiskError::NotFound { .. }) => Vec::new(),
            entries => entries.map_err(failed(self.layout.0))?,
        };
        let ids = entries.iter().filter(|entry| entry.is_dir).filter_map(|entry| entry.name.parse().ok());
        let kept = ids.filter_map(|id| Some((id, self.open_source(id, &host).transpose()?)));
        Ok(kept.collect())
    }

    /// Reads a source by id, if it exists.
    pub fn source(&self, id: SourceId) -> Result<Option<RegisteredSource>, FolderError> {
        let Some(host) = self.host_key()? else { return Ok(None) };
        self.open_source(id, &host)
    }

    fn open_source(&self, id: SourceId, host: &HostKey) -> Result<Option<RegisteredSource>, FolderError> {
        let file = self.file_of(id);
        let Some(text) = self.disk.read_if_there(&file, SOURCE_BYTES_MAX).map_err(failed(&file))? else {
            return Ok(None);
        };
        let sealed = hex::decode(&text).map_err(|_| FolderError::Damaged { file })?;
        RegisteredSource::open(id, &sealed, host).map(Some).map_err(|source| FolderError::Sealed { id, source })
    }

    /// Reads a source by name, if it exists.
    pub fn named(&self, name: &str) -> Result<Option<RegisteredSource>, FolderError> {
        let ids = || self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = ids().get(name).copied();
        if let Some(source) = cached.and_then(|id| self.source(id).ok()?).filter(|source| source.name == name) {
            return Ok(Some(source));
        }
        let all: Vec<_> = self.all()?.into_values().filter_map(Result::ok).collect();
        *ids() = all.iter().rev().map(|source| (source.name.clone(), source.facts.id)).collect();
        Ok(all.into_iter().find(|source| source.name == name))
    }

    /// Deletes a source's state irreversibly.
    pub fn forget(&self, id: SourceId) -> Result<(), FolderError> {
        self.set_imports(id, None)?;
        for file in [self.file_of(id), self.keyring_of(id), self.profile_of(id)] {
            match self.disk.remove(&file) {
                Ok(()) => self.disk.sync_dir(&self.state_of(id)).map_err(failed(&file))?,
                Err(DiskError::NotFound { .. }) => {}
                Err(error) => return Err(failed(&file)(error)),
            }
        }
        Ok(())
    }

    /// The directory of a source's state and checkpoint, in a daemon's layout.
    pub fn dir_of(source: SourceId) -> String {
        format!("{SOURCES}/{source}")
    }

    /// The directory of a source's cache.
    pub fn cache_of(source: SourceId) -> String {
        format!("cache/{source}")
    }

    /// Creates a directory of the cache. In a room, `cache` is a symbolic link, whose target may have been deleted.
    pub fn create_cache_dir(&self, directory: &str) -> Result<(), DiskError> {
        if let Ok(target) = std::fs::read_link(self.path.join("cache")).map(|target| self.path.join(target))
            && !target.exists()
            && let Some((parent, name)) = target.parent().zip(target.file_name())
        {
            RealDisk::open(parent)?.for_its_owner()?.create_dir_all(&name.to_string_lossy())?;
        }
        self.disk.create_dir_all(directory)
    }

    /// Where packs and manifests of a source wait for depots.
    pub fn spool_of(source: SourceId) -> String {
        format!("spool/{source}")
    }

    /// The directory of all sources' state.
    pub const fn sources_dir(&self) -> &'static str {
        self.layout.0
    }

    /// The directory of a source's state and checkpoint, in this directory's layout.
    pub fn state_of(&self, source: SourceId) -> String {
        format!("{}/{source}", self.layout.0)
    }

    fn file_of(&self, source: SourceId) -> String {
        format!("{}/source", self.state_of(source))
    }

    /// Saves the profile that came with a source from another agent, and returns the path of its file.
    #[doc(hidden)]
    pub fn keep_profile(&self, source: SourceId, text: &str) -> Result<PathBuf, FolderError> {
        let file = self.profile_of(source);
        self.disk.create_dir_all(&self.state_of(source)).map_err(failed(&file))?;
        durable_replace(&self.disk, &file, text.as_bytes()).map_err(failed(&file))?;
        Ok(self.path.join(file))
    }

    fn profile_of(&self, source: SourceId) -> String {
        format!("{}/profile.toml", self.state_of(source))
    }

    fn keyring_of(&self, source: SourceId) -> String {
        format!("{}/keyring", self.state_of(source))
    }

    fn no_host_key(&self, error: HostKeyError) -> FolderError {
        match error {
            HostKeyError::Disk(error) => failed(self.layout.1)(error),
            HostKeyError::NoKey => FolderError::Damaged { file: self.layout.1.into() },
            HostKeyError::Entropy(error) => error.into(),
        }
    }
}

pub(crate) fn failed(file: &str) -> impl FnOnce(DiskError) -> FolderError + use<> {
    let file = file.to_owned();
    |source| FolderError::Disk { file, source }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::HostGroup;
    use strongroom_platform::disk::SimDisk;
    use strongroom_platform::rng::SimEntropy;

    use super::*;

    fn in_memory() -> AgentFolder {
        let identity = format!("spiffe://acme.example/here/agent/{}", "0a".repeat(16)).parse().unwrap();
        AgentFolder::on(Arc::new(SimDisk::from_seed(1)), identity, Arc::new(SimEntropy::from_seed(1)))
    }

    #[test]
    fn the_key_of_a_host_is_made_once() {
        let folder = in_memory();
        let group = |key: HostKey| key.host_group("db.example:5432");
        let first: HostGroup = group(folder.ensure_host_key().unwrap());
        assert_eq!(group(folder.ensure_host_key().unwrap()), first);
        assert_ne!(first, group(HostKey::new(PROFILE, [1; 32])));
    }

    #[test]
    fn a_key_that_is_none_is_told_and_not_replaced() {
        let folder = in_memory();
        folder.ensure_host_key().unwrap();
        durable_replace(&folder.disk, HOST_KEY, b"no key").unwrap();
        let refused = folder.ensure_host_key().err().unwrap();
        assert_eq!(refused.code(), Code::Damaged);
        assert_eq!(folder.all().err().unwrap().code(), Code::Damaged);
    }
}
