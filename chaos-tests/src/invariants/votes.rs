//! A member votes for at most one candidate per term (Ongaro, "Consensus: Bridging Theory and Practice", 2014, §3.4),
//! and a quarantined member sends no messages (`coordinator/src/member/quarantine.rs`).

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::id::MemberId;
use strongroom_proto::peers::v1::Envelope;
use strongroom_proto::peers::v1::envelope::Content;

use super::InvariantViolation;

/// The wire message kind of a vote response.
const VOTE: u32 = 4;

#[derive(Default)]
pub(super) struct Votes {
    given: BTreeMap<(u64, u64), u64>,
    silent: BTreeSet<u64>,
    /// Members whose disk acknowledged writes without persisting them.
    exempted: BTreeSet<u64>,
}

impl Votes {
    pub(super) fn exempt(&mut self, id: MemberId) {
        self.exempted.insert(id.number());
    }

    /// Records that a member must not send any more messages.
    pub(super) fn expect_silence(&mut self, id: MemberId) {
        self.silent.insert(id.number());
    }

    pub(super) fn check_message(&mut self, envelope: &Envelope) -> Result<(), InvariantViolation> {
        if self.silent.contains(&envelope.from) {
            return Err(InvariantViolation::new(
                "silence",
                format!("{:016x} speaks, and must not any more", envelope.from),
            ));
        }
        let Some(Content::Log(message)) = &envelope.content else { return Ok(()) };
        if message.kind != VOTE || message.reject || self.exempted.contains(&envelope.from) {
            return Ok(());
        }
        let first = *self.given.entry((envelope.from, message.term)).or_insert(envelope.to);
        if first == envelope.to {
            return Ok(());
        }
        let seen = format!("{:016x} voted for {first:016x} and {:016x}", envelope.from, envelope.to);
        Err(InvariantViolation::new("votes", format!("{seen} in term {}", message.term)))
    }
}
