//! Checks that a depot still has the data that it confirmed, after downtime.
//!
//! Every manifest's signature is verified, and every pack's length and root. Reading all bytes is left to the scrub,
//! because the depot's copies don't count until this check has finished.

use std::sync::Arc;

use strongroom_core::error::Code;

use super::arrivals::{check_manifest, is_prunable};
use super::{Assignment, Refusal, Server, Stores, beside};
use crate::depot::Depot;

impl Server {
    /// Checks a source's files. `confirmed` lists manifests that must be among them.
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

/// The source's repository and its manifests, which must include the confirmed ones.
fn list(stores: &dyn Stores, assignment: &Assignment, confirmed: &[u64]) -> Result<Option<(Depot, Vec<u64>)>, Refusal> {
    let Assignment { source, ref welcome, .. } = *assignment;
    let depot = stores.find(source, welcome.domain, welcome.signer.profile())?;
    let sequences = depot.as_ref().map(|depot| depot.sequences(source)).transpose()?.unwrap_or_default();
    // Tombstones are written before a deletion, so they are read after the listing.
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
