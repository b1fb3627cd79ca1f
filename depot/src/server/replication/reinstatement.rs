//! Reinstates the snapshots that this depot has collected, and that a recovered coordinator retains.
//!
//! A catalog that was recovered from an older state lacks the latest deletions. Where some depot had yet to carry one
//! out, the snapshot still exists and needs its copies. A tombstone is removed only once its snapshot is complete here,
//! so one that no depot has stays collected.

use strongroom_core::manifest::VerifiedManifest;
use strongroom_platform::threads;
use strongroom_retention::Sequences;

use super::{Arrivals, Depot, Refusal, Replicated, Replicator, verify_manifest};

impl Replicator {
    /// Completes those of the `retained` snapshots whose files are here or in a peer, and removes their tombstones.
    pub(super) fn reinstate(
        &mut self,
        depot: &Depot,
        arrivals: &mut Arrivals,
        retained: &Sequences,
    ) -> Result<Replicated, Refusal> {
        let mut copied = Replicated::default();
        // A catalog that has yet to pass the tombstones needs their ranges whole, to skip them.
        if self.collected.last().is_none_or(|last| last >= self.assignment.newest) {
            return Ok(copied);
        }
        for sequence in retained.within(&self.collected).numbers() {
            let found = match self.stored_manifest(depot, sequence) {
                None => self.find_manifest(sequence)?,
                stored => stored,
            };
            let has_base = |it: &VerifiedManifest| it.head().restarts_packs || !self.collected.contains(sequence - 1);
            let Some((manifest, bytes)) = found.filter(|(manifest, _)| has_base(manifest)) else { continue };
            let Some(bytes) = self.store_snapshot(depot, arrivals, manifest.head(), &bytes)? else { continue };
            depot.remove_tombstone(self.assignment.source, sequence)?;
            self.collected = self.collected.without(&Sequences::range(sequence, sequence));
            copied = Replicated { snapshots: copied.snapshots + 1, bytes: copied.bytes + bytes };
        }
        Ok(copied)
    }

    /// This depot's manifest of a snapshot, if it is the committed one.
    fn stored_manifest(&self, depot: &Depot, sequence: u64) -> Option<(VerifiedManifest, Vec<u8>)> {
        let source = self.assignment.source;
        let bytes = depot.backend().read_manifest(source, sequence).ok()?;
        let manifest = verify_manifest(&self.assignment.welcome.signers(), (source, sequence), &bytes).ok()?;
        let asked = self.site.group.is_committed(source, sequence, manifest.hash());
        threads::wait_for(&self.runtime, asked).ok()?.then_some((manifest, bytes))
    }
}
