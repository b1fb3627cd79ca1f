//! Runs the failure detector on the member's monotonic clock, and restarts it when the leader or the term changes.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_core::id::DepotId;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_proto::operators::v1 as wire;
use tokio::sync::watch;

use crate::failover::detector::{Assessment, Detector, Signal};
use crate::raft::Standing;

/// The liveness of depots, as this member sees it while it leads.
pub struct DepotLiveness {
    clock: Arc<dyn Clock>,
    /// The detector, and when it started.
    state: Mutex<(Detector, MonotonicTime)>,
}

impl DepotLiveness {
    /// Starts to follow a member's Raft status, until the member ends.
    pub fn start(clock: Arc<dyn Clock>, mut status: watch::Receiver<Standing>) -> Arc<Self> {
        let liveness = Arc::new(Self { state: Mutex::new((Detector::default(), clock.monotonic())), clock });
        let own = Arc::clone(&liveness);
        let term_of = |status: &Standing| (status.term, status.role);
        tokio::spawn(async move {
            let mut known = term_of(&status.borrow());
            while let Ok(current) = status.wait_for(|it| term_of(it) != known).await.map(|it| term_of(&it)) {
                known = current;
                *own.state() = (Detector::default(), own.clock.monotonic());
            }
        });
        liveness
    }

    fn state(&self) -> MutexGuard<'_, (Detector, MonotonicTime)> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn record(&self, depot: DepotId, signal: Signal) {
        let (detector, started) = &mut *self.state();
        detector.record(depot, signal, self.clock.monotonic().since(*started));
    }

    /// The current assessments.
    pub(in crate::server) fn report(&self) -> wire::DepotHealth {
        let (detector, started) = &*self.state();
        let now = self.clock.monotonic().since(*started);
        let row = |it: Assessment| wire::Liveness {
            state: it.liveness.word().to_owned(),
            silent_ms: u64::try_from(it.silence.as_millis()).unwrap_or(u64::MAX),
        };
        wire::DepotHealth {
            heard: detector.heard(now).map(|(depot, it)| (depot.to_string(), row(it))).collect(),
            unheard: Some(row(Detector::unheard(now))),
        }
    }
}
