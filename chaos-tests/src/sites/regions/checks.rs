//! The invariants of the multi-region simulation. They are checked against the depots' disks rather than the cluster's
//! own records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use strongroom_coordinator::state::placement::is_protected;
use strongroom_coordinator::state::query;
use strongroom_coordinator::state::registry::depots::DepotState;
use strongroom_core::id::{DepotId, HeadHash};
use strongroom_core::incident::Incident;
use strongroom_core::manifest::SignedHead;
use strongroom_depot::Depot;
use strongroom_depot::verify::scrub;
use strongroom_retention::Sequences;
use strongroom_retention::order::Tombstones;

use super::agent::signing_key;
use super::network::Region;
use super::retention::KEEP_LAST;
use super::{Installation, lock};
use crate::installation::SOURCE;
use crate::invariants::InvariantViolation;
use crate::sites::event_log::EventLog;
use crate::sites::simulator_error;

/// An upper bound on the number of snapshots in a simulation run.
const SNAPSHOTS_MAX: usize = 1_000;

/// The checker's record of acknowledged operations and events.
pub(super) struct Checker {
    log: Arc<EventLog>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The hashes of the manifest heads whose commit was acknowledged to an agent, by sequence number.
    committed: BTreeMap<u64, HeadHash>,
    /// The snapshots that were reported as stored or protected, and must stay restorable.
    stored: BTreeSet<u64>,
    emptied: Option<DepotId>,
    /// The depots in which a file was corrupted or deleted.
    damaged: BTreeSet<DepotId>,
    /// The snapshots whose deletion was ordered. All others must stay restorable, including those in the trash.
    collected: Sequences,
    is_healing: bool,
    events: BTreeMap<&'static str, u64>,
}

impl Checker {
    pub(super) fn new(log: &Arc<EventLog>) -> Self {
        Self { log: Arc::clone(log), state: Mutex::default() }
    }

    /// Counts an event, and returns how often it has occurred.
    pub(super) fn count(&self, event: &'static str) -> u64 {
        self.log.note(event, &[]);
        *lock(&self.state).events.entry(event).and_modify(|count| *count += 1).or_insert(1)
    }

    pub(super) fn events(&self) -> BTreeMap<&'static str, u64> {
        lock(&self.state).events.clone()
    }

    pub(super) fn fail(&self, invariant: &'static str, seen: String) {
        self.log.record_violation(InvariantViolation::new(invariant, seen));
    }

    pub(super) fn committed(&self, signed_head: &[u8]) {
        let mut keys = (0..16).filter_map(|moves| signing_key(moves).ok());
        let Some(signed) = keys.find_map(|key| SignedHead::verify(signed_head, key.verifying_key()).ok()) else {
            return self.fail("no history forks", "a head without a known signer was committed".to_owned());
        };
        let (sequence, head) = (signed.head().sequence, signed.head().hash());
        self.log.note("commit", &sequence.to_le_bytes());
        if lock(&self.state).committed.insert(sequence, head).is_some_and(|other| other != head) {
            self.fail("no history forks", format!("two snapshots were committed as number {sequence}"));
        }
    }

    pub(super) fn stored(&self, sequence: u64) {
        self.count("stored snapshot");
        lock(&self.state).stored.insert(sequence);
    }

    pub(super) fn newest(&self) -> u64 {
        lock(&self.state).committed.keys().next_back().copied().unwrap_or_default()
    }

    pub(super) fn accuse(&self, depot: DepotId, incident: &Incident) {
        let state = lock(&self.state);
        if state.emptied != Some(depot) && !state.damaged.contains(&depot) {
            self.fail("no honest depot is accused", format!("{incident:?}"));
        }
    }

    pub(super) fn note_damaged(&self, depot: DepotId) {
        lock(&self.state).damaged.insert(depot);
    }

    pub(super) fn begin_healing(&self) {
        lock(&self.state).is_healing = true;
    }

    /// Whether the faults are over.
    pub(super) fn is_healing(&self) -> bool {
        lock(&self.state).is_healing
    }

    /// Records the newly collected (deleted) snapshots, and checks that the retention policy allowed their deletion.
    pub(super) fn note_tombstones(&self, tombstones: &Tombstones) {
        let new = tombstones.collected.without(&lock(&self.state).collected);
        for sequence in new.numbers() {
            self.count("collected snapshot");
            // The `+ 1` allows for a newly committed snapshot that the checker has not recorded yet.
            if sequence + u64::from(KEEP_LAST) > self.newest() + 1 {
                self.fail("retained snapshots stay", format!("snapshot {sequence} is among the last ones"));
            }
        }
        let mut state = lock(&self.state);
        state.collected = state.collected.union(&new);
    }

    pub(super) fn has_lost_a_disk(&self) -> bool {
        lock(&self.state).emptied.is_some()
    }
}

/// Whether a depot has a snapshot's manifest and packs, and those of its predecessors back to a full snapshot.
pub(super) fn holds(depot: &Depot, sequence: u64) -> bool {
    for sequence in (1..=sequence).rev() {
        let Ok(manifest) = depot.read_manifest(SOURCE, sequence) else { return false };
        let head = manifest.claimed_head();
        if head.packs_added.iter().any(|pack| depot.backend().open_pack(pack.pack).is_err()) {
            return false;
        }
        if head.restarts_packs {
            return true;
        }
    }
    false
}

impl Installation {
    /// The regions whose depot could restore a snapshot.
    pub(super) fn holders(&self, sequence: u64) -> impl Iterator<Item = Region> {
        self.depots().filter(move |(_, host)| holds(&host.depot(), sequence)).map(|(region, _)| region)
    }

