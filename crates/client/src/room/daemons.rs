//! The daemon directories of a room, which the first `up` creates.
//!
//! ```text
//!   up/coordinator/   root, issuer, certificates, config.toml      data ──► state/coordinator
//!   up/depot/         certificate, config.toml                     names the room's depot or bucket
//!   up/agent/         certificate, config.toml                     sources ──► state/agent, cache ──► cache, spool ──► spool
//!   up/domain.keyring                                              for new sources
//! ```
//!
//! The arrows are symbolic links: the daemons and the commands of a stopped room work on the same files. Release 0.1.0 put
//! copies in their place. Once `up` exists, everything is reached through it, so both forms work. It is built under another
//! name and completed by one rename.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_agent::daemon as agent;
use strongroom_agent::folder::{AgentFolder, HOST_KEY, ROOM_SOURCES};
use strongroom_coordinator::daemon as coordinator;
use strongroom_coordinator::daemon::adopt::{Adopted, Adopting, adopt};
use strongroom_coordinator::daemon::{Home, home};
use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::discovery;
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::tls::{Identity, Role};
use tokio::runtime::Runtime;

use super::rebuild::remove_folder;
use super::{Room, bootstrap, keys, paths};
use crate::Client;
use crate::failure::{Attempt as _, Failure};
use crate::volume::FREE_BYTES_MIN;

/// The coordinator's member, within the room.
pub(super) const MEMBER: &str = "up/coordinator/data";
/// The agent's directory, within the room.
pub(super) const AGENT: &str = "up/agent";
const UP: &str = "up";
/// Where `up` is built.
const UP_NEW: &str = "up.new";
const COORDINATOR_DIR: &str = "coordinator";
const DEPOT_DIR: &str = "depot";
const AGENT_DIR: &str = "agent";
const KEYRING: &str = "domain.keyring";
/// Each link below `up`, and its target within the room.
const LINKS: [(&str, &str); 4] = [
    ("coordinator/data", paths::MEMBER),
    ("agent/sources", ROOM_SOURCES),
    ("agent/cache", "cache"),
    ("agent/spool", paths::SPOOL),
];
/// The capacity of a depot in an object store, which has no limit of its own. TOML has no larger number.
pub(crate) const STORE_CAPACITY: u64 = i64::MAX.unsigned_abs();

/// Where an installation is reached.
pub(crate) struct Addresses {
    /// Where its coordinator listens, and where others reach it.
    pub(crate) coordinator: (String, String),
    /// The same of its depot.
    pub(crate) depot: (String, String),
}

/// The daemon directories of a room.
#[derive(Clone, Debug)]
pub(crate) struct UpRoom {
    /// Where its first member is reached.
    pub(crate) endpoint: String,
    folder: PathBuf,
}

impl UpRoom {
    /// Those of a room, if `up` has ever run in it.
    pub(crate) fn of(room: &Path) -> Result<Option<Self>, Failure> {
        let folder = room.join(UP);
        if !folder.exists() {
            return Ok(None);
        }
        let what = || format!("can't read the coordinator's settings in {}", folder.display());
        let settings = home::settings(&Home::open(&folder.join(COORDINATOR_DIR)).attempt(what)?).attempt(what)?;
        Ok(Some(Self { endpoint: settings.advertise, folder }))
    }

    /// The directory of the depot's repositories, if it has one per source.
    pub(super) fn per_source_directory(&self) -> Result<Option<PathBuf>, Failure> {
        let what = || format!("can't read the depot's settings in {}", self.depot().display());
        let settings: Option<depot::Settings> = Home::open(&self.depot()).and_then(|it| it.settings()).attempt(what)?;
        let settings = settings.filter(|settings| settings.layout == depot::Layout::PerSource);
        Ok(settings.map(|settings| settings.data_directory(&self.depot())))
    }

    /// Whether its member is the cluster's only one. This needs neither the member nor its state.
    pub(crate) fn is_only_member(&self) -> bool {
        let count = Home::open(&self.coordinator()).ok().and_then(|home| coordinator::rebuild::member_count(&home));
        let learned = |host: PathBuf| std::fs::read_to_string(host.join(discovery::FILE)).unwrap_or_default();
        count.map_or_else(
            || [self.agent(), self.depot()].map(learned).iter().all(|it| it.lines().count() <= 1),
            |count| count == 1,
        )
    }

    /// Whether the member's directory has any files.
    pub(crate) fn has_state(&self) -> bool {
        std::fs::read_dir(self.coordinator().join("data")).is_ok_and(|mut files| files.next().is_some())
    }

    /// The folder of it all.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The folder of the coordinator's member.
    pub(crate) fn coordinator(&self) -> PathBuf {
        self.folder.join(COORDINATOR_DIR)
    }

    /// The folder of the depot.
    pub(crate) fn depot(&self) -> PathBuf {
        self.folder.join(DEPOT_DIR)
    }

    /// The folder of the agent.
    pub(crate) fn agent(&self) -> PathBuf {
        self.folder.join(AGENT_DIR)
    }

    /// The identity of the room's owner.
    pub(crate) fn identity(&self) -> PathBuf {
        self.coordinator().join(home::OPERATOR)
    }

    /// Whom new sources are sealed to.
    pub(crate) fn keyring(&self) -> PathBuf {
        self.folder.join(KEYRING)
    }

