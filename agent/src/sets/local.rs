//! The barrier of a recovery set whose sources are captured by threads of one process.

use std::collections::BTreeMap;
use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::time::Duration;

use strongroom_backup::snapshot::recovery_set::SetCapture;
use strongroom_core::id::SourceId;

use super::{SetBarrier, SetStep};

/// How long a source waits for the other sources of its recovery set to start.
const READY_WAIT: Duration = Duration::from_secs(90);

struct Shared {
    capture: SetCapture,
    reached: Mutex<BTreeMap<SourceId, SetStep>>,
    changed: Condvar,
}

/// One source's handle to its recovery set's barrier. Dropping the handle unblocks the other sources, even if this
/// source's backup never started.
pub struct LocalBarrier {
    shared: Arc<Shared>,
    member: SourceId,
}

impl LocalBarrier {
    /// Creates a barrier handle for each source in `capture.members`, in the same order.
    pub fn for_members(capture: SetCapture) -> Vec<Self> {
        let shared = Arc::new(Shared { capture, reached: Mutex::default(), changed: Condvar::new() });
        shared.capture.members.iter().map(|member| Self { shared: Arc::clone(&shared), member: *member }).collect()
    }
}

impl SetBarrier for LocalBarrier {
    fn gather(&self) -> Option<SetCapture> {
        self.reach(SetStep::Ready, READY_WAIT);
        Some(self.shared.capture.clone())
    }

    fn reach(&self, step: SetStep, wait: Duration) -> bool {
        let Shared { capture, reached, changed } = self.shared.as_ref();
        let mut reached = reached.lock().unwrap_or_else(PoisonError::into_inner);
        reached.insert(self.member, step);
        changed.notify_all();
        let is_behind = |reached: &mut BTreeMap<_, _>| capture.members.iter().any(|it| reached.get(it) < Some(&step));
        !changed.wait_timeout_while(reached, wait, is_behind).unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }
}

impl Drop for LocalBarrier {
    fn drop(&mut self) {
        self.reach(SetStep::Opened, Duration::ZERO);
    }
}
