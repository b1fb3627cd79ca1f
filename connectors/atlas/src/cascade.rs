//! Predicts which entities Atlas deletes or purges together with another one (`DeleteHandlerV1`).

use std::collections::BTreeSet;

use strongroom_connector::source::SourceError;

use crate::entities::{Entity, Link};
use crate::model::Model;
use crate::server::Server;

/// The attribute with the processes that write a data set.
pub(crate) const PRODUCERS: &str = "outputFromProcesses";

/// An entity that would be deleted with another one.
pub(crate) struct Dependent {
    pub(crate) class: String,
    pub(crate) guid: String,
    /// A clause about the other entity.
    pub(crate) reason: String,
}

/// Whether a release deletes a process with its last output. Vendors' builds and unknown versions may.
pub(crate) fn deletes_processes(version: &str) -> bool {
    let numbers: Option<Vec<u32>> = version.split('.').map(|part| part.parse().ok()).collect();
    !matches!(numbers.as_deref(), Some([major, minor, _]) if (*major, *minor) < (2, 5))
}

pub(crate) struct Cascades<'s> {
    pub(crate) server: &'s Server,
    pub(crate) model: &'s Model,
    pub(crate) deletes_processes: bool,
    /// The GUIDs of the entities that are deleted in any case.
    pub(crate) planned: BTreeSet<&'s str>,
}

impl Cascades<'_> {
    /// What goes with an entity and is not planned, directly or in turn.
    pub(crate) fn dependents(&self, entity: &Entity<'_>) -> Result<Vec<Dependent>, SourceError> {
        let (mut found, mut seen) = (Vec::new(), BTreeSet::from([entity.guid.to_string()]));
        let mut open = self.candidates(entity, "it");
        while let Some(Candidate { guid, is_producer, relation }) = open.pop() {
            if seen.contains(&guid) || self.planned.contains(guid.as_str()) {
                continue;
            }
            let Some(other) = self.server.by_guid(&guid)? else { continue };
            let other = Entity::new(&other);
            // Atlas does not look at the status of these relationships, so former outputs count too.
            let remains = |link: Link<'_>| {
                let is_gone = seen.contains(&*link.guid) || self.planned.contains(&*link.guid);
                link.attribute == "outputs" && !is_gone && (entity.is_deleted || !link.leads_to_deleted())
            };
            if other.is_deleted != entity.is_deleted || is_producer && other.all_links().any(remains) {
                continue;
            }
            open.extend(self.candidates(&other, &other.name()));
            let reason = format!("{relation} {guid}, which Atlas would delete with it");
            seen.insert(guid.clone());
            found.push(Dependent { class: other.class().to_owned(), guid, reason });
        }
        Ok(found)
    }

    fn candidates(&self, entity: &Entity<'_>, name: &str) -> Vec<Candidate> {
        let kind = self.model.of(&entity.type_name);
        // Only a direct supertype counts.
        let takes = |parent: &str| self.deletes_processes && kind.parents.contains(parent);
        let candidate = |link: Link<'_>| {
            let is_producer = link.attribute == PRODUCERS && takes("DataSet");
            let is_owned = kind.owned.contains(&*link.attribute) && link.is_active != entity.is_deleted
                || link.attribute == "columnLineages" && takes("Process");
            let relation = format!("{name} {}", if is_producer { "is the last output of" } else { "owns" });
            (is_producer || is_owned).then(|| Candidate { guid: link.guid.into_owned(), is_producer, relation })
        };
        entity.all_links().filter_map(candidate).collect()
    }
}

struct Candidate {
    guid: String,
    is_producer: bool,
    relation: String,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_apache_releases_before_2_5_are_known_to_keep_processes() {
        assert!(!["1.2.0", "2.4.0"].into_iter().any(deletes_processes));
        assert!(["2.5.0", "2.10.0", "3.0.0-SNAPSHOT", "2.1.0.7.1.9.0-387", ""].into_iter().all(deletes_processes));
    }
}
