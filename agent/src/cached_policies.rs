//! Caches the backup policies of the agent's sources, so that the agent can schedule runs without a coordinator.
//!
//! How the cache is filled and used:
//!
//! ```text
//! coordinator ──policies──► cache ◄── starts and ends of runs
//!                             │ no leader for a while
//!                             └──► core::schedule::plan ──► the runs that the leader would start, for this host only
//! ```
//!
//! The cache is one small document with the policies and the last runs. This module reads no clock and no file. It
//! plans runs by the same rules as the leader, but from older data. Only the coordinator has cluster time, so the agent
//! counts elapsed time itself ([`TimeBase`]).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use jiff::tz::TimeZoneDatabase;
use serde::{Deserialize, Serialize};
use strongroom_core::contract::{BackupPolicy, Period};
use strongroom_core::id::{HostGroup, SourceId};
use strongroom_core::schedule::{
    Caps, LastRun, LastSuccess, Now, Plan, RunState, SourceStatus, SourceView, StartRun, plan,
};
use strongroom_core::time::{ClusterTimeMs, WallTime};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{CachedPolicies as Promises, ReportedSource as Told, TimeBase as Reckoning};

/// The format version of the policy cache file.
const VERSION: u32 = 1;
/// The maximum number of concurrent runs per host, and per database server.
const CONCURRENCY_LIMITS: (u32, u32) = (2, 1);

/// The cached backup policies and run state of this agent's sources.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Promises")]
pub struct CachedPolicies {
    version: u32,
    /// The last recorded value of the agent's own elapsed-time counter, which stands in for cluster time.
    counted: ClusterTimeMs,
    sources: BTreeMap<SourceId, CachedSource>,
}

