//! A seeded simulation of sources with valid policies, runs that take time, and clocks.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::*;
use crate::contract::tests::is_in;
use crate::contract::{Blackout, Window};
pub(super) use crate::entropy::testing::SeededRng;
use crate::schedule::{RunRequest, StartReason};

impl SeededRng {
    fn time(&mut self) -> String {
        format!("{:02}:{:02}", self.below(24), self.below(60))
    }

    /// A random daily window that lasts `hours`.
    fn window(&mut self, hours: u64) -> Value {
        let (hour, minute) = (self.below(24), self.below(60));
        let (from, to) = (format!("{hour:02}:{minute:02}"), format!("{:02}:{minute:02}", (hour + hours) % 24));
        json!({"from": from, "to": to, "zone": self.pick(&["UTC", "+05:30", "-08:00"])})
    }

    /// A random policy with the tightest RPO that its schedule and windows allow.
    pub(super) fn contract(&mut self) -> BackupPolicy {
        let cadence = if self.is_one_in(2) {
            json!({"every": {"minutes": self.pick(&[15, 60, 95, 240, 720])}})
        } else {
            let at: Vec<String> = (0..=self.below(3)).map(|_| self.time()).collect();
            json!({"calendar": {"at": at, "zone": self.pick(&["UTC", "+02:00", "-05:00"])}})
        };
        let windows: Vec<Value> = (0..self.below(3))
            .map(|_| {
                let hours = 4 + self.below(16);
                self.window(hours)
            })
            .collect();
        let mut blackouts: Vec<Value> = (0..self.below(3)).map(|_| json!({"weekly": self.window(1)})).collect();
        if self.is_one_in(2) {
            let day = 1 + self.below(20);
            let once =
                json!({"from": format!("2027-06-{day:02}T05:00:00Z"), "until": format!("2027-06-{day:02}T21:00:00Z")});
            blackouts.push(json!({"once": once}));
        }
        let attempts_max = 1 + self.below(4);
        let mut keys = json!({
            "cadence": cadence, "windows": windows, "blackouts": blackouts, "jitter_s": 0,
            "priority": self.below(101), "run_minutes_max": 60,
            "retries": {"attempts_max": attempts_max, "backoff_base_s": 30, "backoff_max_s": 600},
        });
        let jitter_s = self.pick(&[0, 59, 600]);
        let tries = [3600, 14_400, 43_200, 90_000, 200_000].map(|rpo_s| [(rpo_s, jitter_s), (rpo_s, 0)]);
        for (rpo_s, jitter_s) in tries.into_iter().flatten() {
            keys["rpo_s"] = json!(rpo_s);
            keys["jitter_s"] = json!(jitter_s);
            let contract = contract_with(&keys);
            if contract.validate(&jiff::tz::TimeZoneDatabase::none()).is_ok() {
                return contract;
            }
        }
        contract()
    }

    /// A source that has never run, in one of two host groups.
    pub(super) fn view(&mut self, id: u8) -> SourceView {
        let host_group = HostGroup([u8::try_from(self.below(2)).unwrap(); 16]);
        SourceView { host_group, ..fresh(id, &self.contract()) }
    }
}

/// The failure rate and duration of simulated runs.
#[derive(Clone, Copy)]
pub(super) struct RunModel {
    /// One in this many runs fails; 0 means that none does.
    pub(super) failure_one_in: u64,
    pub(super) run_minutes_max: u64,
}

/// The state of a scheduler simulation: its sources, runs and clocks.
pub(super) struct World {
    pub(super) rng: SeededRng,
    pub(super) now: Now,
    pub(super) views: Vec<SourceView>,
    pub(super) caps: Caps,
    pub(super) run_model: RunModel,
    /// The runs in progress: when each ends, and whether it succeeds.
    ends: BTreeMap<SourceId, (ClusterTimeMs, bool)>,
    /// For each source and schedule period: the number of runs started, and whether any of them succeeded.
    attempts: BTreeMap<(SourceId, Period), (u32, bool)>,
    pub(super) starts: BTreeMap<SourceId, Vec<ClusterTimeMs>>,
}

impl World {
    pub(super) fn new(seed: u64, views: Vec<SourceView>, caps: Caps) -> Self {
        let run_model = RunModel { failure_one_in: 0, run_minutes_max: 20 };
        let (ends, attempts, starts) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self { rng: SeededRng::new(seed), now: noon(), views, caps, run_model, ends, attempts, starts }
    }

