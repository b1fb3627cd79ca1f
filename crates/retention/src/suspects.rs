//! Tracks a source's suspect snapshots from its agent's reports, which hold a flag and totals but no names.
//!
//! ```text
//!   sequence     1        2         3          4          5
//!                normal   normal    suspect    affected   normal
//!                         ▲ last good                     ▲ shows 3 repaired
//! ```
//!
//! A finding is open until it is accepted or repaired. Sets are stored as ranges, and totals only for the newest findings,
//! so the state stays small however many are open.

use serde::{Deserialize, Serialize};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::time::WallTime;

use crate::{DAY_MS, Sequences, elapsed_ms};

/// The newest open findings that are described one by one.
pub const LISTED_MAX: usize = 5;
/// The most sequence numbers in one list between an agent and the coordinator.
pub const SEQUENCES_MAX: usize = 256;
/// For how long backups check the result of a restore.
const WATCH_MS: u64 = 7 * DAY_MS;

/// What the comparison with earlier snapshots says about a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Assessment {
    /// It is the first one, its agent had no counts to compare it with, or the result is not known.
    #[default]
    NotCompared,
    /// Nothing unusual was found.
    Normal,
    /// It has an unusual change, which is neither accepted nor repaired.
    Suspect,
    /// It follows a suspect snapshot, and does not show that change repaired.
    Affected,
    /// It has an unusual change, which an operator has confirmed as intended.
    Accepted,
    /// It has an unusual change, which a later snapshot shows repaired.
    Repaired,
}

impl Assessment {
    /// Its name in the API.
    pub const fn word(self) -> &'static str {
        match self {
            Self::NotCompared => "not_compared",
            Self::Normal => "normal",
            Self::Suspect => "suspect",
            Self::Affected => "affected",
            Self::Accepted => "accepted",
            Self::Repaired => "repaired",
        }
    }

    /// The assessment with a name. An unknown name counts as not compared.
    pub fn named(word: &str) -> Self {
        let known = [Self::Normal, Self::Suspect, Self::Affected, Self::Accepted, Self::Repaired];
        known.into_iter().find(|it| it.word() == word).unwrap_or_default()
    }

    /// Its text in listings.
    pub const fn text(self) -> &'static str {
        match self {
            Self::NotCompared => "not compared",
            Self::Affected => "follows suspect",
            Self::Repaired => "suspect, repaired later",
            other => other.word(),
        }
    }

    /// Whether the snapshot contains a suspect change that was not accepted.
    pub const fn has_suspect_change(self) -> bool {
        matches!(self, Self::Suspect | Self::Affected | Self::Repaired)
    }
}

/// The size of a snapshot's unusual changes. All zero if it is not known.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct AnomalyTotals {
    /// Deleted records.
    pub removed: u64,
    /// Blanked or overwritten values.
    pub changed: u64,
    /// New records.
    pub added: u64,
    /// Recently restored records that are damaged again.
    pub damaged_again: u64,
    /// Whether data has stopped changing.
    pub stale: bool,
}

/// An agent's report on one snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ComparisonReport {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Its sequence number.
    pub sequence: u64,
    /// Whether the agent had the counts to compare it with.
    pub is_compared: bool,
    /// Present if it is suspect.
    pub anomalies: Option<AnomalyTotals>,
    /// Earlier findings that the agent knows as open. A rebuilt coordinator learns of them here.
    pub open: Vec<u64>,
    /// Earlier findings that this snapshot shows repaired.
    pub repaired: Vec<u64>,
    /// References that have broken since a recent restore.
    pub broken_references: u64,
    /// Whether its backup could not confirm that the data is current and complete.
    #[serde(default, deserialize_with = "appended")]
    pub is_unconfirmed: bool,
    /// When the source's login expires.
    #[serde(default, deserialize_with = "appended")]
    pub login_expires: Option<WallTime>,
    /// While an audit's incident is open: the first and last sequence number of the snapshots that may lack changes.
    #[serde(default, deserialize_with = "appended")]
    pub missed_changes: Option<(u64, u64)>,
    /// The journal before it, if the journal continues from this snapshot.
    #[serde(default, deserialize_with = "appended")]
    pub journal: Option<crate::journal::IntervalReport>,
    /// Its tags.
    #[serde(default, deserialize_with = "appended")]
    pub tags: Option<Vec<String>>,
}

