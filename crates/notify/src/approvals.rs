//! Turns the audit events of requests for approval into messages for approvers and requesters.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_core::audit::AuditEvent;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_operations::govern::access::approvals::{RequestLine, open_requests};
use strongroom_operations::govern::access::people::{Aliases, aliases, approvers};
use strongroom_operations::installation::coordinator::{Coordinator, operators};
use strongroom_operations::protect::status::model::Overview;
use strongroom_proto::operators::v1::OperatorRow;

use crate::alerts::{Event, GRANTED, REJECTED, REQUESTED};
use crate::destination::is_mail_address;

/// The most requests that are remembered: twice as many as can be open.
const REMEMBERED_MAX: usize = 128;

/// The notification that follows from an audit event, if it is a step of a request.
pub(super) fn step_of(event: &AuditEvent) -> Option<&'static str> {
    match (event.action.as_str(), event.result.as_str()) {
        // It has the result of the command that needs the approval.
        ("approval.request", _) => Some(REQUESTED),
        ("approval.grant", "") => Some(GRANTED),
        ("approval.reject", "") => Some(REJECTED),
        _ => None,
    }
}

/// A request that was announced. The coordinator forgets it once it is rejected or used.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Announced {
    id: String,
    requester: String,
    summary: String,
    source: Option<String>,
}

/// The newest requests, the oldest first.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Requests(Vec<Announced>);

/// An event, and the people who get it by mail in addition to the usual recipients.
pub(super) struct Message {
    pub(super) event: Event,
    pub(super) addresses: BTreeSet<String>,
}

/// The operators, and how to reach them.
struct Directory {
    operators: Vec<OperatorRow>,
    aliases: BTreeMap<String, Aliases>,
}

impl Directory {
    fn name<'a>(&'a self, identity: &'a str) -> &'a str {
        self.operators.iter().find(|it| it.identity == identity).map_or(identity, |it| &it.name)
    }

    /// The mail addresses among the logins of an operator's person.
    fn addresses(&self, name: &str) -> BTreeSet<String> {
        let own = self.aliases.get(name);
        let others = own.into_iter().flat_map(|it| &it.same_person).filter_map(|other| self.aliases.get(other));
        others.chain(own).flat_map(|it| &it.logins).filter(|it| is_mail_address(it)).cloned().collect()
    }

    /// The addresses of the other people who may approve a request.
    fn approvers(&self, coordinator: &mut Coordinator, request: &Announced) -> Result<BTreeSet<String>, Failure> {
        let names = approvers(coordinator, request.source.as_deref())?;
        let all: BTreeSet<String> = names.iter().flat_map(|name| self.addresses(name)).collect();
        Ok(&all - &self.addresses(&request.requester))
    }
}

impl Announced {
    fn of(request: &RequestLine, overview: &Overview) -> Self {
        let source = overview.sources.iter().find(|it| Some(&it.source) == request.source_id.as_ref());
        let reason = request.reason.as_ref().map_or_default(|it| format!(" (reason: {it})"));
        Self {
            id: request.request.clone(),
            requester: request.requester.clone(),
            summary: text::shown(&format!("{}{reason}", request.summary)),
            source: source.map(|it| it.name.clone()),
        }
    }

    fn event(&self, step: &str, actor: &str, time: WallTime) -> Event {
        let Self { id, requester, summary, source } = self;
        let (what, next) = match step {
            REQUESTED => ("waits for a second person".to_owned(), Some(format!("Review it: strongroom approve {id}"))),
            GRANTED => (format!("was approved by {actor}"), Some(format!("{requester} can now repeat the operation."))),
            _ if actor == requester => ("was withdrawn".to_owned(), None),
            _ => (format!("was rejected by {actor}"), None),
        };
        let about = source.as_ref().map_or_else(|| "cluster".to_owned(), |name| format!("source {name}"));
        Event { next, ..Event::new(step, about, format!("request {id} by {requester} {what}: {summary}"), time) }
    }
}

impl Requests {
    /// The messages for new audit events. A failure changes nothing.
    pub(super) fn observe(
        &mut self,
        coordinator: &mut Coordinator,
        events: &[AuditEvent],
        overview: &Overview,
    ) -> Result<Vec<Message>, Failure> {
        let mut messages = Vec::new();
        if events.is_empty() {
            return Ok(messages);
        }
        let (open, mut known) = (open_requests(coordinator)?, self.0.clone());
        let directory = Directory { operators: operators::operators(coordinator)?, aliases: aliases(coordinator)? };
        for (event, step) in events.iter().filter_map(|event| Some((event, step_of(event)?))) {
            let (object, actor) = (event.object.as_str(), directory.name(event.actor.as_str()));
            let (id, summary) = object.split_once(' ').unwrap_or((object, "see the audit log"));
            let earlier = known.extract_if(.., |it| it.id == id).last().filter(|_| step != REQUESTED);
            let current = open.iter().find(|it| it.request == id).map(|it| Announced::of(it, overview));
            let request = current.or(earlier).unwrap_or_else(|| Announced {
                id: id.to_owned(),
                requester: if step == REQUESTED { actor } else { "an operator" }.to_owned(),
                summary: summary.to_owned(),
                source: None,
            });
            let addresses = if step == REQUESTED {
                directory.approvers(coordinator, &request)?
            } else {
                directory.addresses(&request.requester)
            };
            messages.push(Message { event: request.event(step, actor, event.wall), addresses });
            known.extend((step != REJECTED).then_some(request));
        }
        self.0 = known.split_off(known.len().saturating_sub(REMEMBERED_MAX));
        Ok(messages)
    }
}
