//! Performs the foreign key actions that MySQL and MariaDB don't log.
//!
//! A foreign key is indexed when its first action is due. The index lists every child that has had a value, so each one
//! is looked up to see whether it still has.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use strongroom_core::codec::put_bytes;
use strongroom_core::limits::VALUE_INLINE_BYTES_MAX;
use strongroom_core::record::ColumnId;
use strongroom_journal::{Action, ForeignKey};

use super::Fold;
use crate::snapshot::replay::edit::{Edits, cell, copy_columns};
use crate::snapshot::replay::error::ReplayError;
use crate::snapshot::replay::sorted::Sorted;
use crate::snapshot::replay::table::Table;
use crate::snapshot::spill::SpillArea;

/// Bounds the recursion. The servers refuse a statement long before its cascades are this deep.
const DEPTH_MAX: usize = 64;

/// The children that are read from the index at a time.
const PAGE: usize = if cfg!(test) { 3 } else { 1024 };

struct Link {
    number: u32,
    key: ForeignKey,
}

impl Link {
    /// The prefix in the index for a record's values; `None` if one is NULL.
    fn prefix(&self, table: &Table<'_>, record: &[u8], columns: &[ColumnId]) -> Result<Option<Vec<u8>>, ReplayError> {
        let mut prefix = self.number.to_be_bytes().to_vec();
        for column in columns {
            let Some(cell) = cell(record, *column)? else { return Ok(None) };
            // A long value is inline in a key column, and a reference in any other.
            match cell.blob()? {
                Some((id, _)) => put_bytes(&mut prefix, &id.0),
                None if cell.bytes.len() > VALUE_INLINE_BYTES_MAX => {
                    put_bytes(&mut prefix, &table.context.ids.blob(cell.bytes).0);
                }
                None => put_bytes(&mut prefix, cell.bytes),
            }
        }
        Ok(Some(prefix))
    }

    fn add_child(&self, index: &mut Sorted, table: &Table<'_>, record: &[u8]) -> Result<(), ReplayError> {
        let Some(prefix) = self.prefix(table, record, &self.key.child_columns)? else { return Ok(()) };
        Ok(index.insert([prefix, table.key(record)?].concat(), Vec::new())?)
    }
}

/// The foreign keys that have an action, and the index of their children.
pub(super) struct ForeignKeys {
    by_parent: HashMap<String, Vec<Rc<Link>>>,
    by_child: HashMap<String, Vec<Rc<Link>>>,
    indexed: BTreeSet<u32>,
    index: Sorted,
}

impl ForeignKeys {
    pub(super) fn new(area: &Arc<SpillArea>) -> Self {
        Self { by_parent: HashMap::new(), by_child: HashMap::new(), indexed: BTreeSet::new(), index: Sorted::new(area) }
    }

    pub(super) fn define(&mut self, keys: Vec<ForeignKey>) {
        let acting = keys.into_iter().filter(|it| it.on_delete != Action::Restrict || it.on_update != Action::Restrict);
        for (number, key) in (0..).zip(acting) {
            let link = Rc::new(Link { number, key });
            self.by_parent.entry(link.key.parent.clone()).or_default().push(Rc::clone(&link));
            self.by_child.entry(link.key.child.clone()).or_default().push(link);
        }
    }

    pub(super) fn involve(&self, class: &str) -> bool {
        self.by_parent.contains_key(class) || self.by_child.contains_key(class)
    }

    /// Whether an old row lacks a referenced column.
    pub(super) fn need_more_of(&self, class: &str, old: &[u8]) -> bool {
        let mut columns = self.by_parent.get(class).into_iter().flatten().flat_map(|link| &link.key.parent_columns);
        columns.any(|column| matches!(cell(old, *column), Ok(None)))
    }

    /// Adds a new record to the indexes that exist.
    pub(super) fn note(&mut self, table: &Table<'_>, record: &[u8]) -> Result<(), ReplayError> {
        let links = self.by_child.get(table.name()).into_iter().flatten();
        links
            .filter(|link| self.indexed.contains(&link.number))
            .try_for_each(|link| link.add_child(&mut self.index, table, record))
    }

