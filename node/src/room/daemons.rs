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

use std::path::Path;
use std::sync::Arc;
use strongroom_coordinator::state::query;

use strongroom_agent::daemon as agent;
use strongroom_agent_state::folder::{AgentFolder, HOST_KEY, ROOM_SOURCES};
use strongroom_coordinator::daemon as coordinator;
use strongroom_coordinator::daemon::adopt::{Adopted, Adopting, adopt};
use strongroom_core::digest::CipherSuite;
use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::volume::FREE_BYTES_MIN;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_platform::disk::{Disk, RealDisk, durable_write};
use strongroom_platform::tls::{Identity, Role};
use tokio::runtime::Runtime;

use super::rebuild::remove_folder;
use super::{Room, bootstrap, keys};
use crate::layout::daemons::{AGENT_DIR, COORDINATOR_DIR, DEPOT_DIR, KEYRING, UP};
use crate::layout::paths;

/// The coordinator's member, within the room.
pub(super) const MEMBER: &str = "up/coordinator/data";
/// The agent's directory, within the room.
pub(super) const AGENT: &str = "up/agent";
/// Where `up` is built.
const UP_NEW: &str = "up.new";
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

impl Room {
    /// Creates the daemon directories. The caller holds [`crate::layout::paths::UP_LOCK`].
    pub(crate) fn create_daemons(&self, at: &Addresses, runtime: &Runtime, client: &Client) -> Result<(), Failure> {
        let what = || "can't set up the room's daemons";
        self.replace_lost_keyring()?;
        let keyring = self.trusted_keyring()?.without_sources().to_json().attempt(what)?;
        self.agent_settings()?;
        let sources = self.read_coordinator()?.sources()?;
        for (name, (source, _)) in sources {
            let _lock = self.lock_source(source, &name)?;
            if let Some(fault) = self.synchronise(source, &name).unwrap_or_else(Some) {
                client.warn(fault.chain().join(": "));
            }
            let mut coordinator = self.open_coordinator()?;
            coordinator.submit(coordinator.abandon_commands(source)?, what)?;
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
        let Adopted { roots, hosts, .. } = runtime
            .block_on(adopt(&new.join(COORDINATOR_DIR), self.adoption_request(at)?, self.machine()))
            .attempt(what)?;
        let [agent, depot] = <[Identity; 2]>::try_from(hosts).map_err(|_| Failure::new(Code::Internal, what()))?;
        self.configure_depot(&new.join(DEPOT_DIR), at, &depot, &roots)?;
        self.configure_agent(&new.join(AGENT_DIR), at, &agent, &roots)?;
        durable_write(&(Arc::new(disk) as Arc<dyn Disk>), KEYRING, &keyring).attempt(what)?;
        std::fs::rename(&new, self.root().join(UP)).attempt(what)?;
        self.disk().sync_dir("").attempt(what)
    }

    /// The identities to certify, under their registered names.
    fn adoption_request(&self, at: &Addresses) -> Result<Adopting, Failure> {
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

    fn configure_depot(&self, folder: &Path, at: &Addresses, identity: &Identity, roots: &str) -> Result<(), Failure> {
        let what = || "can't set up the room's depot as a daemon";
        let capacity = if self.store().is_some() {
            STORE_CAPACITY
        } else {
            let stored = self.depot().backend().list_packs().attempt(what)?.items;
            let free = self.backend().free_bytes().map_or_else(|| self.disk().free_space(), Ok).attempt(what)?;
            free.saturating_add(stored.iter().map(|pack| pack.bytes).sum())
        };
        let mut settings = depot::Settings::new(
            self.settings().depot_name().to_owned(),
            at.depot.clone(),
            capacity,
            vec![at.coordinator.1.clone()],
        );
        // The daemon uses the room's repository where it is.
        settings.layout = depot::Layout::Shared;
        match &self.settings().depot {
            Some(url) if self.store().is_some() => settings.store = Some(url.clone()),
            Some(directory) => settings.directory = Some(directory.into()),
            None => settings.directory = Some(Path::new("../..").join(paths::DEPOT)),
        }
        settings.free_bytes_min = FREE_BYTES_MIN;
        settings.fips = self.settings().profile == CipherSuite::Fips;
        let seed = keys::read_key(self.disk().as_ref(), paths::DEPOT_KEY, "the depot's key")?;
        let packs = self.root().join(paths::DEPOT);
        let known = depot::RegisteredDepot { settings: &settings, identity, roots, receipt_seed: &seed, packs: &packs };
        depot::furnish(folder, &known).attempt(what)
    }

    fn configure_agent(&self, path: &Path, at: &Addresses, identity: &Identity, roots: &str) -> Result<(), Failure> {
        let what = || "can't set up the room's agent as a daemon";
        let mut settings = agent::Settings::new(self.settings().site.clone(), vec![at.coordinator.1.clone()]);
        settings.spool_free_bytes_min = FREE_BYTES_MIN;
        agent::furnish(path, &settings, identity, roots).attempt(what)?;
        let disk = RealDisk::open(path).attempt(what)?;
        // An interrupted first `up` may have left the key.
        if disk.exists(HOST_KEY).attempt(what)? {
            disk.remove(HOST_KEY).attempt(what)?;
        }
        if self.settings().profile == CipherSuite::Fips {
            AgentFolder::require_fips(path).attempt(what)?;
        }
        disk.link(&self.root().join(paths::HOST_KEY), HOST_KEY).attempt(what)?;
        // After a takeover, the coordinator remembers the starts of the lost host's agent.
        let known = query::agent(self.read_coordinator()?.rows(), &self.settings().parts.agent).attempt(what)?;
        if let Some(report) = known.and_then(|row| row.report) {
            agent::continue_starts(Arc::new(disk), report.boot).attempt(what)?;
        }
        self.disk().sync_dir(ROOM_SOURCES).attempt(what)
    }
}
