//! Selects the copies of rows without a key. One node stands for all equal rows.
//!
//! The target's number of copies moves towards the snapshot's, and in a revert by no more than the change moved it.

use std::collections::{HashMap, HashSet};
use std::ops::Range;
use std::rc::Rc;

use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::SourceError;
use strongroom_core::record::ColumnId;

use super::classes::{Class, Table};
use super::{Counterpart, Node, NodeId, Selection};
use crate::repair::partial::conflict::Conflict;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::{content, copy_key, fingerprint, label, live_copies};
use crate::repair::partial::orphans::Dependency;
use crate::repair::partial::plan::{Base, Origin, Triple};
use crate::repair::partial::session::{RECORDS_MAX, too_much};
use crate::snapshot::identity::Likeness;

/// The rows of both sides that are equal in a table's compared columns.
#[derive(Default)]
pub(super) struct Copies {
    /// How many the snapshot has.
    stored: usize,
    /// The same for each distinct row of the snapshot.
    by_row: HashMap<Vec<u8>, usize>,
    live: Vec<Row>,
    /// How many the plan creates.
    created: usize,
    /// How many it deletes.
    deleted: usize,
}

impl Copies {
    /// The number of copies that a node stands for.
    fn of(&self, node: &Node) -> usize {
        node.change.as_ref().map_or_else(|| self.by_row.get(node.row.as_bytes()).copied().unwrap_or(1), |it| it.copies)
    }

    /// Plans the creation of a node's missing copies, and returns their ordinals.
    fn take_missing(&mut self, node: &Node) -> Range<usize> {
        let (start, count) = (self.live.len() + self.created, self.of(node));
        let ordinals = start..self.stored.max(count).min(start + count);
        self.created += ordinals.len();
        ordinals
    }
}

impl Node {
    /// Whether no key identifies the record in the target.
    pub(super) fn lacks_key(&self) -> bool {
        let Some(table) = self.class.target().filter(|it| it.is_multiset) else { return false };
        let filled: Vec<ColumnId> = self.row.columns().into_iter().flat_map(|id| table.map.targets(id)).collect();
        table.schema().is_keyless() || key_columns(table.schema()).iter().any(|id| !filled.contains(id))
    }

    fn is_removal(&self) -> bool {
        self.change.as_ref().is_some_and(|it| it.is_removal)
    }
}

impl Selection<'_, '_> {
    /// Counts the copies of some rows in the snapshot and in the target. The rows are in the target's schema.
    pub(super) fn count_copies(&mut self, table: &Table, rows: &[Row]) -> Result<(), PartialError> {
        let (mut known, columns) = (table.copies.borrow_mut(), &table.compared);
        let new: Vec<&Row> = rows.iter().filter(|row| !known.contains_key(&content(row, columns))).collect();
        if new.is_empty() {
            return Ok(());
        }
        let mut counted: HashMap<_, _> = new.iter().map(|row| (content(row, columns), Copies::default())).collect();
        // With new keys, equal values refer to other records in the target.
        if !self.inputs.adaptation.new_keys {
            let found = live_copies(self.session, &table.planned.live, columns, &new)?;
            counted.extend(found.into_iter().map(|(values, live)| (values, Copies { live, ..Copies::default() })));
        }
        let verbatim: Vec<ColumnId> = columns.iter().copied().filter(|id| table.map.is_verbatim(*id)).collect();
        let wanted: HashSet<u64> = new.iter().map(|row| fingerprint(row.as_bytes(), &verbatim)).collect();
        let is_wanted = |record: &[u8]| wanted.contains(&fingerprint(record, &verbatim));
        for (bytes, (row, count)) in self.inputs.rows.counted(&table.schema().name, &is_wanted)? {
            let translated = table.map.translate(self.session.session, &row)?;
            if let Some(copies) = counted.get_mut(&content(&translated, columns)) {
                copies.stored += count;
                copies.by_row.insert(bytes, count);
            }
        }
        known.extend(counted);
        Ok(())
    }

    /// Counts the copies of some records, and returns their rows in the target's schema.
    fn counted_rows(&mut self, table: &Table, nodes: &[NodeId]) -> Result<Vec<Row>, PartialError> {
        let mut rows = Vec::with_capacity(nodes.len());
        for id in nodes {
            rows.push(table.map.translate(self.session.session, &self.nodes[*id].row)?);
        }
        self.count_copies(table, &rows)?;
        Ok(rows)
    }

    /// A record counts as missing if any of its copies is. One that is to be removed exists while there are too many.
    pub(super) fn locate_copies(&mut self, table: &Table, nodes: &[NodeId]) -> Result<(), PartialError> {
        let rows = self.counted_rows(table, nodes)?;
        let known = table.copies.borrow();
        for (id, row) in nodes.iter().zip(rows) {
            let Some(copies) = known.get(&content(&row, &table.compared)) else { continue };
            let node = &mut self.nodes[*id];
            let needed = if node.is_removal() { copies.stored + 1 } else { copies.stored.max(copies.of(node)) };
            let live = copies.live.last().filter(|_| copies.live.len() >= needed);
            node.counterpart = live.map_or(Counterpart::Missing, |it| Counterpart::Found(it.clone(), Likeness::Same));
        }
        Ok(())
    }

