//! The settings that decide which classifications cross a relationship. An export lacks them, and the Relationship API
//! returns one relationship at a time. Only settings that differ from the relationship type's are stored.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::{Json, JsonText};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use crate::entities::{DELETED, Entity, Link, PROPAGATION};
use crate::model::Model;
use crate::server::{Server, request};
use crate::spool::Spool;
use crate::types::Types;

/// The subject of findings.
pub(crate) const SUBJECT: &str = "tag propagation of relationships";

pub(crate) const DIRECTION: &str = "propagateTags";
pub(crate) const BLOCKED: &str = "blockedPropagatedClassifications";

/// Stands for settings that could not be read.
pub(crate) const UNKNOWN: &str = "\"unknown\"";

/// Reads a relationship. The inner error is the server's reason for refusing.
pub(crate) fn relationship(server: &Server, guid: &str) -> Result<Result<Json, String>, SourceError> {
    let response = server.send(&request("GET", &["v2", "relationship", "guid", guid]))?;
    if matches!(response.status, 400 | 403..=405 | 500) {
        return Ok(Err(response.reason()));
    }
    Ok(Ok(response.json()?.take("relationship")))
}

/// The JSON of a relationship's settings; `None` if they are the defaults.
pub(crate) fn settings(relationship: &Json, default: &str) -> Option<String> {
    let identity =
        |it: &Json| Json::object(["entityGuid", "typeName"].map(|name| (name, it.get(name).clone()))).to_string();
    let blocked: BTreeSet<String> = relationship.get(BLOCKED).items().iter().map(identity).collect();
    let direction = Some(relationship.get(DIRECTION).text()).filter(|it| !it.is_empty()).unwrap_or(default);
    (direction != default || !blocked.is_empty())
        .then(|| JsonText::object([(BLOCKED, JsonText::array(blocked)), (DIRECTION, JsonText::quote(direction))]))
}

/// Settings by the GUID of their relationship.
#[derive(Default)]
pub(crate) struct Captured {
    settings: BTreeMap<String, String>,
    /// The first reason for which one could not be read.
    pub(crate) refusal: Option<String>,
}

impl Captured {
    /// Reads the settings of all relationships in an export.
    pub(crate) fn read(
        server: &Server,
        types: &Types,
        spool: &Spool,
        findings: &mut Vec<Finding>,
    ) -> Result<Self, SourceError> {
        let (model, mut captured) = (Model::new(types), Self::default());
        for class in spool.classes.keys().filter(|class| *class != DELETED) {
            // Both ends list a relationship, so one is enough.
            if model.of(class).ends.values().flatten().any(|end| end.is_first && end.propagation.is_some()) {
                spool.for_each(class, &mut |entity| captured.add(server, &model, entity, true))?;
            }
        }
        if let Some(reason) = &captured.refusal {
            let count = captured.settings.values().filter(|it| *it == UNKNOWN).count();
            let message = format!("{count} could not be read from /v2/relationship: {reason}");
            findings.push(Caveat::NotConfirmed.finding(SUBJECT, message));
        }
        Ok(captured)
    }

    /// Reads the settings of one entity's relationships.
    pub(crate) fn of_entity(server: &Server, model: &Model, entity: &Entity<'_>) -> Result<Self, SourceError> {
        let mut captured = Self::default();
        captured.add(server, model, entity, false).map(|()| captured)
    }

    fn add(
        &mut self,
        server: &Server,
        model: &Model,
        entity: &Entity<'_>,
        first_ends_only: bool,
    ) -> Result<(), SourceError> {
        for link in entity.links().filter(|link| !link.leads_to_deleted()) {
            let end = model.end(entity, &link).filter(|end| end.is_first || !first_ends_only);
            let Some(default) = end.and_then(|end| end.propagation.as_ref()) else { continue };
            let guid = link.relationship_guid();
            let read = match relationship(server, &guid)? {
                Ok(relationship) => settings(&relationship, default),
                Err(reason) => {
                    self.refusal.get_or_insert(reason);
                    Some(UNKNOWN.to_owned())
                }
            };
            self.settings.extend(read.map(|it| (guid.into_owned(), it)));
        }
        Ok(())
    }

    /// The name and the text of an entity's column; `None` if all its relationships have the defaults.
    pub(crate) fn column(&self, entity: &Entity<'_>) -> Option<(String, String)> {
        if self.settings.is_empty() {
            return None;
        }
        let member = |link: Link<'_>| Some((link.key(), self.settings.get(&*link.relationship_guid())?));
        let members: BTreeMap<_, _> = entity.links().filter_map(member).collect();
        (!members.is_empty()).then(|| (PROPAGATION.to_owned(), JsonText::object(members)))
    }
}
