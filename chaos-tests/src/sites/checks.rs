//! The invariants of packs and snapshots, checked during a run and at its end.

use std::sync::Arc;

use strongroom_coordinator::state::query;
use strongroom_core::id::{HeadHash, PackId};
use strongroom_depot::verify::{scrub, scrub_pack, verify};

use super::depot::DepotHost;
use super::{Site, simulator_error};
use crate::installation::SOURCE;
use crate::invariants::InvariantViolation;

/// An upper bound on the number of packs in a run.
const PACKS_MAX: usize = 10_000;

impl Site {
    /// Checks that a depot's disk holds an intact copy of every pack that the depot has signed for, even after a crash.
    pub(super) fn require_signed_packs_intact(&self, depot: &DepotHost) -> Result<(), InvariantViolation> {
        if !depot.has_first_disk() {
            return Ok(());
        }
        let signed: Vec<PackId> = self
            .coordinator
            .look(|rows| {
                let packs = query::live_packs(rows, SOURCE, None, PACKS_MAX)?.rows.into_iter().map(|(pack, _)| pack);
                let has_signed = |pack: &PackId| Ok(query::copies(rows, *pack)?.iter().any(|(by, _)| *by == depot.id));
                packs.filter_map(|pack| has_signed(&pack).map(|signed| signed.then_some(pack)).transpose()).collect()
            })
            .unwrap_or_default();
        let backend = depot.depot();
        for pack in signed {
            match scrub_pack(backend.backend().as_ref(), pack, None) {
                Ok(None) => {}
                Ok(Some(finding)) => return Err(lost(depot, &finding.to_string())),
                Err(error) => return Err(lost(depot, &error.to_string())),
            }
        }
        Ok(())
    }

    /// Checks that the last snapshot to leave the spool is on every assigned depot that still has its original disk.
    /// Skipped in runs with disk faults: a depot with read errors may report that it lacks the preceding snapshot, and
    /// then catches up by replication.
    pub(super) fn require_delivered(&self) -> Result<(), InvariantViolation> {
        if self.plan.has_disk_faults {
            return Ok(());
        }
        let Some(place @ 1..) = self.agent.delivered() else { return Ok(()) };
        let chosen = self.coordinator.chosen();
        let lacks = |depot: &&Arc<DepotHost>| depot.depot().read_manifest(SOURCE, place).is_err();
        let holders = self.depots.iter().filter(|depot| chosen.contains(&depot.id) && depot.has_first_disk());
        match holders.clone().find(lacks) {
            Some(depot) => {
                let what = format!("the agent has discarded snapshot {place}, which depot {} lacks", depot.id);
                Err(InvariantViolation::new("delivered snapshots are stored", what))
            }
            None => Ok(()),
        }
    }

    /// Checks that an assigned depot has every committed snapshot. The error describes what is missing.
    pub(super) fn has_all(&self, depot: &DepotHost) -> Result<(), String> {
        if !self.coordinator.chosen().contains(&depot.id) {
            return Ok(());
        }
        let here = depot.depot().sequences(SOURCE).map_err(|error| error.to_string())?;
        let newest = self.coordinator.newest();
        if here.iter().copied().eq(1..=newest) {
            return Ok(());
        }
        Err(format!("depot {} has {} of {newest} manifests", depot.id, here.len()))
    }

    /// Checks that every snapshot is committed, protected and on its depots. The error describes what is missing.
    pub(super) fn check_recovered(&self) -> Result<(), String> {
        let (taken, newest) = (self.agent.taken().len() as u64, self.coordinator.newest());
        if !self.agent.is_up() || newest < taken || self.agent.delivered() != Some(newest) {
            return Err(format!("{newest} of {taken} snapshots are committed, {:?} delivered", self.agent.delivered()));
        }
        if let Some(open) =
            (1..=newest).find(|place| !self.coordinator.snapshot_at(*place).is_some_and(|(_, safe)| safe))
        {
            return Err(format!("snapshot {open} is not protected"));
        }
        self.depots.iter().try_for_each(|depot| self.has_all(depot))
    }

    /// The final check: the committed snapshots are those that the agent took, and the depots' copies pass
    /// verification.
    pub(super) fn check_final(&self) -> Result<(), InvariantViolation> {
        for (place, head) in (1..).zip(self.agent.taken()) {
            let known = self.coordinator.snapshot_at(place).map(|(head, _)| head);
            if head != HeadHash([0; 32]) && known != Some(head) {
                return Err(InvariantViolation::new(
                    "what was taken is known",
                    format!("another snapshot than {place} is known"),
                ));
            }
        }
        let signer = self.domain.signing.verifying_key();
        for depot in self.depots.iter().filter(|depot| self.coordinator.chosen().contains(&depot.id)) {
            let report = verify(&depot.depot(), &|_| vec![signer.clone()], Some(self.domain.as_ref()));
            let report = report.map_err(|error| simulator_error(&error))?;
            let read = scrub(&depot.depot(), &[], &mut |_, _| ()).map_err(|error| simulator_error(&error))?;
            if !report.is_ok() || !read.findings.is_empty() {
                let found = (report.findings, read.findings);
                return Err(InvariantViolation::new("depots are sound", format!("depot {}: {found:?}", depot.id)));
            }
        }
        Ok(())
    }
}

fn lost(depot: &DepotHost, what: &str) -> InvariantViolation {
    InvariantViolation::new("what is signed for is kept", format!("depot {}: {what}", depot.id))
}
