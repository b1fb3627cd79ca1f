//! Tracks the requests that are waiting for their Raft log entries to be applied.
//!
//! A proposal whose outcome is not known is always answered "unknown", never "failed".

use std::collections::BTreeMap;

use strongroom_platform::mutant::{self, Mutant};

use super::event::{Answer, Outbox, Ticket};
use crate::id::{LogIndex, Position, Term};
use crate::raft::ProposeError;
use crate::state::Outcome;

/// Proposals of this member that are not applied yet.
#[derive(Default)]
pub(super) struct Proposals {
    waiting: BTreeMap<LogIndex, Waiting>,
}

/// A request that is waiting for its Raft log entry to be applied.
struct Waiting {
    term: Term,
    ticket: Ticket,
    ticks: u32,
}

impl Proposals {
    /// If Raft accepted the proposal, tracks the request until its log entry is applied. Otherwise answers the request
    /// immediately.
    pub(super) fn note(&mut self, proposed: Result<Position, ProposeError>, ticket: Ticket, out: &mut dyn Outbox) {
        match proposed {
            Ok(at) => {
                if let Some(lost) = self.waiting.insert(at.index, Waiting { term: at.term, ticket, ticks: 0 }) {
                    out.answer(lost.ticket, unknown());
                }
            }
            Err(ProposeError::NotLeader { leader }) => out.answer(ticket, Answer::NotLeader { leader }),
            Err(ProposeError::Busy) => out.answer(ticket, Answer::Busy),
        }
    }

    /// Answers the request, if any, that was waiting for the log entry at `at` to be applied.
    pub(super) fn applied(&mut self, at: Position, outcome: &Outcome, out: &mut dyn Outbox) {
        let Some(Waiting { term, ticket, .. }) = self.waiting.remove(&at.index) else { return };
        let answer = if term == at.term { Answer::Applied { at, outcome: outcome.clone() } } else { unknown() };
        out.answer(ticket, answer);
    }

    /// Answers all pending requests with `Answer::Unknown` after a loss of leadership, since their log entries may
    /// still commit.
    pub(super) fn fail_all(&mut self, out: &mut dyn Outbox) {
        for (_, waiting) in std::mem::take(&mut self.waiting) {
            out.answer(waiting.ticket, unknown());
        }
    }

    /// Advances one tick, and answers timed-out requests as unknown.
    pub(super) fn tick(&mut self, ticks_max: u32, out: &mut dyn Outbox) {
        for waiting in self.waiting.values_mut() {
            waiting.ticks += 1;
        }
        for (_, waiting) in self.waiting.extract_if(.., |_, waiting| waiting.ticks > ticks_max) {
            out.answer(waiting.ticket, unknown());
        }
    }
}

/// The answer to a proposal whose outcome is not known.
fn unknown() -> Answer {
    if mutant::is_active(Mutant::LossTakenForRefusal) { Answer::Busy } else { Answer::Unknown }
}
