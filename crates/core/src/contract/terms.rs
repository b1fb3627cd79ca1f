//! A validated backup policy with its time zones resolved.
//!
//! Only [`BackupPolicy::validate`] creates a [`ValidatedPolicy`], so code that holds one need not validate again. It is
//! only a cache: the catalogue stores policies, and members with different zone data can derive slightly different run
//! times from the same policy. That can only make a run early or late, because periods are recorded by number.

use super::recurrence::{Recurrence, wall_seconds};
use super::run_windows::RunWindows;
use super::{BackupPolicy, Period};
use crate::time::WallTime;

/// The validated backup policy of one source.
#[derive(Clone, Debug)]
pub struct ValidatedPolicy {
    pub(super) contract: BackupPolicy,
    pub(super) recurrence: Recurrence,
    pub(super) run_windows: RunWindows,
}

impl ValidatedPolicy {
    /// The policy as it was written.
    pub const fn contract(&self) -> &BackupPolicy {
        &self.contract
    }

    /// The number of periods after `from` and before `to`, which is how many were skipped between two runs.
    pub fn periods_between(&self, from: Period, to: Period) -> u64 {
        self.recurrence.count_between(from.second(), to.second())
    }

    /// For how many more seconds runs may start: 0 if none may start now, and `None` if no end is found.
    pub fn open_s(&self, now: WallTime) -> Option<u64> {
        let now = wall_seconds(now);
        u64::try_from(self.run_windows.next_closed(now)?.saturating_sub(now)).ok()
    }

    /// The longest time between two scheduled runs, in seconds.
    pub fn longest_gap_s(&self) -> u64 {
        self.recurrence.gaps_s().1.unsigned_abs()
    }

    pub(crate) const fn recurrence(&self) -> &Recurrence {
        &self.recurrence
    }

    /// Whether a time is in a blackout.
    pub fn is_in_blackout(&self, time: WallTime) -> bool {
        self.run_windows.at(time.0.div_euclid(1_000_000)) == super::WindowState::Blackout
    }

    pub(crate) const fn run_windows(&self) -> &RunWindows {
        &self.run_windows
    }

    pub(crate) fn rpo_ms(&self) -> u64 {
        self.contract.snapshot_rpo_s().saturating_mul(1000)
    }
}
