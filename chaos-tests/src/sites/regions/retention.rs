//! Simulates retention: the leader's retention passes, an operator who places holds and undoes deletions, slow
//! restores, and depots that are killed at any disk operation. The simulation keeps its own record of which snapshots
//! must stay restorable.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use strongroom_coordinator::server::retention::apply_all;
use strongroom_coordinator::state::catalog::retention::{ChangeRetention, SetTrashPeriod};
use strongroom_coordinator::state::cluster::features::EnableFeatures;
use strongroom_coordinator::state::{Command, retention};
use strongroom_core::features::FeatureLevel;
use strongroom_depot::server::{ReadGuard, Server};
use strongroom_platform::clock::pause;
use strongroom_platform::disk::{Fault, Unsynced};
use strongroom_retention::Sequences;
use strongroom_retention::change::Change;
use strongroom_retention::holds::{HoldReason, Scope};
use strongroom_retention::order::Tombstones;

use super::Installation;
use super::checks::holds;
use super::network::Region;
use crate::installation::SOURCE;
use crate::invariants::InvariantViolation;

/// The number of most recent snapshots that the policy keeps.
pub(super) const KEEP_LAST: u32 = 2;
const TRASH_MS: u64 = 40_000;
/// The longest time between two actions of the operator.
const STEP: Duration = Duration::from_secs(10);

/// The operator's actions that are still in effect.
#[derive(Default)]
pub(super) struct Operations {
    /// The sequence number of each held snapshot, by hold id. Includes only the holds that the cluster has
    /// acknowledged.
    held: BTreeMap<u32, u64>,
    restores: Vec<Restore>,
    /// The depots that will be killed at an upcoming disk operation.
    armed_depots: BTreeSet<Region>,
    next_hold: u32,
}

/// A snapshot that is being read from a depot.
struct Restore {
    region: Region,
    sequence: u64,
    ends: Duration,
    /// The depot server that the restore reads from. The restore is aborted if the depot's process stops.
    server: Weak<Server>,
    _reading: ReadGuard,
}

fn change(change: Change) -> Command {
    ChangeRetention { source: SOURCE, change, is_stopped_room: false }.into()
}

/// The commands that turn retention on.
pub(super) fn activation() -> [Command; 3] {
    let level = FeatureLevel::COMPACT_HISTORY;
    [
        EnableFeatures { level }.into(),
        SetTrashPeriod { trash_ms: TRASH_MS }.into(),
        change(Change::Activate { is_new: true }),
    ]
}

impl Installation {
    /// Returns the tombstones of the member with the highest applied index, or `None` if no member is running.
    pub(super) fn tombstones(&self) -> Option<Tombstones> {
        self.cluster.inspect(|member| retention::tombstones(member.machine().rows(), SOURCE).ok()).flatten()
    }

    /// Sleeps for `duration`. If the simulation plan enables retention, the operator's actions and the leader's
    /// retention passes continue meanwhile.
    pub(super) async fn wait(&mut self, duration: Duration) -> Result<(), InvariantViolation> {
        if !self.plan.has_retention {
            pause(duration).await;
            return Ok(());
        }
        let end = self.log.elapsed() + duration;
        while let Some(left) = end.checked_sub(self.log.elapsed()).filter(|left| !left.is_zero()) {
            pause(left.min(STEP)).await;
            self.check_operations()?;
            self.operate()?;
        }
        Ok(())
    }

    fn operate(&mut self) -> Result<(), InvariantViolation> {
        let from = self.region();
        drop(self.cluster.call(from, async |it| Some(apply_all(&it.engine).await)));
        let Some(tombstones) = self.tombstones() else { return Ok(()) };
        self.checker.note_tombstones(&tombstones);
        let retained = Sequences::range(1, self.checker.newest()).without(&tombstones.forgotten);
        let Some(oldest) = retained.numbers().find(|it| !self.operations.held.values().any(|held| held == it)) else {
            return Ok(());
        };
        match self.rng.below(30) {
            0 => self.hold(from, oldest),
            1 => self.release(from),
            2 => {
                let newest =
                    tombstones.forgotten.without(&tombstones.collected).last().map(|it| Sequences::range(it, it));
                if newest.and_then(|it| self.submit(from, change(Change::Undo(it)))).is_some() {
                    self.checker.count("undo");
                }
            }
            3 | 4 => self.begin_restore(from, oldest),
            5 | 6 if !self.checker.is_healing() => self.arm_depot_kill(from)?,
            7..=12 => self.resume(from),
            _ => {}
        }
        Ok(())
    }

    fn hold(&mut self, from: Region, sequence: u64) {
        let Ok(reason) = HoldReason::try_from("a case".to_owned()) else { return };
        self.operations.next_hold += 1;
        let id = self.operations.next_hold;
        if self.submit(from, change(Change::AddHold { id, scope: Scope::Snapshot(sequence), reason })).is_some() {
            self.checker.count("hold");
            self.operations.held.insert(id, sequence);
        }
    }

