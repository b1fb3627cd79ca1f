//! Applies a class's edits to its tree.
//!
//! Where a leaf ends depends only on the keys in a window from its start. A leaf is therefore *stable* if no leaf in its
//! window is edited. A stable leaf is reused unread whenever the new tree has a border at its start.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use strongroom_core::frame::ObjectKind;
use strongroom_core::id::RecordDigest;
use strongroom_core::manifest::{ClassEntry, NodeRef};
use strongroom_core::record::{Key, keyless_key};
use strongroom_core::tree::block::BlockWriter;
use strongroom_core::tree::cutter::Cutter;
use strongroom_core::tree::leaf::{Leaf, LeafContext, leaf_id};
use strongroom_core::tree::node::{Child, Node};
use strongroom_core::tree::params::{PartId, Top, TreeParams, class_root};
use strongroom_core::tree::scaffold::NodeBuilder;

use super::edit::{Cursor, Edit, Edits, Records};
use super::error::ReplayError;
use super::overlay::Overlay;
use super::table::{LeafCache, Table, Tree, leaf_position};
use crate::snapshot::view::ViewError;
use crate::snapshot::view::parallel::{in_order, split_evenly};

/// The records that are decoded, or encoded, on several threads at a time.
const BATCH_RECORDS: usize = if cfg!(test) { 100 } else { 8192 };

/// The records of some new leaves.
type Batch = Vec<Vec<Item>>;

pub(super) const fn params_of(entry: &ClassEntry) -> TreeParams {
    TreeParams { leaf_records_target: entry.leaf_records_target, node_children_target: entry.node_children_target }
}

/// The class after its edits, as a tree with `params`. The new parts go into the overlay, if there is one.
pub(super) fn rebuild(
    table: &Table<'_>,
    edits: &Edits,
    params: TreeParams,
    overlay: Option<&Overlay>,
) -> Result<ClassEntry, ReplayError> {
    let keeps_shape = params == params_of(table.entry);
    if keeps_shape && !table.is_truncated && edits.of_list(table.list)?.key().is_none() {
        return Ok(table.entry.clone());
    }
    let numbered = table.context.key_plan.is_none().then(|| number_copies(table, edits)).transpose()?;
    let (edits, context) = (numbered.as_ref().unwrap_or(edits), &table.context);
    // One batch is encoded while the next is read and merged.
    let leaves = std::thread::scope(|scope| -> Result<_, ReplayError> {
        let (sender, batches) = sync_channel(0);
        let encoder = scope.spawn(move || encode_batches(context, overlay, batches));
        let mut leaves = merge_class(table, edits, NewLeaves::new(context, params, sender))?;
        leaves.extend(encoder.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        Ok(leaves)
    })?;
    let top = build_nodes(context, params, overlay, leaves)?;
    Ok(ClassEntry {
        records: top.map_or(0, |top| top.records),
        expected: None,
        root: class_root(&table.context.ids, params, &table.entry.schema_digest, top),
        leaf_records_target: params.leaf_records_target,
        node_children_target: params.node_children_target,
        top: top.map(|top| NodeRef { level: top.level, id: top.id.0 }),
        ..table.entry.clone()
    })
}

/// Converts the edits of a keyless class from digests to the tree's keys, which number equal records.
fn number_copies(table: &Table<'_>, edits: &Edits) -> Result<Edits, ReplayError> {
    let (mut numbered, mut cursor, mut cache) = (edits.sibling(), edits.of_list(table.list)?, LeafCache::default());
    while let Some(digest) = cursor.key().and_then(<[u8]>::first_chunk).copied().map(RecordDigest) {
        let mut records = table.base_records(&digest.0, &mut cache)?;
        let before = records.0.first().map_or(0, |(_, copies)| *copies);
        cursor.apply(&table.context.ids, table.name(), &mut records)?;
        let (record, after) = records.0.pop().unwrap_or_default();
        let edit = if after > before { Edit::adding(record) } else { Edit::removing(digest) };
        for ordinal in before.min(after)..before.max(after) {
            numbered.push(table.list, &keyless_key(digest, ordinal), &edit)?;
        }
    }
    Ok(numbered)
}

/// Merges the old leaves with their edits, and returns those that are reused.
fn merge_class(table: &Table<'_>, edits: &Edits, mut new: NewLeaves<'_>) -> Result<Vec<Child>, ReplayError> {
    let (leaves, keeps_shape) = (table.leaves()?, new.params == params_of(table.entry));
    let mut old = OldLeaves::new(table.tree.as_ref(), leaves, edits.of_list(table.list)?, new.params)?;
    let (mut cursor, mut at) = (edits.of_list(table.list)?, 0);
    while let Some(child) = leaves.get(at) {
        if keeps_shape && let Some((position, stable)) = old.stable_before(at, new.cutter.waiting()) {
            new.reuse(stable);
            at = position + 1;
        } else {
            let end = leaves.get(at + 1).map(|next| &*next.first_key);
            merge(table, &old.read(at, child)?, end, &mut cursor, &mut new)?;
            at += 1;
        }
    }
    merge(table, &Arc::default(), None, &mut cursor, &mut new)?;
    Ok(new.finish())
}

/// Merges an old leaf with the edits before `end`.
fn merge(
    table: &Table<'_>,
    leaf: &Arc<Leaf>,
    end: Option<&[u8]>,
    cursor: &mut Cursor<'_>,
    new: &mut NewLeaves<'_>,
) -> Result<(), ReplayError> {
    let (ids, mut next) = (&table.context.ids, 0);
    while let Some(key) = cursor.key().filter(|key| end.is_none_or(|end| *key < end)).map(Key::from_bytes) {
        let found @ (Ok(position) | Err(position)) = leaf.find(&key);
        (next..position).for_each(|at| new.push(Item::Kept(Arc::clone(leaf), at)));
        next = position + usize::from(found.is_ok());
        let mut records = Records(found.iter().map(|at| (leaf.record(*at).to_vec(), 1)).collect());
        cursor.apply(ids, table.name(), &mut records)?;
        match records.0.pop() {
            Some((record, 1)) if records.0.is_empty() => new.push(Item::Edited(key, record)),
            Some(_) => return Err(ReplayError::mismatch(table.name(), "two records have the same key")),
            None => {}
        }
    }
    (next..leaf.len()).for_each(|at| new.push(Item::Kept(Arc::clone(leaf), at)));
    Ok(())
}

/// The leaves of the base snapshot.
struct OldLeaves<'a> {
    tree: &'a dyn Tree,
    leaves: &'a [Child],
    /// For each leaf: the number of records before it, and whether it is stable.
    starts: Vec<(u64, bool)>,
    prefetched: BTreeMap<usize, Arc<Leaf>>,
}

