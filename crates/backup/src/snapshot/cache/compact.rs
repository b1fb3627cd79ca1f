//! Compacts the local snapshot cache, keeping only the forms that live delta chains need.
//!
//! The chains of all classes in the index are live, even if the source no longer has the class: if it returns, it is
//! compared with its earlier state. The values that the leaves of live classes refer to are kept too.
//!
//! Forms are copied part by part in tree order, each with its full chain, so memory holds one chain. A form that two
//! parts share may be copied twice, which only costs space. Forms are identified by their hint; full ids are neither
//! known nor needed. A crash leaves either the old or the new set of packs complete.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::blob::ChunkList;
use strongroom_core::codec::{Malformed, Reader};
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::Entropy;
use strongroom_core::frame::{Compressor, FrameBuilder, ObjectKind};
use strongroom_core::id::{BlobId, ClassId, Hint, LeafId, NodeId, ObjectId};
use strongroom_core::limits::CHAIN_FORMS_MAX;
use strongroom_core::pack::{PackError, PackIdentity};
use strongroom_core::record::{Cells, ClassSchema};
use strongroom_core::tree::delta::DeltaHead;
use strongroom_core::tree::leaf::LeafContext;
use strongroom_core::tree::reader::{ReadError, TreeReader};

use super::index::{ClassIndex, Index, IndexError};
use super::snapshot_cache::{CHUNKS_BELOW_BYTES, SnapshotCache, SnapshotCacheError, SnapshotCacheWriter};
use super::verified::IndexedLeaves;

/// The image is compacted when it has grown to this many times its size after the last compaction.
const GROWTH_MAX: u64 = 2;

/// An image smaller than this is left alone.
const WORTH_BYTES: u64 = 32 << 20;

const LEVEL: i32 = 3;

/// An image that could not be compacted. It is as it was.
#[derive(Debug, thiserror::Error)]
pub enum CompactError {
    /// The image can't be written.
    #[error(transparent)]
    SnapshotCache(#[from] SnapshotCacheError),
    /// The image does not yield a form that it should hold.
    #[error("failed to read a stored record from the local snapshot cache")]
    Unread(#[source] SnapshotCacheError),
    /// The index can't be read.
    #[error(transparent)]
    Index(#[from] IndexError),
}

/// What besides the trees is still needed.
pub struct Living<'a> {
    /// The id functions of the source.
    pub ids: &'a IdFunctions,
    /// Classes whose records refer to values.
    pub classes: BTreeMap<ClassId, &'a ClassSchema>,
    /// Blobs of the newest snapshot.
    pub blobs: Vec<BlobId>,
}

/// The size at which an image is compacted next. What is dead must not take the room that there is for long values: it goes when
/// half of that is used up, unless there is next to none.
fn due_bytes(settled: u64) -> u64 {
    let room = CHUNKS_BELOW_BYTES.saturating_sub(settled);
    let doubled = settled.saturating_mul(GROWTH_MAX).max(WORTH_BYTES);
    if room < settled / 8 { doubled } else { doubled.min(settled + room / 2) }
}

/// Compacts the image if it has grown enough. `identity` names new packs.
pub fn compact_if_grown(
    image: &SnapshotCache,
    index: &Index,
    living: &Living<'_>,
    identity: &dyn Fn() -> Result<PackIdentity, PackError>,
    entropy: &dyn Entropy,
) -> Result<bool, CompactError> {
    let (bytes, settled) = (image.bytes()?, image.settled_bytes()?);
    if bytes < due_bytes(settled) {
        return Ok(false);
    }
    compact(image, index, living, identity, entropy)?;
    Ok(true)
}

/// Compacts the image.
pub fn compact(
    image: &SnapshotCache,
    index: &Index,
    living: &Living<'_>,
    identity: &dyn Fn() -> Result<PackIdentity, PackError>,
    entropy: &dyn Entropy,
) -> Result<(), CompactError> {
    let old = image.packs()?;
    let mut copy = Copy {
        image,
        writer: image.writer(),
        frames: FrameBuilder::new(),
        pending: BTreeSet::new(),
        compressor: Compressor::new().map_err(SnapshotCacheError::Compression)?,
        identity,
        entropy,
    };
    for blob in &living.blobs {
        match copy.value(&ObjectId::Blob(*blob)) {
            // The next snapshot stores it anew.
            Err(CompactError::Unread(_)) => {}
            copied => copied?,
        }
    }
    for id in index.classes()? {
        let class = index.class(id);
        let copied = copy.class(&class).and_then(|()| match living.classes.get(&id) {
            Some(schema) => copy.values(&class, LeafContext::new(living.ids.clone(), schema)),
            None => Ok(()),
        });
        match copied {
            // A crash may have torn the file of a class that nobody wrote since, and packs may have rotted.
            Err(CompactError::Index(_) | CompactError::Unread(_)) => class.forget()?,
            copied => copied?,
        }
    }
    copy.flush()?;
    let update = copy.writer.finish()?;
    Ok(image.replace(&old, &update)?)
}

struct Copy<'a> {
    image: &'a SnapshotCache,
    writer: SnapshotCacheWriter<'a>,
    frames: FrameBuilder,
    /// Values in the frame that is not written yet.
    pending: BTreeSet<Hint>,
    compressor: Compressor,
    identity: &'a dyn Fn() -> Result<PackIdentity, PackError>,
    entropy: &'a dyn Entropy,
}

impl Copy<'_> {
    fn class(&mut self, class: &ClassIndex<'_>) -> Result<(), CompactError> {
        let mut leaves = IndexedLeaves::open(*class)?;
        while let Some((_, leaf)) = leaves.read()? {
            if let Some(id) = leaf.lineage.id() {
                self.chain(id.hint(), false)?;
            }
        }
        for (_, _, node) in class.nodes()? {
            if let Some(id) = node.lineage.id() {
                self.chain(id.hint(), true)?;
            }
        }
        Ok(())
    }

