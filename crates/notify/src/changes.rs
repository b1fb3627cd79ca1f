//! Announces the changes in the audit log with which someone could destroy or expose backups, whether approved or not.

use strongroom_core::audit::AuditEvent;
use strongroom_model::failure::Failure;
use strongroom_operations::installation::coordinator::{Coordinator, operators, rows};
use strongroom_operations::protect::status::model::Overview;

use crate::alerts::{Event, WARNING};

/// The kind of these warnings. It is no finding, so no recovery follows it.
pub(super) const SENSITIVE_CHANGE: &str = "sensitive_change";
pub(super) const IF_UNEXPECTED: &str = "If nobody intended this, follow docs/runbooks/stolen-host.md.";

/// The audit actions that are announced, each with what was done.
const ACTIONS: [(&str, &str); 19] = [
    ("source.retire", "removed it"),
    ("source.erase", "erased all of its snapshots"),
    ("snapshot.forget", "forgot snapshots"),
    ("hold.add", "added a hold"),
    ("hold.release", "released a hold"),
    ("erasure.add", "added or changed the erasure of a record"),
    ("erasure.withdraw", "withdrew the erasure of a record"),
    ("policy.widen", "widened its residency"),
    ("key.add", "added a key"),
    ("key.revoke", "revoked a key"),
    ("operator.add", "added an operator"),
    ("operator.grant", "granted roles"),
    ("operator.change", "changed an operator"),
    ("operator.remove", "removed an operator"),
    ("totp.reset", "reset an authenticator"),
    ("access.set", "changed the access settings"),
    ("guards.set", "set the guards"),
    ("trash.set", "set the trash period"),
    ("depot.remove", "removed a depot"),
];

/// What an event did, if it is announced. The cluster's own work, such as retention, is not.
pub(super) fn deed_of(event: &AuditEvent) -> Option<&'static str> {
    let is_by_person = event.result.as_str().is_empty() && event.actor.as_str() != "system";
    ACTIONS.iter().find(|(action, _)| is_by_person && *action == event.action.as_str()).map(|(_, deed)| *deed)
}

/// The notifications for such events. Repetitions, as when many records are erased at once, become one.
pub(super) fn announce(
    coordinator: &mut Coordinator,
    changes: &[AuditEvent],
    overview: &Overview,
) -> Result<Vec<Event>, Failure> {
    if changes.is_empty() {
        return Ok(Vec::new());
    }
    let (operators, removed) = (operators::operators(coordinator)?, coordinator.removed_sources()?);
    let mut events: Vec<Event> = Vec::new();
    for change in changes {
        let (actor, object) = (change.actor.as_str(), change.object.as_str());
        let operator = operators.iter().find(|it| it.identity == actor).map_or(actor, |it| &it.name);
        let id = object.split(' ').next().unwrap_or_default();
        let registered = overview.sources.iter().find(|it| it.source == id);
        let name =
            registered.map(|it| it.name.as_str()).or_else(|| removed.iter().find(|it| it.source == id).map(rows::name));
        let message = format!("operator {operator} {}", deed_of(change).unwrap_or_default());
        // The details of a source's event may have the reason for a hold, which is not for every recipient.
        let (about, message) = name.map_or_else(
            || ("cluster".to_owned(), format!("{message}: {object}")),
            |name| (format!("source {name}"), message.clone()),
        );
        if !events.iter().any(|it| (&it.about, &it.message) == (&about, &message)) {
            events.push(Event {
                kind: Some(SENSITIVE_CHANGE.to_owned()),
                next: Some(IF_UNEXPECTED.to_owned()),
                owner: registered.and_then(|it| it.owner.clone()),
                ..Event::new(WARNING, about, message, change.wall)
            });
        }
    }
    Ok(events)
}
