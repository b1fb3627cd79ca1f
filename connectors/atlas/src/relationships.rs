//! Restores an entity's links through the Relationship API. An import can't: it reuses an existing relationship as it
//! is, even a deleted one, and sets no propagation.

use serde_json::json;
use strongroom_api::{Json, JsonText};
use strongroom_connector::source::SourceError;

use crate::compare::{Comparison, LinkChange, is_equal, relationship_attributes};
use crate::entities::{Entity, GUID, Link};
use crate::model::End;
use crate::payload::cleared;
use crate::propagation::{self, BLOCKED, DIRECTION};
use crate::server::{Accepted, Server, accepted, request};

/// The differences between the links of two versions of an entity.
#[derive(Default)]
pub(crate) struct LinkPlan<'t> {
    /// Those that a restore removes.
    pub(crate) changes: Vec<LinkChange<'t>>,
    /// Links that stay missing, because the other entity is absent or deleted, or now belongs to another one.
    pub(crate) unavailable: Vec<Link<'t>>,
    /// Newer members, which stay.
    pub(crate) kept: Vec<Link<'t>>,
}

pub(crate) fn plan<'t>(server: &Server, pair: &Comparison<'t>) -> Result<LinkPlan<'t>, SourceError> {
    let mut plan = LinkPlan::default();
    for change in pair.links() {
        let end = pair.model.end(&pair.wanted, change.link());
        let is_replaced = |link: &Link<'_>| {
            end.is_some_and(|end| end.is_single) && plan.changes.iter().any(|it| it.link().attribute == link.attribute)
        };
        // Without its mandatory parent, an entity can't be updated.
        let is_irreplaceable = |link: &Link<'_>| {
            end.is_some_and(|end| end.is_single)
                && pair.model.of(&pair.wanted.type_name).mandatory.contains(&*link.attribute)
                && plan.unavailable.iter().any(|it| it.attribute == link.attribute)
        };
        match change {
            LinkChange::Missing(link) if !is_available(server, &pair.wanted, &link, end)? => {
                plan.unavailable.extend((!link.leads_to_deleted()).then_some(link));
            }
            LinkChange::NewMember(link) if is_replaced(&link) => plan.changes.push(LinkChange::Extra(link)),
            LinkChange::NewMember(link) => plan.kept.push(link),
            LinkChange::Extra(link) if is_irreplaceable(&link) => {}
            change => plan.changes.push(change),
        }
    }
    Ok(plan)
}

/// Whether the other entity can take a link. Atlas would give a table a second database without complaint.
fn is_available(server: &Server, entity: &Entity<'_>, link: &Link<'_>, end: Option<&End>) -> Result<bool, SourceError> {
    let Some(other) = server.by_guid(&link.guid)? else { return Ok(false) };
    let other = Entity::new(&other);
    let is_taken = |inverse: &String| {
        other.links().any(|it| it.attribute == *inverse && it.guid != entity.guid && !it.leads_to_deleted())
    };
    Ok(!other.is_deleted && !end.and_then(|end| end.single_inverse.as_ref()).is_some_and(is_taken))
}

/// Makes one change of a relationship.
pub(crate) fn apply(
    server: &Server,
    pair: &Comparison<'_>,
    end: &End,
    change: &LinkChange<'_>,
) -> Result<Accepted, SourceError> {
    let link = change.link();
    let attributes = relationship_attributes(link);
    let settings = pair.settings(link);
    let guid = match change {
        LinkChange::NewMember(_) => return Ok(Ok(())),
        LinkChange::Extra(_) => {
            return server.write(&request("DELETE", &["v2", "relationship", "guid", &link.relationship_guid()]));
        }
        LinkChange::Changed { relationship_guid, .. } => relationship_guid.to_string(),
        LinkChange::Missing(_) => {
            let own = json!({"guid": pair.wanted.guid, "typeName": pair.wanted.type_name});
            let other = json!({"guid": link.guid, "typeName": link.type_name()});
            let (first, second) = if end.is_first { (own, other) } else { (other, own) };
            // It gets a new GUID, because a deleted relationship may still have the old one.
            let mut body = Json::from(json!({"typeName": end.relationship, "end1": first, "end2": second}));
            body.set("attributes", Json::Raw(attributes.clone().unwrap_or_else(|| "{}".to_owned())));
            let response = server.send(&request("POST", &["v2", "relationship"]).json(body))?;
            if !response.is_success() || settings.is_none_or(JsonText::is_null) {
                return accepted(response);
            }
            response.json()?.get(GUID).text().to_owned()
        }
    };
    let mut relationship = match propagation::relationship(server, &guid)? {
        Ok(relationship) => relationship,
        Err(reason) => return Ok(Err(reason)),
    };
    if let Some(attributes) = attributes {
        let current = relationship.take("attributes").to_string();
        relationship.set("attributes", Json::Raw(cleared(JsonText::new(&attributes), JsonText::new(&current), "null")));
    }
    match settings.zip(end.propagation.as_ref()) {
        Some((settings, default)) => update_settings(server, relationship, settings, default),
        None => server.write(&request("PUT", &["v2", "relationship"]).json(relationship)),
    }
}

fn update_settings(
    server: &Server,
    mut relationship: Json,
    settings: JsonText<'_>,
    default: &str,
) -> Result<Accepted, SourceError> {
    let direction = Some(settings.get(DIRECTION).text()).filter(|it| !it.is_empty()).unwrap_or_else(|| default.into());
    let changes_direction = relationship.get(DIRECTION).text() != direction;
    relationship.set(DIRECTION, Json::from(&*direction));
    relationship.set(BLOCKED, Json::Raw(JsonText::array(settings.get(BLOCKED).items())));
    let update = request("PUT", &["v2", "relationship"]).json(relationship);
    // An update that changes the direction ignores the blocked classifications (`DeleteHandlerV1.updateTagPropagations`).
    if changes_direction && let Err(reason) = server.write(&update)? {
        return Ok(Err(reason));
    }
    let response = server.send(&update)?;
    if !response.is_success() {
        return accepted(response);
    }
    let stored = propagation::settings(&response.json()?, default);
    Ok(if is_equal(settings, stored.as_deref().map_or_default(JsonText::new)) {
        Ok(())
    } else {
        Err("Atlas did not apply the propagation settings. It blocks a classification only if that reaches the \
             relationship, and may defer the change to a task"
            .to_owned())
    })
}
