//! Coordinates a source's follower with its snapshots and the supervisor.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_retention::journal::Breaches;

const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why a follower stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// Another follower will continue the interval.
    Suspend,
    /// The source is no longer followed here.
    Retire,
}

/// Requests to the follower from other threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Signals {
    pub stop: Option<Stop>,
    pub is_capturing: bool,
    /// The number of backups that have ended, with or without a snapshot.
    pub captures: u64,
    /// The number of the newest request for a durable mark.
    pub sync: u64,
}

/// What the depots have confirmed. It survives restarts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub confirmed: Option<WallTime>,
    /// The newest mark: its base snapshot's sequence number, the number of segments up to the mark, and its time.
    pub tip: Option<(u64, u64, WallTime)>,
    pub breaches: Breaches,
}

#[derive(Default)]
pub(super) struct Shared {
    pub signals: Signals,
    pub is_running: bool,
    /// The numbers of the newest request for a mark that was answered (`answered`), and that succeeded (`synced`).
    pub answered: u64,
    pub synced: u64,
    /// `Some` while the follower needs a snapshot. Holds the value of [`Signals::captures`] that the follower last saw.
    pub awaits_snapshot: Option<u64>,
    /// The start and the reason of the open gap.
    pub gap: Option<(WallTime, String)>,
    /// The follower's current failure. The text contains no class name and no address.
    pub failure: Option<(Code, String)>,
    pub recovery: Recovery,
    pub has_undropped_slot: bool,
}

impl Shared {
    pub(super) fn wants_snapshot(&self) -> bool {
        self.is_running && !self.signals.is_capturing && self.awaits_snapshot == Some(self.signals.captures)
    }
}

/// One source's shared state. It outlives the source's followers.
#[derive(Default)]
pub(in crate::daemon) struct Control {
    shared: Mutex<Shared>,
    changed: Condvar,
    slots: Mutex<()>,
}

impl Control {
    pub(super) fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Held while a replication slot is created or dropped: two URLs may lead to the same server.
    pub(super) fn lock_slots(&self) -> MutexGuard<'_, ()> {
        self.slots.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn update<T>(&self, change: impl FnOnce(&mut Shared) -> T) -> T {
        let result = change(&mut self.lock());
        self.changed.notify_all();
        result
    }

    pub(super) fn signals(&self) -> Signals {
        self.lock().signals
    }

    /// Returns whether the condition was met in time.
    pub(super) fn wait(&self, timeout: Duration, is_met: impl Fn(&Shared) -> bool) -> bool {
        let waited = self.changed.wait_timeout_while(self.lock(), timeout, |shared| !is_met(shared));
        !waited.unwrap_or_else(PoisonError::into_inner).1.timed_out()
    }

    /// Waits until the follower has saved everything that was committed before this call. Returns whether it has.
    pub(super) fn sync(&self, timeout: Duration, cancel: &AtomicBool) -> bool {
        let request = self.update(|shared| {
            shared.signals.sync += 1;
            shared.signals.sync
        });
        for _ in 0..timeout.as_millis() / CANCEL_CHECK_INTERVAL.as_millis() {
            if self.wait(CANCEL_CHECK_INTERVAL, |it| !it.is_running || it.answered >= request)
                || cancel.load(Ordering::Relaxed)
            {
                break;
            }
        }
        self.lock().synced >= request
    }
}
