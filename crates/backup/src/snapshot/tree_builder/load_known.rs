//! Loads what the index has of a class, after verifying it against the committed root.
//!
//! If the root differs from the committed one, no record counts as known and the class is stored in full.

use strongroom_core::digest::IdFunctions;
use strongroom_core::tree::params::class_root;

use super::job::ClassBase;
use super::known::Known;
use super::previous_tree::OldTree;
use super::shared::Shared;
use crate::snapshot::cache::{Index, IndexedLeaves, IndexedTree};

/// The tree in the index, if it is the committed one.
pub(crate) fn committed_tree(index: &Index, ids: &IdFunctions, base: &ClassBase) -> Option<IndexedTree> {
    let (params, (root, schema)) = (base.params?, base.committed?);
    let tree = IndexedTree::read(index.class(base.class), ids, params)?;
    (class_root(ids, params, &schema, Some(tree.top)) == root).then_some(tree)
}

/// The old tree of a class. For a full scan, it comes with the table of known records.
pub(super) fn recall(shared: &Shared<'_>, class: usize) -> Option<OldTree> {
    if let Some(shortcut) = shared.shortcuts?.get(&class) {
        return Some(OldTree::new(shortcut.tree.clone(), None));
    }
    let (index, base) = (shared.job.index?, shared.job.bases.get(class)?);
    let tree = committed_tree(index, shared.job.ids, base)?;
    let mut known =
        Known::new(shared.known_memory.share(Known::bytes_wanted(tree.top.records), &|| shared.is_stopped()));
    let mut leaves = IndexedLeaves::open(index.class(base.class)).ok()?;
    while let Some((_, leaf)) = leaves.read().ok()? {
        for token in leaf.tokens().ok()? {
            known.push(token);
        }
    }
    Some(OldTree::new(tree, Some(known)))
}
