//! A writer commits while its database meets each event, in seeded order. Every point that `status` calls recoverable
//! must be the state that the writer saw at that time.
#![expect(clippy::print_stdout, reason = "the times are recorded, not asserted")]

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde_json::Value;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock as _, SystemClock};

use super::lost_commits;
use super::writer::{Client, STATE, Stop, Writer};
use crate::continuous::database::Database;
use crate::continuous::fixture::Continuous;
use crate::up::wait_for;

/// Added to the error bound of a point.
const TOLERANCE_US: i64 = 500_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Event {
    Restart,
    Switchover,
    /// A replica is promoted that lacks commits which the journal has.
    LossyFailover,
    Pause,
    /// A replica applies its primary's commits later than the RPO allows.
    Lag,
    /// A data directory is put back to an earlier copy.
    Rewind,
}

/// Servers with the database `cmdb`.
pub(super) trait Deployment {
    /// The source's URL.
    fn url(&self) -> String;
    /// How the application connects.
    fn client(&self) -> Client;
    /// What can happen to it.
    fn events(&self) -> Vec<Event>;
    /// Returns once the application can write again.
    fn meet(&mut self, event: Event, scene: &Scene<'_>);
}

/// The running installation and the writer.
pub(super) struct Scene<'a> {
    it: &'a Continuous,
    pub(super) writer: &'a Writer,
}

fn random(seed: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    seed.hash(&mut hasher);
    hasher.finish()
}

fn time(value: &Value) -> Option<WallTime> {
    WallTime::parse(value.as_str()?)
}

impl Scene<'_> {
    /// Waits until there are new commits, and the journal has them.
    pub(super) fn settle(&self) {
        self.writer.progress();
        self.it.sync();
    }

    /// Waits until `status` objects to a source that does not advance, with a reason that contains a text.
    pub(super) fn await_alarm(&self, reason: &str) {
        wait_for(&self.it.place, "status to object", || {
            let journal = self.journal();
            journal["state"] != "following" && journal["reason"].as_str().unwrap_or_default().contains(reason)
        });
        assert_ne!(self.it.run("status").code, Some(0));
        let until = time(&self.journal()["recoverable_until"]).unwrap();
        self.check(until);
    }

    fn journal(&self) -> Value {
        let status: Value = serde_json::from_str(self.it.run("status --json").out.lines().next().unwrap()).unwrap();
        status["sources"][0]["journal"].clone()
    }

    #[track_caller]
    fn check(&self, point: WallTime) {
        let Continuous { database, .. } = self.it;
        database.query("cmdb", "DROP DATABASE IF EXISTS restored");
        let result =
            self.it.json(&format!("restore cmdb --at {} --to {}", point.to_rfc3339(), database.url("restored")));
        let error_us = result["point"]["uncertainty_ms"].as_i64().unwrap() * 1_000 + TOLERANCE_US;
        let state = database.query("restored", STATE);
        assert!(self.writer.saw(state.trim(), point, error_us), "at {point}: {result}\n{state}\n{}", self.journal());
    }

    /// Checks both ends of each gap since a time, two other points, and the newest one. Returns the total of these gaps.
    fn check_since(&self, start: WallTime, seed: u64) -> i64 {
        let journal = self.journal();
        let end = time(&journal["recoverable_until"]).unwrap();
        let gaps = journal["gaps"].as_array().unwrap().iter();
        let gaps: Vec<_> =
            gaps.filter_map(|it| time(&it["from"]).zip(time(&it["until"]))).filter(|it| it.1 > start).collect();
        let others = (0..100).map(|at| start.0 + (random((seed, at)) % start.0.abs_diff(end.0)).cast_signed());
        let others = others.map(WallTime).filter(|it| gaps.iter().all(|(from, until)| !(from..=until).contains(&it)));
        self.writer.progress();
        gaps.iter().flat_map(|it| [it.0, it.1]).chain(others.take(2)).chain([end]).for_each(|point| self.check(point));
        gaps.iter().map(|(from, until)| until.0 - from.0).sum()
    }
}

/// Runs all events. Points are restored into `scratch`. `STRONGROOM_SEED` selects another order.
pub(super) fn run(name: &str, mut deployment: impl Deployment, scratch: Database) {
    let seed: u64 = std::env::var("STRONGROOM_SEED").map_or(1, |it| it.parse().unwrap());
    let (it, writer) = (Continuous::up_at(scratch, &deployment.url()), Writer::default());
    it.run("source set cmdb --rpo 15s").done();
    let (scene, client, mut events) = (Scene { it: &it, writer: &writer }, deployment.client(), deployment.events());
    events.sort_by_key(|event| random((seed, name, event)));
    std::thread::scope(|scope| {
        let _stop = Stop(&writer);
        scope.spawn(|| writer.run(&client));
        scene.settle();
        for event in events {
            println!("{name}, seed {seed}: {event:?}");
            let start = SystemClock.wall();
            deployment.meet(event, &scene);
            let ended = SystemClock.wall();
            scene.settle();
            let resumed_s = (SystemClock.wall().0 - ended.0) / 1_000_000;
            let gaps_s = scene.check_since(start, random((seed, event))) / 1_000_000;
            println!("  protected again after {resumed_s} s, with gaps of {gaps_s} s");
            if event == Event::LossyFailover {
                let (_, command) = lost_commits(&it);
                assert!(it.run(&format!("{command} --plan")).out.contains("create"), "{command}");
            }
        }
    });
}
