//! Commits spooled snapshots at the coordinator. While a snapshot stays in the spool for an unavailable depot, each new
//! upload repeats its commit.

use strongroom_core::manifest::SignedHead;

use super::{CoordinatorClient, UploadError, UploadSession, Uploader};
use crate::spool::SpoolError;

impl<O: CoordinatorClient> Uploader<O> {
    /// Commits the snapshot with the sequence number `wanted`, and returns whether it is protected.
    ///
    /// An earlier upload may already have committed the snapshot, and retention may have pruned it since. The
    /// coordinator then no longer knows it, so this function tries the later snapshots in the spool. If the coordinator
    /// knows one of those, `wanted` must have been committed too: each manifest head contains the hash of the previous
    /// head.
    pub(super) async fn commit(&mut self, round: &mut UploadSession, wanted: u64) -> Result<bool, UploadError> {
        let (manifests, mut sequence) = (self.spool.manifests(), wanted);
        while round.known_committed < wanted {
            let started = manifests.iter().find(|it| it.sequence == sequence).map(|manifest| manifest.started);
            let age_us = started.map_or(0, |started| self.clock.wall().0.saturating_sub(started.0));
            let cut_age_ms = u64::try_from(age_us / 1_000).unwrap_or_default();
            let bytes = self.spool.read_manifest(sequence).map_err(SpoolError::from)?;
            let head = SignedHead::of_manifest(&bytes).unwrap_or_default();
            if let Some(report) = self.spool.read_comparison(sequence).map_err(SpoolError::from)? {
                self.coordinator.report_comparison(&report).await?;
            }
            match self.coordinator.commit(round.upload, head, cut_age_ms).await {
                Err(error) if error.is_refusal("exists") => round.known_committed = sequence,
                Err(error) if error.is_refusal("chain-pruned") && sequence < round.newest => sequence += 1,
                committed => return Ok(committed?),
            }
        }
        Ok(false)
    }
}
