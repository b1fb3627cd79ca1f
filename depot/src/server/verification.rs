//! Checks, after a depot has been down, that it still has the snapshots that it reported to the coordinator as stored.
//!
//! The check must be quick, because the coordinator does not count the depot's copies until the check has finished. It
//! therefore verifies only each manifest's signature, and each pack's length and root hash. Reading all bytes is left
//! to the scrub.

use std::sync::Arc;

use strongroom_core::error::Code;

use super::arrivals::{check_manifest, is_prunable};
use super::{Assignment, Refusal, Server, Stores, beside};
use crate::depot::Depot;

impl Server {
    /// Checks a source's stored files. `confirmed` lists the sequence numbers of the manifests that must be present.
    pub async fn verify_stored(&self, assignment: Assignment, confirmed: Vec<u64>) -> Result<(), Refusal> {
        let stores = Arc::clone(&self.site.stores);
        beside(move || verify(stores.as_ref(), &assignment, &confirmed)).await?
    }

    /// Checks only that the confirmed manifests exist, which is cheap enough for every start.
    pub async fn find_confirmed(&self, assignment: Assignment, confirmed: Vec<u64>) -> Result<(), Refusal> {
        let stores = Arc::clone(&self.site.stores);
        beside(move || list(stores.as_ref(), &assignment, &confirmed).map(drop)).await?
    }
}

/// Returns the source's repository and the sequence numbers of its manifests. Fails if a manifest in `confirmed` is
/// missing, unless retention has pruned it.
fn list(stores: &dyn Stores, assignment: &Assignment, confirmed: &[u64]) -> Result<Option<(Depot, Vec<u64>)>, Refusal> {
    let Assignment { source, ref welcome, .. } = *assignment;
    let depot = stores.find(source, welcome.domain, welcome.signer.profile())?;
    let sequences = depot.as_ref().map(|depot| depot.sequences(source)).transpose()?.unwrap_or_default();
    // Read the tombstones after listing the manifests. A tombstone is written before its manifest is deleted, so a
    // concurrent deletion is then never mistaken for a loss.
    let prunable = depot.as_ref().map(|depot| depot.tombstones(source)).transpose()?.unwrap_or_default().prunable();
    if let Some(missing) = confirmed.iter().find(|it| sequences.binary_search(it).is_err() && !prunable.contains(**it))
    {
        return Err(Refusal::new(Code::SnapshotLost, format!("manifest {missing} is missing")));
    }
    Ok(depot.map(|depot| (depot, sequences)))
}

fn verify(stores: &dyn Stores, assignment: &Assignment, confirmed: &[u64]) -> Result<(), Refusal> {
    let Some((depot, sequences)) = list(stores, assignment, confirmed)? else { return Ok(()) };
    let (source, signers) = (assignment.source, assignment.welcome.signers());
    for (sequence, read) in depot.read_manifests(source, sequences) {
        match read.map_err(Refusal::from).and_then(|bytes| check_manifest(&depot, &signers, (source, sequence), &bytes))
        {
            // Garbage collection runs concurrently, and may have pruned the snapshot.
            Err(refusal) if !is_prunable(&depot, source, sequence)? => return Err(refusal),
            _ => {}
        }
    }
    Ok(())
}
