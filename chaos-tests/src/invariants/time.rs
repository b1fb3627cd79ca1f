//! Cluster time never decreases along the Raft log, even when the leader changes.

use std::collections::BTreeMap;

use strongroom_coordinator::id::LogIndex;
use strongroom_coordinator::member::Member;

use super::InvariantViolation;

#[derive(Default)]
pub(super) struct Time {
    accrued_ms: BTreeMap<LogIndex, u64>,
}

impl Time {
    pub(super) fn observe(&mut self, host: usize, member: &Member) -> Result<(), InvariantViolation> {
        let (index, now) = (member.machine().position().index, member.machine().stamp().accrued_ms);
        if self.accrued_ms.insert(index, now) == Some(now) {
            return Ok(());
        }
        let before = self.accrued_ms.range(..index).next_back().map_or(0, |(_, at)| *at);
        let after = self.accrued_ms.range(index.next()..).next().map_or(u64::MAX, |(_, at)| *at);
        if before <= now && now <= after {
            return Ok(());
        }
        Err(InvariantViolation::new(
            "time",
            format!("host {host} is at {now} ms at {index}, between {before} and {after}"),
        ))
    }
}
