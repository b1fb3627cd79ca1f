//! Loads the leaves and inner nodes of a Merkle tree by id, and verifies them.
//!
//! A *part* is a leaf or a node. Its stored *form* is either full or a delta against an earlier generation (version),
//! its *base*. A [`PartSource`] looks up forms by *hint*, the first six bytes of an id. The reader follows two rules:
//!
//! - It accepts a part only if the id recomputed from the part's contents equals the id that the parent lists.
//! - It accepts a base only if that base is a full form, or a delta of exactly the generation that `base_generation`
//!   returns. That generation is always lower, so every chain of deltas ends.
//!
//! A part that keeps returning to earlier contents has many forms under one hint. Because of the second rule, the
//! reader still follows only one chain of deltas.
//!
//! Anyone who can write to a depot can add forms under any hint. Every search is therefore bounded, and each form is
//! released before the next is loaded. Whatever the depot stores, the reader holds only one part, its base and one or
//! two frames of a pack in memory.

mod search;

use std::cell::Cell;
use std::collections::VecDeque;
use std::ops::Deref;
use std::sync::Arc;

use crate::digest::IdFunctions;
use crate::frame::Frame;
use crate::id::{Hint, LeafId, NodeId};
use crate::limits::{LEAVES_KEPT_BYTES_MAX, TREE_LEVELS_MAX};

use super::leaf::{Leaf, LeafContext};
use super::node::{Child, Node};
use super::params::{PartId, Top};
use search::Search;

impl PartId {
    /// The id prefix by which packs index the leaf or node.
    pub fn hint(&self) -> Hint {
        Hint(self.0.first_chunk().copied().unwrap_or_default())
    }
}

/// A record's leaf, and its position there.
pub type Found = (Arc<Leaf>, usize);

/// The bytes of one stored object, borrowed from the pack frame that contains the object.
#[derive(Clone, Debug)]
pub struct Body {
    frame: Arc<Frame>,
    slot: u32,
}

impl Body {
    /// The object at index `slot` in a frame.
    pub const fn new(frame: Arc<Frame>, slot: u32) -> Self {
        Self { frame, slot }
    }
}

impl Deref for Body {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        self.frame.object(self.slot).map_or(&[], |object| object.body)
    }
}

/// One stored encoding of a tree leaf or node: either full or a delta.
#[derive(Clone, Debug)]
pub struct Form {
    /// Whether the form is a delta rather than a full form.
    pub delta: bool,
    /// The form's encoded bytes.
    pub body: Body,
}

/// Provides the stored forms of tree leaves and nodes, from a depot or from the agent's local snapshot cache.
pub trait PartSource {
    /// The error for a form that can't be read.
    type Error;
    /// The location of a form.
    type Place;

    /// The locations of the forms stored under the id prefix `hint`, cheapest to try first. `inner` selects nodes
    /// rather than leaves. The result may include forms of other leaves or nodes with the same prefix.
    fn places(&self, hint: Hint, inner: bool) -> Result<Vec<Self::Place>, Self::Error>;

    /// The form at a location; `None` if it is a leaf where a node was requested, or the reverse.
    fn form(&self, place: &Self::Place, inner: bool) -> Result<Option<Form>, Self::Error>;
}

/// Why a tree leaf or node can't be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError<E> {
    /// The `PartSource` failed to read stored data.
    #[error(transparent)]
    Source(E),
    /// No stored form decodes to the leaf or node with the requested id.
    #[error("no stored form yields the {kind} {id}: {reason}")]
    Missing {
        /// Leaf or node.
        kind: &'static str,
        /// The id of the missing leaf or node.
        id: String,
        /// Why the last form was rejected, or that no form exists.
        reason: String,
    },
    /// A node is inconsistent with its children.
    #[error("the tree is not well-formed: {what}")]
    Shape {
        /// What is wrong.
        what: &'static str,
    },
}

/// The maximum number of cached leaves. The cache helps because the next requested leaf is often a delta against a
/// recently read leaf.
const RECENT_LEAVES: usize = 48;

/// Reads the leaves and nodes of one class's tree. One reader serves one thread.
pub struct TreeReader<'a, S> {
    source: &'a S,
    context: LeafContext,
    recent: VecDeque<(LeafId, Arc<Leaf>)>,
    nodes_read: Cell<u64>,
}

impl<'a, S: PartSource> TreeReader<'a, S> {
    /// Creates a reader that loads leaves and nodes from `source`.
    pub const fn new(source: &'a S, context: LeafContext) -> Self {
        Self { source, context, recent: VecDeque::new(), nodes_read: Cell::new(0) }
    }

