//! The context of all operations: where the installation is, and what the caller provides.

use std::collections::BTreeMap;
use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use strongroom_agent_state::folder::AgentFolder;
use strongroom_backup::capture::scan::ScanMode;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::Registry;
use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_core::seal::{KeyFileError, KeyService};
use strongroom_core::time::MonotonicTime;
use strongroom_host::Machine;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::keys::{KeyFile, OpenKeyFileError};

use super::Installation;
use super::agents::open_folder;
use crate::installation::observer::{Activity, Observer, Operation, Tracker};
use crate::installation::secret::{self, Passphrase};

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

/// The installations that a command has used, by room and endpoints.
type Resolved = BTreeMap<(Option<PathBuf>, Vec<String>), Arc<Installation>>;

/// The URL and the password of each source's login for writing.
type TypedLogins = BTreeMap<String, (secret::Secret, Option<secret::Secret>)>;

/// How often a person may type the passphrase of a key file.
const PASSPHRASE_ATTEMPTS: usize = 3;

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
    /// Whether this client's backups may skip unchanged rows.
    pub scan: ScanMode,
    /// Paths of external programs by name, such as `pg_dump`.
    pub tools: BTreeMap<String, PathBuf>,
    /// The reason for the requests for approval that it files.
    pub(crate) reason: Option<String>,
    /// The fingerprint of the authority under which a rescued keyring must be signed, in lower case.
    pub authority: Option<String>,
    resolver: fn(&Location) -> Installation,
    /// Absent if the installation is resolved at each use.
    resolved: Option<Arc<Mutex<Resolved>>>,
    /// Key files that are open, so that a passphrase is requested once.
    keys: Arc<Mutex<BTreeMap<PathBuf, Arc<dyn KeyService>>>>,
    /// The logins for writing that a person has typed, by source.
    typed_logins: Arc<Mutex<TypedLogins>>,
}