/// Reads a field before which older entries of the coordinator's log end.
pub fn appended<'de, D: serde::Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Ok(T::deserialize(deserializer).unwrap_or_default())
}

impl ComparisonReport {
    /// Whether it names a finding, open or just repaired, or anything else that `status` reports.
    pub const fn has_findings(&self) -> bool {
        self.anomalies.is_some()
            || !self.open.is_empty()
            || !self.repaired.is_empty()
            || self.is_unconfirmed
            || self.missed_changes.is_some()
            || self.login_expires.is_some()
    }
}

/// A restore into a source, whose result the next backups check.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchedRestore {
    /// The restore.
    pub restore: RestoreId,
    /// Keyed digests of what was restored, which only the agent can interpret.
    pub marks: Vec<u8>,
    /// A keyed digest of the target's address, if only the agent can tell whether the target is the source.
    pub target: Option<[u8; 32]>,
    /// When it ended.
    pub ended: WallTime,
    /// The sequence number of the source's newest snapshot at that time.
    pub after: u64,
}

impl WatchedRestore {
    /// The digest of a database's address under a source's key.
    pub fn target_digest(ids: &IdFunctions, address: &str) -> [u8; 32] {
        ids.blob(&[b"strongroom v1 restore target", address.as_bytes()].concat()).0
    }

    /// Whether the backup that follows snapshot `newest` checks it. The first one does, however late it is.
    pub fn is_current(&self, newest: u64, now: WallTime) -> bool {
        newest <= self.after || elapsed_ms(self.ended, now) < WATCH_MS
    }
}

/// What an agent needs from the coordinator for its next comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ComparisonContext {
    /// The newest accepted findings.
    pub accepted: Vec<u64>,
    /// The newest open findings.
    pub open: Vec<u64>,
    /// Recent restores, the oldest first.
    pub restores: Vec<WatchedRestore>,
    /// Whether all hosts can read delta manifests. `None` leaves the agent with the last answer that it got.
    pub allows_delta_manifests: Option<bool>,
}

/// The findings of one source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspects {
    /// The newest snapshot whose report was applied.
    reported: u64,
    compared: Sequences,
    open: Sequences,
    accepted: Sequences,
    repaired: Sequences,
    /// From each repaired finding to the last snapshot before its repair.
    unrepaired: Sequences,
    /// The last complete snapshot before each finding.
    baselines: Sequences,
    totals: Vec<(u64, AnomalyTotals)>,
    broken_references: u64,
}

impl Suspects {
    /// The newest snapshot whose report was applied.
    pub const fn reported(&self) -> u64 {
        self.reported
    }

    /// The findings in a report that are not known yet.
    pub fn unknown(&self, report: &ComparisonReport) -> Sequences {
        let earlier = report.open.iter().copied().filter(|it| (1..report.sequence).contains(it));
        let named: Sequences = earlier.chain(report.anomalies.map(|_| report.sequence)).collect();
        named.without(&self.flagged())
    }

    /// Opens a finding. `baseline` is the last complete snapshot before it.
    pub fn add(&mut self, sequence: u64, baseline: Option<u64>) {
        self.open = self.open.union(&Sequences::range(sequence, sequence));
        self.baselines = self.baselines.union(&baseline.into_iter().collect());
    }

