//! The JSON document at the start of a bundle that lists its sources and locates their files.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_core::id::{PackId, SnapshotId, SnapshotRoot, SourceId};
use strongroom_retention::Sequences;

use super::volume::BundleId;

/// The largest index, and the largest file other than a pack.
pub(super) const DOCUMENT_BYTES_MAX: u64 = 256 << 20;

#[derive(Serialize, Deserialize)]
pub(super) struct Index {
    /// Where the bundle was declared to be kept.
    pub(super) jurisdiction: String,
    pub(super) sources: Vec<SourceEntry>,
}

/// The repository of one source.
#[derive(Serialize, Deserialize)]
pub(super) struct SourceEntry {
    pub(super) id: SourceId,
    pub(super) name: String,
    /// The countries in which copies were allowed.
    pub(super) countries: Vec<String>,
    /// The sequence numbers of the snapshots whose packs are here or in a base.
    pub(super) snapshots: Sequences,
    pub(super) newest: Newest,
    pub(super) keyring: Extent,
    /// All manifests up to the newest snapshot, by sequence number.
    pub(super) manifests: BTreeMap<u64, Extent>,
    pub(super) packs: BTreeMap<PackId, Extent>,
    /// The needed packs that earlier bundles hold.
    pub(super) base_packs: BTreeMap<PackId, BundleId>,
}

/// The newest snapshot of a source, for listings.
#[derive(Serialize, Deserialize)]
pub(super) struct Newest {
    pub(super) snapshot: SnapshotId,
    pub(super) root: SnapshotRoot,
    pub(super) started_us: i64,
}

/// A file in the stream. The offset counts from the end of the index.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(super) struct Extent {
    pub(super) offset: u64,
    pub(super) bytes: u64,
}

impl Index {
    /// The earlier bundles that hold packs of this one's snapshots.
    pub(super) fn needs(&self) -> BTreeSet<BundleId> {
        self.sources.iter().flat_map(|source| source.base_packs.values().copied()).collect()
    }

    /// Every pack that this bundle holds or needs, with the bundle that holds it.
    pub(super) fn holders(&self, own: BundleId) -> BTreeMap<PackId, BundleId> {
        let of_source = |it: &SourceEntry| {
            it.packs.keys().map(|pack| (*pack, own)).chain(it.base_packs.clone()).collect::<Vec<_>>()
        };
        self.sources.iter().flat_map(of_source).collect()
    }
}
