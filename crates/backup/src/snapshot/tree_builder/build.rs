//! Builds one class's tree: merges the old records with the new rows, splits them into leaves, and emits each part.

use std::rc::Rc;
use std::sync::Arc;

use crossbeam_channel::Receiver;
use strongroom_core::blob::BlobError;
use strongroom_core::codec::Malformed;
use strongroom_core::digest::IdFunctions;
use strongroom_core::frame::ObjectKind;
use strongroom_core::id::ObjectId;
use strongroom_core::record::KeyError;
use strongroom_core::tree::cutter::Cutter;
use strongroom_core::tree::diff::Change;
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::params::{Top, TreeParams};
use strongroom_core::tree::reader::ReadError;
use strongroom_core::tree::scaffold::NodeBuilder;

use super::job::Mode;
use super::large_values::Beside;
use super::merge::{Differences, MergeError, MergeSink, MergedRecord, merge};
use super::part::PartBuilder;
use super::pending::{Arena, Pending};
use super::previous_tree::{OldLeaf, OldNode, OldParts, OldTree, ReadLeaf};
use super::sorter::Merged;
use crate::snapshot::cache::{IndexError, IndexTag, IndexedLeaves, SnapshotCache, SnapshotCacheError, TaggedWriter};
use crate::snapshot::view::KnownChanges;

/// Takes encoded objects on their way into frames.
pub(super) type ObjectSink<'a> = dyn FnMut(ObjectId, ObjectKind, &[u8]) -> Result<(), BuildError> + 'a;

/// A class that could not be built.
#[derive(Debug, thiserror::Error)]
pub enum BuildError {
    /// Rows can't be read, or the index, and then the class must be stored whole.
    #[error(transparent)]
    Merge(#[from] MergeError),
    /// The image does not yield a part that it should hold: the class must be stored whole.
    #[error("failed to read a part from the local snapshot cache")]
    SnapshotCache(#[source] ReadError<SnapshotCacheError>),
    /// The index does not yield the old nodes: the class must be stored whole.
    #[error("failed to read the previous nodes from the index")]
    OldNodes(#[source] IndexError),
    /// A large value can't be stored.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// A record or part can't be encoded.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The records of an old part have no keys.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The frames are not taken any more: the reason is reported elsewhere.
    #[error("storing was stopped")]
    Stopped,
}

/// What a class's tree came to.
#[derive(Debug)]
pub(super) struct Built {
    pub top: Option<Top>,
    pub differences: Differences,
    /// The size of its records, if they are stored.
    pub record_bytes: u64,
    /// The tag of its index file, if that could be written.
    pub index: Result<Option<IndexTag>, IndexError>,
    /// Its changes, if they were wanted.
    pub known: Option<KnownChanges>,
}

/// Everything that the building of one class needs.
pub(super) struct ClassBuild<'a> {
    pub context: LeafContext,
    pub params: TreeParams,
    pub mode: Mode,
    pub image: Option<&'a SnapshotCache>,
    pub old_nodes: Vec<OldNode>,
    pub beside: &'a Beside,
    pub index: TaggedWriter<'a>,
    pub sink: &'a mut ObjectSink<'a>,
    pub is_stopped: &'a dyn Fn() -> bool,
    /// Old leaves that another thread has read.
    pub read_ahead: Option<Receiver<ReadLeaf>>,
    /// The memory in which its changes may be kept; 0 if they are not wanted.
    pub known_bytes_max: usize,
}

impl ClassBuild<'_> {
    /// Merges, cuts, stores, and gives the top.
    pub(super) fn run(mut self, old: Option<(&OldTree, IndexedLeaves)>, new: Merged) -> Result<Built, BuildError> {
        let (old_top, old_parts) =
            (old.as_ref().map(|(tree, _)| tree.index.top), OldParts::new(self.image, &self.context));
        let mut leaves = LeafCutter {
            ids: &self.context.ids,
            mode: self.mode,
            beside: self.beside,
            is_stopped: self.is_stopped,
            builder: PartBuilder::new(
                &self.context,
                self.mode,
                old_parts.with_read_ahead(self.read_ahead),
                self.old_nodes,
                &mut self.index,
                self.sink,
            ),
            scaffold: NodeBuilder::new(&self.context.ids, self.params),
            cutter: Cutter::new(self.params.leaf_records_target),
            arena: Arena::default(),
            known: (self.known_bytes_max > 0).then(KnownChanges::default),
            known_bytes_max: self.known_bytes_max,
        };
        let differences = merge(old, new, self.context.key_plan.is_none(), &mut leaves)?;
        let LeafCutter { mut builder, mut scaffold, cutter, arena, mut known, .. } = leaves;
        if let Some(items) = cutter.finish() {
            builder.leaf(&items, &arena, &mut scaffold)?;
        }
        let top = scaffold.finish(&mut |id, node| builder.node(id, &node))?;
        if let Some(known) = &mut known {
            known.tops = [old_top, top];
        }
        Ok(Built { top, differences, record_bytes: builder.record_bytes, index: self.index.finish(), known })
    }
}

/// Splits the merged records into leaves.
struct LeafCutter<'a, 'b> {
    ids: &'b IdFunctions,
    mode: Mode,
    beside: &'b Beside,
    is_stopped: &'b dyn Fn() -> bool,
    builder: PartBuilder<'a, 'b>,
    scaffold: NodeBuilder<'b>,
    cutter: Cutter<Pending>,
    arena: Arena,
    known: Option<KnownChanges>,
    known_bytes_max: usize,
}

impl LeafCutter<'_, '_> {
    #[inline]
    fn push(&mut self, item: Pending) -> Result<(), BuildError> {
        let Some(items) = self.cutter.push(item.hash, item) else { return Ok(()) };
        if (self.is_stopped)() {
            return Err(BuildError::Stopped);
        }
        self.builder.leaf(&items, &self.arena, &mut self.scaffold)?;
        self.arena.drop_before(items.last().map_or(0, |last| last.start));
        Ok(())
    }
}

impl MergeSink for LeafCutter<'_, '_> {
    type Error = BuildError;

    fn load(&self, leaf: &OldLeaf) -> Result<Arc<Leaf>, BuildError> {
        self.builder.old_parts.advance_to(leaf.position);
        self.builder.image_leaf(leaf.entry.id()?)
    }

    fn change(&mut self, change: Change<'_>) {
        self.known.iter_mut().for_each(|known| known.push(change, self.known_bytes_max));
    }

    fn leaf(&mut self, leaf: &Rc<OldLeaf>) -> Result<(), BuildError> {
        for (at, hash) in (0..).zip(leaf.entry.border_hashes()) {
            self.push(Pending::unread(leaf, at, hash, &self.arena))?;
        }
        Ok(())
    }

    fn record(&mut self, record: &MergedRecord<'_>) -> Result<(), BuildError> {
        self.builder.store_large(record, self.beside)?;
        let item = Pending::new(record, self.ids.border(0, record.key), self.mode, &mut self.arena)?;
        self.push(item)
    }
}
