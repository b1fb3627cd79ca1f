//! The commands that forget snapshots, restore them from the trash, hold them, and order the deletion of packs.
//!
//! Whoever proposes a command evaluates the retention rules. This module checks only what no command may violate:
//!
//! - Held snapshots and the newest snapshots are kept.
//! - If the retention guard has paused deletions, that pause is respected.
//! - A forgotten snapshot stays in the trash for the trash period.

use serde::{Deserialize, Serialize};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
pub use strongroom_model::constants::TRASH_MS_MAX;
use strongroom_retention::Sequences;
use strongroom_retention::change::{BATCH_MAX, Change};
use strongroom_retention::deletions::{Deletions, Expiry};
use strongroom_retention::holds::{Hold, Scope};
use strongroom_retention::order::Tombstones;
use strongroom_retention::rules::needed_by_journal;

use super::{
    Forgotten, Holds, RetentionSettings, Settings, SnapshotTimes, Tracked, Tracking, entry, holds, indispensable,
    listed, newest, pruning, tracking,
};
use crate::state::base::context::Context;
use crate::state::base::effect::{Audited, Effect, ROWS_WRITTEN_MAX, Retry};
use crate::state::base::outcome::{Answer, ApplyResult, Fault, Refusal, ResourceKind, require};
use crate::state::catalog::heads::Heads;
use crate::state::catalog::pending::{PENDING_MAX, PendingSnapshots};
use crate::state::registry::contracts::Journals;
use crate::state::registry::settings::announce;
use crate::state::registry::sources::{RetiredSources, Sources};

/// Maximum number of holds per source.
const HOLDS_MAX: usize = 256;

/// Changes a source's retention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangeRetention {
    /// The source, registered or removed.
    pub source: SourceId,
    /// The change.
    pub change: Change,
    /// Whether the command comes from a stopped room.
    pub is_stopped_room: bool,
}

/// Sets how long forgotten snapshots stay in the trash. It also applies to those already there.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetTrashPeriod {
    /// How long a forgotten snapshot stays in the trash, in milliseconds.
    pub trash_ms: u64,
}

impl Effect for SetTrashPeriod {
    fn audited(&self) -> Option<Audited> {
        Some(Audited { action: "trash.set", object: format!("{} s", self.trash_ms / 1_000) })
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        require(self.trash_ms <= TRASH_MS_MAX, Refusal::TooLong)?;
        let before = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default();
        announce(cx, Settings { trash_ms: self.trash_ms, ..before })?;
        Ok(Answer::Applied)
    }
}

fn describe_scope(scope: Scope) -> String {
    let time = |time: Option<WallTime>| {
        let instant = time.and_then(|time| jiff::Timestamp::from_second(time.0.div_euclid(1_000_000)).ok());
        instant.map_or_default(|it| it.to_string())
    };
    match scope {
        Scope::Source => "all".to_owned(),
        Scope::Snapshot(sequence) => format!("number {sequence}"),
        Scope::Period { from, until } => format!("{}..{}", time(from), time(until)),
    }
}

impl Effect for ChangeRetention {
    fn audited(&self) -> Option<Audited> {
        let (action, details) = match &self.change {
            // The source's registration has its own audit event.
            Change::Activate { is_new: true } => return None,
            Change::Activate { .. } => ("retention.activate", String::new()),
            Change::Forget { sequences, .. } => ("snapshot.forget", format!(" {}", listed(sequences))),
            Change::Undo(sequences) => ("snapshot.undo", format!(" {}", listed(sequences))),
            Change::Resume => ("retention.resume", String::new()),
            Change::AddHold { id, scope, reason } => {
                ("hold.add", format!(" {id:08x} {}: {}", describe_scope(*scope), reason.as_str()))
            }
            Change::ReleaseHold { id, reason } => ("hold.release", format!(" {id:08x}: {}", reason.as_str())),
            Change::Collect => ("retention.collect", String::new()),
            Change::Erase => ("source.erase", String::new()),
            Change::CorrectTimes(_) | Change::Import(_) => ("retention.rebuild", String::new()),
        };
        Some(Audited { action, object: format!("{}{details}", self.source) })
    }

