//! Builds one class's tree: merges the old records with the new rows, splits them into leaves, and emits each part.

use strongroom_core::blob::BlobError;
use strongroom_core::codec::Malformed;
use strongroom_core::frame::ObjectKind;
use strongroom_core::id::ObjectId;
use strongroom_core::record::KeyError;
use strongroom_core::tree::cutter::Cutter;
use strongroom_core::tree::leaf::LeafContext;
use strongroom_core::tree::params::{Top, TreeParams};
use strongroom_core::tree::reader::ReadError;
use strongroom_core::tree::scaffold::Scaffold;

use super::job::Mode;
use super::large_values::Beside;
use super::merge::{Counters, MergeError, merge};
use super::part::PartBuilder;
use super::pending::{Arena, Pending};
use super::previous_tree::{OldNode, OldRecords};
use super::sorter::Merged;
use crate::cache::index::ClassWriter;
use crate::cache::{IndexError, SnapshotCache, SnapshotCacheError};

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
    pub tally: Counters,
    /// Whether the index could be written.
    pub index: Result<(), IndexError>,
}

/// Everything that the building of one class needs.
pub(super) struct ClassBuild<'a> {
    pub context: LeafContext,
    pub params: TreeParams,
    pub mode: Mode,
    pub image: Option<&'a SnapshotCache>,
    pub old_nodes: Vec<OldNode>,
    pub beside: &'a Beside,
    pub index: ClassWriter<'a>,
    pub sink: &'a mut ObjectSink<'a>,
    pub is_stopped: &'a dyn Fn() -> bool,
}

impl ClassBuild<'_> {
    /// Merges, cuts, stores, and gives the top.
    pub(super) fn run(mut self, old: OldRecords<'_>, new: Merged) -> Result<Built, BuildError> {
        let keyless = self.context.key_plan.is_none();
        let ids = self.context.ids.clone();
        let old_nodes = std::mem::take(&mut self.old_nodes);
        let mut builder = PartBuilder::new(&self.context, self.mode, self.image, old_nodes, &mut self.index, self.sink);
        let mut scaffold = Scaffold::new(&ids, self.params);
        let mut cutter = Cutter::new(self.params.leaf_records_target);
        let mut arena = Arena::default();
        let tally = merge::<BuildError>(old, new, keyless, |record| {
            builder.store_large(&record, self.beside)?;
            let hash = ids.border(0, record.key);
            let pending = Pending::new(&record, self.mode, &mut arena)?;
            if let Some(items) = cutter.push(hash, pending) {
                if (self.is_stopped)() {
                    return Err(BuildError::Stopped);
                }
                builder.leaf(&items, &arena, &mut scaffold)?;
                arena.drop_before(items.last().map_or(0, |last| last.start));
            }
            Ok(())
        })?;
        if let Some(items) = cutter.finish() {
            builder.leaf(&items, &arena, &mut scaffold)?;
        }
        let top = scaffold.finish(&mut |id, node| builder.node(id, &node))?;
        Ok(Built { top, tally, index: self.index.finish() })
    }
}
