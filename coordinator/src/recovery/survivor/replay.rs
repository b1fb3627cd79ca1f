//! Brings a surviving member's state up to date for recovery, by replaying its Raft log.
//!
//! Every entry that the state does not include yet is applied, committed or not. The replay records which entries are
//! known to be committed, the membership after each change to it, and where each term starts. If the log does not
//! continue from the last entry that the state includes, the log is summarised but not applied.

use std::collections::BTreeMap;

use super::InspectionError;
use crate::id::{LogIndex, Position, Term};
use crate::member::{MemberError, MemberIdentity};
use crate::raft::{Found, ReadLog};
use crate::recovery::survey::FoundConfiguration;
use crate::state::{Configuration, Machine, Request};

/// The maximum number of Raft terms listed in a `Survey`. This is ample: a cluster holds a few elections a day, and its
/// log covers only hours.
const TERMS_MAX: usize = 1_024;

/// Why the log does not continue from the state's position.
#[derive(Debug, thiserror::Error)]
pub(super) enum Gap {
    #[error("the state is at entry {state} of term {term}, which is not in the log")]
    Behind { state: LogIndex, term: Term },
    #[error("entry {found} follows entry {before} in the log")]
    Between { before: LogIndex, found: LogIndex },
}

/// The result of replaying the log.
pub(super) struct Replay {
    /// The last entry known to be committed.
    pub(super) agreed: Position,
    pub(super) configurations: Vec<FoundConfiguration>,
    pub(super) unsettled: BTreeMap<String, u64>,
    pub(super) terms: Vec<Position>,
}

impl Replay {
    /// The result before any entry is replayed. The stored state contains only committed entries.
    pub(super) fn none(machine: &Machine) -> Self {
        let (agreed, members) = (machine.position(), machine.configuration().clone());
        let configurations = vec![FoundConfiguration { at: agreed.index, members }];
        Self { agreed, configurations, unsettled: BTreeMap::new(), terms: Vec::new() }
    }

    /// Summarises a log that can't be applied to the state, so that it can still be compared with the logs of other
    /// surviving members.
    pub(super) fn list(&mut self, log: &ReadLog) {
        self.terms = terms_of(log);
        for asked in log.asked_behind(log.hard().commit.min(log.last())) {
            *self.unsettled.entry(kind_of(asked)).or_default() += 1;
        }
    }

    /// Applies the entries after the state's position, committed or not, up to the first gap.
    pub(super) fn replay_log(
        &mut self,
        machine: &mut Machine,
        log: &ReadLog,
        identity: &MemberIdentity,
    ) -> Result<Option<Gap>, InspectionError> {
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
                    self.record_change(at.index, is_settled, configuration.clone());
                    machine.apply_configuration(at, configuration, context)?;
                }
            }
        }
        Ok(None)
    }

    /// Records a membership change. A committed change supersedes all earlier configurations.
    fn record_change(&mut self, at: LogIndex, is_settled: bool, members: Configuration) {
        if is_settled {
            self.configurations.clear();
        }
        self.configurations.push(FoundConfiguration { at, members });
    }
}

/// Returns the action name of an entry's command. `None` stands for a membership change.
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

/// Returns the position of the first log entry of each Raft term, for the newest `TERMS_MAX` terms.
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
    // The last entry's term is always known, because the log stores the term at the compaction index.
    Position { index: log.last(), term: log.term_at(log.last()).unwrap_or_default() }
}
