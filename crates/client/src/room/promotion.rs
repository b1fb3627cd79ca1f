//! Converts a room into the directories of three daemons, for `up`.
//!
//! ```text
//!   state/coordinator            ── copied ──►  up/coordinator/data      with a new root, issuer and certificates
//!   depot, or its bucket         ◄── used in place by up/depot
//!   state/agent/ID, cache/ID     ── linked ──►  up/agent                 with the newest manifest to continue from
//!   up/domain.keyring                                                    for new sources
//! ```
//!
//! Everything is built under another name, and one rename completes the conversion. From then on, commands go to the daemons
//! ([`UpRoom`]). The room's key stays where it is.

use std::path::{Path, PathBuf};

use strongroom_agent::daemon as agent;
use strongroom_agent::folder::{AgentFolder, HOST_KEY};
use strongroom_agent::spool::go_on_behind;
use strongroom_coordinator::daemon as coordinator;
use strongroom_coordinator::daemon::adopt::{Adopted, Adopting, adopt};
use strongroom_coordinator::daemon::{Home, home};
use strongroom_core::digest::Profile;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::Keyring;
use strongroom_depot::daemon as depot;
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::tls::{Identity, Role, SpiffeId, SubjectId};
use tokio::runtime::Runtime;

use super::group::Group;
use super::rebuild::remove_folder;
use super::{Room, bootstrap, paths, receipts};
use crate::failure::{Attempt as _, Failure};

/// The folder of the installation.
const UP: &str = "up";
/// Where it is made.
const UP_NEW: &str = "up.new";
const COORDINATOR: &str = "coordinator";
const DEPOT: &str = "depot";
const AGENT: &str = "agent";
const KEYRING: &str = "domain.keyring";
/// The capacity of a depot in an object store, which has no limit of its own. TOML has no larger number.
const STORE_CAPACITY: u64 = i64::MAX.unsigned_abs();
/// The name of everything in a room.
const LOCAL: &str = "local";

/// Where an installation is reached.
pub(crate) struct Addresses {
    /// Where its coordinator listens, and where others reach it.
    pub(crate) coordinator: (String, String),
    /// The same of its depot.
    pub(crate) depot: (String, String),
}

/// The installation that a room has become.
#[derive(Clone, Debug)]
pub(crate) struct UpRoom {
    /// Where its first member is reached.
    pub(crate) endpoint: String,
    folder: PathBuf,
}

impl UpRoom {
    /// That of the room in a folder, if it has become one.
    pub(crate) fn of(room: &Path) -> Option<Self> {
        let folder = room.join(UP);
        let settings = home::settings(&Home::open(&folder.join(COORDINATOR)).ok()?).ok()?;
        Some(Self { endpoint: settings.advertise, folder })
    }

    /// The folder of it all.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// The folder of the coordinator's member.
    pub(crate) fn coordinator(&self) -> PathBuf {
        self.folder.join(COORDINATOR)
    }

    /// The folder of the depot.
    pub(crate) fn depot(&self) -> PathBuf {
        self.folder.join(DEPOT)
    }

    /// The folder of the agent.
    pub(crate) fn agent(&self) -> PathBuf {
        self.folder.join(AGENT)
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
        self.folder.with_file_name(paths::KEY_FILE)
    }
}

/// Refuses to use a room's own files once it has become an installation. Whoever waited for a lock asks again.
pub(super) fn require_down(room: &Path) -> Result<(), Failure> {
    if !room.join(UP).exists() {
        return Ok(());
    }
    let what = format!("the room {} was started with `up` while this command ran", room.display());
    Err(Failure::new(Code::Busy, what).advise("Run the command again: it will use the room's daemons."))
}

impl Room {
    /// Makes an installation out of the room, which others can join.
    pub(crate) fn raise(&self, at: &Addresses, runtime: &Runtime) -> Result<(), Failure> {
        let what = || "can't convert the room to a cluster";
        let mut group = self.group()?;
        let sources = self.kept_ids()?;
        let _quiet = sources.iter().map(|id| self.lock_source(*id, &id.to_string())).collect::<Result<Vec<_>, _>>()?;
        let _depot = self.lock_depot()?;
        for source in &sources {
            group.settle(*source)?;
        }
        // The member is closed, and nobody opens it before this is over.
        let Group { held: _held, local, .. } = group;
        drop(local);
        let new = self.root().join(UP_NEW);
        remove_folder(&new)?;
        let disk = RealDisk::create(&new).attempt(what)?;
        disk.copy_tree(&self.root().join(paths::MEMBER), &format!("{COORDINATOR}/data")).attempt(what)?;
        let Adopted { roots, hosts, .. } =
            runtime.block_on(adopt(&new.join(COORDINATOR), self.adopting(at)?, self.machine())).attempt(what)?;
        let [agent, depot] = <[Identity; 2]>::try_from(hosts).map_err(|_| Failure::new(Code::Internal, what()))?;
        self.furnish_depot(&new.join(DEPOT), at, &depot, &roots)?;
        let keyring = self.depot().read_keyring().attempt(what)?;
        let keyring = keyring.ok_or_else(|| Failure::new(Code::Damaged, "the depot has lost its keyring"))?;
        self.furnish_agent(&disk, at, (&agent, &roots), (&sources, &keyring))?;
        let whole: std::sync::Arc<dyn Disk> = std::sync::Arc::new(disk);
        let json = keyring.without_sources().to_json().attempt(what)?;
        durable_write(&whole, KEYRING, &json).attempt(what)?;
        std::fs::rename(&new, self.root().join(UP)).attempt(what)?;
        self.disk().sync_dir("").attempt(what)
    }

