//! Counters for the work of a member's thread.
//!
//! They start with the process, and cover proposal outcomes by command family, commit latency, runs by source, leader
//! changes, state snapshots and the last flush. There are few families and results, so the counters are bounded. They
//! are used only for monitoring.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_platform::clock::MonotonicTime;

use super::backups::{Backup, BackupCounts, Backups};
use super::histogram::Histogram;
use crate::id::MemberId;
use crate::member::Answer;
use crate::state::Outcome;

/// The counters since the member was opened.
pub struct EngineCounters(Mutex<Counts>);

struct Counts {
    proposals: BTreeMap<(&'static str, &'static str), u64>,
    commits: Histogram,
    backups: Backups,
    leader: Option<MemberId>,
    leader_changes: u64,
    snapshots: BTreeMap<(MemberId, &'static str), u64>,
    flushed: MonotonicTime,
}

/// The maximum number of counters for Raft snapshot transfers, which are kept per recipient and result. A cluster never
/// has this many members at once.
const MEMBERS_COUNTED_MAX: usize = 256;

impl EngineCounters {
    /// Creates empty counters.
    pub(super) fn new(now: MonotonicTime) -> Self {
        Self(Mutex::new(Counts {
            proposals: BTreeMap::new(),
            commits: Histogram::default(),
            backups: Backups::default(),
            leader: None,
            leader_changes: 0,
            snapshots: BTreeMap::new(),
            flushed: now,
        }))
    }

    fn counts(&self) -> MutexGuard<'_, Counts> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn flushed(&self, now: MonotonicTime) {
        self.counts().flushed = now;
    }

    pub(super) fn answered(&self, family: &'static str, answer: &Answer) {
        *self.counts().proposals.entry((family, result_word(answer))).or_default() += 1;
    }

    /// Records the time from a proposal's submission until it was committed and applied.
    pub(super) fn committed(&self, took: Duration) {
        self.counts().commits.note(took);
    }

    /// Counts the start or end of a run.
    pub(super) fn backed_up(&self, backup: Backup) {
        self.counts().backups.note(backup);
    }

    /// Records the current leader, if one is known.
    pub(super) fn record_leader(&self, leader: Option<MemberId>) {
        let mut counts = self.counts();
        if let Some(leader) = leader
            && counts.leader != Some(leader)
        {
            counts.leader = Some(leader);
            counts.leader_changes += 1;
        }
    }

    /// Counts a completed or failed Raft snapshot transfer to a member.
    pub(super) fn sent(&self, to: MemberId, is_done: bool) {
        let result = if is_done { "done" } else { "failed" };
        let mut counts = self.counts();
        if counts.snapshots.len() < MEMBERS_COUNTED_MAX || counts.snapshots.contains_key(&(to, result)) {
            *counts.snapshots.entry((to, result)).or_default() += 1;
        }
    }

    /// The latency of proposals, until they were committed and applied on this member.
    pub fn commits(&self) -> Histogram {
        self.counts().commits
    }

    /// The runs that this member started and finished, by source.
    pub fn backups(&self) -> BTreeMap<SourceId, BackupCounts> {
        self.counts().backups.all()
    }

    /// The number of leader changes, including the first leader.
    pub fn leader_changes(&self) -> u64 {
        self.counts().leader_changes
    }

    /// The number of Raft snapshots sent, by recipient and result.
    pub fn snapshots(&self) -> BTreeMap<(MemberId, &'static str), u64> {
        self.counts().snapshots.clone()
    }

    /// The number of proposals, by command family and result.
    pub fn proposals(&self) -> BTreeMap<(&'static str, &'static str), u64> {
        self.counts().proposals.clone()
    }

    /// Seconds since the state was last flushed, or since the member was opened.
    pub fn flush_age_s(&self, now: MonotonicTime) -> u64 {
        now.since(self.counts().flushed).as_secs()
    }
}

/// Returns a command's family for metrics: the part of its action name before the dot, such as `run` for `run.start`.
pub(super) fn family(action: &'static str) -> &'static str {
    action.split_once('.').map_or(action, |(family, _)| family)
}

const fn result_word(answer: &Answer) -> &'static str {
    match answer {
        Answer::Applied { outcome: Outcome::Done(_), .. } => "done",
        Answer::Applied { outcome: Outcome::Rejected(_), .. } => "rejected",
        Answer::Unknown => "unknown",
        Answer::NotLeader { .. } => "not_leader",
        Answer::Busy => "busy",
        Answer::TooLong(_) | Answer::Unchanged(_) | Answer::Refused(_) | Answer::Damaged => "refused",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_with_unknown_outcome_is_counted_as_unknown() {
        let counters = EngineCounters::new(MonotonicTime::ORIGIN);
        counters.answered(family("run.start"), &Answer::Unknown);
        counters.answered(family("run.finish"), &Answer::Unknown);
        counters.answered("run", &Answer::Busy);
        let counted: Vec<_> = counters.proposals().into_iter().collect();
        assert_eq!(counted, [(("run", "busy"), 1), (("run", "unknown"), 2)]);
    }

    #[test]
    fn regaining_the_same_leader_is_not_a_leader_change() {
        let counters = EngineCounters::new(MonotonicTime::ORIGIN);
        let [one, two] = [1, 2].map(MemberId::from_number);
        for leader in [None, one, None, one, two, None, one] {
            counters.record_leader(leader);
        }
        assert_eq!(counters.leader_changes(), 3);
    }

    #[test]
    fn runs_are_counted_by_source_and_snapshots_by_member() {
        let counters = EngineCounters::new(MonotonicTime::ORIGIN);
        let [one, two] = [SourceId([1; 16]), SourceId([2; 16])];
        for backup in [Backup::Attempt(one), Backup::Success(one), Backup::Attempt(two), Backup::Failure(two)] {
            counters.backed_up(backup);
        }
        assert_eq!(counters.backups()[&one], BackupCounts { attempts: 1, successes: 1, failures: 0 });
        assert_eq!(counters.backups()[&two], BackupCounts { attempts: 1, successes: 0, failures: 1 });
        let member = MemberId::from_number(1).unwrap();
        counters.sent(member, true);
        counters.sent(member, false);
        counters.sent(member, true);
        assert_eq!(counters.snapshots(), [((member, "done"), 2), ((member, "failed"), 1)].into());
    }

    #[test]
    fn a_flush_resets_the_flush_age() {
        let counters = EngineCounters::new(MonotonicTime::ORIGIN);
        let at = |s: u64| MonotonicTime::from_nanos(s * 1_000_000_000);
        assert_eq!(counters.flush_age_s(at(9)), 9);
        counters.flushed(at(8));
        assert_eq!(counters.flush_age_s(at(9)), 1);
    }
}
