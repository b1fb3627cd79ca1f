//! Linearizable reads, which must see everything acknowledged before them.
//!
//! The leader makes one Raft *read-index request* for each batch of waiting reads. That request confirms its leadership
//! and returns its commit index. The reads are served once the state machine has applied the log up to that index.
//!
//! A request made in another term is dropped regardless of its result, because leadership may have changed since.
//! Requests also have a timeout, because the `raft` crate can drop them silently.

use std::collections::BTreeMap;

use strongroom_platform::mutant::{self, Mutant};

use super::event::{Answer, Outbox, Ticket};
use crate::id::{LogIndex, MemberId, Term};
use crate::raft::{Group, ProposeError, Role};
use crate::state::Machine;

/// Maximum number of read-index requests in flight. Further reads stay queued until another request can be sent.
const IN_FLIGHT_MAX: usize = 16;

/// The pending reads.
#[derive(Default)]
pub(super) struct Reads {
    waiting: Vec<Ticket>,
    waiting_ticks: u32,
    in_flight: BTreeMap<u64, ReadIndexRequest>,
    answered: Vec<(LogIndex, Vec<Ticket>)>,
    counter: u64,
}

struct ReadIndexRequest {
    term: Term,
    ticks: u32,
    tickets: Vec<Ticket>,
}

impl Reads {
    /// Queues a read.
    pub(super) fn wait(&mut self, ticket: Ticket) {
        self.waiting.push(ticket);
    }

    /// Whether reads are queued and another read-index request is allowed.
    fn has_waiting(&self) -> bool {
        !self.waiting.is_empty() && self.in_flight.len() < IN_FLIGHT_MAX
    }

    /// Sends one read-index request for all queued reads, if possible. Returns whether it did.
    pub(super) fn ask(&mut self, group: &mut Group, boot: u64, out: &mut dyn Outbox) -> bool {
        if !self.has_waiting() {
            return false;
        }
        if mutant::is_active(Mutant::ReadsUnasked) && group.standing().role == Role::Leader {
            self.answered.push((group.standing().committed, std::mem::take(&mut self.waiting)));
            return true;
        }
        self.counter += 1;
        let token = [boot.to_be_bytes(), self.counter.to_be_bytes()].concat();
        match group.read(token) {
            Ok(()) => {
                let tickets = std::mem::take(&mut self.waiting);
                self.waiting_ticks = 0;
                self.in_flight
                    .insert(self.counter, ReadIndexRequest { term: group.standing().term, ticks: 0, tickets });
                return true;
            }
            Err(ProposeError::NotLeader { leader }) => self.fail_all(leader, out),
            // A new leader has not committed an entry in its term yet. The reads wait until it has.
            Err(ProposeError::Busy) => {}
        }
        false
    }

    /// Handles a read-index response: the request's reads may be served once `index` is applied.
    pub(super) fn answered(&mut self, token: &[u8], index: LogIndex) {
        let counter = token.last_chunk().map(|bytes| u64::from_be_bytes(*bytes));
        let request = counter.and_then(|counter| self.in_flight.remove(&counter));
        self.answered.extend(request.map(|request| (index, request.tickets)));
    }

    /// Serves each pending read once the state machine has applied the log up to that read's Raft read index.
    pub(super) fn serve(&mut self, machine: &Machine, out: &mut dyn Outbox) {
        let applied = machine.position().index;
        for (_, tickets) in self.answered.extract_if(.., |(index, _)| *index <= applied) {
            for ticket in tickets {
                out.read_ready(ticket, machine.rows());
            }
        }
    }

    /// Fails the read-index requests of other terms, or all of them if this member is not the leader.
    pub(super) fn fail_stale(&mut self, role: Role, term: Term, out: &mut dyn Outbox) {
        for (_, request) in self.in_flight.extract_if(.., |_, request| role != Role::Leader || request.term != term) {
            refuse(request.tickets, &Answer::NotLeader { leader: None }, out);
        }
    }

    /// Fails all pending reads, because this member is not the leader.
    pub(super) fn fail_all(&mut self, leader: Option<MemberId>, out: &mut dyn Outbox) {
        let in_flight = std::mem::take(&mut self.in_flight).into_values().flat_map(|request| request.tickets);
        let answered = std::mem::take(&mut self.answered).into_iter().flat_map(|(_, tickets)| tickets);
        let all = std::mem::take(&mut self.waiting).into_iter().chain(in_flight).chain(answered);
        refuse(all.collect(), &Answer::NotLeader { leader }, out);
    }

    /// Advances one tick, and fails the reads that have timed out.
    pub(super) fn tick(&mut self, ticks_max: u32, out: &mut dyn Outbox) {
        self.waiting_ticks = if self.waiting.is_empty() { 0 } else { self.waiting_ticks + 1 };
        if self.waiting_ticks > ticks_max {
            self.waiting_ticks = 0;
            refuse(std::mem::take(&mut self.waiting), &Answer::Busy, out);
        }
        for request in self.in_flight.values_mut() {
            request.ticks += 1;
        }
        for (_, request) in self.in_flight.extract_if(.., |_, request| request.ticks > ticks_max) {
            refuse(request.tickets, &Answer::Busy, out);
        }
    }
}

fn refuse(tickets: Vec<Ticket>, answer: &Answer, out: &mut dyn Outbox) {
    for ticket in tickets {
        out.answer(ticket, answer.clone());
    }
}
