//! Everything that the coordinator knows about a source's retention, and the changes that follow from it.

use jiff::tz::{TimeZone, TimeZoneDatabase};
use serde::{Deserialize, Serialize};
use strongroom_core::contract::{BackupPolicy, Snapshots};
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::time::WallTime;

use crate::change::{BATCH_MAX, Change};
use crate::deletions::{Chains, Deletions, Expiry};
use crate::guard::Pause;
use crate::holds::{Hold, Scope};
use crate::order::Report;
use crate::rules::{Entry, Reason, Rules, needed_by_journal};
use crate::tags::KnownTags;
use crate::{DAY_MS, Sequences, elapsed_ms};

/// The quota of a new source whose policy sets none.
pub const QUOTA_BYTES_DEFAULT: u64 = 100 << 30;

/// Stands for the journal in [`SourceState::indispensable`].
const JOURNAL: u64 = 0;
/// Added to a sequence number there, marks that snapshot as a share of a recovery set's snapshot.
const SET_SHARE: u64 = 1 << 62;

/// A source's retention at one moment.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SourceState {
    /// The source.
    pub source: SourceId,
    /// Whether its retention is applied.
    pub is_active: bool,
    /// Its policy, or the last one of a removed source if that is known.
    pub policy: Option<BackupPolicy>,
    /// The version of that policy.
    pub policy_version: u32,
    /// Its holds.
    pub holds: Vec<Hold>,
    /// Its forgotten snapshots.
    pub deletions: Deletions,
    /// Why its deletions are paused.
    pub pause: Option<Pause>,
    /// When its guard last compared the clocks.
    pub observed: WallTime,
    /// The snapshots that the coordinator refuses to forget. The number 0, which no snapshot has, stands for a journal,
    /// and the numbers from 2^62 for the snapshots of a recovery set.
    pub indispensable: Sequences,
    /// The time, and what else the trash depends on.
    pub expiry: Expiry,
    /// What each depot last reported, and when.
    pub reports: Vec<(DepotId, Report, WallTime)>,
}

/// The coordinator's document on a source's retention. It can also be read as a [`SourceState`].
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StateDocument<State> {
    /// The state, or `()` to skip it.
    #[serde(flatten)]
    pub state: State,
    /// The undamaged snapshots that store the journal before them.
    #[serde(default)]
    pub absorbing: Sequences,
}

impl SourceState {
    /// Records whether the source's policy is or was continuous. A field for that would break callers' struct literals.
    #[must_use]
    pub fn with_journal(mut self, has_journal: bool) -> Self {
        self.indispensable = self.indispensable.union(&has_journal.then_some(JOURNAL).into_iter().collect());
        self
    }

    /// Records which snapshots were taken together with all other members of the source's recovery set.
    #[doc(hidden)]
    #[must_use]
    pub fn with_set_shares(mut self, shares: &Sequences) -> Self {
        let marked: Vec<_> =
            shares.ranges().iter().map(|(first, last)| (first | SET_SHARE, last | SET_SHARE)).collect();
        self.indispensable = self.indispensable.union(&marked.into());
        self
    }

    fn set_shares(&self) -> Sequences {
        let marked = self.indispensable.ranges().iter().filter(|(first, _)| *first >= SET_SHARE);
        marked.map(|(first, last)| (first - SET_SHARE, last - SET_SHARE)).collect::<Vec<_>>().into()
    }

    fn has_journal(&self) -> bool {
        self.indispensable.contains(JOURNAL)
    }

    /// The snapshots that a hold keeps: those that it covers, and those that the journal of its period needs.
    pub fn held(&self, scope: Scope, history: &[Entry]) -> Sequences {
        let present: Vec<Entry> =
            history.iter().copied().filter(|it| !self.deletions.expired.contains(it.sequence)).collect();
        let needed = if self.has_journal() { needed_by_journal(scope, &present) } else { Sequences::default() };
        let held = present.iter().filter(|it| scope.covers(it.sequence, it.taken) || needed.contains(it.sequence));
        held.map(|it| it.sequence).collect()
    }

    /// The decision at a time for each snapshot that is not forgotten. `history` has the snapshots that are not collected,
    /// ascending. A source without a policy has no decisions.
    pub fn decide(&self, history: &[Entry], zones: &TimeZoneDatabase, now: WallTime) -> Vec<(Entry, Reason)> {
        self.decide_with_tags(history, &KnownTags::new(), zones, now)
    }

    /// Whether decisions depend on the snapshots' tags. The methods that take none treat them as unknown.
    pub fn needs_tags(&self) -> bool {
        self.policy.as_ref().is_some_and(|policy| !policy.tag_rules().is_empty())
    }

