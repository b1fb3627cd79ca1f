//! Looks up the target's rows for records of the snapshot by key, and detects keys that have been used again.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use strongroom_connector::live::Hold;
use strongroom_connector::row::key_columns;
use strongroom_core::record::KeyPlan;

use super::classes::{Class, Table};
use super::{Counterpart, Node, NodeId, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::LOOKUPS_AT_ONCE;
use crate::snapshot::identity::Likeness;

impl Node {
    /// The conflict if the record's key belongs, or may belong, to another record in the target.
    pub(super) fn reuse(&self) -> Option<Conflict> {
        let Counterpart::Found(live, likeness @ (Likeness::Different | Likeness::Doubtful)) = &self.counterpart else {
            return None;
        };
        let holder = self.class.target()?.identity.name(live.as_bytes());
        Some(Conflict::KeyReused { record: self.name(), holder, is_certain: *likeness == Likeness::Different })
    }
}

impl Selection<'_, '_> {
    /// Finds the counterparts of those records that have not been looked up yet.
    pub(super) fn locate(&mut self, nodes: &[NodeId], hold: Hold) -> Result<(), PartialError> {
        if self.inputs.adaptation.new_keys {
            return self.locate_by_natural_key(nodes);
        }
        let unknown = nodes.iter().copied().filter(|id| matches!(self.nodes[*id].counterpart, Counterpart::Unknown));
        for (class, nodes) in self.by_class(unknown) {
            let Some(table) = class.target() else { continue };
            let (keyless, keyed): (Vec<NodeId>, Vec<NodeId>) =
                nodes.iter().copied().partition(|id| self.nodes[*id].lacks_key());
            self.locate_copies(table, &keyless)?;
            for nodes in keyed.chunks(LOOKUPS_AT_ONCE) {
                self.locate_by_key(table, nodes, hold)?;
            }
            // Derived records are renumbered freely, and a class that loses its extra records loses these too.
            if !(class.is_derived || class.is_whole && self.inputs.asked.delete_extra) {
                self.compare_identities(&class, table, &nodes)?;
            }
        }
        Ok(())
    }

    /// Groups records by class, in a stable order.
    pub(super) fn by_class(&self, nodes: impl Iterator<Item = NodeId>) -> Vec<(Rc<Class>, BTreeSet<NodeId>)> {
        let mut groups = BTreeMap::new();
        for id in nodes {
            let class = &self.nodes[id].class;
            groups.entry(&class.schema.name).or_insert_with(|| (Rc::clone(class), BTreeSet::new())).1.insert(id);
        }
        groups.into_values().collect()
    }

    fn locate_by_key(&mut self, table: &Table, nodes: &[NodeId], hold: Hold) -> Result<(), PartialError> {
        let (mut keys, mut values, columns) = (Vec::new(), Vec::new(), key_columns(table.schema()));
        for id in nodes {
            let row = self.nodes[*id].row.only(|column| table.map.targets(column).any(|it| columns.contains(&it)));
            let row = table.map.translate(self.session.session, &row)?;
            let Some(key) = row.values(columns) else { continue };
            keys.push((*id, table.key(&row)?));
            values.push(key);
        }
        for ((id, key), rows) in keys.into_iter().zip(self.session.find(&table.planned.live, columns, &values, hold)?) {
            let row = rows.into_iter().find(|row| table.key(row).is_ok_and(|found| found == key));
            // Equal rows share their bytes.
            let row = row.map(|row| self.nodes[id].expected().filter(|it| **it == row).cloned().unwrap_or(row));
            self.nodes[id].counterpart =
                row.map_or(Counterpart::Missing, |row| Counterpart::Found(row, Likeness::Same));
            self.adopt_erased_values(id, table)?;
        }
        Ok(())
    }

    pub(super) fn compare_identities(
        &mut self,
        class: &Class,
        table: &Table,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), PartialError> {
        let Some(plan) = KeyPlan::new(&class.schema) else { return Ok(()) };
        let (mut renamed, mut keys) = (Vec::new(), Vec::new());
        for id in nodes {
            let node = &mut self.nodes[*id];
            let expected = node.expected().cloned();
            let Counterpart::Found(live, likeness) = &mut node.counterpart else { continue };
            *likeness = table.identity.compare(node.row.as_bytes(), live.as_bytes());
            // The change may itself have renamed the record. Whatever has been edited since is a conflict anyway.
            if let Some(expected) = expected {
                let is_other = |it: Likeness| it == Likeness::Different;
                if !is_other(*likeness) || !is_other(table.identity.compare(expected.as_bytes(), live.as_bytes())) {
                    *likeness = Likeness::Same;
                }
            }
            if matches!(likeness, Likeness::Renamed | Likeness::Doubtful) {
                renamed.push(*id);
                keys.push(node.row.key(&plan)?);
            }
        }
        let Some(later) = self.inputs.later.filter(|_| !keys.is_empty()) else { return Ok(()) };
        let snapshots = later.versions(&class.schema.name, &keys)?;
        for (at, id) in renamed.into_iter().enumerate() {
            let node = &mut self.nodes[id];
            // The key was reused if it was free at some time after the record last had its old name.
            let name = table.identity.name(node.row.as_bytes());
            let versions = snapshots.iter().rev().filter_map(|versions| versions.get(at));
            let mut since = versions.take_while(|it| it.as_ref().is_none_or(|it| table.identity.name(it) != name));
            if let Counterpart::Found(_, likeness) = &mut node.counterpart
                && since.any(Option::is_none)
            {
                *likeness = Likeness::Different;
            }
        }
        Ok(())
    }
}
