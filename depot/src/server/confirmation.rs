//! *Confirms* manifests: tells the coordinator that this depot has stored them. The coordinator counts a depot as
//! holding a copy of a snapshot only once the depot has confirmed the snapshot's manifest.
//!
//! A manifest is confirmed as soon as it is stored. If the confirmation gets lost, the coordinator requests it again.

use strongroom_core::id::SourceId;
use strongroom_core::receipt::{CONFIRMS_MANIFESTS, manifest_entry};
use strongroom_core::upload::PACKS_NAMED_MAX;

use super::{Refusal, ServerContext};
use crate::depot::Depot;

impl ServerContext {
    /// Tells the coordinator that this depot stores these manifests. A failure is only logged, because the manifests
    /// are durable either way.
    pub(super) async fn confirm_manifests(&self, depot: &Depot, source: SourceId, epoch: u64, sequences: &[u64]) {
        if let Err(refusal) = self.register_manifests(depot, source, epoch, sequences).await {
            tracing::info!(%source, %refusal, "failed to confirm manifests; the coordinator will request them again");
        }
    }

    async fn register_manifests(
        &self,
        depot: &Depot,
        source: SourceId,
        epoch: u64,
        sequences: &[u64],
    ) -> Result<(), Refusal> {
        let mut sequences = sequences.to_vec();
        if sequences.len() > 1 {
            // Skip collected snapshots whose manifests need not be kept, because the coordinator would store their
            // confirmations for ever.
            let prunable = depot.tombstones(source)?.prunable();
            sequences.retain(|it| !prunable.contains(*it));
        }
        for sequences in sequences.chunks(PACKS_NAMED_MAX) {
            let mut entries: Vec<_> = sequences.iter().map(|sequence| manifest_entry(source, *sequence)).collect();
            entries.sort_unstable();
            self.group.register_manifests(self.sign_receipt(depot, (source, epoch), entries)?).await?;
        }
        Ok(())
    }
}

/// Returns the sequence numbers of the `stored` manifests that this depot should confirm. `unconfirmed` lists the
/// numbers for which the coordinator requests a confirmation.
///
/// `unconfirmed` may contain the marker `CONFIRMS_MANIFESTS`. Once this depot confirms the marker, the coordinator
/// counts its copy of a snapshot only if the manifest is confirmed. In that case the result is all of `stored`, and
/// then the marker. If the marker came first, the existing copies would go uncounted until they were confirmed.
pub(super) fn requested(stored: &[u64], unconfirmed: &[u64]) -> Vec<u64> {
    if unconfirmed.contains(&CONFIRMS_MANIFESTS) {
        return stored.iter().copied().chain([CONFIRMS_MANIFESTS]).collect();
    }
    unconfirmed.iter().copied().filter(|sequence| stored.binary_search(sequence).is_ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::requested;

    #[test]
    fn only_stored_manifests_are_confirmed() {
        assert_eq!(requested(&[1, 2, 4], &[2, 3, 4, 5]), [2, 4]);
        assert_eq!(requested(&[1, 2, 4], &[0, 4]), [1, 2, 4, 0]);
        assert_eq!(requested(&[1, 2], &[]), [0_u64; 0]);
    }
}