    /// Adds a triple for each copy of some records that is written. A node's position is that of its first copy.
    pub(super) fn push_copies(&mut self, nodes: Vec<NodeId>) -> Result<(), PartialError> {
        for (class, nodes) in self.by_class(nodes.into_iter()) {
            let (Some(number), Some(table)) = (self.plan_class(&class), class.target()) else { continue };
            let nodes = Vec::from_iter(nodes);
            let rows = self.counted_rows(table, &nodes)?;
            for (id, row) in nodes.into_iter().zip(rows) {
                let (first, conflicts) = (self.gathered.triples.len(), self.copy_conflicts(id, table));
                let copies = match self.nodes[id].change.as_ref().filter(|it| it.is_removal).map(|it| it.copies) {
                    Some(count) => self.push_surplus(table, number, &row, Some(count)),
                    None => self.push_missing(id, table, number, &row)?,
                };
                if copies.is_empty() {
                    *self.gathered.unchanged.entry(number).or_default() += 1;
                } else if let Some(record) = self.dependencies.records.get_mut(id.0) {
                    *record = Some(first);
                }
                for (at, copy) in (first..).zip(copies) {
                    self.gathered.seen.extend(conflicts.iter().map(|it| (at, it.clone())));
                    self.depend(id, Dependency::Owns, copy);
                    if at > first && self.dependencies.optional.contains(&id.0) {
                        self.dependencies.optional.insert(copy.0);
                    }
                }
            }
        }
        Ok(())
    }

    fn push_missing(
        &mut self,
        id: NodeId,
        table: &Table,
        class: usize,
        row: &Row,
    ) -> Result<Vec<NodeId>, PartialError> {
        let (node, values, mut pushed) = (&self.nodes[id], content(row, &table.compared), Vec::new());
        if node.live().is_some() || node.origin.is_none() {
            return Ok(pushed);
        }
        let ordinals = table.copies.borrow_mut().get_mut(&values).map_or_default(|it| it.take_missing(node));
        if self.gathered.triples.len() + ordinals.len() > RECORDS_MAX {
            return Err(too_much());
        }
        let (triple, conflicts) = self.triple(id, class, table)?;
        for ordinal in ordinals {
            let at = self.gathered.triples.len();
            self.gathered.seen.extend(conflicts.iter().map(|it| (at, it.clone())));
            pushed.push(self.push_triple(Triple { key: copy_key(&values, ordinal), ..triple.clone() }));
        }
        Ok(pushed)
    }

    /// Plans the deletion of a counted row's copies that the snapshot lacks: all, or as many as a change has `added`.
    pub(super) fn push_surplus(&mut self, table: &Table, class: usize, row: &Row, added: Option<usize>) -> Vec<NodeId> {
        let (mut known, values, mut pushed) = (table.copies.borrow_mut(), content(row, &table.compared), Vec::new());
        let Some(copies) = known.get_mut(&values) else { return pushed };
        let end = copies.live.len() - copies.deleted;
        let start = added.map_or(0, |count| end.saturating_sub(count)).max(copies.stored);
        let is_ambiguous = start > 0 && copies.live.first() != copies.live.last();
        for (ordinal, row) in copies.live.iter().enumerate().take(end).skip(start) {
            if is_ambiguous {
                let reason = "several rows differ from it only in columns that are not compared".to_owned();
                self.gathered.seen.push((self.gathered.triples.len(), Conflict::Unmapped { reason }));
            }
            let (key, key_text, live) = (copy_key(&values, ordinal), label(table.schema(), row), Some(row.clone()));
            let (origin, base) = match added {
                Some(_) => (Origin::Reverted, Base::Known(live.clone())),
                None => (Origin::Asked, Base::Unknown),
            };
            pushed.push(self.push_triple(Triple { class, key, key_text, origin, wanted: None, base, live }));
        }
        copies.deleted += pushed.len();
        pushed
    }

    /// Adds a whole class that has no key in the snapshot.
    pub(in crate::repair::partial) fn add_keyless_class(&mut self, class: &Rc<Class>) -> Result<(), PartialError> {
        let name = &class.schema.name;
        let filter = self.inputs.filter.of(name).unwrap_or_default();
        let Some(table) = class.target().filter(|it| it.is_multiset && filter.fields.is_empty()) else {
            self.gathered.refusals.push(format!("{name}: it has no key, so its records can't be identified"));
            return Ok(());
        };
        let identity = |row: &Row| {
            let key = key_columns(table.schema());
            content(row, if table.lacks_key(row) { table.compared.as_slice() } else { key })
        };
        let (rows, mut stored) = (self.inputs.rows.counted(name, &|_| true)?, HashMap::<Vec<u8>, usize>::new());
        for (row, count) in rows.values() {
            *stored.entry(identity(&table.map.translate(self.session.session, row)?)).or_default() += count;
        }
        let (deletes, mut extra, mut surplus) = (self.inputs.asked.delete_extra, 0_u64, Vec::<Row>::new());
        if !self.inputs.adaptation.new_keys {
            self.session.scan(&table.planned.live, &mut |row| {
                let row = Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?;
                if let Some(count) = stored.get_mut(&identity(&row)).filter(|count| **count > 0) {
                    *count -= 1;
                } else if filter.matches(&[(table.schema(), &row)]) {
                    extra += u64::from(!deletes);
                    surplus.extend((deletes && surplus.len() <= RECORDS_MAX).then_some(row));
                }
                Ok(())
            })?;
        }
        surplus.sort_by_cached_key(identity);
        self.gathered.extra += extra;
        self.add_deletions(class, surplus);
        self.add_named(name, rows.into_iter().map(|(key, (row, _))| (key, row)).collect())
    }
}
