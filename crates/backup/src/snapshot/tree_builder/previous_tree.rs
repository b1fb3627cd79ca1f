//! The old tree of a class: which of its records the source still has, and their content in the local snapshot cache.

use std::cell::RefCell;
use std::collections::{BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, OnceLock};

use crossbeam_channel::{Receiver, Sender};
use strongroom_core::id::{LeafId, NodeId};
use strongroom_core::record::Encoded;
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::node::Node;
use strongroom_core::tree::params::{PartId, Top};
use strongroom_core::tree::reader::{ReadError, TreeReader};

use super::known::Known;
use super::seen::Seen;
use crate::snapshot::cache::{
    IndexedLeaf, IndexedLeaves, IndexedTree, NodeEntry, SnapshotCache, SnapshotCacheError, Span,
};

/// A node of the old tree: its level, its first key and what the index holds of it.
pub(super) type OldNode = (u8, Vec<u8>, NodeEntry);

/// A leaf of the old tree.
pub(super) struct OldLeaf {
    pub entry: IndexedLeaf,
    /// Where the index has it.
    pub span: Span,
    /// The position of its first record in the tree.
    pub position: u64,
}

/// The old tree while its class is read.
pub(super) struct OldTree {
    pub index: IndexedTree,
    /// Present in a full scan.
    pub known: Option<Known>,
    pub seen: Seen,
    /// Set if the source lists the keys that may have changed. All other records are then retained.
    pub touched: OnceLock<BTreeSet<Vec<u8>>>,
}

impl OldTree {
    pub(super) fn new(index: IndexedTree, known: Option<Known>) -> Self {
        Self { seen: Seen::new(index.top.records), index, known, touched: OnceLock::new() }
    }

    pub(super) fn retains_all(&self) -> bool {
        self.touched.get().map_or_else(|| self.seen.count() == self.index.top.records, BTreeSet::is_empty)
    }

    /// The number of records that may have changed or gone.
    pub(super) fn touched_records(&self) -> u64 {
        self.touched
            .get()
            .map_or_else(|| self.index.top.records.saturating_sub(self.seen.count()), |it| it.len() as u64)
    }

    /// Whether all records of a leaf are retained. `end` is the first key of the next leaf.
    pub(super) fn retains_leaf(&self, leaf: &OldLeaf, end: Option<&[u8]>) -> bool {
        let Some(touched) = self.touched.get() else {
            return (leaf.position..leaf.position + leaf.entry.records as u64).all(|at| self.seen.contains(at));
        };
        let next =
            touched.range::<[u8], _>((Bound::Included(leaf.entry.first_key.as_slice()), Bound::Unbounded)).next();
        next.is_none_or(|key| end.is_some_and(|end| key.as_slice() >= end))
    }

    pub(super) fn retains(&self, position: u64, key: &[u8]) -> bool {
        self.touched.get().map_or_else(|| self.seen.contains(position), |touched| !touched.contains(key))
    }
}

type CacheError = ReadError<SnapshotCacheError>;

const NO_CACHE: CacheError = ReadError::Shape { what: "there is no local snapshot cache" };

/// Reads the old tree's parts from the local snapshot cache, on one thread.
pub(super) struct OldParts<'a> {
    reader: Option<RefCell<TreeReader<'a, SnapshotCache>>>,
    read_ahead: Option<Receiver<ReadLeaf>>,
    /// The last leaves that were received.
    received: RefCell<VecDeque<ReadLeaf>>,
}

/// An old leaf with its position and its id.
pub(super) type ReadLeaf = (u64, PartId, Arc<Leaf>);

/// The leaves that wait for the merge, and those that it keeps while it cuts the new ones.
pub(super) const LEAVES_AHEAD: usize = 8;

impl<'a> OldParts<'a> {
    pub(super) fn new(cache: Option<&'a SnapshotCache>, context: &LeafContext) -> Self {
        let reader = cache.map(|cache| RefCell::new(TreeReader::new(cache, context.clone())));
        Self { reader, read_ahead: None, received: RefCell::default() }
    }

    pub(super) fn with_read_ahead(self, read_ahead: Option<Receiver<ReadLeaf>>) -> Self {
        Self { read_ahead, ..self }
    }

    /// Sends the leaves that lose a record, which the merge is sure to need. It ends at the first problem: the merge then
    /// reads them itself.
    pub(super) fn send_touched(&self, tree: &OldTree, mut leaves: IndexedLeaves, to: &Sender<ReadLeaf>) -> Option<()> {
        let (mut next, mut position) = (leaves.read().ok()?, 0);
        while let Some((span, entry)) = next {
            next = leaves.read().ok()?;
            let leaf = OldLeaf { entry, span, position };
            position += leaf.entry.records as u64;
            if !tree.retains_leaf(&leaf, next.as_ref().map(|(_, it)| it.first_key.as_slice())) {
                let id = leaf.entry.id().ok()?;
                to.send((leaf.position, id, self.leaf(id).ok()?)).ok()?;
            }
        }
        Some(())
    }

    /// Receives the leaves that were read ahead, up to one at a position.
    pub(super) fn advance_to(&self, position: u64) {
        let mut received = self.received.borrow_mut();
        while received.back().is_none_or(|last| last.0 < position) {
            let Some(next) = self.read_ahead.as_ref().and_then(|it| it.recv().ok()) else { return };
            if received.len() == LEAVES_AHEAD {
                received.pop_front();
            }
            received.push_back(next);
        }
    }

    pub(super) fn leaf(&self, id: PartId) -> Result<Arc<Leaf>, CacheError> {
        if let Some((.., leaf)) = self.received.borrow().iter().find(|it| it.1 == id) {
            return Ok(Arc::clone(leaf));
        }
        self.reader.as_ref().ok_or(NO_CACHE)?.borrow_mut().leaf(LeafId(id.0))
    }

    pub(super) fn node(&self, id: PartId) -> Result<Node, CacheError> {
        self.reader.as_ref().ok_or(NO_CACHE)?.borrow().node(NodeId(id.0))
    }

    /// Whether the tree has this record under this key. The row of a keyless class lacks its ordinal, and is never found.
    pub(super) fn contains(&self, top: Top, row: &Encoded<'_>) -> bool {
        let found = self.reader.as_ref().and_then(|reader| reader.borrow_mut().find(Some(top), row.key).ok()?);
        found.is_some_and(|(leaf, at)| leaf.digest(at) == Some(row.digest))
    }
}
