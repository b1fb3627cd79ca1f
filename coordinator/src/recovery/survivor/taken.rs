//! What the log adds to the state of a survivor.
//!
//! Owns the reading of entries behind the place at which the state stands: they are applied, agreed on or not, and it is
//! noted which of them are known to be agreed on, whom each change of the members leads to, and where terms begin. A log
//! that the state can't go on with is only listed.

use std::collections::BTreeMap;

use super::LookError;
use crate::id::{LogIndex, Position, Term};
use crate::member::{MemberError, MemberIdentity};
use crate::raft::{Found, ReadLog};
use crate::recovery::survey::FoundConfiguration;
use crate::state::{Configuration, Machine, Request};

/// First entries of terms that a survey lists: a group elects a few times a day, and a log is kept for hours.
const TERMS_MAX: usize = 1_024;

/// Why the log does not go on where the state stands.
#[derive(Debug, thiserror::Error)]
pub(super) enum Gap {
    #[error("the state is at entry {state} of term {term}, which is not in the log")]
    Behind { state: LogIndex, term: Term },
    #[error("entry {found} follows entry {before} in the log")]
    Between { before: LogIndex, found: LogIndex },
}

/// What the log adds to the state.
pub(super) struct Taken {
    /// The last entry that is known to be agreed on.
    pub(super) agreed: Position,
    pub(super) configurations: Vec<FoundConfiguration>,
    pub(super) unsettled: BTreeMap<String, u64>,
    pub(super) terms: Vec<Position>,
}

impl Taken {
    /// Nothing yet. The state holds what was agreed on and nothing else.
    pub(super) fn none(machine: &Machine) -> Self {
        let (agreed, members) = (machine.position(), machine.configuration().clone());
        let configurations = vec![FoundConfiguration { at: agreed.index, members }];
        Self { agreed, configurations, unsettled: BTreeMap::new(), terms: Vec::new() }
    }

    /// Notes what a log holds that the state can't take in, so that it can be compared all the same.
    pub(super) fn list(&mut self, log: &ReadLog) {
        self.terms = terms_of(log);
        for asked in log.asked_behind(log.hard().commit.min(log.last())) {
            *self.unsettled.entry(kind_of(asked)).or_default() += 1;
        }
    }

    /// Applies what the log has beyond the state, agreed on or not, as long as entry follows entry.
    pub(super) fn take_in(
        &mut self,
        machine: &mut Machine,
        log: &ReadLog,
        identity: &MemberIdentity,
    ) -> Result<Option<Gap>, LookError> {
        let Position { index, term } = machine.position();
        if log.term_at(index) != Some(term) {
            self.list(log);
            return Ok(Some(Gap::Behind { state: index, term }));
        }
        self.terms = terms_of(log);
        let committed = log.hard().commit.min(log.last());
        let entries = log.entries_behind(index, identity.member, machine.configuration());
        for (at, found) in entries.map_err(MemberError::from)? {
            let before = machine.position().index;
            if at.index != before.next() {
                return Ok(Some(Gap::Between { before, found: at.index }));
            }
            let is_settled = at.index <= committed;
            if is_settled {
                self.agreed = at;
            } else {
                let asked = match &found {
                    Found::Command(bytes) => Some(*bytes),
                    Found::Change { .. } => None,
                };
                *self.unsettled.entry(kind_of(asked)).or_default() += 1;
            }
            match found {
                Found::Command(bytes) => {
                    machine.apply(at, bytes)?;
                }
                Found::Change { configuration, context } => {
                    self.follow(at.index, is_settled, configuration.clone());
                    machine.apply_configuration(at, configuration, context)?;
                }
            }
        }
        Ok(None)
    }

    /// A change that was agreed on leaves nothing of what was before it.
    fn follow(&mut self, at: LogIndex, is_settled: bool, members: Configuration) {
        if is_settled {
            self.configurations.clear();
        }
        self.configurations.push(FoundConfiguration { at, members });
    }
}

/// What policies call the command of an entry; nothing is a change of the members.
fn kind_of(asked: Option<&[u8]>) -> String {
    match asked {
        None => "member.change".to_owned(),
        Some([]) => "leader.begin".to_owned(),
        Some(bytes) => match Request::decode(bytes) {
            Ok((request, _)) => request.command.action().to_owned(),
            Err(_) => "malformed".to_owned(),
        },
    }
}

/// The first entries of the newest terms.
fn terms_of(log: &ReadLog) -> Vec<Position> {
    let mut terms: Vec<Position> = Vec::new();
    for at in log.positions() {
        if terms.last().is_none_or(|last| last.term != at.term) {
            terms.push(at);
        }
    }
    terms.split_off(terms.len().saturating_sub(TERMS_MAX))
}

/// The last entry of a log.
pub(super) fn last_of(log: &ReadLog) -> Position {
    // The last entry's term is always known: the floor's stands in the log.
    Position { index: log.last(), term: log.term_at(log.last()).unwrap_or_default() }
}
