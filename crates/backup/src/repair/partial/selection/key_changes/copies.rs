//! Recognises a key change that a transaction made by inserting a copy of a record and deleting the original.
//!
//! The log does not connect the two rows. They count as one record if a child moved from one to the other, if most of
//! their values are equal, or if they share a value that no other record of the class had.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use strongroom_connector::row::{Row, Value};
use strongroom_core::graph::Target;
use strongroom_core::record::{ColumnId, KeyPlan};

use crate::repair::partial::error::PartialError;
use crate::repair::partial::selection::{NodeId, Selection};
use crate::repair::partial::snapshot::Wanted;
use crate::snapshot::key_changes::KeyHash;

/// The record that a revert creates, and the one that it removes.
type Pair = [NodeId; 2];

impl Selection<'_, '_> {
    pub(super) fn link_copies(&mut self) -> Result<(), PartialError> {
        let Some(set) = self.inputs.changes.filter(|set| set.point.is_some()) else { return Ok(()) };
        let mut classes = self.by_class(self.nodes.ids().filter(|id| self.side(*id).is_some()));
        classes.retain(|(_, nodes)| (0..2).all(|side| nodes.iter().any(|id| self.side(*id) == Some(side))));
        if !classes.is_empty() {
            self.link_by_children()?;
        }
        for (class, nodes) in classes {
            let schema = &class.schema;
            let Some((changes, key)) = set.classes.get(&schema.name).zip(KeyPlan::new(schema)) else { continue };
            let content = schema.columns.iter().filter(|it| !key.has(it.id) && !changes.class.is_automatic(&it.name));
            let stamps = self.session.session.update_stamps(&schema.name);
            let content: Vec<ColumnId> = content.filter(|it| !stamps.contains(&it.name)).map(|it| it.id).collect();
            for (values, [created, removed]) in self.by_values(&nodes, &content) {
                for pair in created.into_iter().zip(removed).map(Pair::from) {
                    // Rows that have nothing but a key are only written together.
                    if values.is_empty() { self.link(pair) } else { self.add_key_change(pair) }
                }
            }
            for column in &content {
                for pair in self.sharing(&nodes, *column) {
                    if is_mostly_equal(pair.map(|id| &self.nodes[id].row), &content) {
                        self.add_key_change(pair);
                    }
                }
            }
            content.iter().try_for_each(|column| self.link_by_unique_value(&schema.name, &nodes, *column))?;
        }
        Ok(())
    }

    /// A record's place in a [`Pair`], if it is created or removed and is in no key change yet.
    fn side(&self, id: NodeId) -> Option<usize> {
        let node = &self.nodes[id];
        let change = node.change.as_ref().filter(|_| !self.dependencies.rekeyed.contains(&id.0))?;
        (change.is_removal || node.expected().is_none()).then_some(usize::from(change.is_removal))
    }

    fn link(&mut self, [created, removed]: Pair) {
        self.dependencies.rekeyed.extend([created.0, removed.0]);
        self.write_together(created, removed);
    }

    fn add_key_change(&mut self, pair: Pair) {
        let node = &self.nodes[pair[0]];
        self.key_changes.entry(KeyHash::of(&node.class.schema, node.row.as_bytes())).or_default().extend(pair);
        self.link(pair);
    }

    fn by_values(&self, nodes: &BTreeSet<NodeId>, columns: &[ColumnId]) -> BTreeMap<Vec<u8>, [Vec<NodeId>; 2]> {
        let mut groups: BTreeMap<Vec<u8>, [Vec<NodeId>; 2]> = BTreeMap::new();
        for (id, side) in nodes.iter().filter_map(|id| Some((*id, self.side(*id)?))) {
            let values = self.nodes[id].row.only(|column| columns.contains(&column));
            let [created, removed] = groups.entry(values.as_bytes().to_vec()).or_default();
            let group = if side == 0 { created } else { removed };
            group.push(id);
        }
        groups
    }

    /// The pairs that have a value in common which no other of the records has.
    fn sharing(&self, nodes: &BTreeSet<NodeId>, column: ColumnId) -> Vec<Pair> {
        let groups = self.by_values(nodes, &[column]).into_iter().filter(|(value, _)| !value.is_empty());
        let pairs = groups.filter_map(|(_, [created, removed])| match (created.as_slice(), removed.as_slice()) {
            ([created], [removed]) => Some([*created, *removed]),
            _ => None,
        });
        pairs.collect()
    }

    fn link_by_unique_value(
        &mut self,
        class: &str,
        nodes: &BTreeSet<NodeId>,
        column: ColumnId,
    ) -> Result<(), PartialError> {
        let with_value = |pair: Pair| Some((pair, self.nodes[pair[0]].row.values(&[column])?));
        let pairs: Vec<_> = self.sharing(nodes, column).into_iter().filter_map(with_value).collect();
        if pairs.is_empty() {
            return Ok(());
        }
        let wanted = Wanted::from([(vec![column], pairs.iter().map(|(_, value)| value.clone()).collect())]);
        let holders = match self.inputs.rows.holding(class, &wanted) {
            Err(PartialError::TooMuch { .. }) => return Ok(()),
            holders => holders?,
        };
        let mut counts: HashMap<Vec<Value>, usize> = HashMap::new();
        for value in holders.values().filter_map(|row| row.values(&[column])) {
            *counts.entry(value).or_default() += 1;
        }
        for (pair, _) in pairs.into_iter().filter(|(_, value)| counts.get(value) == Some(&1)) {
            self.add_key_change(pair);
        }
        Ok(())
    }

    fn link_by_children(&mut self) -> Result<(), PartialError> {
        for id in self.nodes.ids() {
            let node = &self.nodes[id];
            let Some(expected) = node.expected().filter(|it| **it != node.row) else { continue };
            let (old, new) = (self.changed_parents(id, &node.row)?, self.changed_parents(id, expected)?);
            for pair in old.iter().filter_map(|(reference, parent)| Some([*parent, *new.get(reference)?])) {
                if pair.map(|it| self.side(it)) == [Some(0), Some(1)] {
                    self.add_key_change(pair);
                }
            }
        }
        Ok(())
    }

    /// The changed records to which one state of a record refers, by the reference and their class.
    fn changed_parents(&self, id: NodeId, row: &Row) -> Result<BTreeMap<(String, String), NodeId>, PartialError> {
        let references = self.inputs.related.references(&self.nodes[id].class.schema.name, row)?;
        let parents = references.into_iter().filter_map(|reference| {
            let Target::Record(parent) = reference.target else { return None };
            Some(((reference.name, parent.class.clone()), *self.by_key.get(&(parent.class, parent.key))?))
        });
        Ok(parents.collect())
    }
}

/// Whether at least two thirds of the columns in which either row has a value are equal.
fn is_mostly_equal([one, other]: [&Row; 2], columns: &[ColumnId]) -> bool {
    let filled = columns.iter().filter(|id| one.value(**id).is_some() || other.value(**id).is_some()).count();
    one.differing(other, columns).len() * 3 <= filled
}
