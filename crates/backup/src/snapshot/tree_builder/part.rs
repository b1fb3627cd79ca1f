//! Decides for each part of a class's new tree whether it is unchanged, stored as a delta, or stored in full.
//!
//! Also tracks the lineage of parts and writes their index entries. A part that the old tree has is never stored again,
//! and a delta is never larger than [`DELTA_PERCENT_MAX`] percent of the full form.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use strongroom_core::blob::{BlobEncoder, BlobObject, Splitter, encode_blob};
use strongroom_core::codec::{Malformed, Reader};
use strongroom_core::frame::ObjectKind;
use strongroom_core::id::{BlobId, LeafId, NodeId, ObjectId};
use strongroom_core::limits::DELTA_PERCENT_MAX;
use strongroom_core::record::{Cells, Key};
use strongroom_core::tree::block::BlockWriter;
use strongroom_core::tree::delta::{DeltaHead, put_delta};
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::lineage::Lineage;
use strongroom_core::tree::node::{Child, Node};
use strongroom_core::tree::params::PartId;
use strongroom_core::tree::scaffold::NodeBuilder;

use super::build::{BuildError, ObjectSink};
use super::job::Mode;
use super::large_values::{Beside, BesideReader};
use super::merge::{MergeError, MergedRecord, Origin};
use super::pending::{Arena, Pending, nearest, unchanged};
use super::previous_tree::{OldLeaf, OldNode, OldParts};
use super::sorter::Large;
use crate::snapshot::cache::{IndexedLeaf, NodeEntry, TaggedWriter, Token};

/// Blobs of this run that are remembered so as not to be stored twice.
const BLOBS_REMEMBERED: usize = 1 << 16;

/// Handles the parts of one class's new tree.
pub(super) struct PartBuilder<'a, 'b> {
    context: &'b LeafContext,
    mode: Mode,
    pub(super) old_parts: OldParts<'b>,
    old_nodes: BTreeMap<(u8, Vec<u8>), Lineage>,
    index: &'b mut TaggedWriter<'a>,
    sink: &'b mut ObjectSink<'a>,
    block: BlockWriter,
    body: Vec<u8>,
    blobs: HashSet<BlobId>,
    splitter: Splitter,
    buffers: NewLeaf,
    /// The size of the records in all leaves so far.
    pub(super) record_bytes: u64,
}

/// A leaf with the token and the border hash of each record.
#[derive(Default)]
struct NewLeaf {
    leaf: Leaf,
    tokens: Vec<Token>,
    hashes: Vec<u64>,
}

impl<'a, 'b> PartBuilder<'a, 'b> {
    pub(super) fn new(
        context: &'b LeafContext,
        mode: Mode,
        old_parts: OldParts<'b>,
        old_nodes: Vec<OldNode>,
        index: &'b mut TaggedWriter<'a>,
        sink: &'b mut ObjectSink<'a>,
    ) -> Self {
        Self {
            context,
            mode,
            old_parts,
            old_nodes: old_nodes.into_iter().map(|(level, key, node)| ((level, key), node.lineage)).collect(),
            index,
            sink,
            block: BlockWriter::new(),
            body: Vec::new(),
            blobs: HashSet::new(),
            splitter: Splitter::new(&context.ids),
            buffers: NewLeaf::default(),
            record_bytes: 0,
        }
    }
}

impl PartBuilder<'_, '_> {
    /// Handles one leaf of the new tree.
    pub(super) fn leaf(
        &mut self,
        items: &[Pending],
        arena: &Arena,
        scaffold: &mut NodeBuilder<'_>,
    ) -> Result<(), BuildError> {
        let (first_key, id) = match unchanged(items) {
            Some(OldLeaf { entry, span, .. }) => {
                self.index.leaf(entry, Some(span));
                self.record_bytes += entry.record_bytes;
                (Key::from_bytes(&entry.first_key), entry.id()?)
            }
            None => self.changed_leaf(items, arena)?,
        };
        let child = Child { first_key, id, records: items.len() as u64 };
        scaffold.push_leaf(child, &mut |id, node| self.node(id, &node))
    }

