//! Computes the status of a source's journal from the catalog and from the heartbeats of agents and depots.
//!
//! An agent's heartbeat reports the *recovery point*: the time up to which depots have confirmed the journal. That
//! point remains valid after the agent disconnects. So the agent's last report is kept, and the recovery point's age
//! keeps increasing.
//!
//! Heartbeats are kept only in memory, so a new leader has none. It reports the journal's status as unknown until
//! agents have had time to connect.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::contract::BackupPolicy;
use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, DepotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::common::v1::SourceReport;
use strongroom_proto::depots::v1::JournalTip;
use strongroom_retention::elapsed_ms;
use strongroom_retention::journal::{CATALOG_CHANGED, History, JournalState, JournalStatus, Progress, Span, Tip};
use strongroom_retention::suspects::ComparisonReport;

use crate::scheduler::AGENT_AWAY_MS;
use crate::state::catalog::retention::journal;
use crate::state::placement::{DepotConditions, Placement, is_protected, is_protected_now, snapshot_holders};
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query, retention};

/// Maximum journals in one heartbeat.
const JOURNALS_MAX: usize = 4_096;
/// The size limit of one journal's report.
const REPORT_BYTES_MAX: usize = 8 << 10;
/// Maximum recent snapshots searched for a protected one.
const SNAPSHOTS_SEARCHED_MAX: usize = 64;
/// The marks of a replica that is current can be this much older than the snapshot before them.
const REPLICA_MARGIN_MS: u64 = 3_000;

fn ms_since(now: MonotonicTime, then: MonotonicTime) -> u64 {
    u64::try_from(now.since(then).as_millis()).unwrap_or(u64::MAX)
}

/// A time on both of the leader's clocks.
type Instant = (MonotonicTime, WallTime);

/// The latest journal report from each agent and depot. Clones share the reports.
#[derive(Clone, Default)]
pub(crate) struct JournalReports {
    agents: BTreeMap<AgentId, (Instant, Arc<BTreeMap<SourceId, Progress>>)>,
    /// The agents whose last heartbeat listed no journals. Their entries in `agents` are from an earlier heartbeat.
    idle: BTreeSet<AgentId>,
    depots: BTreeMap<DepotId, Arc<BTreeMap<SourceId, Tip>>>,
}

impl JournalReports {
    pub(super) fn note_agent(&mut self, agent: AgentId, reports: &[SourceReport], now: Instant) {
        let read = |it: &SourceReport| {
            let source = SourceId(it.source.as_slice().try_into().ok()?);
            let mut progress: Progress = serde_json::from_slice(&it.report).ok()?;
            // A restarted agent might not know how much of the journal the depots have confirmed, so keep the values
            // from its previous report.
            if let Some((_, earlier)) =
                self.progress(agent, source, now).filter(|_| progress.confirmed_age_ms.is_none())
            {
                (progress.confirmed_age_ms, progress.unbroken_since) =
                    (earlier.confirmed_age_ms, earlier.unbroken_since);
                progress.tip = earlier.tip;
            }
            Some((source, progress))
        };
        let bounded = reports.iter().take(JOURNALS_MAX).filter(|it| it.report.len() <= REPORT_BYTES_MAX);
        let journals: BTreeMap<_, _> = bounded.filter_map(read).collect();
        if journals.is_empty() {
            self.idle.extend(self.agents.contains_key(&agent).then_some(agent));
        } else {
            self.idle.remove(&agent);
            self.agents.insert(agent, (now, Arc::new(journals)));
        }
    }

    pub(super) fn note_depot(&mut self, depot: DepotId, tips: &[JournalTip]) {
        let read = |it: &JournalTip| {
            Some((
                SourceId(it.source.as_slice().try_into().ok()?),
                Tip { depot, base: it.base, until: WallTime(it.until_us) },
            ))
        };
        self.depots.insert(depot, Arc::new(tips.iter().take(JOURNALS_MAX).filter_map(read).collect()));
    }

