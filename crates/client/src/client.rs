//! The context of all operations: where the installation is, and what the caller provides.

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_agent::folder::AgentFolder;
use strongroom_backup::capture::Progress;
use strongroom_connector::Registry;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::seal::{KeyFileError, KeyService};
use strongroom_host::Machine;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::keys::{KeyFile, OpenKeyFileError};

use crate::failure::{Attempt as _, Failure};
use crate::invitation::HostRole;
use crate::joined::JoinedHost;
use crate::observer::{Activity, Observer, Operation, Tracker};
use crate::repository::agent_cache::open_folder;
use crate::room::Room;
use crate::room::daemons::UpRoom;
use crate::secret::Passphrase;

/// The default number of connections to a source is the number of cores, within these limits.
const READERS_DEFAULT_MIN: usize = 2;
const READERS_DEFAULT_MAX: usize = 4;

/// Where an installation is, and the credentials for it.
#[derive(Clone, Debug, Default)]
pub struct Location {
    /// The room's directory. It is used if there are no endpoints.
    pub room: Option<PathBuf>,
    /// Whether the user named the room, as opposed to a default.
    pub is_room_explicit: bool,
    /// Addresses of coordinator members.
    pub endpoints: Vec<String>,
    /// The directory of the operator's identity. A room has its own.
    pub identity: Option<PathBuf>,
    /// How long to wait for the coordinator.
    pub timeout: Duration,
    /// The key file, or the URL of the key provider, that decrypts snapshots. A room has a default.
    pub key: Option<PathBuf>,
    /// The directory of the agent on this host. A room has its own.
    pub agent: Option<PathBuf>,
    /// Read snapshots from the local cache of the agent in this directory instead of a depot.
    pub from_agent: Option<PathBuf>,
    /// Where this host is, for sources that limit where they are decrypted: a site or a country code.
    pub reader_site: Option<String>,
    /// The key that signs policy locks.
    pub policy_key: Option<PathBuf>,
    /// The current code of the operator's authenticator.
    pub totp: Option<u32>,
}

/// The context of all operations.
#[derive(Clone)]
pub struct Client {
    /// The installation.
    pub location: Location,
    /// The clocks.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
    /// The connectors for sources and restore targets.
    pub connectors: Arc<Registry>,
    /// Receives warnings and progress.
    pub observer: Arc<dyn Observer>,
    /// Supplies the passphrase of key files.
    pub passphrase: Arc<dyn Passphrase>,
    /// Parallel connections to a source or target, unless a request says otherwise.
    pub readers: usize,
    /// Paths of external programs by name, such as `pg_dump`.
    pub tools: BTreeMap<String, PathBuf>,
    /// Key files that are open, so that a passphrase is requested once.
    keys: Arc<Mutex<BTreeMap<PathBuf, Arc<dyn KeyService>>>>,
}

impl Client {
    /// A client with the built-in connectors.
    pub fn new(
        location: Location,
        machine: Machine,
        observer: Arc<dyn Observer>,
        passphrase: Arc<dyn Passphrase>,
    ) -> Self {
        let cores = std::thread::available_parallelism().map_or(READERS_DEFAULT_MIN, usize::from);
        Self {
            location,
            clock: machine.clock,
            entropy: machine.entropy,
            connectors: Arc::new(strongroom_connectors::builtin()),
            observer,
            passphrase,
            readers: cores.clamp(READERS_DEFAULT_MIN, READERS_DEFAULT_MAX),
            tools: BTreeMap::new(),
            keys: Arc::default(),
        }
    }

    /// The clocks and the source of randomness.
    pub fn machine(&self) -> Machine {
        Machine { clock: Arc::clone(&self.clock), entropy: Arc::clone(&self.entropy) }
    }

    /// Whether operations go to daemons: those of a remote cluster, or of a room that is `up`.
    pub fn is_cluster(&self) -> bool {
        self.addresses().is_some()
    }

    /// Whether the room's directory holds a room.
    pub fn has_room(&self) -> bool {
        self.location.room.as_ref().is_some_and(|room| room.join(crate::room::paths::SETTINGS).exists())
    }

    /// Whether the installation is a room that is `up`.
    pub fn is_up_room(&self) -> bool {
        self.up_room().is_some()
    }

    /// The room's directory.
    pub fn room_path(&self) -> Result<PathBuf, Failure> {
        let chosen = self.location.room.clone();
        chosen.ok_or_else(|| {
            Failure::new(Code::NoRoom, "no room was given, and there is no home directory for the default one")
        })
    }

    /// Opens the room.
    pub(crate) fn room(&self) -> Result<Room, Failure> {
        let room = Room::open(&self.room_path()?, self)?;
        for notice in room.notices() {
            self.warn(notice);
        }
        Ok(room)
    }

    /// The daemon directories of the room, if `up` is running and no endpoint overrides it.
    pub(crate) fn up_room(&self) -> Option<UpRoom> {
        let room = self.location.room.as_deref().filter(|_| self.location.endpoints.is_empty())?;
        UpRoom::of(room).ok().flatten().filter(|_| crate::room::locks::is_up(room))
    }

    /// The addresses of coordinator members, or `None` for a room that this process hosts itself.
    pub(crate) fn addresses(&self) -> Option<Vec<String>> {
        if self.location.endpoints.is_empty() {
            let of_room = self.up_room().map(|room| vec![room.endpoint]);
            return of_room.or_else(|| Some(self.joined_host()?.settings.endpoints));
        }
        let bare = |url: &String| url.trim_start_matches("https://").trim_end_matches('/').to_owned();
        Some(self.location.endpoints.iter().map(bare).collect())
    }

