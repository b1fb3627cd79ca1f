//! Injects faults, chosen from the seed, into the agent and the depots.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Fault, Unsynced};

use super::Site;
use super::depot::DepotHost;
use super::plan::{PersistentFault, Plan};
use crate::invariants::InvariantViolation;
use crate::random::SeededRng;

/// An injected disk fault occurs within this many disk operations.
const FAILS_WITHIN: u64 = 600;
/// The total capacity of a disk during a full-disk fault.
const FULL_BYTES: u64 = 300_000;

/// The fault injector.
pub(super) struct Nemesis {
    rng: SeededRng,
    plan: Plan,
    injected: BTreeMap<&'static str, u64>,
}

impl Nemesis {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { rng: SeededRng::new(plan.seed, "nemesis"), plan: plan.clone(), injected: BTreeMap::new() }
    }

    pub(super) fn injected(self) -> BTreeMap<&'static str, u64> {
        self.injected
    }

    /// Returns the delay until the next fault.
    pub(super) fn gap(&mut self) -> Duration {
        let most = u64::try_from(self.plan.fault_gap.as_millis()).unwrap_or(u64::MAX);
        if most == 0 { Duration::from_secs(10) } else { Duration::from_millis(self.rng.between(most / 10, most)) }
    }

    fn count(&mut self, site: &Site, kind: &'static str, number: usize) {
        *self.injected.entry(kind).or_default() += 1;
        site.log.note(kind, &number.to_le_bytes());
    }

    /// Returns the duration of a fault: usually seconds, sometimes minutes.
    fn span(&mut self) -> Duration {
        let most = if self.rng.in_a_thousand(200) { 900_000 } else { 20_000 };
        Duration::from_millis(self.rng.between(1, most))
    }

    /// Chooses between a process kill and a power cut. Returns what happens to unsynced disk writes, and the fault's
    /// name.
    fn crash_kind(&mut self) -> (Unsynced, &'static str) {
        if self.rng.in_a_thousand(500) { (Unsynced::Kept, "kill") } else { (Unsynced::BySeed, "power cut") }
    }

    fn disk_fault(&mut self) -> Option<(usize, Fault)> {
        if !self.plan.has_disk_faults || self.rng.in_a_thousand(600) {
            return None;
        }
        let faults = [Fault::Eio, Fault::NoSpace, Fault::TornWrite, Fault::SyncFails, Fault::Kill];
        Some((usize::try_from(self.rng.below(FAILS_WITHIN)).ok()?, *self.rng.one_of(&faults)?))
    }

    /// Starts the fault that lasts until the healing phase, if the simulation plan has such a fault.
    pub(super) fn begin(&self, site: &Site) {
        match self.plan.ordeal.zip(site.depots.first()) {
            Some((PersistentFault::SlowDepot, depot)) => site.links.slow_down(depot.id, 1_000),
            Some((PersistentFault::FalseReceipts, depot)) => site.coordinator.use_wrong_key_for(depot.id),
            Some((PersistentFault::NoNetwork, _)) => {
                site.coordinator.set_silent(true);
                site.depots.iter().for_each(|depot| site.links.set_silent(depot.id, true));
            }
            None => {}
        }
    }

    /// Injects one fault and waits until it ends.
    pub(super) async fn inject(&mut self, site: &Site) -> Result<(), InvariantViolation> {
        if self.plan.fault_gap.is_zero() {
            return Ok(());
        }
        let number = usize::try_from(self.rng.below(site.depots.len() as u64)).unwrap_or_default();
        let Some(depot) = site.depots.get(number) else { return Ok(()) };
        match self.rng.below(8) {
            0 | 1 => self.crash_agent(site).await,
            2 | 3 => self.crash_depot(site, depot, number).await?,
            4 => {
                self.count(site, "cut", number);
                site.links.cut(depot.id);
            }
            5 => {
                self.count(site, "silent way", number);
                site.links.set_silent(depot.id, true);
                pause(self.span()).await;
                site.links.set_silent(depot.id, false);
            }
            6 if self.plan.has_silence => {
                self.count(site, "silent group", 0);
                site.coordinator.set_silent(true);
                pause(self.span()).await;
                site.coordinator.set_silent(false);
            }
            7 if self.plan.has_losses => self.lose_disk(site, depot, number).await?,
            _ if self.plan.has_disk_faults => {
                self.count(site, "full disk", number);
                let disk = if self.rng.in_a_thousand(300) { site.agent.disk() } else { depot.disk() };
                disk.set_capacity(FULL_BYTES);
                pause(self.span()).await;
                disk.set_capacity(u64::MAX);
            }
            _ => {}
        }
        Ok(())
    }

    async fn crash_agent(&mut self, site: &Site) {
        let (unsynced, how) = self.crash_kind();
        self.count(site, how, usize::MAX);
        site.agent.stop(unsynced);
        pause(self.span()).await;
        site.agent.start(self.disk_fault());
    }

    async fn crash_depot(&mut self, site: &Site, depot: &DepotHost, number: usize) -> Result<(), InvariantViolation> {
        let (unsynced, how) = self.crash_kind();
        self.count(site, how, number);
        depot.stop(unsynced);
        site.links.cut(depot.id);
        site.require_signed_packs_intact(depot)?;
        pause(self.span()).await;
        depot.start(&site.coordinator, &site.depots, self.disk_fault())
    }

    /// Replaces a depot's disk, but only if all other assigned depots have every snapshot. Otherwise, the product does
    /// not guarantee to survive the loss.
    async fn lose_disk(&mut self, site: &Site, depot: &DepotHost, number: usize) -> Result<(), InvariantViolation> {
        let others = site.depots.iter().filter(|other| other.id != depot.id);
        if !others.clone().all(|other| other.is_up() && site.has_all(other).is_ok()) {
            return Ok(());
        }
        self.count(site, "lost disk", number);
        depot.lose_disk();
        site.links.cut(depot.id);
        pause(self.span()).await;
        depot.start(&site.coordinator, &site.depots, None)
    }

    /// Ends all faults and restarts every process.
    pub(super) async fn heal(&mut self, site: &Site) -> Result<(), InvariantViolation> {
        site.log.note("healing", &[]);
        site.coordinator.heal();
        site.agent.disk().set_capacity(u64::MAX);
        site.agent.stop(Unsynced::Kept);
        for depot in &site.depots {
            depot.disk().set_capacity(u64::MAX);
            site.links.slow_down(depot.id, 1);
            site.links.set_silent(depot.id, false);
            site.links.cut(depot.id);
            depot.stop(Unsynced::Kept);
            site.require_signed_packs_intact(depot)?;
        }
        pause(Duration::from_secs(1)).await;
        for depot in &site.depots {
            depot.start(&site.coordinator, &site.depots, None)?;
        }
        site.agent.finish();
        site.agent.start(None);
        Ok(())
    }
}
