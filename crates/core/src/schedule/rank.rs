//! The order in which ready sources start when the concurrency limits don't allow all of them to run.
//!
//! 1. Starving sources come first, the longest-waiting first. A source is starving if the time since its last run
//!    started exceeds its RPO plus [`STARVING_MS`]. So every source eventually runs, however overdue the others are.
//! 2. Manual runs come next.
//! 3. The rest are ordered by overdue time divided by RPO, the largest first. Ties go to the highest priority, then to
//!    the longest time since a run started, then to the lowest source id.
//!
//! For this ranking, a source becomes overdue one RPO after its last snapshot or the start of its last run, whichever
//! is later. If only snapshots counted, a source that always fails would always be the most overdue. It would then be
//! tried before all the sources that could succeed.

use std::cmp::{Ordering, Reverse};

use super::readiness::StartReason;
use super::view::{Now, SourceView};
use crate::id::SourceId;

/// A source is starving once the time since its last run started exceeds its RPO by this much. It then goes ahead of
/// all sources that are not starving.
pub const STARVING_MS: u64 = 24 * 60 * 60 * 1000;

/// A source's sort key in the queue. The smallest starts first.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rank {
    starving_ms: u64,
    is_manual: bool,
    debt_ms: u64,
    rpo_ms: u64,
    priority: u8,
    idle_ms: u64,
    source: SourceId,
}

impl Rank {
    pub(super) fn new(view: &SourceView, reason: StartReason, now: &Now) -> Self {
        let (rpo_ms, idle_ms) = (view.terms.rpo_ms(), view.idle_ms(now));
        Self {
            starving_ms: idle_ms.saturating_sub(rpo_ms.saturating_add(STARVING_MS)),
            is_manual: reason == StartReason::Manual,
            debt_ms: view.age_ms(now).min(idle_ms).saturating_sub(rpo_ms),
            rpo_ms,
            priority: view.terms.contract().priority,
            idle_ms,
            source: view.source,
        }
    }
}

impl Ord for Rank {
    fn cmp(&self, other: &Self) -> Ordering {
        // Compare the two sources' ratios of overdue time to RPO by cross-multiplication. Both factors have 64 bits, so
        // the products fit.
        let share = |a: &Self, b: &Self| u128::from(a.debt_ms) * u128::from(b.rpo_ms);
        let rest = |rank: &Self| (Reverse(rank.priority), Reverse(rank.idle_ms), rank.source);
        (other.starving_ms, other.is_manual)
            .cmp(&(self.starving_ms, self.is_manual))
            .then_with(|| share(other, self).cmp(&share(self, other)))
            .then_with(|| rest(self).cmp(&rest(other)))
    }
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}