    /// Returns the age in milliseconds of an agent's last report on a source's journal, and the report itself with that
    /// age added to `confirmed_age_ms`. A step of the wall clock counts there, or it would advance the recovery point.
    fn progress(&self, agent: AgentId, source: SourceId, now: Instant) -> Option<(u64, Progress)> {
        let (heard, journals) = self.agents.get(&agent)?;
        let (ago_ms, progress) = (ms_since(now.0, heard.0), journals.get(&source)?);
        let added_ms = ago_ms.max(elapsed_ms(heard.1, now.1));
        let confirmed_age_ms = progress.confirmed_age_ms.map(|age_ms| age_ms.saturating_add(added_ms));
        let ago_ms = if self.idle.contains(&agent) { u64::MAX } else { ago_ms };
        Some((ago_ms, Progress { confirmed_age_ms, ..progress.clone() }))
    }

    /// Clears an agent's request for a snapshot, because a run may have satisfied it. If the agent still needs a
    /// snapshot, its next heartbeat repeats the request.
    pub(super) fn clear_request(&mut self, agent: AgentId, source: SourceId) {
        if let Some(progress) = self.agents.get_mut(&agent).and_then(|(_, all)| Arc::make_mut(all).get_mut(&source)) {
            progress.wants_snapshot = false;
        }
    }

    /// Completes a report on an interval that its agent did not have, as after a failover or the loss of its cache. The
    /// depots' segments still cover that interval up to their last mark.
    pub(super) fn add_stored_extent(&self, source: SourceId, report: &mut ComparisonReport) {
        let tips = self.depots.values().filter_map(|tips| tips.get(&source));
        let stored = tips.filter(|tip| tip.base.saturating_add(1) == report.sequence).map(|tip| tip.until).max();
        if let Some(journal) = report.journal.as_mut().filter(|it| !it.is_absorbed && it.gaps.is_empty()) {
            journal.gaps.extend(stored.zip(journal.taken).map(|(from, until)| Span { from: from.min(until), until }));
        }
    }

    /// The sources for which agents request a snapshot.
    pub(super) fn requests(&self, now: MonotonicTime) -> BTreeSet<(AgentId, SourceId)> {
        let mut requests = BTreeSet::new();
        for (agent, (_, journals)) in self.agents.iter().filter(|(_, it)| ms_since(now, it.0.0) < AGENT_AWAY_MS) {
            requests.extend(journals.iter().filter(|(_, it)| it.wants_snapshot).map(|(source, _)| (*agent, *source)));
        }
        requests
    }
}

/// The journal reports that the leader has received from agents and depots, as of `now`.
pub(crate) struct JournalView {
    pub(super) reports: JournalReports,
    pub(super) now: MonotonicTime,
    pub(super) term_started: MonotonicTime,
}

/// The inputs for computing a journal's status, other than the replicated state.
#[derive(Clone, Copy)]
pub(crate) struct Observation<'a> {
    pub(crate) cluster_ms: u64,
    pub(crate) wall: WallTime,
    pub(crate) depots: &'a DepotConditions,
    /// The journal reports from agents and depots; `None` in a stopped room.
    pub(crate) view: Option<&'a JournalView>,
}

