//! Authenticates the index file of a class.
//!
//! The leaves' ids must reproduce the committed root. The root does not cover the tokens, so the last entry is a tag:
//! a keyed hash of the others. The files of earlier releases have none, but their keys and digests reproduce each id.

use strongroom_core::digest::{IdFunctions, Streaming};
use strongroom_core::record::Key;
use strongroom_core::tree::leaf::leaf_id;
use strongroom_core::tree::node::Child;
use strongroom_core::tree::params::{PartId, Top, TreeParams};
use strongroom_core::tree::scaffold::NodeBuilder;

use super::entry::NodeEntry;
use super::index::{ClassIndex, ClassWriter, IndexError};
use super::tokens::IndexedLeaf;
use super::tree_file::{Leaves, Span};

/// The keyed hash of a file's leaves. Every leaf's entry is longer than this.
pub(crate) type IndexTag = [u8; 32];

fn hasher(ids: &IdFunctions) -> Streaming {
    let mut hasher = ids.blob_start();
    hasher.update(b"strongroom v1 cache index");
    hasher
}

fn hash_entry(hasher: &mut Streaming, entry: &[u8]) {
    hasher.update(&(entry.len() as u64).to_be_bytes());
    hasher.update(entry);
}

/// The leaves of a class in key order, with their places in its file.
pub(crate) struct IndexedLeaves {
    entries: Leaves,
    tag: Option<IndexTag>,
}

impl IndexedLeaves {
    pub(crate) fn open(class: ClassIndex<'_>) -> Result<Self, IndexError> {
        Ok(Self { entries: class.leaves()?, tag: None })
    }

    pub(crate) fn read(&mut self) -> Result<Option<(Span, IndexedLeaf)>, IndexError> {
        let entry = self.entries.read_with(|bytes| {
            self.tag = bytes.try_into().ok();
            self.tag.is_none().then(|| IndexedLeaf::decode(bytes)).transpose()
        })?;
        Ok(entry.and_then(|(span, leaf)| Some((span, leaf?))))
    }
}

/// The summary of an authentic index file.
#[derive(Clone, Debug)]
pub(crate) struct IndexedTree {
    pub top: Top,
    pub record_bytes: u64,
    /// `None` for the file of an earlier release.
    pub tag: Option<IndexTag>,
    /// A sorted sample of the records' locations, one from each leaf.
    pub locations: Vec<u32>,
}

impl IndexedTree {
    /// Reads a class's file. The caller must compare the top with the committed one.
    pub(crate) fn read(class: ClassIndex<'_>, ids: &IdFunctions, params: TreeParams) -> Option<Self> {
        let (mut leaves, mut hasher) = (IndexedLeaves::open(class).ok()?, hasher(ids));
        let mut scaffold = NodeBuilder::new(ids, params);
        let mut discard = |_: PartId, _| Ok::<_, std::convert::Infallible>(());
        let (mut record_bytes, mut locations, mut is_legacy) = (0_u64, Vec::new(), true);
        while let Some((_, leaf)) = leaves.read().ok()? {
            let id = leaf.id().ok()?;
            let legacy_id = leaf.legacy.as_ref().map(|it| leaf_id(ids, it.keys.iter().zip(it.digests.iter().copied())));
            is_legacy &= legacy_id.map(PartId::from) == Some(id);
            hash_entry(&mut hasher, &leaf.encode());
            record_bytes = record_bytes.saturating_add(leaf.record_bytes);
            locations.extend(leaf.first_location());
            let child = Child { first_key: Key::from_bytes(&leaf.first_key), id, records: leaf.records as u64 };
            let Ok(()) = scaffold.push_leaf(child, &mut discard);
        }
        let Ok(top) = scaffold.finish(&mut discard);
        let tag = (!is_legacy).then(|| hasher.finish());
        locations.sort_unstable();
        (tag == leaves.tag).then_some(Self { top: top?, record_bytes, tag, locations })
    }
}

/// Writes a class's file with its tag.
pub(crate) struct TaggedWriter<'a> {
    file: ClassWriter<'a>,
    hasher: Streaming,
    is_empty: bool,
}

impl<'a> TaggedWriter<'a> {
    pub(crate) fn new(file: ClassWriter<'a>, ids: &IdFunctions) -> Self {
        Self { file, hasher: hasher(ids), is_empty: true }
    }

    /// Appends a leaf. `kept` is its place in the present file, if it is unchanged.
    pub(crate) fn leaf(&mut self, leaf: &IndexedLeaf, kept: Option<&Span>) {
        let entry = leaf.encode();
        hash_entry(&mut self.hasher, &entry);
        self.is_empty = false;
        match kept {
            Some(span) => self.file.keep(span),
            None => self.file.put_encoded(&entry),
        }
    }

    pub(crate) fn node(&mut self, level: u8, first_key: &[u8], node: &NodeEntry) {
        self.file.node(level, first_key, node);
    }

    /// Ends the file. That of an empty class has no tag.
    pub(crate) fn finish(mut self) -> Result<Option<IndexTag>, IndexError> {
        let tag = (!self.is_empty).then_some(self.hasher.finish());
        if let Some(tag) = &tag {
            self.file.put_encoded(tag);
        }
        self.file.finish().map(|()| tag)
    }
}
