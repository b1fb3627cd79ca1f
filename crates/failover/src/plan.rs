//! Plans the response to the loss of a region: which sources are restored on their standbys, and where copies go.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::detector::{Assessment, Liveness};
use crate::estimate::{Rates, Size};
use crate::placement::{Candidate, Purpose, Settings, Spread, choose};

/// An agent.
#[derive(Clone, Debug)]
pub struct Agent {
    /// Its name.
    pub name: String,
    /// Its region.
    pub region: String,
    /// Whether it responds.
    pub liveness: Liveness,
    /// Whether the source's policy allows its jurisdiction.
    pub is_compliant: bool,
}

/// A complete snapshot.
#[derive(Clone, Debug)]
pub struct Snapshot {
    /// Its id.
    pub id: String,
    /// The time since it was taken.
    pub age: Duration,
    /// Its size.
    pub size: Size,
    /// The name and the region of each reachable depot that holds all of it.
    pub holders: Vec<(String, String)>,
}

/// What the planner knows of a source.
#[derive(Clone, Debug)]
pub struct Source {
    /// Its name.
    pub name: String,
    /// The contact in its policy.
    pub owner: Option<String>,
    /// Its priority; the highest is restored first.
    pub priority: u8,
    /// Its recovery point objective.
    pub rpo: Duration,
    /// Its recovery time objective.
    pub rto: Duration,
    /// The copies that its policy requires.
    pub required: Spread,
    /// The agent that backs it up.
    pub agent: Agent,
    /// The agent that can take over.
    pub standby: Option<Agent>,
    /// Its snapshots, the newest first. Those after the first with a copy outside the region are not needed.
    pub snapshots: Vec<Snapshot>,
    /// The active depots that its policy allows, by name and region.
    pub depots: Vec<Candidate<String, String>>,
}

/// What happens to a source's database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// It is in another region; only copies are lost.
    Stays,
    /// It is restored on its standby.
    FailsOver,
    /// It has no standby.
    NoStandby,
    /// Its standby is in the same region.
    StandbyInRegion,
    /// Its policy forbids the standby's jurisdiction.
    StandbyNotCompliant,
    /// Its standby does not respond.
    StandbyDown,
    /// No reachable depot outside the region holds a complete snapshot.
    NoSnapshot,
}

impl Outcome {
    /// Why the database can't fail over, if it would have to.
    pub const fn obstacle(self) -> Option<&'static str> {
        match self {
            Self::Stays | Self::FailsOver => None,
            Self::NoStandby => Some("it has no standby"),
            Self::StandbyInRegion => Some("its standby is in the same region"),
            Self::StandbyNotCompliant => Some("its policy forbids the jurisdiction of its standby"),
            Self::StandbyDown => Some("its standby does not respond"),
            Self::NoSnapshot => Some("no reachable depot outside the region holds a snapshot of it"),
        }
    }
}

/// The plan for one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
pub struct SourcePlan {
    /// The source's name.
    pub source: String,
    /// The contact in its policy.
    pub owner: Option<String>,
    /// Its priority.
    pub priority: u8,
    /// What happens to its database.
    pub outcome: Outcome,
    /// The agent that backs it up.
    pub agent: String,
    /// Its standby.
    pub standby: Option<String>,
    /// The newest complete snapshot that survives.
    pub snapshot: Option<String>,
    /// The age of that snapshot, which bounds the data loss; null if the database stays, or no snapshot survives.
    pub data_loss_ms: Option<u64>,
    /// Its recovery point objective.
    pub rpo_ms: u64,
    /// The estimated time from the start of the failover to its verified restore, after the sources before it.
    pub recovery_ms: Option<u64>,
    /// Its recovery time objective.
    pub rto_ms: u64,
    /// The depots in the region that store it.
    pub lost_depots: Vec<String>,
    /// The depots that take their place.
    pub new_depots: Vec<String>,
    /// Whether the remaining depots can provide the copies and regions that its policy requires.
    pub has_compliant_home: bool,
}

