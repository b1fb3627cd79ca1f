//! Prevents the loss of journal segments when this depot removes its copy of a source.
//!
//! A copy is removed when it is no longer needed, or the residency policy forbids it. But it may hold segments that
//! no snapshot has absorbed yet. This module delays the removal until every *replica* (a depot that is assigned the
//! source) has copied those segments.
//!
//! The coordinator can't check this, because it approves a removal based only on receipts, and segments have none. Nor
//! can this depot inspect the replicas, because a depot with a forbidden copy may not read from its peers. Each replica
//! therefore tells this depot which segments it has copied. It repeats this acknowledgement on every replication pass,
//! so nothing here needs to survive a restart.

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

/// The base sequence number of the special segment name with which a peer depot acknowledges that it has copied the
/// listed segments. No snapshot has this number.
pub(in crate::server) const ACKNOWLEDGEMENT: u64 = u64::MAX;

/// Returns the special segment name with which a depot acknowledges that it has copied the `listed` segments from a
/// peer. The depot sends the acknowledgement as a request to list segments from this name on, and gets an empty reply.
pub(super) fn acknowledgement(profile: CipherSuite, listed: &[StoredSegment]) -> SegmentName {
    let names: String = listed.iter().map(|it| it.name.file_name()).collect();
    let hash = labelled_hash(profile, "segment listing", names.as_bytes());
    let base = SnapshotId(hash.first_chunk().copied().unwrap_or_default());
    SegmentName { base_sequence: ACKNOWLEDGEMENT, base, number: 0 }
}

/// Tracks whether a source's assigned depots have copied this depot's journal segments. Holds fields of the latest
/// deletion order, and each peer's latest acknowledgement.
#[derive(Clone, Default)]
struct Handover {
    newest: u64,
    unabsorbed: Sequences,
    replicas: Vec<DepotId>,
    acknowledged: BTreeMap<DepotId, SegmentName>,
}

/// For each source, the progress of handing this depot's journal segments over to the assigned depots.
#[derive(Default)]
pub(in crate::server) struct Handovers(Mutex<BTreeMap<SourceId, Handover>>);

impl Handovers {
    pub(in crate::server) fn update(&self, source: SourceId, order: &ExtendedOrder) {
        let mut all = locked(&self.0);
        let handover = all.entry(source).or_default();
        handover.newest = order.newest;
        handover.unabsorbed = order.unabsorbed();
        handover.replicas.clone_from(&order.replicas);
        // Discard acknowledgements that no longer apply, because a peer may have deleted its own copy after it
        // acknowledged.
        handover.acknowledged.retain(|peer, _| order.role != Role::Replica && order.replicas.contains(peer));
    }

    /// Whether a peer is assigned the source. Only other peers wait for acknowledgements.
    pub(super) fn is_replica(&self, source: SourceId, peer: DepotId) -> bool {
        locked(&self.0).get(&source).is_some_and(|it| it.replicas.contains(&peer))
    }

    pub(in crate::server) fn acknowledge(&self, source: SourceId, peer: DepotId, name: SegmentName) {
        locked(&self.0).entry(source).or_default().acknowledged.insert(peer, name);
    }

    /// Whether the source's assigned depots have copied all of this depot's journal segments that no snapshot has
    /// absorbed. `newest` is the sequence number of the source's newest snapshot.
    pub(in crate::server) fn is_complete(
        &self,
        copy: Collector<'_>,
        profile: CipherSuite,
        newest: u64,
    ) -> Result<bool, BackendError> {
        let (source, backend) = (copy.source, copy.depot.backend());
        let handover = locked(&self.0).get(&source).cloned().unwrap_or_default();
        // The latest deletion order says nothing about snapshots newer than itself, so treat the segments that follow
        // those snapshots as not yet absorbed.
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