    /// [`Self::decide`] with the snapshots' tags.
    pub fn decide_with_tags(
        &self,
        history: &[Entry],
        tags: &KnownTags,
        zones: &TimeZoneDatabase,
        now: WallTime,
    ) -> Vec<(Entry, Reason)> {
        let Some(policy) = &self.policy else { return Vec::new() };
        let forgotten = self.deletions.tombstones().forgotten;
        let retained: Vec<Entry> = history.iter().copied().filter(|it| !forgotten.contains(it.sequence)).collect();
        let zone = match policy.cadence.snapshots() {
            Snapshots::Calendar(calendar) => calendar.zone.resolve(zones).unwrap_or(TimeZone::UTC),
            Snapshots::Every(_) => TimeZone::UTC,
        };
        let is_removed = self.expiry.is_removed;
        let rules = Rules { retention: policy.retention, zone: &zone, holds: &self.holds, is_removed, now };
        let mut reasons = rules.decide(&retained);
        if policy.set.is_some() && !is_removed {
            rules.keep_set_shares(&self.set_shares(), &retained, &mut reasons);
        }
        if policy.is_continuous() {
            rules.keep_recovery_window(&retained, &mut reasons);
        }
        rules.keep_tagged(&policy.tag_rules(), tags, &retained, &mut reasons);
        let held = self.holds.iter().fold(Sequences::default(), |all, it| all.union(&self.held(it.scope, history)));
        let spare = |(entry, reason): (Entry, Reason)| match entry.sequence {
            it if held.contains(it) => (entry, Reason::Hold),
            it if !reason.keeps() && self.indispensable.contains(it) => (entry, Reason::Newest),
            _ => (entry, reason),
        };
        retained.into_iter().zip(reasons).map(spare).collect()
    }

    /// The snapshots that would be forgotten a day later, after one more good snapshot.
    pub fn forgotten_tomorrow_with_tags(
        &self,
        history: &[Entry],
        tags: &KnownTags,
        zones: &TimeZoneDatabase,
    ) -> Sequences {
        let taken = crate::later(self.expiry.now.wall, DAY_MS);
        let has_backups = !self.expiry.is_removed && !self.policy.as_ref().is_some_and(BackupPolicy::is_imported);
        let next = history.last().filter(|_| has_backups).map(|last| {
            let sequence = last.sequence.saturating_add(1);
            Entry { sequence, taken, is_complete: true, is_protected: true, is_ordered: true, ..*last }
        });
        let history: Vec<Entry> = history.iter().copied().chain(next).collect();
        let tomorrow = Self { indispensable: Sequences::default(), ..self.clone() }.with_journal(self.has_journal());
        let shares = self.set_shares().union(&next.iter().map(|it| it.sequence).collect());
        let tomorrow = tomorrow.with_set_shares(&shares);
        let decided = tomorrow.decide_with_tags(&history, tags, zones, taken);
        decided.into_iter().filter(|(_, reason)| !reason.keeps()).map(|(entry, _)| entry.sequence).collect()
    }

    /// The snapshots whose packs a collection would order deleted, now or once all of the trash has expired.
    pub fn collectable(&self, history: &[Entry], with_all_trash: bool) -> Sequences {
        let mut deletions = self.deletions.clone();
        if with_all_trash {
            deletions.expire(Expiry { trash_ms: 0, ..self.expiry });
        } else if self.pause.is_none() {
            deletions.expire(self.expiry);
        } else {
            return Sequences::default();
        }
        let starts = history.iter().filter(|it| it.is_full).map(|it| it.sequence);
        // What follows a collected snapshot is collected too, or starts a chain.
        let starts = starts.collect::<Sequences>().union(&deletions.collected);
        deletions.collectable(&Chains { starts, known: self.expiry.newest }, self.expiry)
    }

    /// The changes that expire the trash and collect packs, if there is anything to do.
    pub fn collections(&self, history: &[Entry]) -> Vec<Change> {
        let is_due = self.deletions.trash.iter().any(|batch| batch.remaining(self.expiry) == (0, 0));
        if self.pause.is_some() || (!is_due && self.collectable(history, false).is_empty()) {
            return Vec::new();
        }
        // Each one indexes and collects a batch at most.
        let batches = self.collectable(history, false).count().max(history.len() as u64).div_ceil(BATCH_MAX as u64);
        (0..batches.max(1) * 2 - 1).map(|_| Change::Collect).collect()
    }

    /// The changes of a scheduled run. It spares the snapshots of the last day and those that were just brought back, unless
    /// the trash period is shorter.
    pub fn scheduled_with_tags(&self, history: &[Entry], tags: &KnownTags, zones: &TimeZoneDatabase) -> Vec<Change> {
        if self.pause.is_some() || history.is_empty() {
            return Vec::new();
        }
        let Expiry { now, trash_ms, .. } = self.expiry;
        let restored = self.deletions.restored.as_ref().filter(|(_, time)| elapsed_ms(*time, now.wall) < trash_ms);
        let is_spared = |entry: &Entry| {
            elapsed_ms(entry.taken, now.wall) < trash_ms.min(DAY_MS)
                || restored.is_some_and(|(sequences, _)| sequences.contains(entry.sequence))
        };
        let decided = if self.is_active { self.decide_with_tags(history, tags, zones, now.wall) } else { Vec::new() };
        let due = decided.iter().filter(|(entry, reason)| !reason.keeps() && !is_spared(entry));
        let due: Vec<u64> = due.map(|(entry, _)| entry.sequence).collect();
        let mut changes: Vec<Change> = Change::forgetting(&due, Some(self.policy_version)).collect();
        changes.extend(self.collections(history));
        // A source without backups needs some change for its guard to follow the clock.
        if changes.is_empty() && elapsed_ms(self.observed, now.wall) > DAY_MS {
            changes.push(Change::Collect);
        }
        changes
    }
}