    fn retry(&self) -> Retry {
        Retry::Idempotent
    }

    fn rows_written_max(&self) -> usize {
        ROWS_WRITTEN_MAX + BATCH_MAX.max(PENDING_MAX) + pruning::ROWS_PRUNED_MAX
    }

    fn apply(&self, cx: &mut Context<'_>) -> ApplyResult {
        let source = self.source;
        let policy_version = cx.change.get::<Sources>(&source)?.map(|row| row.terms_version);
        if policy_version.is_none() {
            cx.need::<RetiredSources>(&source, ResourceKind::Source)?;
        }
        let now = tracking::now(cx, self.is_stopped_room)?;
        let settings = cx.change.get::<RetentionSettings>(&())?.unwrap_or_default();
        let before = cx.change.get::<Forgotten>(&source)?.unwrap_or_default();
        let (trash_ms, is_removed) = (settings.trash_ms, policy_version.is_none());
        let mut changing = RetentionUpdate {
            source,
            policy_version: policy_version.unwrap_or_default(),
            expiry: Expiry { now, trash_ms, newest: newest(&cx.change, source)?, is_removed },
            tracking: tracking::load(cx, source, now)?,
            deletions: before.clone(),
        };
        changing.tracking.guard.observe_clocks(now.cluster_ms, now.wall);
        if self.is_stopped_room && cx.has_level(FeatureLevel::GOVERNANCE)? {
            changing.tracking.guard.accept_idle_time();
        }
        changing.apply(cx, &self.change)?;
        cx.put::<Tracked>(&source, &changing.tracking)?;
        let has_pruned = self.change == Change::Collect
            && changing.tracking.guard.pause(now).is_none()
            && pruning::prune(cx, source, &changing.deletions.tombstones())?;
        // Pruning the catalog also increments the version of the source's deletion order, so that depots delete the
        // manifests of snapshots that were collected earlier. An erased source is exempt: a new version would
        // invalidate the depots' confirmations of the erasure.
        if changing.deletions != before || (has_pruned && before.erased.is_none()) {
            cx.put::<Forgotten>(
                &source,
                &Deletions { version: before.version.saturating_add(1), ..changing.deletions },
            )?;
            announce(cx, settings)?;
        }
        if matches!(self.change, Change::AddHold { .. } | Change::ReleaseHold { .. } | Change::Erase) {
            super::erasures::publish(cx, source)?;
            if cx.has_level(FeatureLevel::CONTROLS)? {
                // Depots keep a copy of the holds, for a recovery from an older state.
                crate::state::registry::settings::wake_depots(cx)?;
            }
        }
        Ok(Answer::Applied)
    }
}

/// The working copy of a source's retention rows during a change.
struct RetentionUpdate {
    source: SourceId,
    policy_version: u32,
    expiry: Expiry,
    tracking: Tracking,
    deletions: Deletions,
}

impl RetentionUpdate {
    fn apply(&mut self, cx: &mut Context<'_>, change: &Change) -> Result<(), Fault> {
        match change {
            Change::Activate { is_new } => {
                require(!is_new || self.expiry.newest == 0, Refusal::Changed(ResourceKind::Source))?;
                self.tracking.is_active = true;
                self.tracking.has_default_quota |= is_new;
                tracking::index(cx, self.source, &mut self.tracking, BATCH_MAX)?;
            }
            Change::Forget { sequences, policy_version } => self.forget(cx, sequences, *policy_version)?,
            Change::Undo(sequences) => {
                require(sequences.within(&self.deletions.expired).is_empty(), Refusal::Expired)?;
                self.deletions.restore(sequences);
                self.deletions.restored = Some((sequences.clone(), cx.wall));
            }
            Change::Resume => self.tracking.guard.resume(self.expiry.now),
            Change::AddHold { id, scope, reason } => {
                let added_by = cx.actor.as_str().to_owned();
                self.add_hold(cx, Hold { id: *id, scope: *scope, reason: reason.clone(), added_by, added: cx.wall })?;
            }
            Change::ReleaseHold { id, .. } => {
                let mut holds = cx.change.get::<Holds>(&self.source)?.unwrap_or_default();
                require(holds.extract_if(.., |hold| hold.id == *id).count() > 0, Refusal::Missing(ResourceKind::Hold))?;
                cx.put::<Holds>(&self.source, &holds)?;
            }
            Change::Collect => self.collect(cx)?,
            Change::Erase => self.erase(cx)?,
            Change::CorrectTimes(times) => {
                require(times.len() <= BATCH_MAX, Refusal::TooMany(ResourceKind::Snapshot))?;
                for (sequence, time) in times {
                    require((1..=self.expiry.newest).contains(sequence), Refusal::Missing(ResourceKind::Snapshot))?;
                    cx.put::<SnapshotTimes>(&(self.source, *sequence), time)?;
                }
            }
            Change::Import(tombstones) => self.import(cx, tombstones)?,
        }
        Ok(())
    }

