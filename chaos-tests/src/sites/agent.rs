//! The simulated agent host: its disk with the spool, and the process that takes and uploads snapshots.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_agent::spool::{ActiveRun, SourceSpool, Spool, SpoolLimits};
use strongroom_agent::uploader::Uploader;
use strongroom_core::id::HeadHash;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk, Unsynced};
use tokio::task::JoinSet;

use super::domain::{Author, Domain, Failure};
use super::event_log::EventLog;
use super::links::Links;
use super::plan::Plan;
use super::stub_coordinator::{AgentClient, StubCoordinator};
use crate::installation::SOURCE;
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;

/// Limits that the spool never reaches, because waiting for space would block the simulation's only thread.
pub(super) const LIMITS: SpoolLimits = SpoolLimits { bytes_max: 1 << 40, free_bytes_min: 0, patience: Duration::ZERO };

/// A simulated host that runs an agent.
pub(super) struct AgentHost {
    shared: Arc<Shared>,
    links: Arc<Links>,
    state: Mutex<State>,
}

/// State shared with the agent's process.
struct Shared {
    seed: u64,
    snapshot_gap: Duration,
    domain: Arc<Domain>,
    coordinator: Arc<StubCoordinator>,
    log: Arc<EventLog>,
    /// The manifest head hashes of the snapshots that the spool has accepted, in sequence order.
    taken: Mutex<Vec<HeadHash>>,
    is_finishing: AtomicBool,
}

struct State {
    disk: SimDisk,
    lives: u64,
    process: Option<(SourceSpool, JoinSet<()>)>,
}

impl AgentHost {
    pub(super) fn new(
        plan: &Plan,
        domain: &Arc<Domain>,
        coordinator: &Arc<StubCoordinator>,
        links: &Arc<Links>,
        log: &Arc<EventLog>,
    ) -> Self {
        let shared = Shared {
            seed: plan.seed,
            snapshot_gap: plan.snapshot_gap,
            domain: Arc::clone(domain),
            coordinator: Arc::clone(coordinator),
            log: Arc::clone(log),
            taken: Mutex::default(),
            is_finishing: AtomicBool::new(false),
        };
        let state = State { disk: SimDisk::from_seed(plan.seed), lives: 0, process: None };
        Self { shared: Arc::new(shared), links: Arc::clone(links), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn disk(&self) -> SimDisk {
        self.state().disk.clone()
    }

    pub(super) fn is_up(&self) -> bool {
        self.state().process.is_some()
    }

    /// Returns the manifest head hashes of the snapshots taken, starting at sequence number 1.
    pub(super) fn taken(&self) -> Vec<HeadHash> {
        self.shared.taken.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The sequence number up to which all snapshots have left the spool, or `None` if the agent is down.
    pub(super) fn delivered(&self) -> Option<u64> {
        self.state().process.as_ref().map(|(spool, _)| spool.delivered())
    }

    /// Stops taking snapshots.
    pub(super) fn finish(&self) {
        self.shared.is_finishing.store(true, Ordering::Relaxed);
    }

    /// Starts the process, optionally with a disk fault, which may make the start itself fail.
    pub(super) fn start(&self, fault: Option<(usize, Fault)>) {
        let mut state = self.state();
        state.lives += 1;
        let disk: Arc<dyn Disk> = match fault {
            None => Arc::new(state.disk.clone()),
            Some((at, fault)) => Arc::new(FailpointDisk::failing(Arc::new(state.disk.clone()), at, fault)),
        };
        let spool = match Spool::open(disk, LIMITS).and_then(|spool| spool.of(SOURCE)) {
            Ok(spool) => spool,
            Err(error) => {
                tracing::debug!(%error, "an agent can't start");
                return;
            }
        };
        let shared = Arc::clone(&self.shared);
        let chance = |purpose| SeededRng::new(shared.seed ^ (state.lives << 40), purpose);
        let client = AgentClient { coordinator: Arc::clone(&shared.coordinator), rng: chance("office") };
        let (reach, clock) = (Arc::clone(&self.links) as _, Arc::clone(&shared.log) as _);
        let uploader = Uploader::new(spool.clone(), shared.domain.keyring.clone(), client, (reach, clock));
        let (mut tasks, rng) = (JoinSet::new(), chance("snapshots"));
        tasks.spawn(uploader.keep());
        tasks.spawn(Arc::clone(&shared).keep_taking(spool.clone(), rng));
        state.process = Some((spool, tasks));
    }

    /// Kills the process. `unsynced` determines what happens to unsynced writes.
    pub(super) fn stop(&self, unsynced: Unsynced) {
        let mut state = self.state();
        state.process = None;
        state.disk.crash_with(unsynced);
    }
}

impl Shared {
    /// Takes snapshots at random intervals.
    async fn keep_taking(self: Arc<Self>, spool: SourceSpool, mut rng: SeededRng) {
        let most = u64::try_from(self.snapshot_gap.as_millis()).unwrap_or(u64::MAX);
        while !self.is_finishing.load(Ordering::Relaxed) {
            pause(Duration::from_millis(rng.between(1, most))).await;
            spool.set_run(Some(ActiveRun { run: None }));
            let taken = self.take(&spool, &mut rng).await;
            spool.set_run(None);
            match taken {
                Ok(sequence) => self.log.note("snapshot", &sequence.to_le_bytes()),
                Err(error) => {
                    tracing::debug!(%error, "no snapshot was taken");
                    spool.remove_strays();
                }
            }
        }
    }

    /// Takes one snapshot, with pauses between its packs.
    async fn take(&self, spool: &SourceSpool, rng: &mut SeededRng) -> Result<u64, Failure> {
        let mut packs = Vec::new();
        for _ in 0..rng.between(0, 4) {
            packs.extend(self.domain.put_packs(spool, rng)?);
            pause(Duration::from_millis(rng.between(1, 5_000))).await;
        }
        let author = Author { signing: &self.domain.signing, base: None };
        let (sequence, head) = self.domain.put_manifest(spool, packs, author, self.log.as_ref())?;
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let place = usize::try_from(sequence)?;
        if taken.len() >= place {
            let what = format!("the spool had taken snapshot {sequence}, and takes another one in its place");
            self.log.record_violation(InvariantViolation::new("what the spool has taken stays", what));
        }
        // Record a zero hash for any skipped sequence number. A manifest can survive a restart although its write was
        // never confirmed, and its hash is then missing from `taken`.
        taken.resize(place, HeadHash([0; 32]));
        if let Some(last) = taken.last_mut() {
            *last = head;
        }
        Ok(sequence)
    }
}
