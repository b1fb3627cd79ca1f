//! A room: the directory of an installation with one coordinator member, one depot and one agent.
//!
//! ```text
//!   ROOM/depot/       packs, manifests, keyring, format; or all of it in another directory or an object store
//!   ROOM/keys/        room.key, or a reference to another key; only reading snapshots needs it
//!   ROOM/state/       room.toml, host.key, depot.key, locks
//!     coordinator/      the member: sources by id and name, runs, catalog, receipts
//!     agent/<source>/   URL and keys (encrypted), keyring, checkpoint, run statistics
//!     restores/         safety copies
//!   ROOM/cache/       local snapshot caches and the depot index; can be deleted
//!   ROOM/spool/       packs and manifests that await upload, and temporary files
//!   ROOM/stores/      the depot daemon of each further store
//!   ROOM/agent.toml   hooks and rate limits; optional
//!   ROOM/up/          certificates and settings for `up` (see `daemons`)
//! ```
//!
//! A command hosts the three components in its own process (`host`), unless `up` is running them. `state/room.toml` is
//! written last, so an unfinished room is not a room. A lost member is rebuilt from the depot (`rebuild`). Commands
//! that only read write nothing, so they work on a read-only volume.

pub(crate) mod agent_settings;
pub(crate) mod create;
pub mod bootstrap;
pub(crate) mod catalog;
pub(crate) mod collection;
pub(crate) mod host;
pub mod integrity;
pub(crate) mod source_state;
pub mod locks;
pub(crate) mod storage;
pub(crate) mod store;
pub(crate) mod daemons;
pub(crate) mod rebuild;
pub(crate) mod checkpoints;
pub(crate) mod keys;
mod features;
mod spool;
pub(crate) mod repository;
pub(crate) mod runs;
pub mod service;
pub(crate) mod settings;
mod tombstones;
mod upgrade;
pub(crate) mod coordinator;
pub mod backup;
pub mod sources;
mod manifests;
pub mod decryption;
pub mod drift;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use settings::{Found, Settings};
use storage::DepotStorage;
use strongroom_agent_state::folder::AgentFolder;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::HostKey;
use strongroom_depot::embedded::RoomRepositories;
use strongroom_host::Machine;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::file_lock::FileLock;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_platform::tls::Role;
use strongroom_repository::Depot;
use strongroom_repository::backend::Backend;
use strongroom_repository::backend::object::ObjectBackend;

use crate::layout;
use crate::layout::daemons::RoomDaemons;

/// An open room.
pub struct Room {
    machine: Machine,
    connectors: Arc<strongroom_connector::Registry>,
    notices: Vec<String>,
    /// The names of the sources that are imported while the room is created.
    imported_names: std::collections::BTreeMap<SourceId, String>,
    /// The coordinator state of a lost host, while the room that takes over from it is created.
    inherited_state: Option<rebuild::InheritedState>,
    root: PathBuf,
    disk: Arc<dyn Disk>,
    settings: Settings,
    host: HostKey,
    agent: AgentFolder,
    place: DepotStorage,
    repositories: RoomRepositories,
    /// The daemon directories, if `up` has ever run.
    daemons: Option<RoomDaemons>,
    /// Keeps `up` from starting.
    _in_use: Option<FileLock>,
}

impl Room {
    /// Opens the client's room, and reports what had to be upgraded or rebuilt.
    pub(crate) fn of(client: &Client) -> Result<Self, Failure> {
        let room = Self::open(&client.room_path()?, client)?;
        room.notices().iter().for_each(|notice| client.warn(notice));
        Ok(room)
    }

    /// Opens the files of a room that is `up`, for reading. Its coordinator must not be opened.
    pub(crate) fn beside_daemons(client: &Client) -> Result<Self, Failure> {
        let root = existing(&client.room_path()?)?;
        let disk = open_disk(&root).attempt(|| format!("can't open the room {}", root.display()))?;
        match Settings::read(disk.as_ref())? {
            Found::Current(settings) => Self::assemble(root, disk, settings, client),
            Found::First(_) => Err(Failure::new(Code::Busy, "the room is being upgraded")),
        }
    }

    /// Opens the room in a directory. Upgrades a version 1 room and rebuilds a lost member, and reports both in
    /// `notices`.
    pub(crate) fn open(root: &Path, client: &Client) -> Result<Self, Failure> {
        let root = existing(root)?;
        let in_use = locks::exclude_up(&root)?;
        Ok(Self { _in_use: in_use, ..Self::open_locked(root, client)? })
    }

    /// The same for a caller that holds [`crate::layout::paths::UP_LOCK`].
    pub(crate) fn open_locked(root: PathBuf, client: &Client) -> Result<Self, Failure> {
        let disk = open_disk(&root).attempt(|| format!("can't open the room {}", root.display()))?;
        let mut opened = match Settings::read(disk.as_ref())? {
            Found::Current(settings) => Self::assemble(root, disk, settings, client)?,
            Found::First(first) => upgrade::upgrade(root, &disk, &first, client)?,
        };
        let rebuilt = opened.ensure_member()?;
        opened.notices.extend(rebuilt);
        tracing::info!(room = %opened.root.display(), site = opened.settings.site, "room opened");
        Ok(opened)
    }

