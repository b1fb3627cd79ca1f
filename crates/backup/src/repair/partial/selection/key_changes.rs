//! Reverts a key change completely or not at all. A part of it would duplicate the record, or lose it.

mod copies;
mod later_children;

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use strongroom_connector::row::key_columns;
use strongroom_connector::source::Finding;

use super::{NodeId, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;

impl Selection<'_, '_> {
    /// Marks the records that take part in a key change.
    pub(super) fn mark_key_changes(&mut self) -> Result<(), PartialError> {
        self.key_changes.retain(|_, nodes| nodes.len() > 1);
        self.dependencies.rekeyed.extend(self.key_changes.values().flatten().map(|id| id.0));
        self.link_copies()
    }

    pub(super) fn write_together(&mut self, one: NodeId, other: NodeId) {
        self.depend(one, Dependency::Needs, other);
        self.depend(other, Dependency::Needs, one);
    }

    /// Links the planned records of each key change. It conflicts if a record has left its key since, or if another
    /// record has the key to which it returns.
    pub(super) fn check_key_changes(&mut self) -> Result<(), PartialError> {
        let (mut conflicts, mut missing) = (BTreeMap::new(), BTreeSet::new());
        for nodes in take(&mut self.key_changes).into_values() {
            let planned: Vec<_> = nodes.iter().filter_map(|id| Some((*id, self.position(*id)?))).collect();
            let Some(&(first, _)) = planned.first() else { continue };
            let is_gone = |id: &NodeId| self.nodes[*id].expected().is_some() && self.nodes[*id].live().is_none();
            let gone = nodes.iter().copied().find(is_gone);
            for (id, at) in planned {
                self.write_together(first, id);
                match (self.taken_key(id, at), gone) {
                    (Some(taken), None) => conflicts.extend([(at, taken)]),
                    (None, Some(gone)) => {
                        self.gathered.seen.push((at, Conflict::Gone));
                        missing.insert(gone);
                    }
                    _ => {}
                }
            }
        }
        self.gathered.seen.retain(|(at, _)| !conflicts.contains_key(at));
        self.gathered.seen.extend(conflicts);
        if !missing.is_empty() {
            let message = format!(
                "deleted since, or moved to yet another key: {}. Revert that later change first; `strongroom log SOURCE \
                 --record CLASS:KEY` lists it",
                self.list(missing.into_iter()).join(", ")
            );
            self.gathered.findings.push(Finding::warning("records with changed keys", message));
        }
        self.check_later_children()
    }

    /// The conflict if the target has a row under a key that should be free.
    fn taken_key(&self, id: NodeId, at: usize) -> Option<Conflict> {
        let node = &self.nodes[id];
        let triple = self.gathered.triples.get(at).filter(|it| it.live.is_some() && node.expected().is_none())?;
        let schema = node.class.target()?.schema();
        let columns = key_columns(schema).iter().filter_map(|id| Some(schema.column(*id)?.name.clone())).collect();
        let owner = format!("{}:{}", schema.name, triple.key_text);
        Some(Conflict::Taken { constraint: "its key".to_owned(), columns, owner })
    }
}
