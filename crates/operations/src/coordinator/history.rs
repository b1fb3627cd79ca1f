//! Reads the audit log as entries that name operators, for listings and reports.
//!
//! The entries are not verified here; `audit export` and `audit verify` do that.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use strongroom_core::audit::{AuditEvent, Decision};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{FindEventsRequest, FoundEvents, find_events_reply};
use tonic::transport::Channel;

use super::audit::{checkpoint, events};
use super::{Coordinator, agents, depots, operators};

const UNREADABLE: &str = "can't read the audit log";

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
    let (names, mut from) = (actor_names(coordinator)?, positions.start);
    while from < positions.end {
        let limit = u32::try_from(positions.end - from).unwrap_or(0);
        let page = coordinator.read(UNREADABLE, |rpc| events(rpc, from, limit)).map_err(with_role_advice)?;
        if page.events.is_empty() {
            break;
        }
        for (number, bytes) in (from..positions.end).zip(&page.events) {
            visit(decode(&names, number, bytes)?);
        }
        from += page.events.len() as u64;
    }
    Ok(())
}

/// Passes all entries that were carried out to `visit`.
pub fn read_done(coordinator: &mut Coordinator, mut visit: impl FnMut(Entry)) -> Result<(), Failure> {
    let end = size(coordinator)?;
    read(coordinator, 0..end, |entry| {
        if entry.refusal.is_none() {
            visit(entry);
        }
    })
}

/// The same without routine entries, such as runs and receipts, unless they are in `period`. An older leader returns those too.
pub fn read_period(
    coordinator: &mut Coordinator,
    period: Option<RangeInclusive<WallTime>>,
    mut visit: impl FnMut(Entry),
) -> Result<(), Failure> {
    let (first_us, last_us) = period.map_or((i64::MAX, i64::MIN), |period| (period.start().0, period.end().0));
    let (names, mut from) = (actor_names(coordinator)?, 0);
    let mut visit_done = |entry: Entry| {
        if entry.refusal.is_none() {
            visit(entry);
        }
    };
    loop {
        let request = FindEventsRequest { from, first_us, last_us };
        let Some(page) = coordinator.read(UNREADABLE, |rpc| find(rpc, request)).map_err(with_role_advice)? else {
            let end = size(coordinator)?;
            return read(coordinator, from..end, visit_done);
        };
        for found in page.events {
            visit_done(decode(&names, found.position, &found.event)?);
        }
        if page.next <= from {
            return Ok(());
        }
        from = page.next;
    }
}

/// Returns `None` if the leader is too old.
async fn find(mut rpc: OperatorsClient<Channel>, request: FindEventsRequest) -> Said<Option<FoundEvents>> {
    Ok(match rpc.find_events(request).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => Ok(None),
        reply => match reply?.into_inner().result {
            Some(find_events_reply::Result::Events(events)) => Ok(Some(events)),
            Some(find_events_reply::Result::Failure(failure)) => Err(failure),
            None => Err(strongroom_proto::common::v1::Failure::default()),
        },
    })
}

fn with_role_advice(failure: Failure) -> Failure {
    match failure.code() {
        Code::GroupRefused => {
            failure.advise("Reading the audit log takes the role auditor, security-officer or operator.")
        }
        _ => failure,
    }
}

/// The names of operators, agents and depots, by identity.
fn actor_names(coordinator: &mut Coordinator) -> Result<BTreeMap<String, String>, Failure> {
    let mut names = BTreeMap::new();
    names.extend(operators::operators(coordinator)?.into_iter().map(|it| (it.identity, it.name)));
    names.extend(agents::agents(coordinator)?.into_iter().map(|it| (it.identity, format!("agent {}", it.name))));
    names.extend(depots::depots(coordinator)?.into_iter().map(|it| (it.identity, format!("depot {}", it.name))));
    Ok(names)
}

fn decode(names: &BTreeMap<String, String>, number: u64, bytes: &[u8]) -> Result<Entry, Failure> {
    let event = AuditEvent::decode(bytes)
        .map_err(|error| Failure::because(Code::AuditRefuted, format!("audit event {number} can't be read"), error))?;
    let (actor, result) = (event.actor.as_str(), event.result.as_str());
    let is_refused = !result.is_empty() || event.decision == Decision::Denied;
    Ok(Entry {
        number,
        time: event.wall,
        actor: names.get(actor).map_or(actor, String::as_str).to_owned(),
        action: event.action.as_str().to_owned(),
        object: event.object.as_str().to_owned(),
        refusal: is_refused.then(|| result.to_owned()),
    })
}
