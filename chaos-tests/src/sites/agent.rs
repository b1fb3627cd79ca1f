//! The agent's host: its disk with the spool, and the process that fills and empties it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_agent::courier::Courier;
use strongroom_agent::spool::{RunUnderWay, SourceSpool, Spool, SpoolLimits};
use strongroom_core::id::HeadHash;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk, Unsynced};
use tokio::task::JoinSet;

use super::desk::{Desk, ForAgent};
use super::diary::Diary;
use super::domain::{Author, Domain, Failure};
use super::links::Links;
use super::plan::Plan;
use crate::dice::Dice;
use crate::installation::SOURCE;
use crate::invariants::Broken;

/// The spool of these runs is never full: nobody could wait for room on the one thread that there is.
pub(super) const LIMITS: SpoolLimits = SpoolLimits { bytes_max: 1 << 40, free_bytes_min: 0, patience: Duration::ZERO };

/// One machine with an agent.
pub(super) struct AgentHost {
    shared: Arc<Shared>,
    links: Arc<Links>,
    state: Mutex<State>,
}

/// What its process works with.
struct Shared {
    seed: u64,
    snapshot_gap: Duration,
    domain: Arc<Domain>,
    desk: Arc<Desk>,
    diary: Arc<Diary>,
    /// The snapshots that the spool has taken, by their place.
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
        desk: &Arc<Desk>,
        links: &Arc<Links>,
        diary: &Arc<Diary>,
    ) -> Self {
        let shared = Shared {
            seed: plan.seed,
            snapshot_gap: plan.snapshot_gap,
            domain: Arc::clone(domain),
            desk: Arc::clone(desk),
            diary: Arc::clone(diary),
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

    /// The snapshots that were taken, by their place from 1.
    pub(super) fn taken(&self) -> Vec<HeadHash> {
        self.shared.taken.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Up to which place everything has left the spool.
    pub(super) fn delivered(&self) -> Option<u64> {
        self.state().process.as_ref().map(|(spool, _)| spool.delivered())
    }

    /// Takes no more snapshots.
    pub(super) fn finish(&self) {
        self.shared.is_finishing.store(true, Ordering::Relaxed);
    }

    /// Starts the process. A fault of the disk may strike it, and end it before it has begun.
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
        let chance = |purpose| Dice::new(shared.seed ^ (state.lives << 40), purpose);
        let office = ForAgent { desk: Arc::clone(&shared.desk), dice: chance("office") };
        let (reach, clock) = (Arc::clone(&self.links) as _, Arc::clone(&shared.diary) as _);
        let courier = Courier::new(spool.clone(), shared.domain.keyring.clone(), office, (reach, clock));
        let (mut tasks, dice) = (JoinSet::new(), chance("snapshots"));
        tasks.spawn(courier.keep());
        tasks.spawn(Arc::clone(&shared).keep_taking(spool.clone(), dice));
        state.process = Some((spool, tasks));
    }

    /// Ends the process, and what of it has not reached the disk.
    pub(super) fn stop(&self, unsynced: Unsynced) {
        let mut state = self.state();
        state.process = None;
        state.disk.crash_with(unsynced);
    }
}

impl Shared {
    /// Takes a snapshot now and then.
    async fn keep_taking(self: Arc<Self>, spool: SourceSpool, mut dice: Dice) {
        let most = u64::try_from(self.snapshot_gap.as_millis()).unwrap_or(u64::MAX);
        while !self.is_finishing.load(Ordering::Relaxed) {
            pause(Duration::from_millis(dice.between(1, most))).await;
            spool.set_run(Some(RunUnderWay { run: None }));
            let taken = self.take(&spool, &mut dice).await;
            spool.set_run(None);
            match taken {
                Ok(sequence) => self.diary.note("snapshot", &sequence.to_le_bytes()),
                Err(error) => {
                    tracing::debug!(%error, "no snapshot was taken");
                    spool.remove_strays();
                }
            }
        }
    }

    /// Takes one, whose packs come one after the other.
    async fn take(&self, spool: &SourceSpool, dice: &mut Dice) -> Result<u64, Failure> {
        let mut packs = Vec::new();
        for _ in 0..dice.between(0, 4) {
            packs.extend(self.domain.put_packs(spool, dice)?);
            pause(Duration::from_millis(dice.between(1, 5_000))).await;
        }
        let author = Author { signing: &self.domain.signing, base: None };
        let (sequence, head) = self.domain.put_manifest(spool, packs, author, self.diary.as_ref())?;
        let mut taken = self.taken.lock().unwrap_or_else(PoisonError::into_inner);
        let place = usize::try_from(sequence)?;
        if taken.len() >= place {
            let what = format!("the spool had taken snapshot {sequence}, and takes another one in its place");
            self.diary.find(Broken::new("what the spool has taken stays", what));
        }
        // Of one whose write was not confirmed, the next process may have found the file.
        taken.resize(place, HeadHash([0; 32]));
        if let Some(last) = taken.last_mut() {
            *last = head;
        }
        Ok(sequence)
    }
}
