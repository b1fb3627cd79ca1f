//! Leadership is stable: under any faults, a leader term lasts a minimum time before leadership is transferred to a
//! preferred region, and few transfers occur after the faults end (`coordinator/src/member/preference.rs`).

use std::collections::BTreeMap;

use strongroom_coordinator::id::{MemberId, Term};
use strongroom_coordinator::member::Member;
use strongroom_coordinator::raft::Role;

use super::InvariantViolation;

/// The maximum number of leadership transfers after the faults end. It allows one transfer for each region that ranks
/// above the leader's region, because the most preferred region may be the last to recover.
const TRANSFERS_AFTER_FAULTS_MAX: u32 = 3;

#[derive(Default)]
pub(super) struct HandOvers {
    /// The number of leadership transfers, by member and boot number.
    seen: BTreeMap<(MemberId, u64), u64>,
    /// For each leader term, when the term began or its leader last tried to transfer leadership.
    term_starts: BTreeMap<Term, u64>,
    /// The number of leadership transfers since the faults ended.
    transfers_after_faults: u32,
}

impl HandOvers {
    /// Checks a member's leadership transfers at time `now`. `least` is the minimum length of a leader term before a
    /// transfer.
    pub(super) fn observe(
        &mut self,
        member: &Member,
        now: u64,
        least: u64,
        is_healing: bool,
    ) -> Result<(), InvariantViolation> {
        let (identity, standing) = (member.identity(), member.standing());
        if standing.role != Role::Leader {
            return Ok(());
        }
        let began = self.term_starts.entry(standing.term).or_insert(now);
        let seen = self.seen.entry((identity.member, identity.boot)).or_default();
        if *seen == member.hand_overs() {
            return Ok(());
        }
        *seen = member.hand_overs();
        let lasted = now - std::mem::replace(began, now);
        self.transfers_after_faults += u32::from(is_healing);
        if lasted < least {
            return Err(InvariantViolation::new("hand-overs", format!("leadership was moved after {lasted} ns")));
        }
        if self.transfers_after_faults > TRANSFERS_AFTER_FAULTS_MAX {
            return Err(InvariantViolation::new(
                "hand-overs",
                format!("leadership wanders: {} hand-overs in health", self.transfers_after_faults),
            ));
        }
        Ok(())
    }
}