    /// Advances time, and ends the runs that finish.
    pub(super) fn pass(&mut self, ms: u64) {
        self.now = later(self.now, ms);
        for view in &mut self.views {
            let Some((at, is_success)) = self.ends.get(&view.source).copied() else { continue };
            if at <= self.now.accrued {
                self.ends.remove(&view.source);
                let period = view.last_run.unwrap().period;
                self.attempts.get_mut(&(view.source, period)).unwrap().1 |= is_success;
                end(view, is_success, self.now);
            }
        }
    }

    /// Computes a plan, checks it against the rules, and starts its runs.
    pub(super) fn plan(&mut self) -> Plan {
        let planned = plan(self.now, self.views.iter(), &self.caps);
        assert_eq!(planned, plan(self.now, self.views.iter().rev(), &self.caps), "the order of views matters");
        assert!((1..=super::super::WAKE_MS_MAX).contains(&planned.next_wake_ms));
        assert!((1..).zip(&planned.queue).all(|(position, queued)| queued.position == position));
        for start in &planned.start {
            self.check(start);
            let at = self.views.iter().position(|view| view.source == start.source).unwrap();
            begin(&mut self.views[at], *start, self.now);
            let minutes = 1 + self.rng.below(self.run_model.run_minutes_max);
            let is_failure = self.run_model.failure_one_in > 0 && self.rng.is_one_in(self.run_model.failure_one_in);
            self.ends.insert(start.source, (self.now.accrued.after(minutes * 60_000), !is_failure));
            self.starts.entry(start.source).or_default().push(self.now.accrued);
        }
        for refused in &planned.refused {
            self.views.iter_mut().filter(|view| view.source == refused.source).for_each(|view| view.request = None);
        }
        planned
    }

    /// Checks a planned run against a simple, independent implementation of the scheduling rules.
    fn check(&mut self, start: &StartRun) {
        let view = self.views.iter().find(|view| view.source == start.source).unwrap();
        let contract = view.terms.contract();
        assert!(view.running().is_none(), "two runs at once");
        assert!(view.last_run.is_none_or(|run| start.period >= run.period), "a period was repeated");
        let (starts, is_done) = self.attempts.entry((start.source, start.period)).or_default();
        *starts += 1;
        assert!(!*is_done, "a period was run after its success");
        assert!(*starts <= contract.retries.attempts_max, "too many attempts");
        assert_eq!(*starts, start.attempt);
        let request = view.request.unwrap_or(RunRequest { is_forced: false });
        if request.is_forced {
            return;
        }
        let at = self.now.wall.0.div_euclid(1_000_000);
        assert!(!contract.blackouts.iter().any(|blackout| is_in_blackout(blackout, at)), "a start in a blackout");
        let is_open = contract.windows.is_empty() || contract.windows.iter().any(|window| is_within(window, at));
        assert!(is_open || start.reason == StartReason::Manual, "a start outside of the windows");
        let running = |view: &&SourceView| view.running().is_some();
        let group = |other: &&SourceView| other.host_group == view.host_group;
        assert!(self.views.iter().filter(running).count() < self.caps.runs_max as usize, "too many runs");
        let of_group = self.views.iter().filter(running).filter(group).count();
        assert!(of_group < self.caps.host_group_runs_max as usize, "too many runs on one host group");
    }
}

fn is_within(window: &Window, at: i64) -> bool {
    let text = window.zone.as_str();
    let (sign, digits) = if let Some(rest) = text.strip_prefix('-') { (-1, rest) } else { (1, text.trim_matches('+')) };
    let minutes = |digits: &str| digits[..2].parse::<i32>().unwrap() * 60 + digits[3..].parse::<i32>().unwrap();
    let offset = if text == "UTC" { 0 } else { sign * minutes(digits) };
    is_in(window, &TimeZone::fixed(jiff::tz::Offset::from_seconds(offset * 60).unwrap()), at)
}

fn is_in_blackout(blackout: &Blackout, at: i64) -> bool {
    match blackout {
        Blackout::Weekly(window) => is_within(window, at),
        Blackout::Once(span) => (span.from.0..span.until.0).contains(&(at * 1_000_000)),
    }
}