    /// Applies a report whose findings were added. Returns the findings that it closes.
    pub fn apply(&mut self, report: &ComparisonReport) -> Sequences {
        let sequence = report.sequence;
        let repaired: Sequences = report.repaired.iter().copied().filter(|it| *it < sequence).collect();
        let repaired = repaired.within(&self.open);
        if let Some(first) = repaired.numbers().next() {
            self.unrepaired = self.unrepaired.union(&Sequences::range(first, sequence - 1));
        }
        (self.open, self.repaired) = (self.open.without(&repaired), self.repaired.union(&repaired));
        if report.is_compared {
            self.compared = self.compared.union(&Sequences::range(sequence, sequence));
        }
        self.totals.retain(|(it, _)| self.open.contains(*it));
        self.totals.extend(report.anomalies.map(|totals| (sequence, totals)));
        self.totals.drain(..self.totals.len().saturating_sub(LISTED_MAX));
        (self.reported, self.broken_references) = (sequence, report.broken_references);
        repaired
    }

    /// Closes a finding as intended. Returns whether it is accepted, now or earlier.
    pub fn accept(&mut self, sequence: u64) -> bool {
        let closed = Sequences::range(sequence, sequence).within(&self.open);
        (self.open, self.accepted) = (self.open.without(&closed), self.accepted.union(&closed));
        self.accepted.contains(sequence)
    }

    /// Drops what is known of snapshots whose packs were deleted.
    pub fn prune(&mut self, collected: &Sequences) {
        let Self { compared, accepted, repaired, unrepaired, baselines, .. } = self;
        for set in [compared, accepted, repaired, unrepaired, baselines] {
            *set = set.without(collected);
        }
    }

    /// The open findings.
    pub const fn open(&self) -> &Sequences {
        &self.open
    }

    /// All findings, open or closed.
    pub fn flagged(&self) -> Sequences {
        self.open.union(&self.accepted).union(&self.repaired)
    }

    /// Whether the agent has compared a snapshot.
    pub fn is_compared(&self, sequence: u64) -> bool {
        self.compared.contains(sequence)
    }

    /// The references that have broken since a recent restore, as of the newest report.
    pub const fn broken_references(&self) -> u64 {
        self.broken_references
    }

    /// The totals of an open finding.
    pub fn totals(&self, sequence: u64) -> AnomalyTotals {
        self.totals.iter().find(|(it, _)| *it == sequence).map_or_default(|(_, totals)| *totals)
    }

    /// The assessment of a snapshot.
    pub fn assess(&self, sequence: u64) -> Assessment {
        if self.open.contains(sequence) {
            Assessment::Suspect
        } else if self.repaired.contains(sequence) {
            Assessment::Repaired
        } else if self.open.floor(sequence).is_some() || self.unrepaired.contains(sequence) {
            Assessment::Affected
        } else if self.accepted.contains(sequence) {
            Assessment::Accepted
        } else if self.compared.contains(sequence) {
            Assessment::Normal
        } else {
            Assessment::NotCompared
        }
    }

    /// The last snapshot before the oldest open finding that has no suspect change itself.
    pub fn last_good(&self) -> Option<u64> {
        self.baselines.without(&self.unrepaired).floor(self.open.numbers().next()?.checked_sub(1)?)
    }

    /// The snapshots that retention keeps: both sides of each open finding, and the last good one.
    pub fn kept(&self) -> Sequences {
        let before = self.open.numbers().filter_map(|it| self.baselines.floor(it.checked_sub(1)?));
        self.open.union(&before.chain(self.last_good()).collect())
    }

    /// The context of the next comparison.
    pub fn context(&self, restores: Vec<WatchedRestore>) -> ComparisonContext {
        let newest = |set: &Sequences| set.numbers().rev().take(SEQUENCES_MAX).collect();
        ComparisonContext {
            accepted: newest(&self.accepted),
            open: newest(&self.open),
            restores,
            allows_delta_manifests: None,
        }
    }
}

/// A suspect snapshot that is neither accepted nor repaired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct OpenFinding {
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Its sequence number.
    pub sequence: u64,
    /// The size of its unusual changes.
    pub totals: AnomalyTotals,
    /// Whether it is also why the source's deletions are paused.
    pub pauses_deletion: bool,
}

