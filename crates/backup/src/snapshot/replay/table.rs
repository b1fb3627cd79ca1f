//! One class during a replay: its tree in the base snapshot, and how logged rows become its records.

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::sync::Arc;

use strongroom_core::codec::put_varint;
use strongroom_core::id::LeafId;
use strongroom_core::limits::VALUE_INLINE_BYTES_MAX;
use strongroom_core::manifest::ClassEntry;
use strongroom_core::record::{Cell, Cells, ColumnId, Key, put_cell};
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::node::Child;
use strongroom_core::tree::params::PartId;

use super::edit::Records;
use super::error::ReplayError;
use super::overlay::Overlay;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// The records of leaves that are kept for lookups.
const CACHED_BYTES_MAX: usize = 4 << 20;

/// A class's tree, whatever its store.
pub(super) trait Tree: Sync {
    /// The leaves in key order. The first key of a single leaf is not known, and empty.
    fn leaf_list(&self) -> Result<Vec<Child>, ViewError>;
    fn leaf(&self, id: PartId) -> Result<Arc<Leaf>, ViewError>;
}

impl<S: ObjectStore> Tree for ClassView<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn leaf_list(&self) -> Result<Vec<Child>, ViewError> {
        let (Some(top), reader) = (self.top()?, self.reader()) else { return Ok(Vec::new()) };
        let mut parts = vec![Child { first_key: Key::from_bytes(&[]), id: top.id, records: top.records }];
        for level in (1..=top.level).rev() {
            for part in std::mem::take(&mut parts) {
                let children = reader.children(level, part.id, part.records);
                parts.extend(children.map_err(|error| ViewError::read::<S>(self.name(), error))?);
            }
        }
        Ok(parts)
    }

    fn leaf(&self, id: PartId) -> Result<Arc<Leaf>, ViewError> {
        self.reader().leaf(LeafId(id.0)).map_err(|error| ViewError::read::<S>(self.name(), error))
    }
}

pub(super) struct Table<'a> {
    pub(super) entry: &'a ClassEntry,
    pub(super) context: LeafContext,
    pub(super) tree: Arc<dyn Tree + Send + 'a>,
    /// The number of its list of edits.
    pub(super) list: u32,
    pub(super) is_truncated: bool,
    leaves: OnceCell<Vec<Child>>,
}

impl<'a> Table<'a> {
    pub(super) fn new<S: ObjectStore>(class: ClassView<'a, S>, list: u32) -> Self
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (entry, context) = (class.entry(), class.context());
        Self { entry, context, tree: Arc::new(class), list, is_truncated: false, leaves: OnceCell::new() }
    }

    /// The class without records, and with a new list of edits.
    pub(super) fn truncated(&self, list: u32) -> Self {
        let (context, tree) = (self.context.clone(), Arc::clone(&self.tree));
        Self { entry: self.entry, context, tree, list, is_truncated: true, leaves: Vec::new().into() }
    }

    pub(super) fn name(&self) -> &'a str {
        &self.entry.name
    }

    /// The leaves to which the edits apply.
    pub(super) fn leaves(&self) -> Result<&[Child], ViewError> {
        if let Some(leaves) = self.leaves.get() {
            return Ok(leaves);
        }
        let leaves = self.tree.leaf_list()?;
        Ok(self.leaves.get_or_init(|| leaves))
    }

    /// A record's key or, in a keyless class, its digest.
    pub(super) fn key(&self, record: &[u8]) -> Result<Vec<u8>, ReplayError> {
        let Some(plan) = &self.context.key_plan else { return Ok(self.context.ids.record(record).0.to_vec()) };
        let mut key = Vec::new();
        plan.key_of(record, &mut key)?;
        Ok(key)
    }

    /// Replaces a row's large values by references, as a backup does, and stores them if there is an overlay.
    pub(super) fn record(&self, row: Vec<u8>, overlay: Option<&Overlay>) -> Result<Vec<u8>, ReplayError> {
        if row.len() <= VALUE_INLINE_BYTES_MAX {
            return Ok(row);
        }
        let (mut record, mut previous) = (Vec::new(), ColumnId(0));
        for cell in Cells::new(&row) {
            let cell = cell?;
            let is_key = self.context.key_plan.as_ref().is_some_and(|plan| plan.has(cell.column));
            if cell.bytes.len() <= VALUE_INLINE_BYTES_MAX || is_key {
                put_cell(&mut record, previous, cell);
            } else {
                let id = self.context.ids.blob(cell.bytes);
                overlay.map(|overlay| overlay.put_blob(id, cell.bytes)).transpose()?;
                let mut reference = id.0.to_vec();
                put_varint(&mut reference, cell.bytes.len() as u64);
                put_cell(&mut record, previous, Cell { kind: cell.kind.in_blob(), bytes: &reference, ..cell });
            }
            previous = cell.column;
        }
        Ok(record)
    }

    /// The records under a [`Self::key`] before any edit.
    pub(super) fn base_records(&self, key: &[u8], cache: &mut LeafCache) -> Result<Records, ViewError> {
        // Equal records of a keyless class are numbered, so the last of them gives their count.
        let (leaves, end) = (self.leaves()?, [key, &u32::MAX.to_be_bytes()].concat());
        let Some(child) = leaves.get(leaf_position(leaves, &end)) else { return Ok(Records::default()) };
        let leaf = cache.get(self.tree.as_ref(), child.id)?;
        let found = leaf.find(&end).unwrap_or_else(|at| at).checked_sub(1).and_then(|at| {
            let ordinal = leaf.key(at).strip_prefix(key)?.try_into().map_or(0, u32::from_be_bytes);
            Some((leaf.record(at).to_vec(), ordinal + 1))
        });
        Ok(Records(found.into_iter().collect()))
    }
}

/// The position of the leaf to which a key belongs.
pub(super) fn leaf_position(leaves: &[Child], key: &[u8]) -> usize {
    leaves.partition_point(|leaf| &*leaf.first_key <= key).saturating_sub(1)
}

/// The leaves that were read last, of all classes.
#[derive(Default)]
pub(super) struct LeafCache {
    leaves: VecDeque<(PartId, Arc<Leaf>)>,
    bytes: usize,
}

impl LeafCache {
    fn get(&mut self, tree: &dyn Tree, id: PartId) -> Result<Arc<Leaf>, ViewError> {
        if let Some((_, leaf)) = self.leaves.iter().find(|(known, _)| *known == id) {
            return Ok(Arc::clone(leaf));
        }
        while self.bytes > CACHED_BYTES_MAX
            && let Some((_, oldest)) = self.leaves.pop_back()
        {
            self.bytes -= oldest.record_bytes();
        }
        let leaf = tree.leaf(id)?;
        self.bytes += leaf.record_bytes();
        self.leaves.push_front((id, Arc::clone(&leaf)));
        Ok(leaf)
    }
}
