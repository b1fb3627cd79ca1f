//! Notices when a class or the whole source stops changing.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

use super::DAY_US;
use super::history::Period;

/// A source's rhythm is known after two weekends, and this many backups with changes.
const OBSERVED_US_MIN: i64 = 14 * DAY_US;
const CHANGES_MIN: u64 = 10;

/// A source is stale after this multiple of its longest routine pause.
const PAUSE_FACTOR: i64 = 3;

/// Just under a day, so that a daily backup reaches it.
const LIMIT_US_MIN: i64 = DAY_US / 24 * 23;

/// When a class or a source has changed.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Activity {
    /// The latest backup that saw a change.
    changed: WallTime,
    changes: u64,
    longest_pause_us: i64,
    pub is_stale: bool,
}

impl Activity {
    pub(super) const fn new(now: WallTime, is_stale: bool) -> Self {
        Self { changed: now, changes: 0, longest_pause_us: 0, is_stale }
    }

    /// The limit that follows from the history, in microseconds.
    pub(super) fn usual_limit(&self, period: Period) -> Option<i64> {
        let is_known = period.observed_us >= OBSERVED_US_MIN && self.changes >= CHANGES_MIN;
        is_known.then(|| self.longest_pause_us.saturating_mul(PAUSE_FACTOR).max(LIMIT_US_MIN))
    }

    /// Records a change within a period. The pause before it is routine unless a finding about it is still open.
    pub(super) fn record_change(&mut self, period: Period, is_open: bool) {
        if !is_open {
            self.longest_pause_us = self.longest_pause_us.max(self.pause_us(period.from));
        }
        self.changed = period.until;
        self.changes += 1;
    }

    pub(super) const fn has_changed(&self) -> bool {
        self.changes > 0
    }

    pub(super) const fn pause_us(&self, now: WallTime) -> i64 {
        now.0.saturating_sub(self.changed.0)
    }
}
