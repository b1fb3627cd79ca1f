//! The leader's task that turns newly registered members into voters.
//!
//! Joining with a token only registers a member in the cluster's state. This task compares the registered members with
//! Raft's list of voters and learners, and performs the next missing step. A new leader therefore continues wherever
//! the old one stopped. The steps for one member:
//!
//! ```text
//! registered by a token ──► learner ──► caught up ──► voter
//!                              └──► unresponsive for an hour ──► removed, and denied
//! ```
//!
//! The task remembers only how long each learner has been unresponsive. Each new leader counts that time from zero on
//! the monotonic clock. The state machine, not this task, denies a removed member by putting it on the deny-list.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_platform::clock::{Clock, MonotonicTime, pause};

use crate::id::MemberId;
use crate::member::{Answer, Member};
use crate::raft::{Change, Role};
use crate::server::{Engine, EngineError};
use crate::state::query::PAGE_ROWS_MAX;
use crate::state::registry::members::{MemberRow, MemberState};
use crate::state::{Rows, query};

/// Interval between checks for a pending membership change.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// How long a learner may be unresponsive before it is removed. The limit is generous because an operator starts a new
/// member by hand after `join`. A limit is needed because a learner that never starts would burden the leader forever
/// and leave a valid certificate on disk.
const LEARNER_TIMEOUT: Duration = Duration::from_hours(1);

/// When each unresponsive learner was first seen to be inactive.
#[derive(Debug, Default)]
struct UnresponsiveLearners(BTreeMap<MemberId, MonotonicTime>);

impl UnresponsiveLearners {
    /// Records the current learners and whether each is active. Returns a learner that has timed out, if any.
    fn note(&mut self, learners: &[(MemberId, bool)], now: MonotonicTime) -> Option<MemberId> {
        let silent = |id: &MemberId| learners.contains(&(*id, false));
        self.0.retain(|id, _| silent(id));
        for (id, _) in learners.iter().filter(|(_, is_heard)| !is_heard) {
            self.0.entry(*id).or_insert(now);
        }
        self.0.iter().find(|(_, since)| now.since(**since) >= LEARNER_TIMEOUT).map(|(id, _)| *id)
    }
}

/// Keeps the Raft configuration in line with the members registered in the cluster's state, until the engine stops.
pub(super) async fn reconcile_members(engine: Engine, clock: Arc<dyn Clock>) {
    let mut silence = UnresponsiveLearners::default();
    loop {
        pause(CHECK_INTERVAL).await;
        if engine.standing().role != Role::Leader {
            silence = UnresponsiveLearners::default();
            continue;
        }
        let (next, learners) = match engine.inspect(|member| (next_change(member), learners(member))).await {
            Ok(found) => found,
            Err(EngineError::Overloaded) => continue,
            Err(EngineError::Ended) => return,
        };
        let given_up = silence.note(&learners, clock.monotonic());
        let Some(change) = next.or(given_up.map(Change::Remove)) else { continue };
        match engine.change(change.clone(), None).await {
            Ok(Answer::Applied { .. }) if given_up.map(Change::Remove).as_ref() == Some(&change) => {
                tracing::warn!(
                    ?change,
                    "a learner did not respond for an hour; its host can join again with a new token"
                );
            }
            Ok(Answer::Applied { .. }) => tracing::info!(?change, "the members change"),
            Ok(answer) => tracing::debug!(?change, ?answer, "the members do not change yet"),
            Err(EngineError::Overloaded) => {}
            Err(EngineError::Ended) => return,
        }
    }
}

/// Returns the learners and whether each is active. Returns an empty list during a membership change, so that no
/// learner is removed as unresponsive meanwhile.
fn learners(member: &Member) -> Vec<(MemberId, bool)> {
    let (configuration, progress) = (member.machine().configuration(), member.group().progress());
    if configuration.is_joint() {
        return Vec::new();
    }
    let is_heard = |id| progress.iter().any(|it| it.member == id && it.is_active);
    configuration.learners.iter().map(|id| (*id, is_heard(*id))).collect()
}

/// Returns the next membership change that is needed and possible; Raft makes one change at a time. A caught-up learner
/// is promoted before another learner is added, because the leader has to send each learner a copy of the Raft log.
pub fn next_change(member: &Member) -> Option<Change> {
    let (rows, configuration) = (member.machine().rows(), member.machine().configuration());
    if configuration.is_joint() {
        return None;
    }
    let mut joining = None;
    for_each_row(rows, |id, row| {
        if row.state == MemberState::Learner && is_replicating(member, id) {
            return Some(Change::Promote { learner: id, removes: None });
        }
        if row.state == MemberState::Registered && row.details.is_some() && !configuration.has(id) {
            joining.get_or_insert(Change::AddLearner(id));
        }
        None
    })
    .or(joining)
}

/// Calls `look` with each registered member's state row, and returns the first result that is `Some`.
fn for_each_row<T>(rows: &Rows, mut look: impl FnMut(MemberId, &MemberRow) -> Option<T>) -> Option<T> {
    let mut after = None;
    loop {
        let page = query::members(rows, after.as_ref(), PAGE_ROWS_MAX).ok()?;
        for (id, row) in &page.rows {
            if let Some(found) = look(*id, row) {
                return Some(found);
            }
        }
        after = page.rows.last().map(|(id, _)| *id).filter(|_| page.has_more);
        after?;
    }
}

/// Whether a learner is active and has started to replicate the Raft log. A learner that never started must not keep
/// other members from joining.
fn is_replicating(member: &Member, id: MemberId) -> bool {
    member.group().progress().iter().any(|it| it.member == id && it.is_active && it.matched.0 > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> MonotonicTime {
        MonotonicTime::ORIGIN.plus(Duration::from_secs(secs))
    }

    fn id(number: u64) -> MemberId {
        MemberId::from_number(number).unwrap()
    }

    #[test]
    fn learner_times_out_after_an_hour_without_response() {
        let mut silence = UnresponsiveLearners::default();
        assert_eq!(silence.note(&[(id(1), false), (id(2), true)], at(0)), None);
        assert_eq!(silence.note(&[(id(1), false), (id(2), false)], at(3_599)), None);
        assert_eq!(silence.note(&[(id(1), false), (id(2), false)], at(3_600)), Some(id(1)));
        assert_eq!(silence.note(&[(id(2), false)], at(7_198)), None, "a removed learner does not time out");
        assert_eq!(silence.note(&[(id(2), false)], at(7_199)), Some(id(2)));
    }

    #[test]
    fn any_response_resets_the_learner_timeout() {
        let mut silence = UnresponsiveLearners::default();
        for minute in 0..600_u64 {
            let is_heard = minute % 59 == 0;
            assert_eq!(silence.note(&[(id(1), is_heard)], at(minute * 60)), None, "{minute}");
        }
    }
}
