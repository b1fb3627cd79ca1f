//! Synchronises a source's transaction log follower with the source's backups and with the task that supervises
//! followers.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::MonotonicTime;
use strongroom_retention::journal::Breaches;

use super::loss::Loss;

const CANCEL_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Why the follower of a transaction log stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The stop is temporary: a later follower will continue the journal where this follower left off.
    Suspend,
    /// This agent no longer follows the source's transaction log.
    Retire,
}

/// Requests to the follower from other threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Signals {
    pub stop: Option<Stop>,
    pub is_capturing: bool,
    /// The number of backups that have ended, with or without a snapshot.
    pub captures: u64,
    /// The sequence number of the newest sync request, which asks the reader of the transaction log to save
    /// everything that the source has committed so far.
    pub sync: u64,
}

/// How much of a source's journal the depots have confirmed, and the source's RPO breaches. Saved across restarts.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Recovery {
    pub confirmed: Option<WallTime>,
    /// The monotonic time from which `confirmed` was computed.
    #[serde(skip)]
    pub confirmed_at: Option<MonotonicTime>,
    /// Locates the journal's newest `Mark` entry: the sequence number of the base snapshot, the number of segments up
    /// to the mark, and the mark's time.
    pub tip: Option<(u64, u64, WallTime)>,
    pub breaches: Breaches,
    /// The classes that the journal lacks, each with the reason.
    #[serde(default)]
    pub uncovered: BTreeMap<String, String>,
}

#[derive(Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent properties")]
pub(super) struct Shared {
    pub signals: Signals,
    pub is_running: bool,
    /// `answered` is the number of the newest sync request that the follower has handled, even if it failed. `synced`
    /// is the number of the newest request that succeeded.
    pub answered: u64,
    pub synced: u64,
    /// `Some` while the follower needs a snapshot. Holds the value of [`Signals::captures`] that the follower last saw.
    pub awaits_snapshot: Option<u64>,
    /// Whether the journal continues, but the base snapshot's definitions are no longer the source's.
    pub is_outdated: bool,
    /// Whether a depot lacks a segment of the open interval that the spool can't supply.
    pub is_damaged: bool,
    /// When the current gap in the journal began, and why.
    pub gap: Option<(WallTime, String)>,
    /// The follower's current failure. The text contains no class name and no address.
    pub failure: Option<(Code, String)>,
    pub recovery: Recovery,
    pub has_undropped_slot: bool,
    /// The transactions that failovers have lost, each with its description.
    pub losses: Vec<(Loss, String)>,
}

impl Shared {
    pub(super) fn wants_snapshot(&self) -> bool {
        self.is_running && !self.signals.is_capturing && self.awaits_snapshot == Some(self.signals.captures)
    }
}

/// The state that a source's transaction log follower shares with other threads. It is kept when the follower is
/// replaced.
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

    /// Takes the lock that is held while a replication slot is created or dropped. The lock is needed because the
    /// source's former and current URLs may lead to the same server.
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

    /// Waits until the log follower has saved every transaction that was committed before this call. Returns whether
    /// the follower did so.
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