impl Observation<'_> {
    fn age_ms(&self, cluster_ms: u64, wall: WallTime) -> u64 {
        self.cluster_ms.saturating_sub(cluster_ms).max(elapsed_ms(wall, self.wall))
    }

    /// Finds the newest complete snapshot that has all its required copies, at least one of them on a reachable depot.
    /// Returns the snapshot's sequence number, age and time.
    fn base(&self, rows: &Rows, source: SourceId) -> Result<Option<(u64, u64, WallTime)>, Unreadable> {
        let forgotten = retention::tombstones(rows, source)?.forgotten;
        for (id, row) in query::snapshots(rows, source, None, SNAPSHOTS_SEARCHED_MAX)?.rows {
            if row.facts.is_complete
                && !forgotten.contains(row.facts.sequence)
                && (is_protected(rows, &id, &row)? || is_protected_now(rows, &id, &row, self.depots)?)
                && snapshot_holders(rows, &id, &row)?.iter().any(|it| self.depots.of(it).is_reachable())
            {
                let taken = retention::taken(rows, &row)?;
                return Ok(Some((row.facts.sequence, self.age_ms(row.cut_ms, taken), taken)));
            }
        }
        Ok(None)
    }

    /// The state of a journal. `heard_ago_ms` is the age of `progress`.
    fn state(&self, history: &History, heard_ago_ms: Option<u64>, progress: &Progress) -> JournalState {
        let Some(view) = self.view else { return JournalState::Stopped };
        let is_current = heard_ago_ms.is_some_and(|ago_ms| ago_ms < AGENT_AWAY_MS);
        let is_new_leader = ms_since(view.now, view.term_started) < AGENT_AWAY_MS;
        let lacks_base = progress.wants_snapshot && progress.reason != CATALOG_CHANGED;
        if is_current && progress.failure.is_some() {
            JournalState::Stalled
        } else if history.started.is_none() {
            JournalState::Starting
        } else if is_current && (progress.gap_since.is_some() || lacks_base) {
            JournalState::Gap
        } else if is_new_leader && (!is_current || progress.confirmed_age_ms.is_none()) {
            JournalState::Unknown
        } else if is_current {
            JournalState::Following
        } else if history.started.is_some_and(|(_, at)| elapsed_ms(at, self.wall) < AGENT_AWAY_MS) {
            JournalState::Starting
        } else {
            JournalState::Stopped
        }
    }

    /// The status of a source's journal, if its policy is continuous.
    pub(crate) fn status(
        &self,
        rows: &Rows,
        source: SourceId,
        row: &SourceRow,
        policy: &BackupPolicy,
    ) -> Result<Option<JournalStatus>, Unreadable> {
        if !policy.is_continuous() {
            return Ok(None);
        }
        let history =
            History { absorbed: strongroom_retention::Sequences::default(), ..journal::history(rows, source)? };
        let (heard_ago_ms, progress) =
            self.view.and_then(|it| it.reports.progress(row.facts.agent, source, (it.now, self.wall))).unzip();
        let (mut progress, base) = (progress.unwrap_or_default(), self.base(rows, source)?);
        // The agent counts the depots that confirm its journal, but does not know their regions. So the policy's region
        // requirement is checked here.
        let spread = Placement::read(rows, source, row, self.depots)?.available();
        if spread.copies >= policy.copies.into() && spread.regions < policy.regions.into() {
            progress.confirmed_age_ms = None;
            "its depots are in fewer regions than the policy requires".clone_into(&mut progress.reason);
        }
        // A snapshot of a stopped or lagging replica is older than its time, so only the journal dates the data.
        let read = base.zip(progress.tip).filter(|((sequence, ..), (tip, ..))| tip >= sequence);
        let is_stalled = read.is_none() && progress.failure == Some(Code::SourceBehind.number());
        let is_lagging = read.is_some_and(|((.., taken), (.., read))| elapsed_ms(read, taken) > REPLICA_MARGIN_MS);
        let is_behind = is_stalled || is_lagging;
        let lag_ms = base.map(|(sequence, age_ms, _)| {
            let confirmed = progress.confirmed_age_ms.filter(|_| sequence >= progress.unbroken_since);
            confirmed.map_or(age_ms, |it| if is_behind { it } else { it.min(age_ms) })
        });
        let is_stopped = row.is_paused || row.is_disabled;
        let state = if is_stopped { JournalState::Stopped } else { self.state(&history, heard_ago_ms, &progress) };
        let enabled_s = history.enabled.map_or(0, |(ms, wall)| self.age_ms(ms, wall) / 1_000);
        let limit_s = match state {
            JournalState::Starting if enabled_s < policy.snapshot_rpo_s() => history.former_rpo_s,
            JournalState::Unknown => policy.snapshot_rpo_s(),
            _ => policy.rpo_s,
        };
        let beyond = |age_ms: Option<u64>, limit_s: u64| {
            let age_ms = age_ms.unwrap_or(self.cluster_ms.saturating_sub(row.created_ms));
            if row.is_disabled { 0 } else { age_ms.saturating_sub(limit_s.saturating_mul(1_000)) }
        };
        let debt_ms = beyond(lag_ms, limit_s);
        let ago = |ms: u64| WallTime(self.wall.0.saturating_sub_unsigned(ms.saturating_mul(1_000)));
        // `confirmed_age_ms` excludes the heartbeat's transit time, so the recovery point computed from that age can be
        // too recent. Cap the recovery point at the time that the agent's journal reader reported.
        let confirmed = progress.confirmed_age_ms.map(ago).map(|at| progress.tip.map_or(at, |(.., read)| at.min(read)));
        let in_journal = confirmed.filter(|_| lag_ms == progress.confirmed_age_ms);
        let in_snapshot = match progress.tip {
            // The journal has read nothing since an earlier snapshot than the newest.
            Some((tip, _, read)) if is_stalled => {
                journal::taken(rows, source, tip)?.filter(|taken| elapsed_ms(read, *taken) <= REPLICA_MARGIN_MS)
            }
            _ if is_stalled || (is_lagging && in_journal.is_some()) => None,
            _ => base.map(|(.., taken)| taken),
        };
        let until = in_journal.max(in_snapshot);
        let window = journal::window_start(rows, source, &history)?.zip(until);
        let window = window.filter(|(from, until)| !is_behind || from <= until);
        let is_unreported = base.is_some_and(|(sequence, ..)| sequence > history.reported);
        let history =
            History { unlisted_until: is_unreported.then_some(self.wall).or(history.unlisted_until), ..history };
        let depots = self.view.into_iter().flat_map(|it| it.reports.depots.values());
        Ok(Some(JournalStatus {
            state: if state == JournalState::Following && debt_ms > 0 { JournalState::Stalled } else { state },
            window: window.map(|(from, until)| Span { from: from.min(until), until }),
            lag_ms,
            confirmed,
            debt_ms,
            snapshot_debt_ms: beyond(base.map(|(_, age_ms, _)| age_ms), policy.snapshot_rpo_s()),
            tips: depots.filter_map(|tips| tips.get(&source).copied()).collect(),
            history,
            progress,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGENT: AgentId = AgentId([1; 16]);
    const SOURCE: SourceId = SourceId([2; 16]);

    fn at(seconds: u32) -> Instant {
        (MonotonicTime::from_nanos(u64::from(seconds) * 1_000_000_000), WallTime(i64::from(seconds) * 1_000_000))
    }

    #[test]
    fn a_confirmed_point_ages_and_outlasts_a_restart_of_its_agent() {
        let report = |json: &str| [SourceReport { source: SOURCE.0.to_vec(), report: json.into() }];
        let mut reports = JournalReports::default();
        reports.note_agent(AGENT, &report(r#"{"confirmed_age_ms": 2000}"#), at(10));
        reports.note_agent(AGENT, &[], at(15));
        assert!(reports.progress(AGENT, SOURCE, at(15)).unwrap().0 > AGENT_AWAY_MS);
        reports.note_agent(AGENT, &report(r#"{"wants_snapshot": true}"#), at(20));
        assert_eq!(reports.progress(AGENT, SOURCE, at(21)).unwrap().1.confirmed_age_ms, Some(13_000));
        let after_step = (at(21).0, at(3_621).1);
        assert_eq!(reports.progress(AGENT, SOURCE, after_step).unwrap().1.confirmed_age_ms, Some(3_613_000));
        assert!(reports.progress(AgentId([3; 16]), SOURCE, at(21)).is_none());
        assert_eq!([21, 60].map(|it| reports.requests(at(it).0).len()), [1, 0]);
        reports.clear_request(AGENT, SOURCE);
        assert!(reports.requests(at(21).0).is_empty());
    }

    #[test]
    fn a_silent_agent_is_unknown_only_to_a_new_leader() {
        let history = History { started: Some((1, WallTime(0))), ..History::default() };
        let states = [5, 25].map(|seconds| {
            let view = JournalView { reports: JournalReports::default(), now: at(seconds).0, term_started: at(0).0 };
            let depots = &DepotConditions::default();
            let observation = Observation { cluster_ms: 0, wall: WallTime(1 << 40), depots, view: Some(&view) };
            observation.state(&history, None, &Progress::default())
        });
        assert_eq!(states, [JournalState::Unknown, JournalState::Stopped]);
    }
}
