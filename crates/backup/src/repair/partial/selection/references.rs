//! Follows references from the records that are written to the records that they need.

use std::collections::HashSet;

use strongroom_connector::live::Hold;
use strongroom_connector::row::key_columns;
use strongroom_core::graph::{Kind, Resolved, Target};
use strongroom_core::record::ColumnId;

use super::cleared::LinkState;
use super::{Counterpart, Node, NodeId, Parent, Reach, Selection};
use crate::repair::changeset::ClassFilter;
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::Origin;
use crate::snapshot::values::text;

impl Node {
    /// Whether a restore of the whole record writes the snapshot's value of a reference.
    pub(super) fn writes(&self, parent: &Parent) -> bool {
        let (class, schema) = (&self.class, &self.class.schema);
        let is_extracted = |id: &ColumnId| {
            let column = schema.column(*id).filter(|column| class.target().is_some_and(|it| it.map.loses(column)));
            column.is_some_and(|column| class.rule.extracted.iter().any(|it| it.from == column.name))
        };
        if parent.columns.iter().all(is_extracted) {
            return true;
        }
        let is_copied = |id| {
            let (reference, _) = class.rule.copied.get(&schema.column(id)?.name)?.split_once('.')?;
            self.row.value(schema.column_ignoring_case(reference)?.id)
        };
        class.target().is_some_and(|it| parent.columns.iter().all(|id| it.map.keeps(*id) && is_copied(*id).is_none()))
    }

    pub(super) fn has_name(&self) -> bool {
        self.class.target().is_some_and(|it| it.identity.name(self.row.as_bytes()).is_some())
    }

    /// Whether the record can't exist without a parent.
    pub(super) fn belongs_to(&self, parent: &Parent) -> bool {
        let is_required = parent.kind == Kind::Declared && self.class.is_required(&parent.columns);
        (parent.is_owner || is_required || parent.kind == Kind::Generic) && !self.class.is_inheritance(&parent.columns)
    }
}

impl Selection<'_, '_> {
    /// Resolves the references of some records in the snapshot.
    pub(super) fn resolve_parents(&mut self, nodes: &[NodeId]) -> Result<(), PartialError> {
        let mut references = Vec::new();
        for id in nodes.iter().filter(|id| self.nodes[**id].parents.is_none()) {
            let node = &self.nodes[*id];
            references.push((*id, self.inputs.related.references(&node.class.schema.name, &node.row)?));
        }
        let targets: HashSet<Target> = references.iter().flat_map(|(_, all)| all).map(|it| it.target.clone()).collect();
        let found = self.inputs.rows.targets(&targets)?;
        for (id, references) in references {
            let mut parents = Vec::new();
            for Resolved { name, kind, columns, owner, target, .. } in references {
                // A value in a document may refer to several records, such as all aspects of a URN.
                let most = if kind == Kind::Embedded { usize::MAX } else { 1 };
                for (record, row) in found.get(&target).into_iter().flatten().take(most) {
                    let node = self.node_of(&record.class, record.key.clone(), row.clone())?;
                    let target_columns = match &target {
                        Target::Unique { values, .. } => values.columns.clone(),
                        _ => key_columns(&self.nodes[node].class.schema).to_vec(),
                    };
                    let (name, columns) = (name.clone(), columns.clone());
                    parents.push(Parent { node, name, kind, columns, target_columns, is_owner: owner });
                }
            }
            self.nodes[id].parents = Some(parents);
        }
        Ok(())
    }

    /// Reduces a record to its key and a filter's columns, so that its other references are not followed.
    pub(super) fn follow_only(&mut self, id: NodeId, filter: &ClassFilter) {
        let node = &self.nodes[id];
        let schema = &node.class.schema;
        let is_kept =
            |id| key_columns(schema).contains(&id) || schema.column(id).is_some_and(|it| filter.selects(&it.name));
        self.nodes[id].row = node.row.only(is_kept);
    }

    /// The references that writing some records would set, with the counterparts of their parents.
    fn new_references(&mut self, nodes: &[NodeId]) -> Result<Vec<(NodeId, Parent)>, PartialError> {
        self.resolve_parents(nodes)?;
        let mut references = Vec::new();
        for id in nodes {
            let node = &self.nodes[*id];
            let is_all_new = self.inputs.adaptation.new_keys || node.is_deleted();
            let is_new = |it: &&Parent| node.writes(it) && (is_all_new || node.link(&it.columns) != LinkState::Intact);
            references.extend(node.parents().iter().filter(is_new).map(|parent| (*id, parent.clone())));
        }
        self.locate(&references.iter().map(|(_, parent)| parent.node).collect::<Vec<_>>(), Hold::Nothing)?;
        Ok(references)
    }

