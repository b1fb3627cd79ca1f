//! Keeps a surplus or forbidden copy until every replica has copied its unabsorbed segments.
//!
//! The coordinator releases a copy based only on the receipts of snapshots, and a depot that the residency policy
//! forbids is not allowed to read from its peers. Each replica therefore acknowledges the listing that it has copied.
//! It does so on every pass, so nothing needs to survive a restart.

use std::collections::BTreeMap;
use std::sync::Mutex;

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_repository::segments::list_after_bases;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Role};

use crate::backend::BackendError;
use crate::gc::Collector;
use crate::server::collection::locked;

/// The sequence number that marks an acknowledgement. No snapshot has it.
pub(in crate::server) const ACKNOWLEDGEMENT: u64 = u64::MAX;

/// Returns the segment name that acknowledges a listing. To send it, a replica requests a listing that starts at this
/// name, and gets an empty reply.
pub(super) fn acknowledgement(profile: CipherSuite, listed: &[StoredSegment]) -> SegmentName {
    let names: String = listed.iter().map(|it| it.name.file_name()).collect();
    let hash = labelled_hash(profile, "segment listing", names.as_bytes());
    let base = SnapshotId(hash.first_chunk().copied().unwrap_or_default());
    SegmentName { base_sequence: ACKNOWLEDGEMENT, base, number: 0 }
}

/// The latest order's information about a source, and each peer's latest acknowledgement.
#[derive(Clone, Default)]
struct Handover {
    newest: u64,
    unabsorbed: Sequences,
    replicas: Vec<DepotId>,
    acknowledged: BTreeMap<DepotId, SegmentName>,
}

/// The handover of each source.
#[derive(Default)]
pub(in crate::server) struct Handovers(Mutex<BTreeMap<SourceId, Handover>>);

impl Handovers {
    pub(in crate::server) fn update(&self, source: SourceId, order: &ExtendedOrder) {
        let mut all = locked(&self.0);
        let handover = all.entry(source).or_default();
        handover.newest = order.newest;
        handover.unabsorbed = order.unabsorbed();
        handover.replicas.clone_from(&order.replicas);
        // A peer may have deleted its own copy since.
        handover.acknowledged.retain(|peer, _| order.role != Role::Replica && order.replicas.contains(peer));
    }

    pub(in crate::server) fn acknowledge(&self, source: SourceId, peer: DepotId, name: SegmentName) {
        locked(&self.0).entry(source).or_default().acknowledged.insert(peer, name);
    }

    /// Whether the replicas have every unabsorbed segment of this copy. `newest` is the source's newest snapshot.
    pub(in crate::server) fn is_complete(
        &self,
        copy: Collector<'_>,
        profile: CipherSuite,
        newest: u64,
    ) -> Result<bool, BackendError> {
        let (source, backend) = (copy.source, copy.depot.backend());
        let handover = locked(&self.0).get(&source).cloned().unwrap_or_default();
        // Segments of snapshots newer than the latest order count as unabsorbed.
        let bases = handover.unabsorbed.union(&Sequences::range(handover.newest.saturating_add(1), newest));
        let listed = list_after_bases(backend.as_ref(), source, &bases)?;
        let (expected, replicas) = (acknowledgement(profile, &listed), &handover.replicas);
        let has_copied = |peer: &DepotId| handover.acknowledged.get(peer) == Some(&expected);
        let is_complete = listed.is_empty() || (!replicas.is_empty() && replicas.iter().all(has_copied));
        if !is_complete {
            tracing::info!(%source, "the removal of a copy waits until the replicas have copied its journal segments");
        }
        Ok(is_complete)
    }
}