impl Client {
    /// A client with the built-in connectors. `resolver` finds the installation at a location.
    pub fn new(
        location: Location,
        machine: Machine,
        observer: Arc<dyn Observer>,
        passphrase: Arc<dyn Passphrase>,
        resolver: fn(&Location) -> Installation,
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
            scan: ScanMode::Auto,
            tools: BTreeMap::new(),
            authority: None,
            keys: Arc::default(),
            typed_logins: Arc::default(),
            resolver,
            resolved: None,
            reason: None,
        }
    }

    /// The clocks and the source of randomness.
    pub fn machine(&self) -> Machine {
        Machine { clock: Arc::clone(&self.clock), entropy: Arc::clone(&self.entropy) }
    }

    /// The installation at the client's location.
    pub fn installation(&self) -> Arc<Installation> {
        let resolve = || Arc::new((self.resolver)(&self.location));
        let Some(resolved) = &self.resolved else { return resolve() };
        let mut resolved = resolved.lock().unwrap_or_else(PoisonError::into_inner);
        Arc::clone(
            resolved.entry((self.location.room.clone(), self.location.endpoints.clone())).or_insert_with(resolve),
        )
    }

    /// The same client for one command: it and its clones resolve the installation once. Until they are dropped, `up` does not
    /// start in a room that was stopped then.
    #[must_use]
    pub fn for_one_command(&self) -> Self {
        Self { resolved: Some(Arc::default()), ..self.clone() }
    }

    /// Whether daemons work in the background; see [`Installation::has_scheduler`].
    pub fn has_scheduler(&self) -> bool {
        self.installation().has_scheduler
    }

    /// Fails if there is neither a room nor an endpoint.
    pub(crate) fn require_installation(&self) -> Result<(), Failure> {
        if self.installation().exists {
            return Ok(());
        }
        Err(Failure::new(Code::NoRoom, format!("there is no room in {}", self.room_path()?.display())))
    }

    /// The room's directory.
    pub fn room_path(&self) -> Result<PathBuf, Failure> {
        let chosen = self.location.room.clone();
        chosen.ok_or_else(|| {
            Failure::new(Code::NoRoom, "no room was given, and there is no home directory for the default one")
        })
    }

    /// The directory of the operator's identity.
    pub fn identity(&self) -> Option<PathBuf> {
        self.operator_identity().or_else(|| self.installation().defaults.member_identity.clone())
    }

    /// The same without the fallback to a coordinator member's identity, which may only read.
    pub(crate) fn operator_identity(&self) -> Option<PathBuf> {
        self.location.identity.clone().or_else(|| self.installation().defaults.operator_identity.clone())
    }

    /// Whether this host belongs to a cluster, and has no identity that may change it.
    pub fn is_without_operator(&self) -> bool {
        let defaults = &self.installation().defaults;
        let is_enrolled = defaults.site.is_some() || self.location.agent.is_some();
        is_enrolled && !defaults.has_owner && self.location.identity.is_none()
    }

    /// The same client, which waits at most this long for the coordinator.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { location: Location { timeout, ..self.location.clone() }, ..self.clone() }
    }

    /// The same client, which gives this reason if a change needs an approval. The reason is not encrypted.
    #[must_use]
    pub fn with_reason(&self, reason: Option<&str>) -> Self {
        Self { reason: reason.map(str::trim).filter(|it| !it.is_empty()).map(str::to_owned), ..self.clone() }
    }

    /// The same client, which presents no one-time password.
    #[must_use]
    pub fn without_totp(mut self) -> Self {
        self.location.totp = None;
        self
    }

    /// The same client, which opens key files and providers again.
    #[must_use]
    pub fn without_open_keys(self) -> Self {
        Self { keys: Arc::default(), ..self }
    }

    /// The same client for another person: it shares no typed login with this one.
    #[doc(hidden)]
    #[must_use]
    pub fn without_typed_logins(self) -> Self {
        Self { typed_logins: Arc::default(), ..self }
    }

    pub(crate) fn typed_login(&self, source: &str) -> Option<(secret::Secret, Option<secret::Secret>)> {
        self.typed_logins.lock().unwrap_or_else(PoisonError::into_inner).get(source).cloned()
    }

    pub(crate) fn keep_typed_login(&self, source: &str, url: secret::Secret, password: Option<secret::Secret>) {
        self.typed_logins.lock().unwrap_or_else(PoisonError::into_inner).insert(source.to_owned(), (url, password));
    }

    /// The agent on this host, including an embedded one.
    pub fn local_agent(&self) -> Result<Option<AgentFolder>, Failure> {
        self.installation().agents.local(self)
    }

    /// The agent of a stopped room. No daemon runs it, so the command does its work, and it reports nothing.
    pub(crate) fn embedded_agent(&self) -> Result<Option<AgentFolder>, Failure> {
        if self.has_scheduler() { Ok(None) } else { self.local_agent() }
    }

    /// Whether a command should go on waiting for daemons to apply a change. Without daemons, it never should.
    pub(crate) fn may_wait(&self, began: MonotonicTime) -> bool {
        self.has_scheduler() && self.clock.monotonic().since(began) < self.location.timeout
    }

    /// The key that decrypts snapshots.
    pub fn key_path(&self) -> Option<PathBuf> {
        self.location.key.clone().or_else(|| self.installation().defaults.key.clone())
    }

    /// The directory of the agent on this host, if one is known.
    pub fn agent_folder(&self) -> Result<Option<AgentFolder>, Failure> {
        let path = self.location.agent.clone().or_else(|| self.installation().defaults.agent.clone());

        path.map(|path| open_folder(&path, self)).transpose()
    }

    /// Opens a provider's key, or a key file with its passphrase if it has one. `what` is the message if a file fails.
    pub fn open_key(&self, path: &Path, what: &str) -> Result<Arc<dyn KeyService>, Failure> {
        let mut attempts = 1;
        loop {
            let mut was_typed = false;
            let opened = self.open_key_with(path, what, || {
                let given = self.passphrase.given()?;
                let is_given = given.is_some();
                let passphrase = given.map_or_else(|| self.passphrase.required(), Ok)?;
                was_typed = !is_given;
                Ok(passphrase)
            });
            match opened {
                Err(failure) if was_typed && failure.code() == Code::WrongKey && attempts < PASSPHRASE_ATTEMPTS => {
                    self.observer.remark("That passphrase does not open the key. Try again.");
                    attempts += 1;
                }
                opened => return opened,
            }
        }
    }

    /// Opens a key file. `passphrase` is called only if the file has one.
    #[doc(hidden)]
    pub fn open_key_with(
        &self,
        path: &Path,
        what: &str,
        passphrase: impl FnOnce() -> Result<secret::Secret, Failure>,
    ) -> Result<Arc<dyn KeyService>, Failure> {
        let mut keys = self.keys.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = keys.get(path) {
            return Ok(Arc::clone(key));
        }
        if let Some(url) = secret::provider_url(path) {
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

    /// Makes a key that is open also open under the path of its copy.
    #[doc(hidden)]
    pub fn share_open_key(&self, original: &Path, copy: &Path) {
        let open = self.keys.lock().unwrap_or_else(PoisonError::into_inner).get(original).cloned();
        if let Some(key) = open {
            self.remember_key(copy, key);
        }
    }

    /// The number of parallel connections for a request.
    pub fn readers_or_default(&self, requested: Option<usize>) -> usize {
        requested.unwrap_or(self.readers).max(1)
    }

    /// Reports a warning to the observer.
    pub fn warn(&self, message: impl AsRef<str>) {
        self.observer.warning(message.as_ref());
    }

    /// Reports an operation's progress to the observer until the tracker is dropped.
    pub fn track(&self, operation: Operation, description: String, progress: &Arc<Progress>) -> Box<dyn Tracker> {
        self.observer.begin(Activity { operation, description, progress: Arc::clone(progress) })
    }
}

/// A new run id.
pub fn new_run(client: &Client) -> Result<RunId, Failure> {
    random_array(client.entropy.as_ref()).map(RunId).attempt(|| "can't generate a random run id")
}