    /// The key that opens everything.
    pub(crate) fn key(&self) -> PathBuf {
        keys::default_key(self.folder.parent().unwrap_or(&self.folder))
    }
}

impl Room {
    /// Creates the daemon directories. The caller holds [`paths::UP_LOCK`].
    pub(crate) fn create_daemons(&self, at: &Addresses, runtime: &Runtime, client: &Client) -> Result<(), Failure> {
        let what = || "can't set up the room's daemons";
        self.replace_lost_keyring()?;
        let keyring = self.trusted_keyring()?.without_sources().to_json().attempt(what)?;
        self.agent_settings()?;
        let sources = self.look()?.sources()?;
        for (name, (source, _)) in sources {
            let _lock = self.lock_source(source, &name)?;
            if let Some(fault) = self.synchronise(source, &name).unwrap_or_else(Some) {
                client.warn(fault.chain().join(": "));
            }
            let mut group = self.group()?;
            group.submit(group.abandoning(source)?, what)?;
        }
        let new = self.root().join(UP_NEW);
        remove_folder(&new)?;
        let disk = RealDisk::create(&new).attempt(what)?;
        for (link, target) in LINKS {
            let parent = link.split_once('/').map_or("", |(parent, _)| parent);
            self.disk().create_dir_all(target).and_then(|()| disk.create_dir_all(parent)).attempt(what)?;
            std::os::unix::fs::symlink(Path::new("../..").join(target), new.join(link)).attempt(what)?;
            disk.sync_dir(parent).attempt(what)?;
        }
        let Adopted { roots, hosts, .. } =
            runtime.block_on(adopt(&new.join(COORDINATOR_DIR), self.adopting(at)?, self.machine())).attempt(what)?;
        let [agent, depot] = <[Identity; 2]>::try_from(hosts).map_err(|_| Failure::new(Code::Internal, what()))?;
        self.furnish_depot(&new.join(DEPOT_DIR), at, &depot, &roots)?;
        self.furnish_agent(&new.join(AGENT_DIR), at, &agent, &roots)?;
        durable_write(&(Arc::new(disk) as Arc<dyn Disk>), KEYRING, &keyring).attempt(what)?;
        std::fs::rename(&new, self.root().join(UP)).attempt(what)?;
        self.disk().sync_dir("").attempt(what)
    }

    /// Who gets a certificate, under the names that the group knows already.
    fn adopting(&self, at: &Addresses) -> Result<Adopting, Failure> {
        let operator = bootstrap::owner(self.settings())?;
        let hosts =
            vec![bootstrap::host(self.settings(), Role::Agent)?, bootstrap::host(self.settings(), Role::Depot)?];
        let (listen, advertise) = &at.coordinator;
        let mut settings =
            coordinator::Settings::new(&self.settings().site, &self.settings().region, listen, advertise);
        // Members that join may be at other sites, and adopt this timing.
        settings.timing = coordinator::settings::Timing::Wan;
        Ok(Adopting { settings, operator, hosts })
    }

    fn furnish_depot(&self, folder: &Path, at: &Addresses, identity: &Identity, roots: &str) -> Result<(), Failure> {
        let what = || "can't set up the room's depot as a daemon";
        let capacity = if self.store().is_some() {
            STORE_CAPACITY
        } else {
            let stored = self.depot().backend().list_packs().attempt(what)?.items;
            self.disk().free_space().attempt(what)?.saturating_add(stored.iter().map(|pack| pack.bytes).sum())
        };
        let mut settings = depot::Settings::new(
            self.settings().site.clone(),
            at.depot.clone(),
            capacity,
            vec![at.coordinator.1.clone()],
        );
        // The daemon uses the room's repository where it is.
        settings.layout = depot::Layout::Shared;
        settings.store.clone_from(&self.settings().depot);
        settings.directory = settings.store.is_none().then(|| Path::new("../..").join(paths::DEPOT));
        settings.free_bytes_min = FREE_BYTES_MIN;
        settings.fips = self.settings().profile == Profile::Fips;
        let seed = keys::read_key(self.disk().as_ref(), paths::DEPOT_KEY, "the depot's key")?;
        let packs = self.root().join(paths::DEPOT);
        let known = depot::Known { settings: &settings, identity, roots, receipt_seed: &seed, packs: &packs };
        depot::furnish(folder, &known).attempt(what)
    }

    fn furnish_agent(&self, path: &Path, at: &Addresses, identity: &Identity, roots: &str) -> Result<(), Failure> {
        let what = || "can't set up the room's agent as a daemon";
        let mut settings = agent::Settings::new(self.settings().site.clone(), vec![at.coordinator.1.clone()]);
        settings.spool_free_bytes_min = FREE_BYTES_MIN;
        agent::furnish(path, &settings, identity, roots).attempt(what)?;
        let disk = RealDisk::open(path).attempt(what)?;
        // An interrupted first `up` may have left the key.
        if disk.exists(HOST_KEY).attempt(what)? {
            disk.remove(HOST_KEY).attempt(what)?;
        }
        if self.settings().profile == Profile::Fips {
            AgentFolder::require_fips(path).attempt(what)?;
        }
        disk.link(&self.root().join(paths::HOST_KEY), HOST_KEY).attempt(what)?;
        self.disk().sync_dir(ROOM_SOURCES).attempt(what)
    }
}
