//! Finds the target's counterparts of records by natural key, for a target in which ids mean something else.
//!
//! A natural key may contain references, such as the device of an interface, so parents are matched first.

use std::collections::BTreeSet;
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_connector::row::{Row, key_columns};
use strongroom_core::record::{Codec, Column, ColumnId};

use super::classes::Table;
use super::cleared::LinkState;
use super::referrers::names_parent;
use super::{Counterpart, Node, NodeId, Parent, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::snapshot::identity::Likeness;
use crate::snapshot::values::{is_equivalent, text};

/// The longest chain of parents in natural keys.
const DEPTH_MAX: usize = 128;

impl Selection<'_, '_> {
    pub(super) fn locate_by_natural_key(&mut self, nodes: &[NodeId]) -> Result<(), PartialError> {
        self.resolve_parents(nodes)?;
        nodes.iter().try_for_each(|id| self.find_match(*id, 0))
    }

    fn find_match(&mut self, id: NodeId, depth: usize) -> Result<(), PartialError> {
        let class = Rc::clone(&self.nodes[id].class);
        let (Some(table), Counterpart::Unknown) = (class.target(), &self.nodes[id].counterpart) else { return Ok(()) };
        // This also ends a cycle of references.
        self.nodes[id].counterpart = Counterpart::Missing;
        self.resolve_parents(&[id])?;
        if depth > DEPTH_MAX {
            let reason = format!("it has more than {DEPTH_MAX} ancestors");
            self.nodes[id].conflicts.push(Conflict::Unmapped { reason });
            return Ok(());
        }
        let key: Vec<ColumnId> = class.schema.columns.iter().map(|column| column.id).collect();
        if self.nodes[id].lacks_key() {
            let live = self.matching(id, table, &key, depth)?.pop();
            self.nodes[id].counterpart = live.map_or(Counterpart::Missing, |it| Counterpart::Found(it, Likeness::Same));
            return Ok(());
        }
        let is_key =
            |id: &ColumnId| table.column_for(*id).is_some_and(|it| key_columns(table.schema()).contains(&it.id));
        let key: Vec<ColumnId> = key.into_iter().filter(is_key).collect();
        let mut found = self.matching(id, table, &key, depth)?;
        let node = &self.nodes[id];
        let natural_keys = self.natural_keys(node, table);
        if node.surrogate_key().is_some() {
            // A value that replaces a natural key asks for a copy beside the original.
            let is_copy = natural_keys.iter().flatten().any(|column| !table.map.keeps(*column));
            let live = found.pop().filter(|_| !is_copy);
            found.extend(live.map(|live| self.if_same_record(id, table, live, depth)).transpose()?.flatten());
        }
        for columns in natural_keys {
            if found.is_empty() {
                for live in self.matching(id, table, &columns, depth)? {
                    // A namesake that the snapshot has too is another record.
                    let (row, other) =
                        (&self.nodes[id].row, self.inputs.rows.row(&class.schema.name, &table.key(&live)?)?);
                    let is_namesake =
                        other.is_some_and(|other| other != *row && other.differing(row, &columns).is_empty());
                    found.extend((!is_namesake).then_some(live));
                }
            }
        }
        let node = &mut self.nodes[id];
        let is_unchanged = |live: &Row| live.differing(&node.row, &table.map.same).is_empty();
        if found.iter().any(is_unchanged) {
            found.retain(is_unchanged);
        }
        if found.len() > 1 {
            let reason = format!("{} records of the target have the natural key of {}", found.len(), node.name());
            node.conflicts.push(Conflict::Unmapped { reason });
        } else if let Some(live) = found.pop() {
            node.counterpart = Counterpart::Found(live, Likeness::Same);
        }
        Ok(())
    }

    /// The row under a record's old key, if it still is that record.
    fn if_same_record(
        &mut self,
        id: NodeId,
        table: &Table,
        live: Row,
        depth: usize,
    ) -> Result<Option<Row>, PartialError> {
        let mut is_same = table.identity.has_same_stamp(self.nodes[id].row.as_bytes(), live.as_bytes());
        if is_same.is_none() && self.inputs.adaptation.is_same_instance {
            self.nodes[id].counterpart = Counterpart::Found(live.clone(), Likeness::Same);
            self.compare_identities(&Rc::clone(&self.nodes[id].class), table, &[id].into())?;
            let is_moved = self.nodes[id].link(&self.owner_columns(&self.nodes[id])) == LinkState::Changed;
            // By asking for new keys, the user has said that a named record was not renamed.
            let is_named = self.dependencies.roots.contains(&id.0);
            is_same = Some(match std::mem::replace(&mut self.nodes[id].counterpart, Counterpart::Missing) {
                Counterpart::Found(_, Likeness::Same) => !is_moved,
                Counterpart::Found(_, Likeness::Renamed) => !is_moved && !is_named,
                _ => false,
            });
        }
        Ok((is_same == Some(true) && !self.has_copied_owner(id, depth)?).then_some(live))
    }

    /// Whether a record's counterpart is the record itself, rather than its equivalent in another instance.
    pub(super) fn is_original(&self, node: &Node) -> bool {
        let has_stamp = || node.class.target()?.identity.has_same_stamp(node.row.as_bytes(), node.live()?.as_bytes());
        !self.is_copying() || has_stamp() == Some(true)
    }

    /// Whether records are copied into another instance.
    pub(super) const fn is_copying(&self) -> bool {
        self.inputs.adaptation.new_keys && !self.inputs.adaptation.is_same_instance
    }

    /// The columns that refer to a record's owners, and to its parent in a tree.
    fn owner_columns(&self, node: &Node) -> Vec<ColumnId> {
        let schema = &node.class.schema;
        let is_tree = |it: &Parent| {
            Rc::ptr_eq(&self.nodes[it.node].class, &node.class)
                && it.columns.iter().filter_map(|id| schema.column(*id)).any(names_parent)
        };
        let owners = node.parents().iter().filter(|it| node.belongs_to(it) || is_tree(it));
        let is_derived = |id: &ColumnId| schema.column(*id).is_some_and(|it| node.class.rule.is_derived(&it.name));
        owners.flat_map(|it| it.columns.iter().copied()).filter(|id| !is_derived(id)).collect()
    }

    /// Whether one of a record's owners is created under a new key. The row with the record's old key then belongs to
    /// another owner.
    fn has_copied_owner(&mut self, id: NodeId, depth: usize) -> Result<bool, PartialError> {
        let node = &self.nodes[id];
        let owners: Vec<NodeId> = node.parents().iter().filter(|it| node.belongs_to(it)).map(|it| it.node).collect();
        owners.iter().try_for_each(|owner| self.find_match(*owner, depth + 1))?;
        let is_renumbered =
            |it: &Node| it.live().is_none() || it.link(key_columns(&it.class.schema)) != LinkState::Intact;
        Ok(owners.iter().any(|owner| *owner != id && is_renumbered(&self.nodes[*owner])))
    }

    /// The sets of columns that identify a record: the profile's natural keys; else the unique keys that contain its
    /// name; else its name and owners; else, for a record without a name, all its content.
    fn natural_keys(&self, node: &Node, table: &Table) -> Vec<Vec<ColumnId>> {
        let (schema, key) = (&node.class.schema, key_columns(&node.class.schema));
        if key.len() != 1 || key.iter().any(|column| node.parent_by(*column).is_some()) {
            return Vec::new();
        }
        let is_usable = |it: &&Column| !key.contains(&it.id) && table.column_for(it.id).is_some();
        let usable = || schema.columns.iter().filter(is_usable);
        let is_filled = |id: &ColumnId| schema.column(*id).and_then(|column| text(column, &node.row)).is_some();
        let owners = self.owner_columns(node);
        let is_name = |it: &&Column| {
            it.name.eq_ignore_ascii_case("name") && is_filled(&it.id)
                || table.identity.name(node.row.only(|id| id == it.id).as_bytes()).is_some()
        };
        let names: Vec<ColumnId> = usable().filter(is_name).map(|it| it.id).collect();

        let mut declared = self.inputs.profile.map_or_default(|it| it.facts(&schema.name).natural_keys);
        declared.push(self.inputs.related.names_of_types(&schema.name));
        let mut keys = Vec::new();
        for declared in declared {
            let columns: Vec<ColumnId> = usable().filter(|it| declared.contains(&it.name)).map(|it| it.id).collect();
            let is_complete = !columns.is_empty() && columns.len() == declared.len() && columns.iter().all(is_filled);
            // A profile's natural key need not be unique, so the name and the owners must agree too.
            if is_complete || columns.iter().any(|id| is_filled(id) && node.parent_by(*id).is_none()) {
                keys.push(
                    columns
                        .into_iter()
                        .chain(names.clone())
                        .chain(owners.clone())
                        .collect::<BTreeSet<_>>()
                        .into_iter()
                        .collect(),
                );
            }
        }
        if keys.is_empty() {
            let uniques = table.planned.live.uniques.iter().map(|it| &it.columns);
            let uniques = uniques.filter(|it| *it != key && it.iter().all(is_filled));
            keys.extend(uniques.filter(|it| names.is_empty() || names.iter().any(|id| it.contains(id))).cloned());
        }
        if keys.is_empty() && node.surrogate_key().is_some() {
            let is_content = |it: &&Column| {
                let is_optional_reference = node.parent_by(it.id).is_some() && !owners.contains(&it.id);
                !node.class.rule.is_derived(&it.name) && !is_optional_reference
            };
            if !names.is_empty() {
                keys.push([names, owners].concat());
            } else if !owners.is_empty() {
                keys.push(usable().filter(is_content).map(|it| it.id).collect());
            }
        }
        keys
    }

    /// The target's rows that equal a record in some columns, once its references are mapped.
    fn matching(
        &mut self,
        id: NodeId,
        table: &Table,
        columns: &[ColumnId],
        depth: usize,
    ) -> Result<Vec<Row>, PartialError> {
        for column in columns.iter().filter(|column| table.map.keeps(**column)) {
            let Some((parent, _)) = self.nodes[id].parent_by(*column) else { continue };
            self.find_match(parent, depth + 1)?;
            if self.nodes[parent].live().is_none() {
                return Ok(Vec::new());
            }
        }
        let mapped = self.with_mapped_columns(id, columns);
        let row = table.map.translate(self.session.session, &mapped)?;
        let columns: Vec<&Column> = columns.iter().filter_map(|column| table.column_for(*column)).collect();
        // Some types, such as JSON, have no equality in SQL.
        let is_comparable = |it: &Column| {
            it.codec != Codec::Text || ["char", "text", "inet", "cidr"].iter().any(|name| it.source_type.contains(name))
        };
        let filled = columns.iter().filter(|it| is_comparable(it) || !columns.iter().any(|it| is_comparable(it)));
        let (queried, values): (Vec<_>, Vec<_>) = filled.filter_map(|it| Some((it.id, row.value(it.id)?))).unzip();
        if queried.is_empty() {
            return Ok(Vec::new());
        }
        let found = self.session.find(&table.planned.live, &queried, &[values], Hold::Nothing)?;
        Ok(found.into_iter().flatten().filter(|live| columns.iter().all(|it| is_equivalent(it, &row, live))).collect())
    }
}