/// What `NAME@last-good` selects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LastGood {
    /// The newest complete snapshot, because nothing is suspect.
    #[default]
    Newest,
    /// This snapshot.
    Snapshot(SnapshotId),
    /// Nothing: no complete snapshot precedes the suspect one.
    Missing,
}

/// The snapshots whose data may be out of date.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StaleMarks {
    /// Those whose backups could not confirm that their data is current and complete.
    pub unconfirmed: Sequences,
    /// Those that may lack changes, according to an audit.
    pub may_lack_changes: Sequences,
}

/// A source's findings, as the coordinator lists them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct SuspectSummary {
    /// All findings.
    pub state: Suspects,
    /// The newest open ones, the newest first.
    pub listed: Vec<OpenFinding>,
    /// The last good snapshot.
    pub last_good: LastGood,
    /// The snapshots whose backups could not confirm that their data is current and complete.
    pub unconfirmed: Sequences,
    /// When the login of the newest backup expires.
    pub login_expires: Option<WallTime>,
    /// Whether a recent audit found changes that increments had missed.
    pub has_missed_changes: bool,
    /// The snapshots that may lack changes, according to any audit. They are also `unconfirmed`.
    pub may_lack_changes: Sequences,
}

impl SuspectSummary {
    /// `NAME@last-good` is the newest complete snapshot for which this holds.
    pub fn may_be_last_good(&self, snapshot: SnapshotId, sequence: u64) -> bool {
        match self.last_good {
            LastGood::Newest => !self.state.assess(sequence).has_suspect_change(),
            LastGood::Snapshot(good) => good == snapshot,
            LastGood::Missing => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Assessment::{Accepted, Affected, Normal, NotCompared, Repaired, Suspect};
    use super::*;

    fn report(state: &mut Suspects, sequence: u64, is_suspect: bool, open: &[u64], repaired: &[u64]) {
        let report = ComparisonReport {
            snapshot: SnapshotId([0; 16]),
            sequence,
            is_compared: true,
            anomalies: is_suspect.then(AnomalyTotals::default),
            open: open.to_vec(),
            repaired: repaired.to_vec(),
            broken_references: 0,
            is_unconfirmed: false,
            login_expires: None,
            missed_changes: None,
            journal: None,
            tags: None,
        };
        for new in state.unknown(&report).numbers() {
            state.add(new, Some(new - 1));
        }
        state.apply(&report);
    }

    #[test]
    fn a_snapshot_with_a_change_that_was_repaired_later_is_never_the_last_good_one() {
        let mut state = Suspects::default();
        report(&mut state, 2, true, &[], &[]);
        report(&mut state, 4, true, &[2], &[]);
        report(&mut state, 5, false, &[4], &[2]);
        assert_eq!([1, 2, 3, 4, 5].map(|it| state.assess(it)), [NotCompared, Repaired, Affected, Suspect, Affected]);
        assert_eq!(state.last_good(), Some(1));
        assert!(state.kept().numbers().eq([1, 3, 4]));
        assert!(state.accept(4) && !state.accept(5));
        assert_eq!([4, 5].map(|it| state.assess(it)), [Affected, Normal]);
        assert!(state.kept().is_empty());
    }

    #[test]
    fn a_report_restores_lost_findings_but_reopens_none() {
        let mut state = Suspects::default();
        report(&mut state, 7, false, &[0, 3, 9], &[]);
        assert!(state.open().numbers().eq([3]) && state.accept(3));
        report(&mut state, 8, false, &[3], &[]);
        assert_eq!(state.assess(3), Accepted);
    }

    #[test]
    fn a_year_of_daily_findings_stays_small() {
        let mut state = Suspects::default();
        for day in 1..=365 {
            report(&mut state, day * 2, true, &[], &[]);
            report(&mut state, day * 2 + 1, false, &[], &[]);
        }
        assert_eq!((state.last_good(), state.kept().count()), (Some(1), 730));
        assert!(serde_json::to_vec(&state).unwrap().len() < 10_000);
    }
}
