//! Reads the audit log as entries that name operators, for listings and reports.
//!
//! The entries are not verified here; `audit export` and `audit verify` do that.

use std::collections::BTreeMap;
use std::ops::Range;

use strongroom_core::audit::{AuditEvent, Decision};
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;

use super::audit::{checkpoint, events};
use super::{Coordinator, agents, depots, operators};

/// An event of the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its position in the log, which `audit prove` takes.
    pub number: u64,
    /// The leader's wall clock.
    pub time: WallTime,
    /// The name of the operator, agent or depot; its identity if that is not registered any more.
    pub actor: String,
    /// The action, such as `snapshot.restore`.
    pub action: String,
    /// What it was about.
    pub object: String,
    /// The code with which it was refused; `None` if it was carried out.
    pub refusal: Option<String>,
}

/// The number of events in the log.
pub fn size(coordinator: &mut Coordinator) -> Result<u64, Failure> {
    Ok(coordinator.read("can't read the audit log's checkpoints", checkpoint)?.events)
}

/// Passes the entries at these positions to `visit`, in the log's order.
pub fn read(coordinator: &mut Coordinator, positions: Range<u64>, mut visit: impl FnMut(Entry)) -> Result<(), Failure> {
    let mut names = BTreeMap::new();
    names.extend(operators::operators(coordinator)?.into_iter().map(|it| (it.identity, it.name)));
    names.extend(agents::agents(coordinator)?.into_iter().map(|it| (it.identity, format!("agent {}", it.name))));
    names.extend(depots::depots(coordinator)?.into_iter().map(|it| (it.identity, format!("depot {}", it.name))));
    let mut from = positions.start;
    while from < positions.end {
        let limit = u32::try_from(positions.end - from).unwrap_or(0);
        let page = coordinator.read("can't read the audit log", |rpc| events(rpc, from, limit));
        let page = page.map_err(|failure| match failure.code() {
            strongroom_core::error::Code::GroupRefused => {
                failure.advise("Reading the audit log takes the role auditor, security-officer or operator.")
            }
            _ => failure,
        })?;
        if page.events.is_empty() {
            break;
        }
        for (number, bytes) in (from..positions.end).zip(&page.events) {
            let event = AuditEvent::decode(bytes).map_err(|error| {
                Failure::because(
                    strongroom_core::error::Code::AuditRefuted,
                    format!("audit event {number} can't be read"),
                    error,
                )
            })?;
            let (actor, result) = (event.actor.as_str(), event.result.as_str());
            let is_refused = !result.is_empty() || event.decision == Decision::Denied;
            visit(Entry {
                number,
                time: event.wall,
                actor: names.get(actor).map_or(actor, String::as_str).to_owned(),
                action: event.action.as_str().to_owned(),
                object: event.object.as_str().to_owned(),
                refusal: is_refused.then(|| result.to_owned()),
            });
        }
        from += page.events.len() as u64;
    }
    Ok(())
}

/// Passes all entries that were carried out to `visit`. A clock can jump, so no part of the log is skipped by its time.
pub fn read_done(coordinator: &mut Coordinator, mut visit: impl FnMut(Entry)) -> Result<(), Failure> {
    let end = size(coordinator)?;
    read(coordinator, 0..end, |entry| {
        if entry.refusal.is_none() {
            visit(entry);
        }
    })
}