    /// The subset of `sequences` that a hold covers.
    fn covered(&self, cx: &Context<'_>, sequences: &Sequences, holds: &[Hold]) -> Result<Sequences, Fault> {
        let mut covered = Vec::new();
        for sequence in sequences.numbers().take_while(|_| !holds.is_empty()) {
            let entry = entry(&cx.change, self.source, sequence, &self.tracking.unordered)?;
            if entry.is_some_and(|entry| holds.iter().any(|hold| hold.scope.covers(sequence, entry.taken))) {
                covered.push(sequence);
            }
        }
        Ok(self.needed_by_journal(cx, holds)?.within(sequences).union(&covered.into_iter().collect()))
    }

    /// The snapshots that are needed to replay the journal for each time period that a hold covers.
    ///
    /// Members of an older release don't keep these snapshots. Their state still can't diverge, because no source has a
    /// journal while such a member is in the cluster.
    fn needed_by_journal(&self, cx: &Context<'_>, holds: &[Hold]) -> Result<Sequences, Fault> {
        let has_period = holds.iter().any(|hold| matches!(hold.scope, Scope::Period { .. }));
        if !has_period || cx.change.get::<Journals>(&self.source)?.is_none() {
            return Ok(Sequences::default());
        }
        let mut present = Vec::new();
        for sequence in Sequences::range(1, self.expiry.newest).without(&self.deletions.expired).numbers() {
            present.extend(entry(&cx.change, self.source, sequence, &self.tracking.unordered)?);
        }
        Ok(holds.iter().fold(Sequences::default(), |all, hold| all.union(&needed_by_journal(hold.scope, &present))))
    }

    fn forget(
        &mut self,
        cx: &mut Context<'_>,
        sequences: &Sequences,
        policy_version: Option<u32>,
    ) -> Result<(), Fault> {
        let Expiry { now, newest, .. } = self.expiry;
        require(sequences.count() <= BATCH_MAX as u64, Refusal::TooMany(ResourceKind::Snapshot))?;
        require(sequences.without(&Sequences::range(1, newest)).is_empty(), Refusal::Missing(ResourceKind::Snapshot))?;
        if let Some(version) = policy_version {
            require(self.tracking.is_active && version == self.policy_version, Refusal::Changed(ResourceKind::Source))?;
            require(self.tracking.guard.pause(now).is_none(), Refusal::DeletionPaused)?;
        }
        require(self.covered(cx, sequences, &holds(&cx.change, self.source)?)?.is_empty(), Refusal::Held)?;
        let forgotten = self.deletions.tombstones().forgotten;
        let kept = indispensable(&cx.change, self.source, &self.tracking.unordered, &forgotten)?;
        require(sequences.within(&kept).is_empty(), Refusal::Newest)?;
        if policy_version.is_some() {
            super::shortening::forget_dropped(cx, self.source, sequences, &mut self.deletions, self.expiry)?;
        }
        self.deletions.forget(sequences, now, newest);
        Ok(())
    }

