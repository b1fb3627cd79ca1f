//! A session's request takes effect at most once, however often it is sent, and an acknowledged request has taken
//! effect (Ongaro, "Consensus: Bridging Theory and Practice", 2014, §6.3). The check uses the audit log, which has one
//! event per effect.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::member::Member;
use strongroom_coordinator::state::audit::AuditEvents;
use strongroom_core::audit::AuditEvent;

use super::InvariantViolation;

/// Number of audit events read per page.
const EVENTS_PER_PAGE: usize = 4_096;

/// The clients' writes, keyed by command digest. Every write is distinct.
#[derive(Default)]
pub(crate) struct Effects {
    submitted: BTreeMap<[u8; 32], u64>,
    acknowledged: BTreeSet<u64>,
    refused: BTreeSet<u64>,
}

impl Effects {
    pub(crate) fn submitted(&mut self, command: [u8; 32], value: u64) {
        self.submitted.insert(command, value);
    }

    pub(crate) fn acknowledged(&mut self, value: u64) {
        self.acknowledged.insert(value);
    }

    pub(crate) fn refused(&mut self, value: u64) {
        self.refused.insert(value);
    }

    /// Compares the clients' writes with a member's audit log. The member must have applied every Raft log entry.
    pub(crate) fn check_final(&self, member: &Member) -> Result<(), InvariantViolation> {
        let broken = |seen| InvariantViolation::new("effects", seen);
        let mut missing = self.acknowledged.clone();
        let mut done = BTreeSet::new();
        let mut after = None;
        loop {
            let rows = member.machine().rows().list::<AuditEvents>(&[], after.as_ref(), EVENTS_PER_PAGE);
            let rows = rows.map_err(|error| broken(format!("the audit log can't be read: {error:?}")))?;
            for (number, bytes) in &rows {
                let event =
                    AuditEvent::decode(bytes).map_err(|_| broken(format!("event {} can't be read", number.0)))?;
                let Some(value) = self.submitted.get(&event.request.0).filter(|_| event.result.as_str().is_empty())
                else {
                    continue;
                };
                missing.remove(value);
                if self.refused.contains(value) {
                    return Err(broken(format!(
                        "the write of {value} was refused, and took effect at event {}",
                        number.0
                    )));
                }
                if !done.insert(*value) {
                    return Err(broken(format!("the write of {value} took effect twice, again at event {}", number.0)));
                }
            }
            match rows.last() {
                Some((last, _)) => after = Some(*last),
                None if missing.is_empty() => return Ok(()),
                None => return Err(broken(format!("acknowledged and without effect: {missing:?}"))),
            }
        }
    }
}