impl<'a> OldLeaves<'a> {
    fn new(
        tree: &'a dyn Tree,
        leaves: &'a [Child],
        mut edits: Cursor<'_>,
        params: TreeParams,
    ) -> Result<Self, ReplayError> {
        let (mut starts, mut records) = (Vec::with_capacity(leaves.len()), 0);
        for leaf in leaves {
            starts.push((records, true));
            records += leaf.records;
        }
        let window = u64::from(params.leaf_records_target) * 3 / 2;
        while let Some(key) = edits.key() {
            let until_edited = starts.get_mut(..=leaf_position(leaves, key)).unwrap_or_default();
            let edited = until_edited.last().map_or(0, |(start, _)| *start);
            for (_, is_stable) in until_edited.iter_mut().rev().take_while(|(start, _)| *start + window > edited) {
                *is_stable = false;
            }
            edits.pop()?;
        }
        Ok(Self { tree, leaves, starts, prefetched: BTreeMap::new() })
    }

    /// The stable leaf that starts exactly `records` before the leaf at a position, with its own position.
    fn stable_before(&self, at: usize, records: usize) -> Option<(usize, &'a Child)> {
        let start = self.starts.get(at)?.0.checked_sub(records as u64)?;
        let position = self.starts.binary_search(&(start, true)).ok()?;
        Some((position, self.leaves.get(position)?))
    }

    fn read(&mut self, at: usize, child: &Child) -> Result<Arc<Leaf>, ViewError> {
        if self.prefetched.is_empty() {
            self.prefetch(at)?;
        }
        self.prefetched.remove(&at).map_or_else(|| self.tree.leaf(child.id), Ok)
    }

    /// Reads the next unstable leaves, all of which will be needed.
    fn prefetch(&mut self, from: usize) -> Result<(), ViewError> {
        let (tree, mut wanted, mut records) = (self.tree, Vec::new(), 0);
        let rest = self.leaves.iter().zip(&self.starts).enumerate().skip(from);
        for (at, (child, _)) in rest.filter(|(_, (_, (_, is_stable)))| !is_stable) {
            wanted.push((at, child.id));
            records += child.records;
            if records >= BATCH_RECORDS as u64 {
                break;
            }
        }
        let tasks = split_evenly(&wanted);
        let read = |task: &&[(usize, PartId)]| -> Result<Vec<_>, ViewError> {
            task.iter().map(|(at, id)| Ok((*at, tree.leaf(*id)?))).collect()
        };
        in_order(&tasks, || read, |leaves| leaves.map(|leaves| self.prefetched.extend(leaves)))
    }
}

/// A record of the new tree.
enum Item {
    Kept(Arc<Leaf>, usize),
    Edited(Key, Vec<u8>),
}

impl Item {
    fn key(&self) -> &[u8] {
        match self {
            Self::Kept(leaf, at) => leaf.key(*at),
            Self::Edited(key, _) => key,
        }
    }

    fn record(&self) -> &[u8] {
        match self {
            Self::Kept(leaf, at) => leaf.record(*at),
            Self::Edited(_, record) => record,
        }
    }

