//! A validated backup policy with its time zones resolved.
//!
//! Only [`BackupPolicy::validate`] creates a [`ValidatedPolicy`], so code that holds one need not validate again.
//!
//! The validated form is only a cache: the coordinator stores the policy as written. Members with different time zone
//! data can therefore derive slightly different run times from the same policy. At worst, that makes a run early or
//! late, because the coordinator records by number which period of the schedule each run belongs to.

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

    /// The number of schedule periods after `from` and before `to`. Given the periods of two consecutive runs, this is
    /// how many scheduled runs were skipped.
    pub fn periods_between(&self, from: Period, to: Period) -> u64 {
        self.recurrence.count_between(from.second(), to.second())
    }

    /// The seconds until windows or blackouts next prevent runs from starting. Returns 0 if no run may start now, and
    /// `None` if no such time is found.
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