    /// Returns the snapshots in the coordinator's catalogue by sequence number: each snapshot's head hash, and whether
    /// the snapshot is listed as protected.
    pub(super) fn catalogue(&self) -> Result<BTreeMap<u64, (HeadHash, bool)>, InvariantViolation> {
        let read = self.cluster.inspect(|member| {
            let rows = member.machine().rows();
            let snapshots = query::snapshots(rows, SOURCE, None, SNAPSHOTS_MAX)?.rows.into_iter();
            snapshots
                .map(|(id, row)| Ok((row.facts.sequence, (row.facts.head, is_protected(rows, &id, &row)?))))
                .collect()
        });
        read.unwrap_or_else(|| Ok(BTreeMap::new()))
            .map_err(|error: strongroom_coordinator::state::Unreadable| simulator_error(&error))
    }

    /// Empties a depot's disk, at most once per run. Snapshots that were protected by a second copy must survive.
    pub(super) fn lose_disk(&self, region: Region) -> Result<(), InvariantViolation> {
        let Some((_, host)) = self.depots().find(|(its, _)| *its == region && !self.checker.has_lost_a_disk()) else {
            return Ok(());
        };
        let catalogue = self.catalogue()?;
        host.lose_disk();
        self.checker.count("lost disk");
        let is_redundant = |sequence: &u64| self.plan.copies > 1 && catalogue.get(sequence).is_some_and(|it| it.1);
        let mut state = lock(&self.checker.state);
        state.emptied = Some(host.id);
        state.stored.retain(|sequence| is_redundant(sequence) || self.holders(*sequence).next().is_some());
        Ok(())
    }

    /// Checks the invariants that must hold at all times.
    pub(super) fn check(&self) -> Result<(), InvariantViolation> {
        self.log.check_violation()?;
        let catalogue = self.catalogue()?;
        self.check_pruning(&catalogue.keys().copied().collect())?;
        self.checker.note_tombstones(&self.tombstones().unwrap_or_default());
        let mut state = lock(&self.checker.state);
        let mut heads = state.committed.clone();
        for (sequence, (head, is_protected)) in &catalogue {
            if heads.insert(*sequence, *head).is_some_and(|acknowledged| acknowledged != *head) {
                return Err(InvariantViolation::new(
                    "no history forks",
                    format!("the catalogue has another snapshot {sequence}"),
                ));
            }
            state.stored.extend((*is_protected && self.plan.copies > 1).then_some(*sequence));
        }
        for (region, host) in self.depots() {
            let (depot, simulator_error) = (host.depot(), |error| simulator_error(&error));
            let sequences = depot.sequences(SOURCE).map_err(simulator_error)?;
            if region == Region::Ohio
                && !(sequences.is_empty() && depot.backend().list_packs().is_ok_and(|it| it.items.is_empty()))
            {
                return Err(InvariantViolation::new("copies stay within the policy", "Ohio holds data".to_owned()));
            }
            for sequence in sequences {
                let manifest = depot.read_manifest(SOURCE, sequence).map_err(simulator_error)?;
                let head = manifest.claimed_head();
                let follows = heads.get(&(sequence - 1)).is_none_or(|previous| head.previous == Some(*previous));
                if *heads.entry(sequence).or_insert_with(|| head.hash()) != head.hash() || !follows {
                    return Err(InvariantViolation::new(
                        "no history forks",
                        format!("{region:?} has another snapshot {sequence}"),
                    ));
                }
            }
        }
        let lost =
            state.stored.iter().find(|it| !state.collected.contains(**it) && self.holders(**it).next().is_none());
        lost.map_or(Ok(()), |it| {
            Err(InvariantViolation::new("no acknowledged snapshot is lost", format!("snapshot {it}")))
        })
    }

    /// Checks that a snapshot with a sequence number above `after` was reported as stored. The first such snapshot and
    /// all snapshots reported before it must have all their required copies, unless retention has deleted them.
    pub(super) fn is_protected(&self, after: u64) -> Result<(), String> {
        let catalogue = self.catalogue().map_err(|broken| broken.to_string())?;
        let state = lock(&self.checker.state);
        let next = state.stored.range(after + 1..).next().ok_or_else(|| format!("no snapshot follows {after}"))?;
        for sequence in state.stored.range(..=next).filter(|it| !state.collected.contains(**it)) {
            let holders: Vec<Region> = self.holders(*sequence).collect();
            if holders.len() < self.plan.copies.into() || !catalogue.get(sequence).is_some_and(|it| it.1) {
                return Err(format!("snapshot {sequence} is in {holders:?}, and is not protected"));
            }
        }
        Ok(())
    }

    /// Checks that no depot is marked as lost, which the simulated operator never orders.
    pub(super) fn has_active_depots(&self) -> Result<(), String> {
        for (region, host) in self.depots() {
            let row = self.cluster.inspect(|member| query::depot(member.machine().rows(), &host.id).ok()?).flatten();
            if row.is_none_or(|row| row.state != DepotState::Active) {
                return Err(format!("the depot in {region:?} is not active"));
            }
        }
        Ok(())
    }

    /// Scrubs every depot.
    pub(super) fn verify_depots(&self) -> Result<(), InvariantViolation> {
        for (region, host) in self.depots() {
            let findings = scrub(&host.depot(), &[], &mut |_, _| ()).map_err(|error| simulator_error(&error))?.findings;
            if !findings.is_empty() {
                return Err(InvariantViolation::new("depots are sound", format!("{region:?}: {findings:?}")));
            }
        }
        Ok(())
    }
}