    /// Who gets a certificate, under the names that the group knows already.
    fn adopting(&self, at: &Addresses) -> Result<Adopting, Failure> {
        let operator = bootstrap::owner(self.settings())?;
        let host = |role, id| SpiffeId { role, subject: SubjectId(id), ..operator.clone() };
        let parts = self.settings().parts;
        let hosts = vec![host(Role::Agent, parts.agent.0), host(Role::Depot, parts.depot.0)];
        let (listen, advertise) = &at.coordinator;
        Ok(Adopting { settings: coordinator::Settings::new(LOCAL, LOCAL, listen, advertise), operator, hosts })
    }

    fn furnish_depot(&self, folder: &Path, at: &Addresses, identity: &Identity, roots: &str) -> Result<(), Failure> {
        let what = || "can't set up the room's depot as a daemon";
        // What the volume has now; `capacity_bytes` in its settings says otherwise.
        let capacity = if self.store().is_some() { STORE_CAPACITY } else { self.disk().free_space().attempt(what)? };
        let mut settings =
            depot::Settings::new(LOCAL.into(), at.depot.clone(), capacity, vec![at.coordinator.1.clone()]);
        // The daemon uses the room's repository where it is.
        settings.layout = depot::Layout::Shared;
        settings.store.clone_from(&self.settings().depot);
        settings.directory = settings.store.is_none().then(|| Path::new("../..").join(paths::DEPOT));
        settings.fips = self.settings().profile == Profile::Fips;
        let seed = receipts::read_key(self.disk().as_ref(), paths::DEPOT_KEY, "the depot's key")?;
        let packs = self.root().join(paths::DEPOT);
        let known = depot::Known { settings: &settings, identity, roots, receipt_seed: &seed, packs: &packs };
        depot::furnish(folder, &known).attempt(what)
    }

    fn furnish_agent(
        &self,
        disk: &RealDisk,
        at: &Addresses,
        (identity, roots): (&Identity, &str),
        (sources, keyring): (&[SourceId], &Keyring),
    ) -> Result<(), Failure> {
        let what = || "can't set up the room's agent as a daemon";
        let path = disk.root().join(AGENT);
        let settings = self.agent_settings(LOCAL, vec![at.coordinator.1.clone()])?;
        agent::furnish(&path, &settings, identity, roots).attempt(what)?;
        if self.settings().profile == Profile::Fips {
            AgentFolder::require_fips(&path).attempt(what)?;
        }
        let folder = AgentFolder::open(&path, self.machine().entropy.clone()).attempt(what)?;
        for source in sources {
            let own = AgentFolder::dir_of(*source);
            disk.link_tree(&self.root().join(Self::agent_dir(*source)), &format!("{AGENT}/{own}")).attempt(what)?;
            let cache = self.root().join(Self::cache_dir(*source));
            if cache.is_dir() {
                disk.link_tree(&cache, &format!("{AGENT}/{}", AgentFolder::cache_of(*source))).attempt(what)?;
            }
            if let Some(part) = keyring.part_of(*source) {
                folder.keep_keyring(*source, &part).attempt(what)?;
            }
            if let Some(newest) = self.depot().sequences(*source).attempt(what)?.last() {
                let manifest = self.backend().read_manifest(*source, *newest).attempt(what)?;
                go_on_behind(folder.disk(), *source, *newest, &manifest).attempt(what)?;
            }
        }
        disk.create_dir_all(&format!("{AGENT}/sources")).attempt(what)?;
        disk.link(&self.root().join(paths::HOST_KEY), &format!("{AGENT}/{HOST_KEY}")).attempt(what)?;
        disk.sync_dir(&format!("{AGENT}/sources")).attempt(what)
    }
}