    /// The number of inner nodes that were read and verified against their parents.
    pub const fn nodes_read(&self) -> u64 {
        self.nodes_read.get()
    }

    /// The keyed hash functions with which the reader recomputes ids.
    pub const fn ids(&self) -> &IdFunctions {
        &self.context.ids
    }

    /// Reads and verifies a leaf.
    pub fn leaf(&mut self, id: LeafId) -> Result<Arc<Leaf>, ReadError<S::Error>> {
        if let Some((_, leaf)) = self.recent.iter().find(|(known, _)| *known == id) {
            return Ok(Arc::clone(leaf));
        }
        let leaf: Arc<Leaf> = Search::new(self.source, &self.context, &self.recent).part(id.into())?;
        self.cache_leaf(id, &leaf);
        Ok(leaf)
    }

    /// Caches a leaf, evicting the oldest entries if necessary.
    fn cache_leaf(&mut self, id: LeafId, leaf: &Arc<Leaf>) {
        let kept = |recent: &VecDeque<(LeafId, Arc<Leaf>)>| -> usize {
            recent.iter().map(|(_, leaf)| leaf.record_bytes()).sum()
        };
        while self.recent.len() >= RECENT_LEAVES
            || (!self.recent.is_empty() && kept(&self.recent) + leaf.record_bytes() > LEAVES_KEPT_BYTES_MAX)
        {
            self.recent.pop_front();
        }
        if leaf.record_bytes() <= LEAVES_KEPT_BYTES_MAX {
            self.recent.push_back((id, Arc::clone(leaf)));
        }
    }

    /// Reads and verifies a node.
    pub fn node(&self, id: NodeId) -> Result<Node, ReadError<S::Error>> {
        let node: Arc<Node> = Search::new(self.source, &self.context, &self.recent).part(id.into())?;
        Ok(Arc::unwrap_or_clone(node))
    }

    /// Reads the children of an inner node, and checks its level and record count against the parent's values.
    pub fn children(&self, level: u8, id: PartId, records: u64) -> Result<Vec<Child>, ReadError<S::Error>> {
        let node = self.node(NodeId(id.0))?;
        if node.level != level {
            return Err(ReadError::Shape { what: "a node's level is not one below its parent's" });
        }
        if node.records() != records {
            return Err(ReadError::Shape { what: "a node's record count does not match its parent" });
        }
        self.nodes_read.update(|read| read + 1);
        Ok(node.children)
    }

    /// Finds a record by its key, and returns its leaf and its position in the leaf.
    pub fn find(&mut self, top: Option<Top>, key: &[u8]) -> Result<Option<Found>, ReadError<S::Error>> {
        let Some(top) = top else { return Ok(None) };
        let (mut level, mut id, mut records) = (top.level, top.id, top.records);
        while level > 0 {
            let children = self.children(level, id, records)?;
            let after = children.partition_point(|child| &*child.first_key <= key);
            let Some(child) = after.checked_sub(1).and_then(|at| children.get(at)) else { return Ok(None) };
            (level, id, records) = (level - 1, child.id, child.records);
        }
        let leaf = self.leaf(LeafId(id.0))?;
        Ok(leaf.find(key).ok().map(|at| (leaf, at)))
    }

    /// Walks all leaves in key order.
    pub fn for_each_leaf<X>(
        &mut self,
        top: Option<Top>,
        visit: &mut dyn FnMut(&Leaf) -> Result<(), X>,
    ) -> Result<Result<(), X>, ReadError<S::Error>> {
        let Some(top) = top else { return Ok(Ok(())) };
        if top.level > TREE_LEVELS_MAX {
            return Err(ReadError::Shape { what: "too many levels" });
        }
        self.walk(top.level, top.id, top.records, visit)
    }

    fn walk<X>(
        &self,
        level: u8,
        id: PartId,
        records: u64,
        visit: &mut dyn FnMut(&Leaf) -> Result<(), X>,
    ) -> Result<Result<(), X>, ReadError<S::Error>> {
        if level > 0 {
            for child in self.children(level, id, records)? {
                if let Err(stop) = self.walk(level - 1, child.id, child.records, visit)? {
                    return Ok(Err(stop));
                }
            }
            return Ok(Ok(()));
        }
        // A walk visits each leaf once and caches none, so the next leaf reuses memory that is still in the CPU cache.
        let leaf: Arc<Leaf> = Search::new(self.source, &self.context, &self.recent).part(id)?;
        if leaf.len() as u64 != records {
            return Err(ReadError::Shape { what: "a leaf's record count does not match its parent" });
        }
        Ok(visit(&leaf))
    }
}
