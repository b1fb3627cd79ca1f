//! Who is taken into the group, by the member that leads.
//!
//! Looks at registry and configuration, and does the next step that is missing. So a leader that ends half-way leaves
//! nothing behind that the next one does not go on with. All that it owns is how long learners have been silent, which
//! each leader counts anew, by a clock that nobody sets. Whoever is removed is denied by the state itself.
//!
//! ```text
//!   registered by a token ──► learner ──► caught up ──► voter
//!                                 └──► silent for an hour ──► removed, and denied
//! ```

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

/// How often it is looked.
const LOOK: Duration = Duration::from_millis(500);
/// How long a learner may be silent. Whoever joined starts the member by hand, and may be called away; but a seat that is
/// never taken costs the leader a look for ever, and its certificate lies on some disk.
const SILENCE_MAX: Duration = Duration::from_hours(1);

/// Since when a leader has heard nothing of each learner.
#[derive(Debug, Default)]
struct Silence(BTreeMap<MemberId, MonotonicTime>);

impl Silence {
    /// Notes which learners there are, and who of them is heard of now. Gives one that has been silent for too long.
    fn note(&mut self, learners: &[(MemberId, bool)], now: MonotonicTime) -> Option<MemberId> {
        let silent = |id: &MemberId| learners.contains(&(*id, false));
        self.0.retain(|id, _| silent(id));
        for (id, _) in learners.iter().filter(|(_, is_heard)| !is_heard) {
            self.0.entry(*id).or_insert(now);
        }
        self.0.iter().find(|(_, since)| now.since(**since) >= SILENCE_MAX).map(|(id, _)| *id)
    }
}

/// Brings the members in line with the registry; ends with the engine.
pub(super) async fn grow(engine: Engine, clock: Arc<dyn Clock>) {
    let mut silence = Silence::default();
    loop {
        pause(LOOK).await;
        if engine.standing().role != Role::Leader {
            silence = Silence::default();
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

/// The learners, and whether each is heard of. While the members change nobody is given up.
fn learners(member: &Member) -> Vec<(MemberId, bool)> {
    let (configuration, progress) = (member.machine().configuration(), member.group().progress());
    if configuration.is_joint() {
        return Vec::new();
    }
    let is_heard = |id| progress.iter().any(|it| it.member == id && it.is_active);
    configuration.learners.iter().map(|id| (*id, is_heard(*id))).collect()
}

/// The first change that is missing and can be made; one at a time, since the members change one step at a time. Who is
/// close gets its vote before somebody else is taken in: each learner costs the leader a copy of the log.
pub fn next_change(member: &Member) -> Option<Change> {
    let (rows, configuration) = (member.machine().rows(), member.machine().configuration());
    if configuration.is_joint() {
        return None;
    }
    let mut joining = None;
    for_each_row(rows, |id, row| {
        if row.state == MemberState::Learner && is_close(member, id) {
            return Some(Change::Promote { learner: id, removes: None });
        }
        if row.state == MemberState::Registered && row.details.is_some() && !configuration.has(id) {
            joining.get_or_insert(Change::AddLearner(id));
        }
        None
    })
    .or(joining)
}

/// Looks at members until one look gives something.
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

/// Whether a learner has been heard of and has the log: one that was never started must not hold up the others.
fn is_close(member: &Member, id: MemberId) -> bool {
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
    fn a_learner_that_is_silent_for_an_hour_is_given_up() {
        let mut silence = Silence::default();
        assert_eq!(silence.note(&[(id(1), false), (id(2), true)], at(0)), None);
        assert_eq!(silence.note(&[(id(1), false), (id(2), false)], at(3_599)), None);
        assert_eq!(silence.note(&[(id(1), false), (id(2), false)], at(3_600)), Some(id(1)));
        assert_eq!(silence.note(&[(id(2), false)], at(7_198)), None, "who is gone is not given up again");
        assert_eq!(silence.note(&[(id(2), false)], at(7_199)), Some(id(2)));
    }

    #[test]
    fn one_sign_of_life_starts_the_hour_anew() {
        let mut silence = Silence::default();
        for minute in 0..600_u64 {
            let is_heard = minute % 59 == 0;
            assert_eq!(silence.note(&[(id(1), is_heard)], at(minute * 60)), None, "{minute}");
        }
    }
}