    /// The directory of the operator's identity.
    pub(crate) fn identity(&self) -> Option<PathBuf> {
        self.operator_identity().or_else(|| self.joined_host()?.member_identity())
    }

    /// The same without the fallback to a coordinator member's identity, which may only read.
    pub(crate) fn operator_identity(&self) -> Option<PathBuf> {
        self.location.identity.clone().or_else(|| Some(self.up_room()?.identity()))
    }

    /// Whether this host belongs to a cluster, and has no identity that may change it.
    pub(crate) fn is_without_operator(&self) -> bool {
        let is_host =
            self.is_joined_host() || (self.location.agent.is_some() && (self.is_cluster() || !self.has_room()));
        is_host && self.operator_identity().is_none()
    }

    /// The host directory that `join` created in the place of a room.
    pub(crate) fn joined_host(&self) -> Option<JoinedHost> {
        JoinedHost::of(self.location.room.as_deref()?).ok().flatten()
    }

    /// Whether the room's directory is that of a host that has joined a cluster.
    pub fn is_joined_host(&self) -> bool {
        self.joined_host().is_some()
    }

    /// The same client, which waits at most this long for the coordinator.
    pub(crate) fn with_timeout(&self, timeout: Duration) -> Self {
        Self { location: Location { timeout, ..self.location.clone() }, ..self.clone() }
    }

    /// The same client, which presents no one-time password.
    pub(crate) fn without_totp(mut self) -> Self {
        self.location.totp = None;
        self
    }

    /// The same client, which opens key files and providers again.
    pub(crate) fn without_open_keys(self) -> Self {
        Self { keys: Arc::default(), ..self }
    }

    /// The agent on this host, including that of a stopped room. Call it before the room's coordinator is opened.
    pub(crate) fn local_agent(&self) -> Result<Option<AgentFolder>, Failure> {
        if self.is_cluster() || !self.has_room() { self.agent_folder() } else { Ok(Some(self.room()?.agent().clone())) }
    }

    /// The key file for a cluster's snapshots.
    pub(crate) fn key_path(&self) -> Option<PathBuf> {
        self.location.key.clone().or_else(|| Some(self.up_room()?.key()))
    }

    /// The directory of the agent on this host, if one is known.
    pub(crate) fn agent_folder(&self) -> Result<Option<AgentFolder>, Failure> {
        let path = self.location.agent.clone().or_else(|| Some(self.up_room()?.agent()));
        let path = path.or_else(|| self.joined_host()?.directory(HostRole::Agent));
        path.map(|path| open_folder(&path, self)).transpose()
    }

    /// Opens a provider's key, or a key file with its passphrase if it has one. `what` is the message if a file fails.
    pub(crate) fn open_key(&self, path: &Path, what: &str) -> Result<Arc<dyn KeyService>, Failure> {
        self.open_key_with(path, what, || self.passphrase.required())
    }

    /// Opens a key file. `passphrase` is called only if the file has one.
    pub(crate) fn open_key_with(
        &self,
        path: &Path,
        what: &str,
        passphrase: impl FnOnce() -> Result<crate::secret::Secret, Failure>,
    ) -> Result<Arc<dyn KeyService>, Failure> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = keys.get(path) {
            return Ok(Arc::clone(key));
        }
        if let Some(url) = crate::keys::provider_url(path) {
            let key = strongroom_keys::open(url, Arc::clone(&self.entropy))
                .attempt(|| "the key provider's URL can't be used")?;
            return Ok(Arc::clone(keys.entry(path.to_owned()).or_insert(key)));
        }
        if path.metadata().is_ok_and(|it| it.file_type().is_fifo()) {
            return Err(Failure::because(Code::WrongKey, what, "it is a pipe")
                .advise("Give the key as a regular file, for example in /dev/shm, or as the URL of a key provider."));
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."));
        let disk = RealDisk::open(parent).map_err(OpenKeyFileError::Disk).attempt(|| what)?;
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        let open = |passphrase: Option<&[u8]>| KeyFile::open(&disk, name, passphrase, Arc::clone(&self.entropy));
        let opened = match open(None) {
            Err(OpenKeyFileError::Document(KeyFileError::PassphraseNeeded)) => open(Some(passphrase()?.as_bytes())),
            opened => opened,
        };
        let key: Arc<dyn KeyService> = Arc::new(opened.attempt(|| what)?);
        keys.insert(path.to_owned(), Arc::clone(&key));
        Ok(key)
    }

    /// Keeps a key file open that was just created, so that its passphrase is not requested again.
    pub(crate) fn remember_key(&self, path: &Path, key: Arc<dyn KeyService>) {
        self.keys.lock().unwrap_or_else(PoisonError::into_inner).insert(path.to_owned(), key);
    }

    /// The number of parallel connections for a request.
    pub(crate) fn readers_or_default(&self, requested: Option<usize>) -> usize {
        requested.unwrap_or(self.readers).max(1)
    }

    pub(crate) fn warn(&self, message: impl AsRef<str>) {
        self.observer.warning(message.as_ref());
    }

    pub(crate) fn track(
        &self,
        operation: Operation,
        description: String,
        progress: &Arc<Progress>,
    ) -> Box<dyn Tracker> {
        self.observer.begin(Activity { operation, description, progress: Arc::clone(progress) })
    }
}