    /// Copies the values that records of a class refer to.
    fn values(&mut self, class: &ClassIndex<'_>, context: LeafContext) -> Result<(), CompactError> {
        let mut reader = TreeReader::new(self.image, context);
        let mut leaves = IndexedLeaves::open(*class)?;
        while let Some((_, leaf)) = leaves.read()? {
            let Some(id) = leaf.lineage.id() else { continue };
            let leaf = reader.leaf(LeafId(id.0)).map_err(|error| CompactError::Unread(unread(error)))?;
            for at in 0..leaf.len() {
                let mut cells = Cells::new(leaf.record(at));
                while let Some(cell) = cells.next_cell().map_err(SnapshotCacheError::from)? {
                    if let Some((blob, _)) = cell.blob().map_err(SnapshotCacheError::from)? {
                        self.value(&ObjectId::Blob(blob))?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Copies a value and the chunks that it consists of, as far as the image has them.
    fn value(&mut self, id: &ObjectId) -> Result<(), CompactError> {
        if self.pending.contains(&id.hint()) || self.writer.has(id.hint())? {
            return Ok(());
        }
        for (kind, body) in self.image.committed_values(id).map_err(CompactError::Unread)? {
            // The chunks first: a list that is here is taken for the whole value.
            if kind == ObjectKind::ChunkList {
                let list = ChunkList::decode(&body).map_err(SnapshotCacheError::from)?;
                list.chunks.iter().try_for_each(|chunk| self.value(&ObjectId::Chunk(chunk.id)))?;
            }
            self.push(*id, kind, &body)?;
            self.pending.insert(id.hint());
        }
        Ok(())
    }

    /// Copies all forms under a short name, and those of their bases.
    fn chain(&mut self, hint: Hint, inner: bool) -> Result<(), CompactError> {
        let mut done = BTreeSet::new();
        let mut todo = vec![hint];
        while let Some(hint) = todo.pop() {
            if !done.insert(hint) || done.len() > CHAIN_FORMS_MAX * 4 {
                continue;
            }
            for form in self.image.committed_forms(hint, inner).map_err(CompactError::Unread)? {
                if form.delta {
                    let head = DeltaHead::read(&mut Reader::new(&form.body, "delta form"));
                    let head = head.map_err(|error| CompactError::Unread(error.into()))?;
                    todo.push(head.base);
                }
                self.put(hint, inner, form.delta, &form.body)?;
            }
        }
        Ok(())
    }

    fn put(&mut self, hint: Hint, inner: bool, delta: bool, body: &[u8]) -> Result<(), SnapshotCacheError> {
        let (id, kind) = match (inner, delta) {
            (false, false) => (ObjectId::Leaf(LeafId(padded(hint))), ObjectKind::FullLeaf),
            (false, true) => (ObjectId::Leaf(LeafId(padded(hint))), ObjectKind::DeltaLeaf),
            (true, false) => (ObjectId::Node(NodeId(padded(hint))), ObjectKind::FullNode),
            (true, true) => (ObjectId::Node(NodeId(padded(hint))), ObjectKind::DeltaNode),
        };
        self.push(id, kind, body)
    }

    fn push(&mut self, id: ObjectId, kind: ObjectKind, body: &[u8]) -> Result<(), SnapshotCacheError> {
        if let Some(frame) = self.frames.push(id, kind, body)? {
            self.pending.clear();
            let frame = self.compressor.compress(frame, LEVEL).map_err(SnapshotCacheError::Compression)?;
            self.writer.append(&frame, self.identity, self.entropy)?;
        }
        Ok(())
    }

    fn flush(&mut self) -> Result<(), SnapshotCacheError> {
        if let Some(frame) = self.frames.flush() {
            let frame = self.compressor.compress(frame, LEVEL).map_err(SnapshotCacheError::Compression)?;
            self.writer.append(&frame, self.identity, self.entropy)?;
        }
        Ok(())
    }
}

fn unread(error: ReadError<SnapshotCacheError>) -> SnapshotCacheError {
    match error {
        ReadError::Source(error) => error,
        _ => Malformed::new("image: leaf").into(),
    }
}

/// An id of which only the hint is known.
fn padded(hint: Hint) -> [u8; 32] {
    let mut id = [0; 32];
    for (to, from) in id.iter_mut().zip(hint.0) {
        *to = from;
    }
    id
}