    fn ensure_index(&mut self, link: &Link, table: &Table<'_>, edits: &Edits) -> Result<(), ReplayError> {
        if !self.indexed.insert(link.number) {
            return Ok(());
        }
        for child in table.leaves()? {
            let leaf = table.tree.leaf(child.id)?;
            (0..leaf.len()).try_for_each(|at| link.add_child(&mut self.index, table, leaf.record(at)))?;
        }
        let mut cursor = edits.of_list(table.list)?;
        while let Some(edit) = cursor.pop()? {
            edit.adds.map(|record| link.add_child(&mut self.index, table, &record)).transpose()?;
        }
        Ok(())
    }

    /// The keys of possible children, from a key on.
    fn page(&self, prefix: &[u8], from: &[u8]) -> Result<Vec<Vec<u8>>, ReplayError> {
        let (mut scan, mut keys) = (self.index.scan(prefix, from)?, Vec::new());
        while keys.len() < PAGE
            && let Some((key, _)) = scan.pop()?
        {
            keys.push(key);
        }
        Ok(keys)
    }
}

/// One action on the children of one record.
struct Step<'a> {
    link: &'a Link,
    child: &'a Table<'a>,
    prefix: Vec<u8>,
    /// The record whose referenced values the children get; `None` if they are deleted.
    values: Option<&'a [u8]>,
    depth: usize,
}

impl Fold<'_, '_> {
    /// Performs the actions for a record that was updated or deleted, depth first.
    pub(super) fn cascade(
        &mut self,
        parent: &Table<'_>,
        old: &[u8],
        new: Option<&[u8]>,
        depth: usize,
    ) -> Result<(), ReplayError> {
        if depth > DEPTH_MAX {
            return Err(ReplayError::mismatch(parent.name(), "a cascade is deeper than a server allows"));
        }
        for link in self.foreign_keys.by_parent.get(parent.name()).cloned().unwrap_or_default() {
            let values = match if new.is_some() { link.key.on_update } else { link.key.on_delete } {
                Action::Restrict => continue,
                Action::Cascade => new,
                Action::SetNull => Some(&[][..]),
            };
            let [before, after] =
                [old, new.unwrap_or_default()].map(|it| link.prefix(parent, it, &link.key.parent_columns));
            let Some(prefix) = before? else { continue };
            if after?.as_ref() == Some(&prefix) || self.result.uncovered.contains_key(&link.key.child) {
                continue;
            }
            let child = self.table(&link.key.child)?;
            self.foreign_keys.ensure_index(&link, &child, &self.result.edits)?;
            let (step, mut from) = (Step { link: &link, child: &child, prefix, values, depth }, Some(Vec::new()));
            while let Some(start) = from {
                let keys = self.foreign_keys.page(&step.prefix, &start)?;
                keys.iter().try_for_each(|key| self.act(&step, key))?;
                from = keys.get(PAGE - 1).map(|last| [last.as_slice(), &[0]].concat());
            }
        }
        Ok(())
    }

    /// Acts on the records under one key, while they refer to the parent.
    fn act(&mut self, step: &Step<'_>, key: &[u8]) -> Result<(), ReplayError> {
        let Step { link, child, .. } = *step;
        let ForeignKey { child_columns, parent_columns, .. } = &link.key;
        while let Some((old, copies)) = self.lookup(child, key)?.0.pop()
            && link.prefix(child, &old, child_columns)?.as_ref() == Some(&step.prefix)
        {
            let row = step.values.map(|from| copy_columns(&old, child_columns, from, parent_columns)).transpose()?;
            let new = row.map(|row| self.record(child, row)).transpose()?;
            self.write(child, Some(&old), new.as_deref(), Vec::new())?;
            self.cascade(child, &old, new.as_deref(), step.depth + 1)?;
            if copies == 1 {
                break;
            }
        }
        Ok(())
    }
}