impl SourcePlan {
    /// Whether its policy would be broken.
    pub fn breaks_policy(&self) -> bool {
        self.outcome.obstacle().is_some()
            || !self.has_compliant_home
            || self.data_loss_ms > Some(self.rpo_ms)
            || self.recovery_ms > Some(self.rto_ms)
    }
}

/// The plans of the sources that the loss of a region affects, in the order in which they are restored.
pub fn plan(region: &str, sources: &[Source], rates: &Rates) -> Vec<SourcePlan> {
    plan_with(region, sources, rates, &BTreeMap::new())
}

/// The same with the recovery times of warm standbys, by the source's name.
#[doc(hidden)]
pub fn plan_with(
    region: &str,
    sources: &[Source],
    rates: &Rates,
    warm: &BTreeMap<String, Duration>,
) -> Vec<SourcePlan> {
    let mut ordered: Vec<&Source> = sources.iter().collect();
    ordered.sort_by_key(|it| (it.agent.region != region, Reverse(it.priority), it.rto, &it.name));
    // A standby restores one source at a time.
    let mut busy_for: BTreeMap<&str, Duration> = BTreeMap::new();
    let mut plans = Vec::new();
    for source in ordered {
        let survives = |snapshot: &&Snapshot| snapshot.holders.iter().any(|(_, at)| at != region);
        let snapshot = source.snapshots.iter().find(survives);
        let outcome = outcome(region, source, snapshot);
        let restore = source.standby.as_ref().zip(snapshot).filter(|_| outcome == Outcome::FailsOver);
        let recovery = restore.map(|(standby, snapshot)| {
            let has_local_copy = snapshot.holders.iter().any(|(_, at)| *at == standby.region);
            let busy = busy_for.entry(&standby.name).or_default();
            let measured = warm.get(&source.name).copied();
            *busy = busy.saturating_add(measured.unwrap_or_else(|| rates.restore_time(snapshot.size, has_local_copy)));
            *busy
        });
        let Storage { lost_depots, new_depots, has_compliant_home } = storage(region, source);
        if outcome == Outcome::Stays && lost_depots.is_empty() {
            continue;
        }
        plans.push(SourcePlan {
            source: source.name.clone(),
            owner: source.owner.clone(),
            priority: source.priority,
            outcome,
            agent: source.agent.name.clone(),
            standby: source.standby.as_ref().map(|it| it.name.clone()),
            snapshot: snapshot.map(|it| it.id.clone()),
            data_loss_ms: snapshot.filter(|_| outcome != Outcome::Stays).map(|it| ms(it.age)),
            rpo_ms: ms(source.rpo),
            recovery_ms: recovery.map(ms),
            rto_ms: ms(source.rto),
            lost_depots,
            new_depots,
            has_compliant_home,
        });
    }
    plans
}

fn outcome(region: &str, source: &Source, snapshot: Option<&Snapshot>) -> Outcome {
    match &source.standby {
        _ if source.agent.region != region => Outcome::Stays,
        _ if snapshot.is_none() => Outcome::NoSnapshot,
        None => Outcome::NoStandby,
        Some(standby) if standby.region == region => Outcome::StandbyInRegion,
        Some(standby) if !standby.is_compliant => Outcome::StandbyNotCompliant,
        Some(standby) if standby.liveness == Liveness::Down => Outcome::StandbyDown,
        Some(_) => Outcome::FailsOver,
    }
}

struct Storage {
    lost_depots: Vec<String>,
    new_depots: Vec<String>,
    has_compliant_home: bool,
}

/// Compares the source's depots with those that it has without the region.
fn storage(region: &str, source: &Source) -> Storage {
    let (required, settings) = (source.required, Settings::default());
    let before = choose(&source.depots, required, settings, Purpose::Capability);
    let mut remaining = source.depots.clone();
    for depot in remaining.iter_mut().filter(|it| it.region == region) {
        depot.health = Assessment { liveness: Liveness::Down, ..depot.health };
    }
    let mut after = choose(&remaining, required, settings, Purpose::Upload);
    after.retain(|it| it.has_room);
    let is_new = |it: &&&Candidate<String, String>| before.iter().all(|known| known.depot != it.depot);
    Storage {
        lost_depots: before.iter().filter(|it| it.region == region).map(|it| it.depot.clone()).collect(),
        new_depots: after.iter().filter(is_new).map(|it| it.depot.clone()).collect(),
        has_compliant_home: Spread::of(after.iter().map(|it| &it.region)).meets(required),
    }
}

fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn agent(name: &str) -> Agent {
        Agent { name: name.into(), region: name.into(), liveness: Liveness::Up, is_compliant: true }
    }

    /// A source in berlin with copies there and in paris. Its newest snapshot is only in berlin.
    fn source(name: &str, priority: u8) -> Source {
        let snapshot = |id: &str, minutes, holders: &[&str]| Snapshot {
            id: id.into(),
            age: Duration::from_mins(minutes),
            size: Size { records: 1_000_000, stored_bytes: 1_000_000_000 },
            holders: holders.iter().map(|it| ((*it).into(), (*it).into())).collect(),
        };
        let depot = |(name, newest_held): (&str, u64)| Candidate {
            depot: name.to_owned(),
            region: name.to_owned(),
            health: Assessment::default(),
            has_room: true,
            newest_held,
            packs_held: 0,
            tie_breaker: [0; 32],
        };
        Source {
            name: name.into(),
            owner: None,
            priority,
            rpo: Duration::from_hours(1),
            rto: Duration::from_hours(1),
            required: Spread { copies: 2, regions: 2 },
            agent: agent("berlin"),
            standby: Some(agent("paris")),
            snapshots: vec![snapshot("new", 1, &["berlin"]), snapshot("old", 31, &["berlin", "paris"])],
            depots: [("berlin", 2), ("paris", 1), ("lyon", 0)].map(depot).into(),
        }
    }

    #[test]
    fn sources_are_restored_by_priority_from_the_newest_surviving_snapshot() {
        let plans = plan("berlin", &[source("low", 10), source("high", 90)], &Rates::default());
        let order: Vec<_> = plans.iter().map(|it| (it.source.as_str(), it.recovery_ms)).collect();
        assert_eq!(order, [("high", Some(10_000)), ("low", Some(20_000))]);
        let first = &plans[0];
        assert_eq!((first.snapshot.as_deref(), first.data_loss_ms), (Some("old"), Some(31 * 60_000)));
        assert_eq!((&first.lost_depots, &first.new_depots), (&vec!["berlin".to_owned()], &vec!["lyon".to_owned()]));
        assert!(!first.breaks_policy());
    }

    #[test]
    fn each_obstacle_is_named() {
        let outcome = |change: fn(&mut Source)| {
            let mut source = source("cmdb", 50);
            change(&mut source);
            let planned = plan("berlin", &[source], &Rates::default()).remove(0);
            assert!(planned.breaks_policy());
            planned.outcome
        };
        assert_eq!(outcome(|it| it.standby = None), Outcome::NoStandby);
        assert_eq!(outcome(|it| it.standby = Some(agent("berlin"))), Outcome::StandbyInRegion);
        assert_eq!(outcome(|it| it.standby.as_mut().unwrap().is_compliant = false), Outcome::StandbyNotCompliant);
        assert_eq!(outcome(|it| it.standby.as_mut().unwrap().liveness = Liveness::Down), Outcome::StandbyDown);
        assert_eq!(outcome(|it| it.snapshots.truncate(1)), Outcome::NoSnapshot);
        assert_eq!(outcome(|it| it.depots.truncate(2)), Outcome::FailsOver, "it has no compliant home");
        assert_eq!(outcome(|it| it.rpo = Duration::from_mins(30)), Outcome::FailsOver);
    }

    #[test]
    fn a_source_elsewhere_is_listed_only_if_it_loses_copies() {
        let sources = [source("cmdb", 50)];
        assert_eq!(plan("lyon", &sources, &Rates::default()), []);
        let planned = plan("paris", &sources, &Rates::default()).remove(0);
        assert_eq!(
            (planned.outcome, planned.data_loss_ms, planned.new_depots),
            (Outcome::Stays, None, vec!["lyon".into()])
        );
    }
}
