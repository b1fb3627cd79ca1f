//! Follows a profile's entity rules from root records to their parts.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::live::Hold;
use strongroom_connector::row::key_columns;
use strongroom_core::graph::Kind;

use super::cleared::LinkState;
use super::{Counterpart, NodeId, Parent, Reach, Selection};
use crate::repair::partial::error::PartialError;
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::Origin;
use crate::repair::partial::snapshot::Wanted;
use crate::snapshot::entity::Link;
use crate::snapshot::identity::Likeness;
use crate::snapshot::values::{parse, text};

impl Selection<'_, '_> {
    /// Adds the parts of the entities whose roots are among some records. An entity that the user named gets all its
    /// parts as they were; any other gets the deleted ones.
    pub(super) fn visit_entity_parts(&mut self, level: &[NodeId]) -> Result<(), PartialError> {
        let (entities, with_owned) = (self.inputs.entities, self.inputs.asked.with_owned);
        let mut groups: BTreeMap<(bool, usize), BTreeSet<NodeId>> = BTreeMap::new();
        for id in level {
            let node = &self.nodes[*id];
            let is_named = node.reach == Some(Reach::Named) && !node.class.is_whole;
            if let Some(rule) = entities.roots.get(&node.class.schema.name)
                && (with_owned || is_named && node.is_deleted())
            {
                groups.entry((is_named, *rule)).or_default().insert(*id);
            }
        }
        for ((is_named, rule), mut members) in groups.into_iter().rev() {
            for link in entities.links.iter().filter(|link| link.rule == rule) {
                for (owner, part) in self.linked(link, &members)? {
                    if !with_owned {
                        self.omissions.owned.insert(part);
                    } else if is_named {
                        self.write_whole(part, Origin::Asked);
                        self.add_entity_part(link, owner, part);
                    } else if self.is_still_linked(link, owner, part) {
                        self.add_entity_part(link, owner, part);
                    } else {
                        continue;
                    }
                    members.insert(part);
                }
            }
        }
        Ok(())
    }

    fn is_still_linked(&self, link: &Link, owner: NodeId, part: NodeId) -> bool {
        let is_intact = |id: NodeId, column| self.nodes[id].link(&[column]) == LinkState::Intact;
        self.inputs.adaptation.new_keys || is_intact(owner, link.equals.id) && is_intact(part, link.column.id)
    }

    fn add_entity_part(&mut self, link: &Link, owner: NodeId, part: NodeId) {
        if self.nodes[part].class.is_inheritance(&[link.column.id]) {
            self.depend(owner, Dependency::Needs, part);
        }
        self.add_part(owner, part);
    }

    /// The pairs of owner and part that a link joins in the snapshot.
    fn linked(&mut self, link: &Link, members: &BTreeSet<NodeId>) -> Result<Vec<(NodeId, NodeId)>, PartialError> {
        let mut owners: BTreeMap<String, Vec<NodeId>> = BTreeMap::new();
        for id in members.iter().filter(|id| self.nodes[**id].class.schema.name == link.parent) {
            if let Some(value) = text(&link.equals, &self.nodes[*id].row) {
                owners.entry(value).or_default().push(*id);
            }
        }
        if owners.is_empty() {
            return Ok(Vec::new());
        }
        let rows = if link.below.is_some() {
            self.inputs
                .rows
                .select(&link.part, &|it| link.parent_values(it).iter().any(|it| owners.contains_key(it)))?
        } else {
            let values = owners.keys().map(|value| vec![parse(&link.column, value)]).collect();
            self.inputs.rows.holding(&link.part, &Wanted::from([(vec![link.column.id], values)]))?
        };
        let (parts, mut pairs) = (self.nodes_of(&link.part, rows)?, Vec::new());
        for part in &parts {
            let values = link.parent_values(self.nodes[*part].row.as_bytes());
            // The records of a group all have the same value, and one of them is enough as the owner.
            let most = if link.part == link.parent { 1 } else { usize::MAX };
            pairs.extend(values.iter().filter_map(|it| owners.get(it)).flatten().take(most).map(|it| (*it, *part)));
        }
        if self.inputs.adaptation.new_keys && link.below.is_none() {
            self.resolve_parents(&parts)?;
            for (owner, part) in &pairs {
                self.add_as_reference(link, *owner, *part);
                self.locate_through_owner(link, *owner, *part)?;
            }
        }
        self.locate(&parts, Hold::Nothing)?;
        Ok(pairs)
    }

    /// A part that its owner refers to, such as a table's storage descriptor, has no natural key. Its counterpart is the
    /// row that the owner's counterpart refers to.
    fn locate_through_owner(&mut self, link: &Link, owner: NodeId, part: NodeId) -> Result<(), PartialError> {
        let (owner, node) = (&self.nodes[owner], &self.nodes[part]);
        let is_referenced =
            node.surrogate_key() == Some(link.column.id) && matches!(node.counterpart, Counterpart::Unknown);
        let Some(table) = node.class.target().filter(|_| is_referenced) else { return Ok(()) };
        let Some(key) = table.column_for(link.column.id) else { return Ok(()) };
        let value = owner.live().and_then(|live| text(owner.class.target()?.column_for(link.equals.id)?, live));
        let values = Vec::from_iter(value.map(|value| vec![parse(key, &value)]));
        let found =
            self.session.find(&table.planned.live, &[key.id], &values, Hold::Nothing)?.into_iter().flatten().next();
        self.nodes[part].counterpart =
            found.map_or(Counterpart::Missing, |row| Counterpart::Found(row, Likeness::Same));
        Ok(())
    }

    /// Makes a part follow its owner's new key, even if only the entity rule joins them.
    fn add_as_reference(&mut self, link: &Link, owner: NodeId, part: NodeId) {
        let (columns, target_columns) = (vec![link.column.id], vec![link.equals.id]);
        let is_known = self.nodes[part].parents().iter().any(|it| it.columns.contains(&link.column.id));
        if !is_known && key_columns(&self.nodes[owner].class.schema) == target_columns {
            let (name, kind) = (link.column.name.clone(), Kind::Conventional);
            let parent = Parent { node: owner, name, kind, columns, target_columns, is_owner: true };
            self.nodes[part].parents.get_or_insert_default().push(parent);
        }
    }
}