    /// Assembles a room from its files. The member may be missing.
    fn assemble(root: PathBuf, disk: Arc<dyn Disk>, settings: Settings, client: &Client) -> Result<Self, Failure> {
        let host =
            HostKey::new(settings.profile, *keys::read_key(disk.as_ref(), layout::paths::HOST_KEY, "this host's key")?);
        let daemons = RoomDaemons::of(&root)?;
        let (place, repositories) = storage::open(&root, &settings, daemons.as_ref())?;
        let entropy = Arc::clone(&client.entropy);
        let agent = match &daemons {
            Some(daemons) => AgentFolder::open(&daemons.agent(), entropy).attempt(|| "can't open the room's agent")?,
            None => AgentFolder::on(Arc::clone(&disk), bootstrap::host(&settings, Role::Agent)?, entropy)
                .in_room(&root, settings.profile),
        };
        let depot = repositories.all();
        if depot.domain() != settings.domain || depot.profile() != settings.profile {
            let what = format!("the depot {} belongs to another room", place.name);
            return Err(Failure::new(Code::Damaged, what).advise("Restore this room's own depot."));
        }
        Ok(Self {
            machine: client.machine(),
            connectors: Arc::clone(&client.connectors),
            notices: Vec::new(),
            imported_names: std::collections::BTreeMap::new(),
            inherited_state: None,
            root,
            disk,
            settings,
            host,
            agent,
            place,
            repositories,
            daemons,
            _in_use: None,
        })
    }

    /// Notices about upgrades and repairs that were made when the room was opened.
    pub(crate) fn notices(&self) -> &[String] {
        &self.notices
    }

    /// The directory.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The room's directory as a disk.
    pub(crate) const fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    /// The room's settings.
    pub(crate) const fn settings(&self) -> &Settings {
        &self.settings
    }

    /// This host's key.
    pub(crate) const fn host(&self) -> &HostKey {
        &self.host
    }

    /// The depot.
    pub(crate) const fn depot(&self) -> &Depot {
        self.repositories.all()
    }

    /// The depot's files.
    pub(crate) const fn backend(&self) -> &Arc<dyn Backend> {
        self.depot().backend()
    }

    /// The depot's backend, if it is an object store.
    pub(crate) const fn store(&self) -> Option<&Arc<ObjectBackend>> {
        self.place.store.as_ref()
    }

    /// The depot's path or URL.
    pub(crate) fn depot_name(&self) -> &str {
        &self.place.name
    }

    /// The clocks and the source of randomness.
    pub(crate) const fn machine(&self) -> &Machine {
        &self.machine
    }

    /// The clocks.
    pub(crate) const fn clock(&self) -> &Arc<dyn Clock> {
        &self.machine.clock
    }

    /// Randomness.
    pub(crate) fn entropy(&self) -> &dyn Entropy {
        self.machine.entropy.as_ref()
    }

    /// A subdirectory of the room as a disk.
    pub(crate) fn disk_of(&self, folder: &str) -> Result<Arc<dyn Disk>, Failure> {
        open_disk(&self.root.join(folder)).attempt(|| format!("can't open {folder}"))
    }

    /// The agent's state.
    pub(crate) const fn agent(&self) -> &AgentFolder {
        &self.agent
    }

    /// The daemon directories, if `up` has ever run.
    pub(crate) const fn daemons(&self) -> Option<&RoomDaemons> {
        self.daemons.as_ref()
    }

    /// The directory of the coordinator member, within the room.
    pub(crate) const fn member_dir(&self) -> &'static str {
        if self.daemons.is_some() { daemons::MEMBER } else { layout::paths::MEMBER }
    }

    /// A path of the agent's, within the room.
    pub(crate) fn agent_path(&self, path: &str) -> String {
        if self.daemons.is_some() { format!("{}/{path}", daemons::AGENT) } else { path.to_owned() }
    }

    /// The directory of a source's state, within the room.
    pub(crate) fn agent_dir(&self, source: SourceId) -> String {
        self.agent_path(&self.agent.state_of(source))
    }

    /// The directory of a source's cache, within the room.
    pub(crate) fn cache_dir(&self, source: SourceId) -> String {
        self.agent_path(&AgentFolder::cache_of(source))
    }
}

/// The absolute path of a room, which must exist.
pub fn existing(root: &Path) -> Result<PathBuf, Failure> {
    let absolute = std::path::absolute(root).ok().filter(|root| root.join(layout::paths::SETTINGS).exists());
    absolute.ok_or_else(|| Failure::new(Code::NoRoom, format!("there is no room in {}", root.display())))
}

/// A room's disk, host key and algorithms. They can be used while `up` is running.
pub fn open_host_key(root: &Path) -> Result<(Arc<dyn Disk>, HostKey, CipherSuite), Failure> {
    let disk = open_disk(root).attempt(|| format!("can't open the room {}", root.display()))?;
    let profile = Settings::read(disk.as_ref())?.profile();
    let host = HostKey::new(profile, *keys::read_key(disk.as_ref(), layout::paths::HOST_KEY, "this host's key")?);
    Ok((disk, host, profile))
}

/// A directory in which files that root creates belong to the directory's owner, who may run `up` as a service.
fn open_disk(path: &Path) -> Result<Arc<dyn Disk>, strongroom_platform::disk::DiskError> {
    Ok(Arc::new(RealDisk::open(path)?.for_its_owner()?))
}

/// Whether the depot of the room in a directory is a directory too, and so needs no credentials.
pub(crate) fn has_local_depot(root: &Path) -> bool {
    let settings = open_disk(root).ok().and_then(|disk| Settings::read(disk.as_ref()).ok());
    matches!(settings, Some(Found::Current(settings)) if settings.depot.is_none())
}