    fn changed_leaf(&mut self, items: &[Pending], arena: &Arena) -> Result<(Key, PartId), BuildError> {
        let mut new = std::mem::take(&mut self.buffers);
        self.complete(items, arena, &mut new)?;
        let id = PartId::from(new.leaf.id(&self.context.ids));
        if self.mode == Mode::Store {
            let lineage = self.store_leaf(id, &new.leaf, nearest(items))?;
            self.index.leaf(&IndexedLeaf::new(lineage, &new.leaf, &new.tokens, &new.hashes), None);
            self.record_bytes += new.leaf.record_bytes() as u64;
        }
        self.buffers = new;
        Ok((Key::from_bytes(self.buffers.leaf.key(0)), id))
    }

    /// Collects a leaf's records: new ones from the arena, and kept ones from the local snapshot cache.
    fn complete(&self, items: &[Pending], arena: &Arena, new: &mut NewLeaf) -> Result<(), BuildError> {
        let NewLeaf { leaf, tokens, hashes } = new;
        leaf.clear();
        tokens.clear();
        hashes.clear();
        let (mut loaded, mut content, mut old_tokens) = (None, Arc::<Leaf>::default(), Vec::new());
        for item in items {
            if let Origin::Unread(old, _) | Origin::Kept(old, _) = &item.origin
                && loaded.replace(old.position) != Some(old.position)
            {
                (content, old_tokens) = (self.image_leaf(old.entry.id()?)?, old.entry.tokens()?);
            }
            let record = match item.origin {
                Origin::Unread(_, at) => {
                    let at = at as usize;
                    let (digest, token) =
                        content.digest(at).zip(old_tokens.get(at)).ok_or(Malformed::new("index leaf"))?;
                    leaf.push(content.key(at), digest, content.record(at));
                    tokens.push(*token);
                    hashes.push(self.context.ids.border(0, content.key(at)));
                    continue;
                }
                Origin::Kept(_, at) => content.record(at as usize),
                Origin::Changed(..) | Origin::Added => item.record(arena),
            };
            leaf.push(item.key(arena), item.digest, record);
            tokens.push(Token::new(item.digest, item.version));
            hashes.push(item.hash);
        }
        Ok(())
    }

    pub(super) fn image_leaf(&self, id: PartId) -> Result<Arc<Leaf>, BuildError> {
        self.old_parts.leaf(id).map_err(BuildError::SnapshotCache)
    }

    /// Stores the leaf as a delta where that pays, else in full.
    fn store_leaf(&mut self, id: PartId, leaf: &Leaf, nearest: Option<&OldLeaf>) -> Result<Lineage, BuildError> {
        let object = ObjectId::Leaf(LeafId(id.0));
        if let Some(lineage) = nearest.and_then(|old| old.entry.lineage.back_to(id)) {
            return Ok(lineage);
        }
        self.body.clear();
        if let Some((old, (generation, base_id))) = nearest.and_then(|old| Some((old, old.entry.lineage.next_base()?)))
        {
            let base = self.image_leaf(base_id)?;
            let head = DeltaHead { generation, base: base_id.hint() };
            put_delta(self.context, head, &base, leaf, &mut self.block, &mut self.body)?;
            if self.body.len() * 100 <= leaf.record_bytes() * DELTA_PERCENT_MAX {
                (self.sink)(object, ObjectKind::DeltaLeaf, &self.body)?;
                return Ok(old.entry.lineage.extend(id));
            }
            self.body.clear();
        }
        leaf.put_full(self.context, &mut self.block, &mut self.body)?;
        (self.sink)(object, ObjectKind::FullLeaf, &self.body)?;
        Ok(Lineage::full(id))
    }

    /// Stores the large values of a record as it comes, so that they never pile up, unless the record's earlier content
    /// already refers to them.
    pub(super) fn store_large(&mut self, record: &MergedRecord<'_>, beside: &Beside) -> Result<(), BuildError> {
        let Some(row) = record.row.filter(|_| self.mode == Mode::Store) else { return Ok(()) };
        match row.large {
            Large::Inline([]) => Ok(()),
            Large::Inline(values) => {
                let mut values = Reader::new(values, "large values");
                for (_, is_new) in self.wanted(record, row.record)? {
                    let content = values.bytes()?;
                    if is_new {
                        self.store_blob(content)?;
                    }
                }
                Ok(())
            }
            Large::Beside(place) => {
                let mut values = beside.open(place).map_err(MergeError::from)?;
                for (len, is_new) in self.wanted(record, row.record)? {
                    self.store_from(&mut values, len, is_new)?;
                }
                Ok(())
            }
        }
    }

