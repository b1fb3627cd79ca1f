//! A depot's host: its disk, and the process that serves it from one start to the next.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use strongroom_agent::group::Destination;
use strongroom_core::digest::Profile;
use strongroom_core::id::DepotId;
use strongroom_core::seal::{SigningKey, VerifyingKey};
use strongroom_depot::backend::{DirectoryBackend, RepositoryWriter as _};
use strongroom_depot::server::{Charge, Group, Limits, Neighbours, Server, Site, Upkeep};
use strongroom_depot::{Depot, DepotError, DepotFormat, FormatError};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk, Unsynced};
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::transport::Connection;
use tokio::task::JoinSet;

use super::desk::{Desk, ForDepot};
use super::diary::Diary;
use super::unfit;
use crate::installation::{DOMAIN, id};
use crate::invariants::Broken;

const FORMAT: DepotFormat = DepotFormat { profile: Profile::Blake3, domain: DOMAIN };

/// One machine with a depot.
pub(super) struct DepotHost {
    pub(super) id: DepotId,
    number: u8,
    key: VerifyingKey,
    diary: Arc<Diary>,
    state: Mutex<State>,
}

struct State {
    disk: SimDisk,
    /// Disks that this host has had before.
    disks_lost: u64,
    process: Option<Process>,
}

struct Process {
    server: Arc<Server>,
    tasks: JoinSet<()>,
}

/// The other depots, read as if their disks were here.
pub(super) struct Beside(pub(super) Vec<Weak<DepotHost>>);

impl Neighbours for Beside {
    fn holders(&self, charge: &Charge) -> Vec<(DepotId, Depot)> {
        let hosts = self.0.iter().filter_map(Weak::upgrade);
        let held = hosts.filter(|host| host.is_up() && charge.holders.iter().any(|holder| holder.depot == host.id));
        held.map(|host| (host.id, host.depot())).collect()
    }
}

impl DepotHost {
    pub(super) fn new(number: u8, diary: &Arc<Diary>) -> Result<Self, Broken> {
        let state = Mutex::new(State { disk: disk(number, 0), disks_lost: 0, process: None });
        let key = signing_key(number)?.verifying_key().clone();
        Ok(Self { id: DepotId(id(2, number.into())), number, key, diary: Arc::clone(diary), state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key that its receipts are signed with.
    pub(super) const fn key(&self) -> &VerifyingKey {
        &self.key
    }

    pub(super) fn destination(&self) -> Destination {
        Destination {
            depot: self.id,
            name: self.id.to_string(),
            address: String::new(),
            key: self.key().clone(),
            location: None,
        }
    }

    pub(super) fn is_up(&self) -> bool {
        self.state().process.is_some()
    }

    /// The server of its process, if that runs.
    pub(super) fn server(&self) -> Option<Arc<Server>> {
        Some(Arc::clone(&self.state().process.as_ref()?.server))
    }

    /// Its disk was never replaced.
    pub(super) fn has_first_disk(&self) -> bool {
        self.state().disks_lost == 0
    }

    pub(super) fn disk(&self) -> SimDisk {
        self.state().disk.clone()
    }

    /// What is on its disk, whether or not a process runs.
    pub(super) fn depot(&self) -> Depot {
        Depot::open_as(Arc::new(DirectoryBackend::new(Arc::new(self.disk()))), FORMAT)
    }

    /// Starts the process. A fault of the disk may strike it, and end it before it has begun.
    pub(super) fn start(
        &self,
        desk: &Arc<Desk>,
        all: &[Arc<Self>],
        fault: Option<(usize, Fault)>,
    ) -> Result<(), Broken> {
        let group = Arc::new(ForDepot { desk: Arc::clone(desk), depot: self.id });
        let neighbours = Arc::new(Beside(all.iter().map(Arc::downgrade).collect()));
        self.start_with(group, neighbours, Arc::clone(&self.diary) as _, fault)
    }

    /// The same, with another coordinator, other peers and another clock.
    pub(super) fn start_with(
        &self,
        group: Arc<dyn Group>,
        neighbours: Arc<dyn Neighbours>,
        clock: Arc<dyn Clock>,
        fault: Option<(usize, Fault)>,
    ) -> Result<(), Broken> {
        let volume: Arc<dyn Disk> = match fault {
            None => Arc::new(self.disk()),
            Some((at, fault)) => Arc::new(FailpointDisk::failing(Arc::new(self.disk()), at, fault)),
        };
        let depot = match open(volume) {
            Ok(depot) => depot,
            Err(error) if fault.is_some() => {
                tracing::debug!(%error, depot = self.number, "a depot can't start");
                return Ok(());
            }
            Err(error) => return Err(Broken::new("depots start", format!("depot {}: {error}", self.number))),
        };
        let site = Site {
            capacity: Arc::default(),
            limits: Limits::default(),
            stores: Arc::new(depot),
            id: self.id,
            key: signing_key(self.number)?,
            group: Arc::clone(&group),
            clock: Arc::clone(&clock),
        };
        let server = Arc::new(Server::new(Arc::new(site)));
        let entropy = Arc::new(SimEntropy::from_seed(self.number.into()));
        let upkeep = Upkeep { server: Arc::clone(&server), group, neighbours, entropy };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            tokio::join!(biased; upkeep.keep_filled(clock.as_ref()), upkeep.keep_checked(clock.as_ref()));
        });
        self.state().process = Some(Process { server, tasks });
        Ok(())
    }

    /// Adds a task to the process, if it runs.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Arc<Server>) -> F) {
        if let Some(process) = &mut self.state().process {
            process.tasks.spawn(task(Arc::clone(&process.server)));
        }
    }

    /// Ends the process, and what of it has not reached the disk.
    pub(super) fn stop(&self, unsynced: Unsynced) {
        let mut state = self.state();
        state.process = None;
        state.disk.crash_with(unsynced);
    }

    /// Puts an empty disk in the place of the one that there was.
    pub(super) fn lose_disk(&self) {
        self.stop(Unsynced::Lost);
        let mut state = self.state();
        state.disks_lost += 1;
        state.disk = disk(self.number, state.disks_lost);
    }

    /// Takes a connection, if somebody is there.
    pub(super) fn serve(&self, connection: Connection) -> bool {
        let mut state = self.state();
        let Some(process) = &mut state.process else { return false };
        let server = Arc::clone(&process.server);
        process.tasks.spawn(async move { server.serve(connection).await });
        true
    }
}

/// What a depot signs receipts with.
fn signing_key(number: u8) -> Result<SigningKey, Broken> {
    SigningKey::from_seed(Profile::Blake3, &[100 + number; 32]).map_err(|error| unfit(&error))
}

fn disk(number: u8, disks_lost: u64) -> SimDisk {
    SimDisk::from_seed(1_000 * disks_lost + u64::from(number))
}

/// The depot of a disk, made where there is none.
fn open(disk: Arc<dyn Disk>) -> Result<Depot, DepotError> {
    let backend = Arc::new(DirectoryBackend::new(disk));
    backend.recover()?;
    match Depot::open(Arc::clone(&backend) as _) {
        Err(DepotError::Format(FormatError::NoDepot)) => Depot::create(backend, FORMAT),
        opened => opened,
    }
}
