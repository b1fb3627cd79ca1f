//! What the coordinator knows of a source's journal: times and flags, but no names or records.
//!
//! [`Progress`] travels with each heartbeat and stays in the leader's memory. An [`IntervalReport`] travels with each
//! snapshot, and goes through the log into the [`History`].

use serde::{Deserialize, Serialize};
use strongroom_core::id::DepotId;
use strongroom_core::time::WallTime;

use crate::{Sequences, elapsed_ms};

/// The most spans in one list.
pub const SPANS_MAX: usize = 32;
/// The audit action for a time in which the journal did not meet the RPO. Its object is `SOURCE FROM UNTIL`.
pub const BREACH_ACTION: &str = "journal.breach";
/// The audit action for a gap that is longer than the RPO, with the same object.
pub const GAP_ACTION: &str = "journal.gap";

/// The [`Progress::reason`] of a journal that has no gap, and wants a snapshot only for its definitions.
#[doc(hidden)]
pub const CATALOG_CHANGED: &str = "the catalog has changed since the last snapshot";

/// The snapshots at which the intervals begin that some snapshots end.
pub fn bases_of(ends: &Sequences) -> Sequences {
    let bases = ends.ranges().iter().map(|(first, last)| (first.saturating_sub(1), last.saturating_sub(1)));
    bases.collect::<Vec<_>>().into()
}

/// A period of time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// Its start.
    pub from: WallTime,
    /// Its end.
    pub until: WallTime,
}

impl Span {
    /// Whether it is longer than an RPO.
    pub fn exceeds(self, rpo_s: u64) -> bool {
        elapsed_ms(self.from, self.until) / 1_000 > rpo_s
    }

    /// Sorts spans, and joins those that overlap.
    pub fn merged(spans: impl IntoIterator<Item = Self>) -> Vec<Self> {
        let mut spans: Vec<Self> = spans.into_iter().filter(|it| it.from < it.until).collect();
        spans.sort_unstable();
        spans.dedup_by(|next, kept| {
            let overlaps = next.from < kept.until;
            if overlaps {
                kept.until = kept.until.max(next.until);
            }
            overlaps
        });
        spans
    }
}

/// An agent's record of the recent periods in which its newest recovery point grew older than the RPO.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breaches {
    confirmed: Option<WallTime>,
    spans: Vec<Span>,
}

impl Breaches {
    /// Records the newest recovery point. The one before it applied until now, also while the agent was stopped.
    pub fn observe(&mut self, confirmed: WallTime, now: WallTime, rpo_s: u64) {
        let from = self.confirmed.unwrap_or(confirmed).min(now);
        self.confirmed = Some(confirmed.max(from));
        if elapsed_ms(from, now) > rpo_s.saturating_mul(1_000) {
            self.spans = Span::merged(self.spans.iter().copied().chain([Span { from, until: now }]));
            self.spans.drain(..self.spans.len().saturating_sub(SPANS_MAX));
        }
    }

    /// The periods, each from a recovery point to the end of the breach.
    pub fn spans(&self) -> Vec<Span> {
        self.spans.clone()
    }
}

/// An agent's report on a journal, in its heartbeat.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Progress {
    /// The age of the newest recovery point that the depots have confirmed.
    pub confirmed_age_ms: Option<u64>,
    /// The oldest snapshot from which the journal has no gap up to that point.
    pub unbroken_since: u64,
    /// The base snapshot, the number of its newest segment (0 for none), and the time until which nothing else happened.
    pub tip: Option<(u64, u64, WallTime)>,
    /// The start of a gap that no snapshot has closed yet.
    pub gap_since: Option<WallTime>,
    /// Whether the journal needs a new snapshot.
    pub wants_snapshot: bool,
    /// The number of the error code with which reading or uploading fails.
    pub failure: Option<u16>,
    /// The cause of the gap or failure, without class names or addresses.
    pub reason: String,
    /// The recent breaches of the RPO.
    pub breaches: Vec<Span>,
}

/// An agent's report on the journal between a snapshot and the one before.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct IntervalReport {
    /// Whether the snapshot stores all that was read in the interval.
    pub is_absorbed: bool,
    /// Whether replaying the interval gave other records than the snapshot has.
    pub is_mismatch: bool,
    /// The times that can't be recovered.
    pub gaps: Vec<Span>,
    /// The recent breaches of the RPO.
    pub breaches: Vec<Span>,
    /// The earliest time that a point-in-time recovery can reach from the snapshot.
    pub taken: Option<WallTime>,
}

/// The replicated state of a source's journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// When the policy last became continuous, by cluster time and by the wall clock.
    pub enabled: Option<(u64, WallTime)>,
    /// The RPO that applies until the journal has started.
    pub former_rpo_s: u64,
    /// The first snapshot since then that the journal follows, and its time.
    pub started: Option<(u64, WallTime)>,
    /// The first snapshot that any journal has followed, and the time of the last. Turning the option off keeps them.
    pub followed: Option<(u64, WallTime)>,
    /// The snapshots that store the journal before them.
    pub absorbed: Sequences,
    /// The newest gaps.
    pub gaps: Vec<Span>,
    /// The newest snapshot whose report was applied.
    pub reported: u64,
    /// The time until which there may be other gaps.
    pub unlisted_until: Option<WallTime>,
    /// The newest interval that failed its check.
    pub mismatch: Option<Span>,
    /// The end of the newest breach in the audit log.
    pub audited_until: Option<WallTime>,
}

