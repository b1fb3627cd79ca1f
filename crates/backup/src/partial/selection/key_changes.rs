//! Reverts a key change completely or not at all. A part of it would duplicate the record, or lose it.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use strongroom_connector::row::key_columns;
use strongroom_connector::source::Finding;
use strongroom_core::record::{ColumnId, KeyPlan};

use super::{NodeId, Selection};
use crate::partial::conflict::Conflict;
use crate::partial::orphans::Dependency;

impl Selection<'_, '_> {
    /// Marks the records that take part in a key change.
    pub(super) fn mark_key_changes(&mut self) {
        self.key_changes.retain(|_, nodes| nodes.len() > 1);
        self.dependencies.rekeyed.extend(self.key_changes.values().flatten().map(|id| id.0));
        self.link_copies();
    }

    /// A transaction can also change a key by inserting a copy and deleting the original.
    fn link_copies(&mut self) {
        let Some(set) = self.inputs.changes.filter(|set| set.point.is_some()) else { return };
        for (class, nodes) in self.by_class(self.nodes.ids().filter(|id| !self.dependencies.rekeyed.contains(&id.0))) {
            let schema = &class.schema;
            let Some((changes, key)) = set.classes.get(&schema.name).zip(KeyPlan::new(schema)) else { continue };
            let content = schema.columns.iter().filter(|it| !key.has(it.id) && !changes.class.is_automatic(&it.name));
            let stamps = self.session.session.update_stamps(&schema.name);
            let content: Vec<ColumnId> = content.filter(|it| !stamps.contains(&it.name)).map(|it| it.id).collect();
            let mut by_content: BTreeMap<Vec<u8>, [Vec<NodeId>; 2]> = BTreeMap::new();
            for id in nodes {
                let node = &self.nodes[id];
                let Some(change) = node.change.as_ref().filter(|it| it.is_removal || node.expected().is_none()) else {
                    continue;
                };
                let values = node.row.only(|column| content.contains(&column));
                let [created, removed] = by_content.entry(values.as_bytes().to_vec()).or_default();
                let side = if change.is_removal { removed } else { created };
                side.push(id);
            }
            for (created, removed) in by_content.into_values().flat_map(|[new, old]| new.into_iter().zip(old)) {
                self.dependencies.rekeyed.extend([created.0, removed.0]);
                self.write_together(created, removed);
            }
        }
    }

    fn write_together(&mut self, one: NodeId, other: NodeId) {
        self.depend(one, Dependency::Needs, other);
        self.depend(other, Dependency::Needs, one);
    }

    /// Links the planned records of each key change. It conflicts if a record has left its key since, or if another
    /// record has the key to which it returns.
    pub(super) fn check_key_changes(&mut self) {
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
