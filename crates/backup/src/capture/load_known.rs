//! Loads the table of known records from the index, after verifying the index against the committed root.
//!
//! The index is untrusted, so it is read twice: to recompute the class root, and to fill the table. If the root differs
//! from the committed one, no record counts as known and the class is stored in full.

use std::sync::atomic::Ordering;

use strongroom_core::record::Key;
use strongroom_core::tree::leaf::leaf_id;
use strongroom_core::tree::node::Child;
use strongroom_core::tree::params::{PartId, class_root};
use strongroom_core::tree::scaffold::Scaffold;

use super::known::Known;
use super::shared::Shared;

/// Loads the table of known records, if the index reproduces the committed root of the class.
pub(super) fn recall(shared: &Shared<'_>, class: usize) -> Option<Known> {
    let state = shared.states.get(class)?;
    if state.whole.load(Ordering::Relaxed) {
        return None;
    }
    let known = recall_committed(shared, class);
    if known.is_none() {
        state.whole.store(true, Ordering::Relaxed);
    }
    known
}

fn recall_committed(shared: &Shared<'_>, class: usize) -> Option<Known> {
    let base = shared.job.bases.get(class)?;
    let (index, params, (root, schema)) = (shared.job.index?, base.params?, base.committed?);
    let ids = shared.job.ids;
    let mut records = 0_u64;
    let mut scaffold = Scaffold::new(ids, params);
    let mut nothing = |_: PartId, _| Ok::<_, std::convert::Infallible>(());
    for entry in index.class(base.class).leaves().ok()? {
        let (_, entry) = entry.ok()?;
        let id = PartId::from(leaf_id(ids, entry.keys.iter().zip(entry.digests.iter().copied())));
        if entry.lineage.id() != Some(id) {
            return None;
        }
        let first_key = Key::from_bytes(entry.keys.get(0));
        let count = entry.digests.len() as u64;
        records += count;
        let Ok(()) = scaffold.push_leaf(Child { first_key, id, records: count }, &mut nothing);
    }
    let Ok(top) = scaffold.finish(&mut nothing);
    if class_root(ids, params, &schema, top) != root {
        return None;
    }
    let memory = shared.known_memory.share(Known::bytes_wanted(records), &|| shared.is_stopped());
    let mut known = Known::new(records, memory);
    for entry in index.class(base.class).leaves().ok()? {
        for digest in entry.ok()?.1.digests {
            known.push(digest);
        }
    }
    Some(known)
}
