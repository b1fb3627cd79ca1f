//! Corrupts or deletes a stored file, then checks that the cluster's status stays accurate and protection is restored.

use std::time::Duration;

use strongroom_coordinator::state::catalog::damage::RequestCheck;
use strongroom_coordinator::state::placement::damage::{Impact, impact};
use strongroom_core::manifest::PackRef;
use strongroom_depot::Depot;
use strongroom_depot::backend::StoredFile;
use strongroom_depot::verify::scrub_pack;
use strongroom_platform::clock::pause;
use strongroom_platform::disk::Unsynced;

use super::network::Region;
use super::{HEALING, Installation};
use crate::installation::SOURCE;
use crate::invariants::InvariantViolation;
use crate::sites::simulator_error;

/// The name of the event that the checker counts when a depot reports new damage.
pub(super) const REPORTED: &str = "reported damage";
/// The time within which every depot checks its files, either routinely or on request.
const CHECK_TIME: Duration = Duration::from_secs(75);

/// Returns the snapshots that are complete and intact in a depot.
fn restorable(depot: &Depot) -> Vec<u64> {
    let mut found: Vec<u64> = Vec::new();
    for sequence in depot.sequences(SOURCE).unwrap_or_default() {
        let Ok(manifest) = depot.read_manifest(SOURCE, sequence) else { continue };
        let head = manifest.claimed_head();
        let is_intact = |it: &PackRef| matches!(scrub_pack(depot.backend().as_ref(), it.pack, Some(it.root)), Ok(None));
        if (head.restarts_packs || found.last() == Some(&(sequence - 1))) && head.packs_added.iter().all(is_intact) {
            found.push(sequence);
        }
    }
    found
}

impl Installation {
    /// Damages one protected snapshot, in one of its depots or in all of them.
    pub(super) async fn damage_copies(&mut self) -> Result<(), InvariantViolation> {
        let protected: Vec<u64> =
            self.catalogue()?.into_iter().filter(|(_, it)| it.1).map(|(sequence, _)| sequence).collect();
        let Some(sequence) = self.rng.one_of(&protected).copied() else { return Ok(()) };
        let mut regions: Vec<Region> = self.holders(sequence).collect();
        if self.rng.in_a_thousand(500) {
            regions = self.rng.one_of(&regions).copied().into_iter().collect();
        }
        let (reports, kind) = (self.checker.events().get(REPORTED).copied(), self.rng.below(3));
        let mut is_corrupt = false;
        for region in regions {
            is_corrupt |= self.damage_file(region, sequence, kind)?;
        }
        // A file listing does not reveal corruption, so request a check that reads the data.
        while is_corrupt && self.submit(Region::Berlin, RequestCheck { source: SOURCE, depot: None }.into()).is_none() {
            pause(Duration::from_secs(1)).await;
        }
        pause(CHECK_TIME).await;
        self.require_true_claims(&protected)?;
        // Only corruption must be reported. A deleted manifest may go unreported, because replication may restore it
        // before any check finds it missing.
        if is_corrupt && self.checker.events().get(REPORTED).copied() == reports {
            return Err(InvariantViolation::new("damage is announced", format!("snapshot {sequence}")));
        }
        let restarted = self.region();
        self.stop(restarted, Unsynced::BySeed);
        self.start(restarted)?;
        self.wait_for_repair(&protected).await
    }

    /// Corrupts or deletes one file of a snapshot. Returns true if the file was corrupted rather than deleted.
    fn damage_file(&self, region: Region, sequence: u64, kind: u64) -> Result<bool, InvariantViolation> {
        let Some((_, host)) = self.depots().find(|(its, _)| *its == region) else { return Ok(false) };
        self.checker.note_damaged(host.id);
        let manifest = host.depot().read_manifest(SOURCE, sequence).map_err(|error| simulator_error(&error))?;
        let file = match (kind, manifest.claimed_head().packs_added.first()) {
            (0, Some(PackRef { pack, bytes, .. })) => {
                self.checker.count("corrupt pack");
                let path = format!("packs/{:02x}/{pack}.pack", pack.0[0]);
                return host.disk().flip_bit(&path, bytes * 4).map(|()| true).map_err(|error| simulator_error(&error));
            }
            (1, Some(added)) => StoredFile::Pack(added.pack),
            _ => StoredFile::Manifest(SOURCE, sequence),
        };
        self.checker.count("deleted file");
        host.depot().backend().delete(file).map(|_| false).map_err(|error| simulator_error(&error))
    }

    fn impact(&self) -> Impact {
        self.cluster
            .inspect(|member| impact(member.machine().rows(), SOURCE).ok())
            .flatten()
            .flatten()
            .unwrap_or_default()
    }

    /// Checks that every snapshot listed as protected has its required copies on disk, and that a snapshot with no
    /// intact copy is listed as damaged.
    fn require_true_claims(&self, once_protected: &[u64]) -> Result<(), InvariantViolation> {
        self.log.check_violation()?;
        let stored: Vec<u64> = self.depots().flat_map(|(_, host)| restorable(&host.depot())).collect();
        let damaged = self.impact().unrestorable;
        for (sequence, (_, is_protected)) in self.catalogue()? {
            let copies = stored.iter().filter(|it| **it == sequence).count();
            if is_protected && copies < self.plan.copies.into() {
                return Err(InvariantViolation::new(
                    "protected snapshots restore",
                    format!("snapshot {sequence} has {copies} intact copies"),
                ));
            }
            if copies == 0 && once_protected.contains(&sequence) && !damaged.contains(&sequence) {
                return Err(InvariantViolation::new("damaged snapshots are listed", format!("snapshot {sequence}")));
            }
        }
        Ok(())
    }

    /// Waits until a new snapshot is protected and every snapshot with an intact copy is fully replicated again.
    async fn wait_for_repair(&mut self, once_protected: &[u64]) -> Result<(), InvariantViolation> {
        let (began, newest) = (self.log.elapsed(), self.checker.newest());
        while self.impact().degraded > 0 || !self.catalogue()?.range(newest + 1..).any(|(_, it)| it.1) {
            if self.log.elapsed() > began + HEALING {
                return Err(InvariantViolation::new("protection returns after damage", format!("{:?}", self.impact())));
            }
            self.continue_move();
            pause(Duration::from_secs(20)).await;
        }
        self.checker.count(if self.impact().unrestorable.is_empty() { "repaired damage" } else { "lasting damage" });
        self.require_true_claims(once_protected)
    }
}
