//! A simulated depot host: its disk, and a depot process that can be stopped and restarted.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

use strongroom_agent::group::Destination;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::DepotId;
use strongroom_core::seal::{SigningKey, VerifyingKey};
use strongroom_depot::backend::{DirectoryBackend, RepositoryWriter as _};
use strongroom_depot::server::{Assignment, Group, Limits, Maintenance, Neighbours, Server, ServerContext};
use strongroom_depot::{Depot, DepotError, DepotFormat, FormatError};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk, Unsynced};
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::transport::Connection;
use tokio::task::JoinSet;

use super::event_log::EventLog;
use super::simulator_error;
use super::stub_coordinator::{DepotClient, StubCoordinator};
use crate::installation::{DOMAIN, id};
use crate::invariants::InvariantViolation;

const FORMAT: DepotFormat = DepotFormat { profile: CipherSuite::Blake3, domain: DOMAIN };

/// A simulated host that runs a depot.
pub(super) struct DepotHost {
    pub(super) id: DepotId,
    number: u8,
    key: VerifyingKey,
    log: Arc<EventLog>,
    state: Mutex<State>,
}

struct State {
    disk: SimDisk,
    /// The number of disks that this host has lost.
    disks_lost: u64,
    process: Option<Process>,
}

struct Process {
    server: Arc<Server>,
    tasks: JoinSet<()>,
}

/// The peer depots, whose disks are read directly instead of over a network.
pub(super) struct PeerDisks(pub(super) Vec<Weak<DepotHost>>);

impl Neighbours for PeerDisks {
    fn holders(&self, charge: &Assignment) -> Vec<(DepotId, Depot)> {
        let hosts = self.0.iter().filter_map(Weak::upgrade);
        let held = hosts.filter(|host| host.is_up() && charge.holders.iter().any(|holder| holder.depot == host.id));
        held.map(|host| (host.id, host.depot())).collect()
    }
}

impl DepotHost {
    pub(super) fn new(number: u8, log: &Arc<EventLog>) -> Result<Self, InvariantViolation> {
        let state = Mutex::new(State { disk: disk(number, 0), disks_lost: 0, process: None });
        let key = signing_key(number)?.verifying_key().clone();
        Ok(Self { id: DepotId(id(2, number.into())), number, key, log: Arc::clone(log), state })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The key that verifies the depot's receipts.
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

    /// The depot's server, if its process is running.
    pub(super) fn server(&self) -> Option<Arc<Server>> {
        Some(Arc::clone(&self.state().process.as_ref()?.server))
    }

    /// Whether the host still has its original disk.
    pub(super) fn has_first_disk(&self) -> bool {
        self.state().disks_lost == 0
    }

    pub(super) fn disk(&self) -> SimDisk {
        self.state().disk.clone()
    }

    /// Opens the depot directly from the disk, whether or not its process is running.
    pub(super) fn depot(&self) -> Depot {
        Depot::open_as(Arc::new(DirectoryBackend::new(Arc::new(self.disk()))), FORMAT)
    }

    /// Starts the process, optionally with a disk fault, which may make the start itself fail.
    pub(super) fn start(
        &self,
        coordinator: &Arc<StubCoordinator>,
        all: &[Arc<Self>],
        fault: Option<(usize, Fault)>,
    ) -> Result<(), InvariantViolation> {
        let group = Arc::new(DepotClient { coordinator: Arc::clone(coordinator), depot: self.id });
        let neighbours = Arc::new(PeerDisks(all.iter().map(Arc::downgrade).collect()));
        self.start_with(group, neighbours, Arc::clone(&self.log) as _, fault)
    }

    /// Starts the process with the given coordinator, peers and clock.
    pub(super) fn start_with(
        &self,
        group: Arc<dyn Group>,
        neighbours: Arc<dyn Neighbours>,
        clock: Arc<dyn Clock>,
        fault: Option<(usize, Fault)>,
    ) -> Result<(), InvariantViolation> {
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
            Err(error) => {
                return Err(InvariantViolation::new("depots start", format!("depot {}: {error}", self.number)));
            }
        };
        let site = ServerContext {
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
        let upkeep = Maintenance { server: Arc::clone(&server), group, neighbours, entropy };
        let mut tasks = JoinSet::new();
        tasks.spawn(async move {
            tokio::join!(biased; upkeep.keep_filled(clock.as_ref()), upkeep.keep_checked(clock.as_ref()));
        });
        self.state().process = Some(Process { server, tasks });
        Ok(())
    }

    /// Spawns a task in the simulated depot process. Does nothing if that process is not running.
    pub(super) fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(Arc<Server>) -> F) {
        if let Some(process) = &mut self.state().process {
            process.tasks.spawn(task(Arc::clone(&process.server)));
        }
    }

    /// Kills the process. `unsynced` determines what happens to unsynced writes.
    pub(super) fn stop(&self, unsynced: Unsynced) {
        let mut state = self.state();
        state.process = None;
        state.disk.crash_with(unsynced);
    }

    /// Kills the process and replaces the disk with an empty one.
    pub(super) fn lose_disk(&self) {
        self.stop(Unsynced::Lost);
        let mut state = self.state();
        state.disks_lost += 1;
        state.disk = disk(self.number, state.disks_lost);
    }

    /// Accepts a connection. Returns false if the process is not running.
    pub(super) fn serve(&self, connection: Connection) -> bool {
        let mut state = self.state();
        let Some(process) = &mut state.process else { return false };
        let server = Arc::clone(&process.server);
        process.tasks.spawn(async move { server.serve(connection).await });
        true
    }
}

/// Returns a depot's key for signing receipts.
fn signing_key(number: u8) -> Result<SigningKey, InvariantViolation> {
    SigningKey::from_seed(CipherSuite::Blake3, &[100 + number; 32]).map_err(|error| simulator_error(&error))
}

fn disk(number: u8, disks_lost: u64) -> SimDisk {
    SimDisk::from_seed(1_000 * disks_lost + u64::from(number))
}

/// Opens the depot on a disk, creating it if there is none.
fn open(disk: Arc<dyn Disk>) -> Result<Depot, DepotError> {
    let backend = Arc::new(DirectoryBackend::new(disk));
    backend.recover()?;
    match Depot::open(Arc::clone(&backend) as _) {
        Err(DepotError::Format(FormatError::NoDepot)) => Depot::create(backend, FORMAT),
        opened => opened,
    }
}