    /// The large values of a record with their lengths, and whether they are to be stored.
    fn wanted(&mut self, record: &MergedRecord<'_>, content: &[u8]) -> Result<Vec<(u64, bool)>, BuildError> {
        let mut earlier = Vec::new();
        if let Origin::Changed(old, at) = &record.origin {
            blobs_of(self.image_leaf(old.entry.id()?)?.record(*at as usize), &mut earlier)?;
        }
        let mut blobs = Vec::new();
        blobs_of(content, &mut blobs)?;
        let mut wanted = Vec::with_capacity(blobs.len());
        for (id, len) in blobs {
            let is_new = !earlier.contains(&(id, len)) && self.blobs.insert(id);
            if self.blobs.len() > BLOBS_REMEMBERED {
                self.blobs.clear();
            }
            wanted.push((len, is_new));
        }
        Ok(wanted)
    }

    fn store_blob(&mut self, content: &[u8]) -> Result<(), BuildError> {
        let (_, objects) = encode_blob(&self.context.ids, &self.splitter, content)?;
        for object in objects {
            (self.sink)(object.id, object.kind, &object.body)?;
        }
        Ok(())
    }

    /// Takes the next value from beside the rows, piece by piece, and stores it if that is wanted.
    fn store_from(&mut self, values: &mut BesideReader<'_>, mut len: u64, is_new: bool) -> Result<(), BuildError> {
        let mut blob = BlobEncoder::new(&self.context.ids, &self.splitter);
        let mut store = |object: BlobObject<'_>| (self.sink)(object.id, object.kind, &object.body);
        while len > 0 {
            let piece = values.next(len).map_err(MergeError::from)?;
            len -= piece.len() as u64;
            if is_new {
                blob.write(piece, &mut store)?;
            }
        }
        if is_new {
            blob.finish(&mut store)?;
        }
        Ok(())
    }

    /// Handles one node of the new tree.
    pub(super) fn node(&mut self, id: PartId, node: &Node) -> Result<(), BuildError> {
        if self.mode != Mode::Store {
            return Ok(());
        }
        let first_key = node.children.first().map_or(&[][..], |child| &child.first_key);
        let before = (node.level, Vec::new())..=(node.level, first_key.to_vec());
        let nearest = self.old_nodes.range(before).next_back().map(|(_, lineage)| lineage.clone());
        let lineage = self.store_node(id, node, nearest.as_ref())?;
        self.index.node(node.level, first_key, &NodeEntry { lineage });
        Ok(())
    }

    fn store_node(&mut self, id: PartId, node: &Node, nearest: Option<&Lineage>) -> Result<Lineage, BuildError> {
        if let Some(lineage) = nearest.and_then(|lineage| lineage.back_to(id)) {
            return Ok(lineage);
        }
        let object = ObjectId::Node(NodeId(id.0));
        let mut full = Vec::new();
        node.put_full(&mut full);
        let base = nearest.and_then(|lineage| Some((lineage, lineage.next_base()?)));
        if let Some((lineage, (generation, base_id))) = base {
            let base = self.old_parts.node(base_id).map_err(BuildError::SnapshotCache)?;
            let mut delta = Vec::new();
            node.put_delta(DeltaHead { generation, base: base_id.hint() }, &base, &mut delta);
            if delta.len() * 100 <= full.len() * DELTA_PERCENT_MAX {
                (self.sink)(object, ObjectKind::DeltaNode, &delta)?;
                return Ok(lineage.extend(id));
            }
        }
        (self.sink)(object, ObjectKind::FullNode, &full)?;
        Ok(Lineage::full(id))
    }
}

fn blobs_of(record: &[u8], out: &mut Vec<(BlobId, u64)>) -> Result<(), Malformed> {
    let mut cells = Cells::new(record);
    while let Some(cell) = cells.next_cell()? {
        out.extend(cell.blob()?);
    }
    Ok(())
}
