//! Cluster time, as counted by the leader.
//!
//! Converts the leader's monotonic clock into the time stamped on log entries. Cluster time continues from the last
//! entry's stamp and advances with the leader's clock during its term. Time without a leader is not counted, and no
//! wall clock is involved.

use crate::id::Term;
use crate::state::Stamp;

/// Counts cluster time within one leader term.
#[derive(Default)]
pub(super) struct ClusterClock {
    leader_term: Option<LeaderTerm>,
}

struct LeaderTerm {
    term: Term,
    reading_ms: u64,
    accrued_ms: u64,
}

impl ClusterClock {
    /// Returns the cluster timestamp for a Raft log entry that is proposed now. In the argument `now`, `accrued_ms`
    /// holds the machine's monotonic clock reading rather than cluster time.
    pub(super) fn stamp(&mut self, term: Term, last: Stamp, now: Stamp) -> Stamp {
        let leader_term = match self.leader_term.take() {
            Some(leader_term) if leader_term.term == term => leader_term,
            _ => LeaderTerm { term, reading_ms: now.accrued_ms, accrued_ms: last.accrued_ms },
        };
        let elapsed = now.accrued_ms.saturating_sub(leader_term.reading_ms);
        let accrued_ms = leader_term.accrued_ms.saturating_add(elapsed);
        self.leader_term = Some(leader_term);
        last.advanced(Stamp { accrued_ms, wall: now.wall })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;

    fn stamp(accrued_ms: u64) -> Stamp {
        Stamp { accrued_ms, wall: WallTime(0) }
    }

    #[test]
    fn cluster_time_continues_under_a_leader_with_a_different_clock_origin() {
        let mut accrual = ClusterClock::default();
        assert_eq!(accrual.stamp(Term(1), stamp(1_000), stamp(77)).accrued_ms, 1_000);
        assert_eq!(accrual.stamp(Term(1), stamp(1_000), stamp(177)).accrued_ms, 1_100);
        assert_eq!(accrual.stamp(Term(2), stamp(1_100), stamp(9_000_000)).accrued_ms, 1_100);
        assert_eq!(accrual.stamp(Term(2), stamp(1_100), stamp(9_000_250)).accrued_ms, 1_350);
    }
}
