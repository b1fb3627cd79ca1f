//! The memory budget that the classes of one run share for their tables of known records.
//!
//! Workers read faster than classes are built, and a table is kept until its class is built, so a worker that starts
//! another class waits until its table fits. One share is at most three quarters of the budget, so a large class leaves
//! space for small ones. A waiting worker holds no share and the parts of a class are handed out consecutively, so the
//! classes that hold shares always make progress.

use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// How often somebody who waits looks whether the run was stopped.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Memory to be shared.
pub(super) struct Budget {
    bytes: usize,
    taken: Mutex<usize>,
    given_back: Condvar,
}

/// A share of a budget, given back when it is dropped.
pub(super) struct Share {
    budget: Arc<Budget>,
    bytes: usize,
}

impl Budget {
    /// A budget of which nothing is taken.
    pub(super) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self { bytes, taken: Mutex::new(0), given_back: Condvar::new() })
    }

    /// Takes a share of so many bytes, or the largest that there is; waits until they are there. Nothing once the run
    /// stops.
    pub(super) fn share(self: &Arc<Self>, wanted: usize, is_stopped: &dyn Fn() -> bool) -> Share {
        let mut bytes = wanted.min(self.bytes / 4 * 3);
        let mut taken = self.taken();
        while *taken > self.bytes - bytes {
            if is_stopped() {
                bytes = 0;
                break;
            }
            (taken, _) = self.given_back.wait_timeout(taken, LOOK_EVERY).unwrap_or_else(PoisonError::into_inner);
        }
        *taken += bytes;
        Share { budget: Arc::clone(self), bytes }
    }

    fn taken(&self) -> MutexGuard<'_, usize> {
        self.taken.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Share {
    /// Its size.
    pub(super) const fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        *self.budget.taken() -= self.bytes;
        self.budget.given_back.notify_all();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;

    #[test]
    fn shares_wait_for_each_other_and_never_exceed_the_budget() {
        let budget = Budget::new(100);
        let (held, most) = (AtomicUsize::new(0), AtomicUsize::new(0));
        std::thread::scope(|scope| {
            for wanted in [30, 60, 500, 100, 1, 70] {
                let (budget, held, most) = (&budget, &held, &most);
                scope.spawn(move || {
                    for _ in 0..200 {
                        let share = budget.share(wanted, &|| false);
                        assert_eq!(share.bytes(), wanted.min(75));
                        most.fetch_max(
                            held.fetch_add(share.bytes(), Ordering::SeqCst) + share.bytes(),
                            Ordering::SeqCst,
                        );
                        held.fetch_sub(share.bytes(), Ordering::SeqCst);
                    }
                });
            }
        });
        assert!((75..=100).contains(&most.into_inner()));
        assert_eq!(*budget.taken(), 0);
    }

    #[test]
    fn a_class_of_any_size_leaves_room_for_another() {
        let budget = Budget::new(100);
        let _largest = budget.share(usize::MAX, &|| false);
        assert_eq!(budget.share(25, &|| true).bytes(), 25);
    }

    #[test]
    fn who_waits_goes_on_without_once_the_run_stops() {
        let budget = Budget::new(100);
        let _all = [75, 25].map(|wanted| budget.share(wanted, &|| false));
        assert_eq!(budget.share(10, &|| true).bytes(), 0);
    }
}