    fn release(&mut self, from: Region) {
        let released = self.operations.held.pop_first().zip(HoldReason::try_from("closed".to_owned()).ok());
        released.and_then(|((id, _), reason)| self.submit(from, change(Change::ReleaseHold { id, reason })));
    }

    /// Resumes retention if it has paused deletions, like a careless operator who does not first check that the clock
    /// is right.
    fn resume(&mut self, from: Region) {
        let pause = self.cluster.inspect(|member| {
            let (rows, stamp) = (member.machine().rows(), member.machine().stamp());
            retention::state(rows, SOURCE, retention::now(rows, stamp.accrued_ms, stamp.wall, false).ok()?).ok()??.pause
        });
        if pause.flatten().and_then(|_| self.submit(from, change(Change::Resume))).is_some() {
            self.checker.count("resumed deletion");
        }
    }

    fn begin_restore(&mut self, region: Region, sequence: u64) {
        let ends = self.log.elapsed() + self.seconds(30, 400);
        let host = self.depots().find(|(its, host)| *its == region && holds(&host.depot(), sequence));
        if let Some(server) = host.and_then(|(_, host)| host.server()) {
            let (reading, server) = (server.begin_read(SOURCE), std::sync::Arc::downgrade(&server));
            self.operations.restores.push(Restore { region, sequence, ends, server, _reading: reading });
        }
    }

    /// Restarts a running depot with a fault that kills it at a random disk operation.
    fn arm_depot_kill(&mut self, region: Region) -> Result<(), InvariantViolation> {
        if !self.depots().any(|(its, host)| its == region && host.is_up()) {
            return Ok(());
        }
        self.stop_depot(region, Unsynced::BySeed);
        self.operations.armed_depots.insert(region);
        self.checker.count("killed depot");
        let at = usize::try_from(self.rng.between(10, 150)).unwrap_or_default();
        self.start_depot_with(region, Some((at, Fault::Kill)))
    }

    fn check_operations(&mut self) -> Result<(), InvariantViolation> {
        for region in std::mem::take(&mut self.operations.armed_depots) {
            self.stop_depot(region, Unsynced::BySeed);
            self.start_depot(region)?;
        }
        let tombstones = self.tombstones().unwrap_or_default();
        // Check only that no held snapshot is collected (deleted). A lagging member may legitimately still show a held
        // snapshot as forgotten (in the trash).
        if let Some(held) = self.operations.held.values().find(|held| tombstones.collected.contains(**held)) {
            return Err(InvariantViolation::new("a hold beats every rule", format!("snapshot {held} was collected")));
        }
        for restore in std::mem::take(&mut self.operations.restores) {
            let Restore { region, sequence, ends, .. } = restore;
            let is_same = |server| Weak::ptr_eq(&std::sync::Arc::downgrade(&server), &restore.server);
            let Some((_, host)) =
                self.depots().find(|(its, host)| *its == region && host.server().is_some_and(is_same))
            else {
                continue;
            };
            if !holds(&host.depot(), sequence) {
                return Err(InvariantViolation::new(
                    "restores finish",
                    format!("{region:?} deleted snapshot {sequence} during a read"),
                ));
            }
            if self.log.elapsed() < ends {
                self.operations.restores.push(restore);
            } else {
                self.checker.count(if tombstones.collected.contains(sequence) {
                    "restore that outlasted the trash"
                } else {
                    "restore"
                });
            }
        }
        Ok(())
    }

    /// Checks that the snapshots missing from the coordinator's catalogue are exactly the deleted snapshots whose
    /// entries may be pruned.
    pub(super) fn check_pruning(&self, listed: &Sequences) -> Result<(), InvariantViolation> {
        let absent = Sequences::range(1, listed.last().unwrap_or_default()).without(listed);
        let prunable = self.tombstones().unwrap_or_default().prunable();
        if absent != prunable {
            let seen = format!("the catalogue lacks {absent:?} instead of {prunable:?}");
            return Err(InvariantViolation::new("only collected history is pruned", seen));
        }
        if absent.ranges().iter().any(|(first, _)| *first > 2) {
            self.checker.count("gap after a retained snapshot");
        }
        Ok(())
    }

    /// Checks that the depots have deleted the packs of the `collected` snapshots, and each of those snapshots'
    /// manifests that may be pruned.
    pub(super) fn has_freed(&self, collected: &Sequences) -> Result<(), String> {
        let prunable = Tombstones { collected: collected.clone(), ..Tombstones::default() }.prunable();
        for (region, host) in self.depots() {
            let depot = host.depot();
            if let Some(sequence) = prunable.numbers().find(|it| depot.read_manifest(SOURCE, *it).is_ok()) {
                return Err(format!("{region:?} still has manifest {sequence}"));
            }
            for manifest in collected.numbers().filter_map(|sequence| depot.read_manifest(SOURCE, sequence).ok()) {
                let head = manifest.claimed_head();
                if head.packs_added.iter().any(|pack| depot.backend().open_pack(pack.pack).is_ok()) {
                    return Err(format!("{region:?} still has packs of snapshot {}", head.sequence));
                }
            }
        }
        Ok(())
    }
}