    /// Checks the parents of records that are written, and brings back the deleted ones if that was requested.
    pub(super) fn follow_references(&mut self, level: &[NodeId]) -> Result<(), PartialError> {
        for (id, parent) in self.new_references(level)? {
            self.depend(id, Dependency::Needs, parent.node);
            let (node, target) = (&self.nodes[id], &self.nodes[parent.node]);
            if target.class.is_derived && !node.class.is_required(&parent.columns) {
                continue;
            }
            let mut reuse = target.reuse();
            // In a revert, the parent's later edits are expected.
            if reuse.take_if(|it| self.inputs.changes.is_some() && !it.is_blocking()).is_some() {
                self.omissions.doubtful.insert(parent.node);
            }
            let reuse = reuse.or_else(|| self.reuse_in_range(target));
            let (is_reused, is_reported) = (reuse.as_ref().is_some_and(Conflict::is_blocking), target.origin.is_some());
            self.nodes[id].conflicts.extend(reuse.filter(|_| !is_reported));
            if is_reused {
                continue;
            }
            let (node, target) = (&self.nodes[id], &self.nodes[parent.node]);
            if !self.inputs.asked.with_references {
                self.omissions.missing.extend(target.is_soft_deleted().then_some(parent.node));
            } else if target.is_deleted() {
                let siblings = self.is_independent(node, &parent).then(|| node.class.schema.name.clone());
                self.nodes[parent.node].siblings.extend(siblings);
                self.bring_back(parent.node, Origin::Needed, Reach::Referenced);
            } else if self.inputs.policy.overwrite_needed {
                self.write_whole(parent.node, Origin::Needed);
            }
        }
        for id in level {
            self.relink_owners(*id)?;
        }
        Ok(())
    }

    /// Treats the records that containment links lead to as parts.
    pub(super) fn visit_contained(&mut self, level: &[NodeId]) -> Result<(), PartialError> {
        let column = |node: &Node| {
            let (rule, schema) = (node.class.rule.contains.as_ref()?, &node.class.schema);
            let field = |name: &str| text(schema.column_ignoring_case(name)?, &node.row);
            let applies = rule.when.iter().all(|(name, value)| field(name).as_ref() == Some(value));
            Some(schema.column_ignoring_case(&rule.column).filter(|_| applies && node.reach >= Some(Reach::Owned))?.id)
        };
        let links = level.iter().filter(|_| self.inputs.asked.with_owned);
        let (links, columns): (Vec<NodeId>, Vec<ColumnId>) =
            links.filter_map(|id| Some((*id, column(&self.nodes[*id])?))).unzip();
        self.resolve_parents(&links)?;
        let parts = links.into_iter().zip(columns).filter_map(|(id, it)| Some((id, self.nodes[id].parent_by(it)?.0)));
        let (links, parts): (Vec<NodeId>, Vec<NodeId>) = parts.unzip();
        self.locate(&parts, Hold::Nothing)?;
        for (link, part) in links.into_iter().zip(parts) {
            self.add_part(link, part);
        }
        Ok(())
    }

    /// Whether the profile describes a record as an object of its own, rather than as a part of its parent.
    fn is_independent(&self, node: &Node, parent: &Parent) -> bool {
        let has_owner_rules = self.inputs.profile.is_some_and(|it| !it.references.owners.is_empty());
        self.inputs.entities.roots.contains_key(&node.class.schema.name)
            || node.has_name() && has_owner_rules && !parent.is_owner
    }

    /// Restores the waiting parts whose owners will all exist. A re-created tag thus returns to the objects that still
    /// exist, and does not bring back every deleted object that once had it.
    pub(super) fn admit_waiting(&mut self) -> Result<(), PartialError> {
        self.waiting.retain(|id| self.nodes[*id].stays_deleted());
        let mut ready = self.waiting.clone();
        for (id, parent) in self.new_references(&Vec::from_iter(ready.clone()))? {
            let is_needed = self.nodes[id].belongs_to(&parent) || self.nodes[id].class.is_derived;
            if is_needed && parent.node != id && self.nodes[parent.node].stays_deleted() {
                ready.remove(&id);
            }
        }
        for id in ready {
            self.waiting.remove(&id);
            if !(self.nodes[id].class.is_derived && self.inputs.adaptation.new_keys) {
                self.bring_back(id, Origin::Owned, Reach::Referenced);
            }
        }
        Ok(())
    }

    /// Decides on the optional references to derived records, such as cable paths. A derived record is restored only if
    /// it is still valid. Otherwise the reference is left to the application's rebuild steps.
    pub(super) fn settle_derived_records(&mut self) -> Result<(), PartialError> {
        let written: Vec<NodeId> = self.nodes.ids().filter(|id| self.nodes[*id].origin.is_some()).collect();
        for (id, parent) in self.new_references(&written)? {
            let derived = &self.nodes[parent.node];
            let is_optional = derived.class.is_derived && !self.nodes[id].class.is_required(&parent.columns);
            if !is_optional || derived.origin.is_some() {
                continue;
            }
            let is_valid = match (&derived.counterpart, derived.class.target()) {
                _ if self.inputs.adaptation.new_keys => false,
                (Counterpart::Found(live, _), Some(table)) => live.differing(&derived.row, &table.map.same).is_empty(),
                (Counterpart::Missing, _) if self.inputs.asked.with_references => {
                    let needed = self.new_references(&[parent.node])?;
                    let is_valid = needed.iter().all(|(_, it)| !self.nodes[it.node].stays_deleted());
                    self.nodes[parent.node].origin = is_valid.then_some(Origin::Needed);
                    is_valid
                }
                _ => false,
            };
            if !is_valid {
                self.nodes[id].stale.extend(parent.columns);
            }
        }
        Ok(())
    }
}