    fn digest(&self, context: &LeafContext) -> RecordDigest {
        let known = if let Self::Kept(leaf, at) = self { leaf.digest(*at) } else { None };
        known.unwrap_or_else(|| context.ids.record(self.record()))
    }
}

/// The leaves of the new tree.
struct NewLeaves<'a> {
    context: &'a LeafContext,
    params: TreeParams,
    cutter: Cutter<Item>,
    /// Leaves that wait to be encoded.
    batch: Batch,
    encoder: SyncSender<Batch>,
    reused: Vec<Child>,
}

impl<'a> NewLeaves<'a> {
    fn new(context: &'a LeafContext, params: TreeParams, encoder: SyncSender<Batch>) -> Self {
        let cutter = Cutter::new(params.leaf_records_target);
        Self { context, params, cutter, batch: Vec::new(), encoder, reused: Vec::new() }
    }

    /// Adds an old leaf in place of the waiting records.
    fn reuse(&mut self, leaf: &Child) {
        if self.cutter.waiting() > 0 {
            self.cutter = Cutter::new(self.params.leaf_records_target);
        }
        self.reused.push(leaf.clone());
    }

    fn push(&mut self, item: Item) {
        self.batch.extend(self.cutter.push(self.context.ids.border(0, item.key()), item));
        if self.batch.len() * self.params.leaf_records_target as usize >= BATCH_RECORDS {
            self.flush();
        }
    }

    fn flush(&mut self) {
        // An encoder that has failed returns its error when it is joined.
        drop(self.encoder.send(std::mem::take(&mut self.batch)));
    }

    /// Passes on the last leaves, and returns the reused ones.
    fn finish(mut self) -> Vec<Child> {
        self.batch.extend(std::mem::replace(&mut self.cutter, Cutter::new(0)).finish());
        self.flush();
        self.reused
    }
}

fn encode_batches(
    context: &LeafContext,
    overlay: Option<&Overlay>,
    batches: Receiver<Batch>,
) -> Result<Vec<Child>, ReplayError> {
    let mut children = Vec::new();
    for batch in batches {
        let worker = || {
            let mut encoder = LeafEncoder { context, overlay, leaf: Leaf::default(), writer: BlockWriter::new() };
            move |task: &&[Vec<Item>]| task.iter().map(|items| encoder.encode(items)).collect::<Result<Vec<_>, _>>()
        };
        in_order(&split_evenly(&batch), worker, |leaves| leaves.map(|leaves| children.extend(leaves)))?;
    }
    Ok(children)
}

/// Builds the inner nodes above leaves that are in any order, and returns the top.
fn build_nodes(
    context: &LeafContext,
    params: TreeParams,
    overlay: Option<&Overlay>,
    mut leaves: Vec<Child>,
) -> Result<Option<Top>, ReplayError> {
    leaves.sort_by(|a, b| a.first_key.cmp(&b.first_key));
    let mut store = |id: PartId, node: Node| {
        let mut body = Vec::new();
        node.put_full(&mut body);
        overlay.map_or(Ok(()), |overlay| overlay.put_part(id, ObjectKind::FullNode, &body))
    };
    let mut scaffold = NodeBuilder::new(&context.ids, params);
    for leaf in leaves {
        scaffold.push_leaf(leaf, &mut store)?;
    }
    Ok(scaffold.finish(&mut store)?)
}

/// Computes the ids of new leaves and stores them, on one thread.
struct LeafEncoder<'a> {
    context: &'a LeafContext,
    overlay: Option<&'a Overlay>,
    leaf: Leaf,
    writer: BlockWriter,
}

impl LeafEncoder<'_> {
    fn encode(&mut self, items: &[Item]) -> Result<Child, ReplayError> {
        let context = self.context;
        let id = if let Some(overlay) = self.overlay.filter(|_| !is_old_leaf(items)) {
            self.leaf.clear();
            for item in items {
                self.leaf.push(item.key(), item.digest(context), item.record());
            }
            let (id, mut body) = (self.leaf.id(&context.ids), Vec::with_capacity(self.leaf.record_bytes()));
            self.leaf.put_full(context, &mut self.writer, &mut body)?;
            overlay.put_part(id.into(), ObjectKind::FullLeaf, &body)?;
            id
        } else {
            leaf_id(&context.ids, items.iter().map(|item| (item.key(), item.digest(context))))
        };
        let first_key = Key::from_bytes(items.first().map_or_default(Item::key));
        Ok(Child { first_key, id: id.into(), records: items.len() as u64 })
    }
}

/// Whether these are exactly the records of one leaf of the base snapshot.
fn is_old_leaf(items: &[Item]) -> bool {
    let Some(Item::Kept(first, _)) = items.first() else { return false };
    first.len() == items.len()
        && items.iter().all(|item| matches!(item, Item::Kept(leaf, _) if Arc::ptr_eq(leaf, first)))
}
