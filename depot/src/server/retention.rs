//! Extends the Object Lock retention of the packs that a manifest needs, before that manifest is stored.

use std::collections::BTreeSet;

use strongroom_core::id::PackId;
use strongroom_core::manifest::{ManifestHead, UnverifiedManifest};

use crate::depot::{Depot, DepotError};

/// Extends the retention of every pack that a snapshot needs. Does nothing without Object Lock.
pub(super) fn extend_for_snapshot(depot: &Depot, head: &ManifestHead) -> Result<(), DepotError> {
    if depot.backend().locks_packs() {
        depot.backend().extend_retention(&needed_packs(depot, head)?)?;
    }
    Ok(())
}

/// Returns all the packs that the snapshot `head` needs. Follows the stored manifests backwards to the nearest manifest
/// with a complete pack list.
fn needed_packs(depot: &Depot, head: &ManifestHead) -> Result<Vec<PackId>, DepotError> {
    let (mut needed, mut dropped_later) = (BTreeSet::new(), BTreeSet::new());
    let mut visit = |head: &ManifestHead| {
        needed.extend(head.packs_added.iter().map(|added| added.pack).filter(|pack| !dropped_later.contains(pack)));
        dropped_later.extend(head.packs_dropped.iter().copied());
        head.restarts_packs
    };
    let (mut is_complete, mut earlier) = (visit(head), depot.read_manifests(head.source, (1..head.sequence).rev()));
    while !is_complete && let Some((_, read)) = earlier.next() {
        is_complete = visit(UnverifiedManifest::parse(&read?)?.claimed_head());
    }
    Ok(needed.into_iter().collect())
}