    fn add_hold(&mut self, cx: &mut Context<'_>, hold: Hold) -> Result<(), Fault> {
        let mut holds = cx.change.get::<Holds>(&self.source)?.unwrap_or_default();
        require(holds.iter().all(|other| other.id != hold.id), Refusal::Exists(ResourceKind::Hold))?;
        require(holds.len() < HOLDS_MAX, Refusal::TooMany(ResourceKind::Hold))?;
        require(self.deletions.erased.is_none(), Refusal::Retired(ResourceKind::Source))?;
        if let Scope::Snapshot(sequence) = hold.scope {
            require((1..=self.expiry.newest).contains(&sequence), Refusal::Missing(ResourceKind::Snapshot))?;
            require(!self.deletions.expired.contains(sequence), Refusal::Expired)?;
        }
        let covered = self.covered(cx, &self.deletions.in_trash(), std::slice::from_ref(&hold))?;
        self.deletions.restore(&covered);
        holds.push(hold);
        cx.put::<Holds>(&self.source, &holds)
    }

    fn collect(&mut self, cx: &mut Context<'_>) -> Result<(), Fault> {
        tracking::index(cx, self.source, &mut self.tracking, BATCH_MAX)?;
        // If the retention guard has paused deletions, succeed without deleting anything. Rejecting the command would
        // discard the guard's updated state.
        if self.tracking.guard.pause(self.expiry.now).is_some() {
            return Ok(());
        }
        self.deletions.expire(self.expiry);
        // Collect the newest snapshots first. If the batch ends within a chain, the remaining increments then still
        // have the earlier snapshots that they depend on.
        let collectable = self.deletions.collectable(&self.tracking.chains, self.expiry);
        self.mark_collected(cx, &collectable.numbers().rev().take(BATCH_MAX).collect())
    }

    fn mark_collected(&mut self, cx: &mut Context<'_>, sequences: &Sequences) -> Result<(), Fault> {
        let tracking = &mut self.tracking;
        for sequence in sequences.numbers() {
            let bytes = entry(&cx.change, self.source, sequence, &tracking.unordered)?.map_or(0, |it| it.pack_bytes);
            tracking.stored_bytes = tracking.stored_bytes.saturating_sub(bytes);
        }
        tracking.unordered = tracking.unordered.without(sequences);
        tracking.chains.starts = tracking.chains.starts.without(sequences);
        self.deletions.collected = self.deletions.collected.union(sequences);
        let Some(mut head) = cx.change.get::<Heads>(&self.source)?.filter(|head| head.pending > 0) else {
            return Ok(());
        };
        for (key, _) in cx.change.list_before::<PendingSnapshots>(self.source.as_bytes(), None, PENDING_MAX)? {
            if sequences.contains(key.1) {
                cx.change.remove::<PendingSnapshots>(&key);
                head.pending = head.pending.saturating_sub(1);
            }
        }
        cx.put::<Heads>(&self.source, &head)
    }

    fn erase(&mut self, cx: &Context<'_>) -> Result<(), Fault> {
        require(self.expiry.is_removed, Refusal::NotRemoved)?;
        require(holds(&cx.change, self.source)?.is_empty(), Refusal::Held)?;
        let (all, erased) = (Sequences::range(1, self.expiry.newest), self.deletions.erased.or(Some(cx.wall)));
        let version = self.deletions.version;
        self.deletions = Deletions { version, expired: all.clone(), collected: all, erased, ..Deletions::default() };
        (self.tracking.chains.known, self.tracking.stored_bytes) = (self.expiry.newest, 0);
        Ok(())
    }

    /// Imports tombstones into a recovered catalog. Snapshots that were forgotten but not yet collected start a new
    /// trash period, because tombstones don't record when a snapshot was forgotten.
    fn import(&mut self, cx: &mut Context<'_>, tombstones: &Tombstones) -> Result<(), Fault> {
        let Expiry { now, newest, .. } = self.expiry;
        let committed = Sequences::range(1, newest);
        let collected = tombstones.collected.within(&committed).without(&self.deletions.collected);
        tracking::index(cx, self.source, &mut self.tracking, usize::MAX)?;
        self.deletions.restore(&collected);
        self.deletions.expired = self.deletions.expired.union(&collected);
        self.deletions.forget(&tombstones.forgotten.within(&committed), now, newest);
        self.mark_collected(cx, &collected)
    }
}
