//! Reads the audit log as entries that name operators, for listings and reports.
//!
//! The entries are not verified here; `audit export` and `audit verify` do that.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use strongroom_core::audit::{AuditEvent, Decision};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::evidence::NAME_ACTION;
use strongroom_model::failure::Failure;
use strongroom_proto::client::Said;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{FindEventsRequest, FoundEvent, FoundEvents, find_events_reply};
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
    /// The name of the operator, agent or depot; its identity if no name is known.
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
    let (mut names, mut from) = (ActorNames::read(coordinator)?, positions.start);
    while from < positions.end {
        let limit = u32::try_from(positions.end - from).unwrap_or(0);
        let page = coordinator.read(UNREADABLE, |rpc| events(rpc, from, limit)).map_err(with_role_advice)?;
        if page.events.is_empty() {
            break;
        }
        for (number, bytes) in (from..positions.end).zip(&page.events) {
            visit(names.entry(coordinator, number, bytes)?);
        }
        from += page.events.len() as u64;
    }
    Ok(())
}

/// The same without routine entries, such as runs and receipts, unless they are in `period`. An older leader returns those too.
pub fn read_period(
    coordinator: &mut Coordinator,
    period: Option<RangeInclusive<WallTime>>,
    mut visit: impl FnMut(Entry),
) -> Result<(), Failure> {
    search(coordinator, Selection::Period(period), |entry, _| {
        if entry.refusal.is_none() {
            visit(entry);
        }
    })
}

/// The entries that a search returns.
#[derive(Clone, Debug)]
pub enum Selection {
    /// Those of a period, and those outside it that are not routine.
    Period(Option<RangeInclusive<WallTime>>),
    /// Those about restores of the caller's sources. Every role may read them.
    Restores,
}

impl Selection {
    fn request(self) -> FindEventsRequest {
        let only_restores = matches!(self, Self::Restores);
        let (first_us, last_us) = match self {
            Self::Period(Some(period)) => (period.start().0, period.end().0),
            Self::Period(None) | Self::Restores => (i64::MAX, i64::MIN),
        };
        FindEventsRequest { from: 0, first_us, last_us, only_restores, is_single: false }
    }
}

/// Passes entries to `visit`, refused ones too, each with its attachment if that is a policy. An older leader returns all.
pub fn search(
    coordinator: &mut Coordinator,
    selection: Selection,
    mut visit: impl FnMut(Entry, &[u8]),
) -> Result<(), Failure> {
    let mut names = ActorNames::read(coordinator)?;
    let unsupported_from = each_match(coordinator, selection.request(), |coordinator, found| {
        names.entry(coordinator, found.position, &found.event).map(|entry| visit(entry, &found.attachment))
    })?;
    let Some(from) = unsupported_from else { return Ok(()) };
    let end = size(coordinator)?;
    read(coordinator, from..end, |entry| visit(entry, &[]))
}

/// The attachment of the entry at a position, if the selection has that entry; otherwise empty.
pub(crate) fn attachment(coordinator: &mut Coordinator, selection: Selection, number: u64) -> Result<Vec<u8>, Failure> {
    let request = FindEventsRequest { from: number, is_single: true, ..selection.request() };
    let page = coordinator.read(UNREADABLE, |rpc| find(rpc, request)).map_err(with_role_advice)?;
    Ok(page.and_then(|mut page| page.events.pop()).map_or_default(|it| it.attachment))
}

/// Returns the position from which the leader could not search, if it is too old.
fn each_match(
    coordinator: &mut Coordinator,
    mut request: FindEventsRequest,
    mut visit: impl FnMut(&mut Coordinator, &FoundEvent) -> Result<(), Failure>,
) -> Result<Option<u64>, Failure> {
    loop {
        let Some(page) = coordinator.read(UNREADABLE, |rpc| find(rpc, request)).map_err(with_role_advice)? else {
            return Ok(Some(request.from));
        };
        page.events.iter().try_for_each(|found| visit(coordinator, found))?;
        if page.next <= request.from {
            return Ok(None);
        }
        request.from = page.next;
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
struct ActorNames {
    names: BTreeMap<String, String>,
    /// Whether the log was searched for those that are not registered any more.
    has_former: bool,
}

impl ActorNames {
    fn read(coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let mut names = BTreeMap::new();
        names.extend(operators::operators(coordinator)?.into_iter().map(|it| (it.identity, it.name)));
        names.extend(agents::agents(coordinator)?.into_iter().map(|it| (it.identity, it.name)));
        names.extend(depots::depots(coordinator)?.into_iter().map(|it| (it.identity, it.name)));
        Ok(Self { names, has_former: false })
    }

    /// Decodes an event, and names its actor.
    fn entry(&mut self, coordinator: &mut Coordinator, number: u64, bytes: &[u8]) -> Result<Entry, Failure> {
        let entry = decode(number, bytes)?;
        self.names.extend(recorded_name(&entry));
        let prefix = match entry.actor.rsplit('/').nth(1) {
            Some("operator") => "",
            Some("agent") => "agent ",
            Some("depot") => "depot ",
            _ => return Ok(entry),
        };
        if !self.names.contains_key(&entry.actor) && !std::mem::replace(&mut self.has_former, true) {
            each_match(coordinator, Selection::Restores.request(), |_, found| {
                if let Some((identity, name)) = recorded_name(&decode(found.position, &found.event)?) {
                    self.names.entry(identity).or_insert(name);
                }
                Ok(())
            })?;
        }
        let Some(name) = self.names.get(&entry.actor) else { return Ok(entry) };
        Ok(Entry { actor: format!("{prefix}{name}"), ..entry })
    }
}

fn recorded_name(entry: &Entry) -> Option<(String, String)> {
    let (identity, name) = entry.object.split_once(' ').filter(|_| entry.action == NAME_ACTION)?;
    Some((identity.to_owned(), name.split(' ').next()?.to_owned()))
}

fn decode(number: u64, bytes: &[u8]) -> Result<Entry, Failure> {
    let event = AuditEvent::decode(bytes)
        .map_err(|error| Failure::because(Code::AuditRefuted, format!("audit event {number} can't be read"), error))?;
    let (actor, result) = (event.actor.as_str(), event.result.as_str());
    let is_refused = !result.is_empty() || event.decision == Decision::Denied;
    Ok(Entry {
        number,
        time: event.wall,
        actor: actor.to_owned(),
        action: event.action.as_str().to_owned(),
        object: event.object.as_str().to_owned(),
        refusal: is_refused.then(|| result.to_owned()),
    })
}