/// The cached state of one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct CachedSource {
    contract: BackupPolicy,
    is_active: bool,
    host_group: HostGroup,
    known_since: ClusterTimeMs,
    last_success: Option<SnapshotTime>,
    last_run: Option<Run>,
    failures: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SnapshotTime {
    at: ClusterTimeMs,
    wall: WallTime,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Run {
    period: Period,
    attempt: u32,
    started: ClusterTimeMs,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum State {
    Running,
    Succeeded,
    Failed(ClusterTimeMs),
}

/// A source as the coordinator currently reports it.
#[derive(Clone, Debug)]
pub struct ReportedSource {
    /// The source.
    pub source: SourceId,
    /// The backup policy.
    pub contract: BackupPolicy,
    /// Whether runs may start.
    pub is_active: bool,
    /// The database server that hosts the source. Sources on one server share its concurrency limit.
    pub host_group: HostGroup,
}

/// The value of the agent's elapsed-time counter when this process started. The counter never decreases. Across a
/// restart, it advances to the wall-clock time.
#[derive(Clone, Copy, Debug)]
pub struct TimeBase(ClusterTimeMs);

impl TimeBase {
    /// The agent's elapsed-time counter and the wall-clock time, once this process has run for `since_start`.
    pub const fn now(&self, since_start: Duration, wall: WallTime) -> Now {
        #[expect(clippy::cast_possible_truncation, reason = "milliseconds of a process's life")]
        let passed = since_start.as_millis() as u64;
        Now { accrued: self.0.after(passed), wall }
    }
}

impl Default for CachedPolicies {
    fn default() -> Self {
        Self { version: VERSION, counted: ClusterTimeMs(0), sources: BTreeMap::new() }
    }
}

impl CachedPolicies {
    /// Parses the cached policies. An unreadable cache counts as missing, because the coordinator will send all
    /// policies again.
    pub fn parse(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok().filter(|read: &Self| read.version == VERSION)
    }

    /// Serialises the document.
    pub fn to_json(&self) -> Result<Vec<u8>, serde_json::Error> {
        serde_json::to_vec(self)
    }

    /// Starts the time counter of a new process, and marks the previous process's unfinished runs as failed.
    pub fn begin(&mut self, wall: WallTime) -> TimeBase {
        let by_wall = ClusterTimeMs(u64::try_from(wall.0 / 1_000).unwrap_or_default());
        self.counted = self.counted.max(by_wall);
        for cached in self.sources.values_mut() {
            if let Some(run) = cached.last_run.as_mut().filter(|run| run.state == State::Running) {
                run.state = State::Failed(self.counted);
            }
        }
        TimeBase(self.counted)
    }

    /// Updates the cache from the coordinator's full list of this agent's sources. Returns whether anything changed.
    pub fn learn(&mut self, listed: Vec<ReportedSource>, now: Now) -> bool {
        let known: BTreeSet<SourceId> = listed.iter().map(|listed| listed.source).collect();
        let before = self.sources.clone();
        self.sources.retain(|source, _| known.contains(source));
        for ReportedSource { source, contract, is_active, host_group } in listed {
            let cached = self.sources.entry(source).or_insert_with(|| CachedSource {
                contract: contract.clone(),
                is_active,
                host_group,
                known_since: now.accrued,
                last_success: None,
                last_run: None,
                failures: 0,
            });
            (cached.contract, cached.is_active, cached.host_group) = (contract, is_active, host_group);
        }
        self.counted = now.accrued;
        self.sources != before
    }

    /// The number of sources.
    pub(crate) fn source_count(&self) -> usize {
        self.sources.len()
    }

    /// The last known backup policy of a source.
    pub fn contract(&self, source: SourceId) -> Option<&BackupPolicy> {
        self.sources.get(&source).map(|cached| &cached.contract)
    }

    /// Whether any source is continuous, even if it is paused.
    pub(crate) fn has_continuous(&self) -> bool {
        self.sources.values().any(|cached| cached.contract.is_continuous())
    }

    /// The policy of a source whose transaction log is to be followed.
    pub(crate) fn followed(&self, source: SourceId) -> Option<&BackupPolicy> {
        self.sources.get(&source).filter(|it| it.is_active && it.contract.is_continuous()).map(|it| &it.contract)
    }

    /// The policies of all sources whose transaction logs are to be followed.
    pub(crate) fn all_followed(&self) -> BTreeMap<SourceId, BackupPolicy> {
        self.sources.keys().filter_map(|source| Some((*source, self.followed(*source)?.clone()))).collect()
    }

    /// Seconds until a source's backup window closes: 0 if it is closed, `None` if it never closes.
    pub fn window_s(&self, source: SourceId, now: WallTime, zones: &TimeZoneDatabase) -> Option<u64> {
        self.contract(source)?.validate(zones).ok()?.open_s(now)
    }

    /// Records the start of a run, whether the coordinator ordered it or the agent scheduled it offline.
    pub fn began(&mut self, source: SourceId, (period, attempt): (Period, u32), now: Now) {
        self.counted = now.accrued;
        if let Some(cached) = self.sources.get_mut(&source) {
            cached.last_run = Some(Run { period, attempt, started: now.accrued, state: State::Running });
        }
    }

    /// Records the end of a run. `cut` is the snapshot time if the run produced a complete snapshot.
    pub fn ended(&mut self, source: SourceId, cut: Option<WallTime>, now: Now) {
        self.counted = now.accrued;
        let Some(cached) = self.sources.get_mut(&source) else { return };
        let started = cached.last_run.map_or(now.accrued, |run| run.started);
        let state = if cut.is_some() { State::Succeeded } else { State::Failed(now.accrued) };
        if let Some(run) = &mut cached.last_run {
            run.state = state;
        }
        match cut {
            Some(wall) => (cached.last_success, cached.failures) = (Some(SnapshotTime { at: started, wall }), 0),
            None => cached.failures = cached.failures.saturating_add(1),
        }
    }

    /// The runs that a leader would start now, given only the cached data.
    pub fn plan(&self, now: Now, zones: &TimeZoneDatabase) -> Plan {
        let views: Vec<SourceView> =
            self.sources.iter().filter_map(|(source, cached)| cached.view(*source, zones)).collect();
        let caps = Caps {
            runs_max: CONCURRENCY_LIMITS.0,
            host_group_runs_max: CONCURRENCY_LIMITS.1,
            host_groups: BTreeMap::new(),
        };
        plan(now, views.iter(), &caps)
    }

    /// The schedule period and the attempt number, which together identify a planned run.
    pub const fn named(start: &StartRun) -> (Period, u32) {
        (start.period, start.attempt)
    }
}

impl CachedSource {
    /// The planner's view of the source; `None` if its policy is invalid with this host's time zone database.
    fn view(&self, source: SourceId, zones: &TimeZoneDatabase) -> Option<SourceView> {
        let terms = match self.contract.validate(zones) {
            Ok(terms) => Arc::new(terms),
            Err(error) => {
                tracing::warn!(%source, %error, "no run can be planned without the coordinator");
                return None;
            }
        };
        let state = |state| match state {
            State::Running => RunState::Running,
            State::Succeeded => RunState::Succeeded,
            State::Failed(ended) => RunState::Failed { ended },
        };
        Some(SourceView {
            source,
            host_group: self.host_group,
            terms,
            standing: if self.is_active { SourceStatus::Active } else { SourceStatus::Paused },
            registered: self.known_since,
            last_success: self.last_success.map(|cut| LastSuccess { cut: cut.at, cut_wall: cut.wall }),
            last_run: self.last_run.map(|run| LastRun {
                period: run.period,
                attempt: run.attempt,
                started: run.started,
                state: state(run.state),
            }),
            failures: self.failures,
            not_before: None,
            request: None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SOURCE: SourceId = SourceId([1; 16]);
    /// The time at which the tests start: midnight UTC, in Unix seconds.
    const START_S: i64 = 1_800_057_600;

    /// A source with an hourly backup policy.
    fn hourly() -> ReportedSource {
        let contract = serde_json::from_str(
            r#"{"rpo_s": 7200, "rto_s": 3600, "retention": {"daily": 7}, "jurisdictions": ["DE"], "copies": 1, "regions": 1,
                "cadence": {"every": {"minutes": 60}}}"#,
        );
        ReportedSource { source: SOURCE, contract: contract.unwrap(), is_active: true, host_group: HostGroup([2; 16]) }
    }

    fn at(reckoning: TimeBase, minutes: u64) -> Now {
        let wall = WallTime((START_S + i64::try_from(minutes * 60).unwrap()) * 1_000_000);
        reckoning.now(Duration::from_secs(minutes * 60), wall)
    }

    fn starts(promises: &CachedPolicies, now: Now) -> Vec<(Period, u32)> {
        promises.plan(now, &TimeZoneDatabase::none()).start.iter().map(CachedPolicies::named).collect()
    }

    #[test]
    fn runs_follow_the_cached_policy_across_restarts() {
        let mut promises = CachedPolicies::default();
        let reckoning = promises.begin(WallTime(START_S * 1_000_000));
        assert!(promises.learn(vec![hourly()], at(reckoning, 0)));
        assert!(!promises.learn(vec![hourly()], at(reckoning, 1)), "nothing has changed");
        let first = starts(&promises, at(reckoning, 2));
        assert_eq!(first.len(), 1);
        promises.began(SOURCE, first[0], at(reckoning, 2));
        assert_eq!(starts(&promises, at(reckoning, 3)), []);
        promises.ended(SOURCE, Some(at(reckoning, 2).wall), at(reckoning, 4));
        assert_eq!(starts(&promises, at(reckoning, 50)), []);
        let due = starts(&promises, at(reckoning, 61));
        assert_eq!(due.len(), 1);
        promises.began(SOURCE, due[0], at(reckoning, 61));

        // The process dies during the run, and the next process retries it.
        let mut promises = CachedPolicies::parse(&promises.to_json().unwrap()).unwrap();
        let reckoning = promises.begin(at(reckoning, 70).wall);
        let wall = |minutes: i64| WallTime((START_S + minutes * 60) * 1_000_000);
        let again = starts(&promises, reckoning.now(Duration::from_mins(5), wall(75)));
        assert_eq!(again, [(due[0].0, 2)]);
    }

    #[test]
    fn window_reports_its_remaining_time() {
        let (mut promises, mut listed) = (CachedPolicies::default(), hourly());
        let reckoning = promises.begin(WallTime(START_S * 1_000_000));
        let left =
            |promises: &CachedPolicies, minutes| promises.window_s(SOURCE, at(reckoning, minutes).wall, jiff::tz::db());
        promises.learn(vec![hourly()], at(reckoning, 0));
        assert_eq!(left(&promises, 30), None);
        listed.contract.rpo_s = 172_800;
        listed.contract.windows = serde_json::from_str(r#"[{"from": "00:00", "to": "02:00"}]"#).unwrap();
        promises.learn(vec![listed], at(reckoning, 0));
        assert_eq!((left(&promises, 30), left(&promises, 130)), (Some(5_400), Some(0)));
    }

    #[test]
    fn paused_or_removed_source_is_not_run() {
        let mut promises = CachedPolicies::default();
        let reckoning = promises.begin(WallTime(START_S * 1_000_000));
        promises.learn(vec![ReportedSource { is_active: false, ..hourly() }], at(reckoning, 0));
        assert_eq!(starts(&promises, at(reckoning, 200)), []);
        promises.learn(Vec::new(), at(reckoning, 201));
        assert!(promises.contract(SOURCE).is_none());
        assert_eq!(CachedPolicies::parse(b"{}"), None);
    }
}