impl History {
    /// Applies the report on the interval that a snapshot ends. Returns the breaches that are not audited yet.
    pub fn apply(&mut self, sequence: u64, interval: Span, report: Option<&IntervalReport>, rpo_s: u64) -> Vec<Span> {
        let IntervalReport { is_absorbed, is_mismatch, mut gaps, mut breaches, .. } =
            report.cloned().unwrap_or_default();
        if is_absorbed {
            self.absorbed = self.absorbed.union(&Sequences::range(sequence, sequence));
        }
        let is_next = std::mem::replace(&mut self.reported, sequence).saturating_add(1) == sequence;
        let followed = self.followed;
        self.followed = report.map(|_| (followed.map_or(sequence, |(first, _)| first), interval.until)).or(followed);
        let Some((_, started)) = self.started else {
            self.started = report.map(|_| (sequence, interval.until));
            self.gaps.extend(report.and(followed).map(|(_, from)| Span { from, until: interval.until }));
            return Vec::new();
        };
        // An interval that the agent can't account for is not counted as protected.
        if is_mismatch || (!is_absorbed && gaps.is_empty()) {
            gaps.push(interval);
        }
        breaches.extend(gaps.iter().filter(|it| it.exceeds(rpo_s)));
        self.mismatch = is_mismatch.then_some(interval).or(self.mismatch);
        self.gaps = Span::merged(self.gaps.iter().copied().chain(gaps));
        let dropped = self.gaps.drain(..self.gaps.len().saturating_sub(SPANS_MAX)).next_back();
        self.unlisted_until = dropped.map(|it| it.until).max(self.unlisted_until);
        // A recovered coordinator lacks the reports on the snapshots after its state backup.
        self.unlisted_until = self.unlisted_until.max((!is_next).then_some(interval.from));
        let mut new = Span::merged(breaches);
        new.retain(|it| it.until > started && Some(it.until) > self.audited_until);
        new.drain(..new.len().saturating_sub(SPANS_MAX));
        self.audited_until = new.last().map(|it| it.until).or(self.audited_until);
        new
    }
}

/// What a journal is doing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum JournalState {
    /// It waits for its first snapshot.
    Starting,
    /// It meets the RPO.
    Following,
    /// It has a gap, and waits for a snapshot.
    Gap,
    /// Reading or uploading fails, or is too slow for the RPO.
    Stalled,
    /// No agent reports on it.
    Stopped,
    /// A new leader has not heard from the agent yet.
    #[default]
    #[serde(other)]
    Unknown,
}

impl JournalState {
    /// Its name.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Following => "following",
            Self::Gap => "gap",
            Self::Stalled => "stalled",
            Self::Stopped => "stopped",
            Self::Unknown => "unknown",
        }
    }
}

/// The newest segment that a depot has of a source.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tip {
    /// The depot.
    pub depot: DepotId,
    /// The segment's base snapshot.
    pub base: u64,
    /// Its newest recovery point.
    pub until: WallTime,
}

/// A journal, as the leader reports it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JournalStatus {
    /// What it is doing.
    pub state: JournalState,
    /// The recovery window.
    pub window: Option<Span>,
    /// The age of the newest confirmed recovery point, in the journal or a snapshot.
    pub lag_ms: Option<u64>,
    /// The time of the recovery point in the agent's last report.
    pub confirmed: Option<WallTime>,
    /// By how much the source exceeds its RPO.
    pub debt_ms: u64,
    /// By how much its next snapshot is overdue.
    pub snapshot_debt_ms: u64,
    /// The replicated state, without the absorbed snapshots.
    pub history: History,
    /// The agent's last report.
    pub progress: Progress,
    /// The depots' last reports.
    pub tips: Vec<Tip>,
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn span(from_s: i64, until_s: i64) -> Span {
        Span { from: WallTime(from_s * 1_000_000), until: WallTime(until_s * 1_000_000) }
    }

    #[test]
    fn a_stall_and_a_stopped_agent_are_one_breach_each() {
        let mut breaches = Breaches::default();
        for (confirmed, now) in [(0, 5), (5, 10), (5, 30), (5, 40), (44, 45), (49, 50), (499, 500)] {
            let Span { from, until } = span(confirmed, now);
            breaches.observe(from, until, 15);
        }
        assert_eq!(breaches.spans(), [span(5, 45), span(49, 500)]);
    }

    #[test]
    fn the_time_without_the_option_is_a_gap_but_no_breach() {
        let (mut history, report) = (History::default(), IntervalReport::default());
        history.apply(1, span(0, 100), Some(&report), 15);
        history.started = None;
        assert!(history.apply(5, span(400, 500), Some(&report), 15).is_empty());
        assert_eq!((history.gaps, history.followed.unwrap().0), (vec![span(100, 500)], 1));
    }

    #[test]
    fn a_breach_is_audited_once_and_an_unreported_or_wrong_interval_is_a_gap() {
        let mut history = History::default();
        let report = IntervalReport { is_absorbed: true, breaches: vec![span(110, 150)], ..IntervalReport::default() };
        assert!(history.apply(1, span(0, 100), Some(&IntervalReport::default()), 15).is_empty());
        assert_eq!(history.apply(2, span(100, 200), Some(&report), 15), [span(110, 150)]);
        assert!(history.apply(3, span(200, 300), Some(&report), 15).is_empty() && history.gaps.is_empty());
        assert_eq!(history.apply(4, span(300, 400), None, 15), [span(300, 400)]);
        history.apply(5, span(400, 500), Some(&IntervalReport { is_mismatch: true, ..report }), 15);
        assert_eq!(history.unlisted_until, None);
        history.apply(8, span(700, 800), Some(&IntervalReport { is_absorbed: true, ..IntervalReport::default() }), 15);
        assert_eq!(history.unlisted_until, Some(span(700, 800).from));
        assert_eq!((history.gaps, history.mismatch), (vec![span(300, 400), span(400, 500)], Some(span(400, 500))));
    }
}
