//! Reads the cluster for the planner, and adds who must do what.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::Serialize;
use strongroom_core::contract::{BackupPolicy, Label};
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_failover::detector::Liveness;
use strongroom_failover::estimate::{Rates, Size};
use strongroom_failover::placement::{Candidate, Spread, has_room, tie_breaker};
use strongroom_failover::plan::{self as planner, Outcome, SourcePlan};
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{AgentRow, DepotRow, Listing, SnapshotRow, SourceRow};
use strongroom_retention::journal::JournalStatus;
use strongroom_retention::suspects::Assessment;

use super::warm::reported;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::rows::{id_of, is_intact_in, journal, name};
use crate::installation::coordinator::topology::Topology;
use crate::installation::stored_policy::read_source;

/// What the loss of a region means.
#[derive(Serialize, schemars::JsonSchema)]
pub struct RegionPlan {
    /// The region.
    pub region: String,
    /// Whether it responds now; null if that is not known.
    #[schemars(extend("enum" = ["up", "suspect", "down", null]))]
    pub liveness: Option<&'static str>,
    /// Whether copies are rebuilt without a command.
    pub automatic: bool,
    /// The affected sources, in the order in which they are restored.
    pub sources: Vec<SourcePlan>,
    /// What people have to do.
    pub actions: Vec<Action>,
}

/// Something that a person has to do.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Action {
    /// Who: a source's owner, or an operator.
    pub who: String,
    /// The required action.
    pub what: String,
}

/// The hosts of a cluster, and whether they respond.
pub(crate) struct Hosts {
    pub(crate) topology: Topology,
    pub(crate) forecast: Forecast,
    now: WallTime,
}

impl Hosts {
    pub(crate) fn read(client: &Client, coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let (topology, forecast) = (Topology::read(coordinator)?, Forecast::read(coordinator)?);
        Ok(Self { now: forecast.now.unwrap_or_else(|| client.clock.wall()), topology, forecast })
    }

    pub(super) fn region_of(&self, site: &str) -> String {
        self.topology.places.region_of(site).unwrap_or_default().to_owned()
    }

    /// The agent that a source has, or had before a move that has not finished.
    pub(super) fn origin(&self, row: &SourceRow) -> Option<&AgentRow> {
        let current = row.facts.as_ref().map(|facts| hex::encode(&facts.agent));
        self.topology.agent(&row.move_state.as_ref().map(|it| it.from.clone()).or(current)?)
    }

    pub(super) fn require_region(&self, region: &str) -> Result<(), Failure> {
        if self.topology.places.regions.contains_key(region) {
            return Ok(());
        }
        let known: Vec<&str> = self.topology.places.regions.keys().map(String::as_str).collect();
        let next = match self.topology.places.sites.get(region) {
            Some(site) => format!("{region} is a site in region {0}: give --region {0}", site.region),
            None => format!("Give one of its regions: {}.", known.join(", ")),
        };
        Err(Failure::new(Code::NotFound, format!("the cluster has no region {region}")).advise(next))
    }

    fn agent(&self, row: &AgentRow, policy: &BackupPolicy) -> planner::Agent {
        planner::Agent {
            name: row.name.clone(),
            region: self.region_of(&row.site),
            liveness: self.forecast.agent_liveness(&row.agent),
            is_compliant: self.topology.allows(policy, &row.site),
        }
    }

    /// The time until which a snapshot and the journal after it survive the loss of a region.
    fn recoverable_until(&self, row: &SnapshotRow, journal: Option<&JournalStatus>, region: &str) -> i64 {
        let Some(journal) = journal else { return row.cut_wall_us };
        let survives = |depot: &&DepotRow| row.places.contains(&depot.name) && self.region_of(&depot.site) != region;
        let survivors: Vec<&String> = self.topology.depots.iter().filter(survives).map(|it| &it.depot).collect();
        let tips =
            journal.tips.iter().filter(|it| it.base == row.sequence && survivors.contains(&&it.depot.to_string()));
        // An idle source writes no segment, so only its agent knows that nothing has happened since.
        let confirmed =
            journal.confirmed.filter(|_| journal.progress.tip.is_some_and(|(base, ..)| base == row.sequence));
        tips.map(|it| it.until).chain(confirmed).fold(row.cut_wall_us, |newest, it| newest.max(it.0))
    }

    fn snapshot(&self, row: &SnapshotRow, stored_bytes: u64, until_us: i64) -> planner::Snapshot {
        let holders = self.topology.depots.iter().filter(|depot| row.places.contains(&depot.name));
        planner::Snapshot {
            id: row.snapshot.clone(),
            age: Duration::from_micros(u64::try_from(self.now.0.saturating_sub(until_us)).unwrap_or(0)),
            size: Size { records: row.records, stored_bytes },
            holders: holders.map(|depot| (depot.name.clone(), self.region_of(&depot.site))).collect(),
        }
    }

    fn source(
        &self,
        coordinator: &mut Coordinator,
        id: &str,
        region: &str,
    ) -> Result<Option<planner::Source>, Failure> {
        let (row, policy) = read_source(coordinator, id)?;
        let Some(agent) = self.origin(&row) else { return Ok(None) };
        let (source, snapshots) = (id_of(&row)?, newest_snapshots(coordinator, id)?);
        let journal = journal(&row);
        let candidate = |depot: &DepotRow| {
            let newest_held = snapshots.iter().find(|it| is_intact_in(it, &depot.name)).map_or(0, |it| it.sequence);
            let free_bytes = self.forecast.depot(&depot.depot).and_then(|it| it.free_bytes);
            Candidate {
                depot: depot.name.clone(),
                region: self.region_of(&depot.site),
                health: self.forecast.depot_health(&depot.depot),
                has_room: has_room(free_bytes, newest_held > 0, row.live_bytes),
                newest_held,
                packs_held: 0,
                tie_breaker: depot.depot.parse().map_or_default(|depot| tie_breaker(source, depot)),
            }
        };
        let standby = policy.standby.as_ref().map(Label::as_str).and_then(|name| self.topology.agent_named(name));
        Ok(Some(planner::Source {
            name: name(&row).to_owned(),
            owner: policy.owner.as_ref().map(|owner| owner.as_str().to_owned()),
            priority: policy.priority,
            rpo: Duration::from_secs(policy.rpo_s),
            rto: Duration::from_secs(policy.rto_s),
            required: Spread { copies: policy.copies.into(), regions: policy.regions.into() },
            agent: self.agent(agent, &policy),
            standby: standby.map(|agent| self.agent(agent, &policy)),
            snapshots: snapshots
                .iter()
                .filter(|it| it.is_complete)
                .map(|it| self.snapshot(it, row.live_bytes, self.recoverable_until(it, journal.as_ref(), region)))
                .collect(),
            depots: self.topology.compliant_depots(&policy).into_iter().map(candidate).collect(),
        }))
    }
}

/// The first page of a source's snapshots, the newest first.
pub(crate) fn newest_snapshots(coordinator: &mut Coordinator, source: &str) -> Result<Vec<SnapshotRow>, Failure> {
    let rows = coordinator.newest(Listing::Snapshots, source, "can't list the snapshots")?;
    Ok(rows.into_iter().filter_map(|row| if let Row::Snapshot(row) = row { Some(row) } else { None }).collect())
}

/// Plans the response to the loss of a region, whether or not it is lost.
pub fn plan(client: &Client, region: &str) -> Result<RegionPlan, Failure> {
    let mut coordinator = Coordinator::look(client)?;
    let hosts = Hosts::read(client, &mut coordinator)?;
    plan_with(&mut coordinator, &hosts, region)
}

pub(super) fn plan_with(coordinator: &mut Coordinator, hosts: &Hosts, region: &str) -> Result<RegionPlan, Failure> {
    hosts.require_region(region)?;
    let (mut sources, mut warm) = (Vec::new(), BTreeMap::new());
    for row in coordinator.sources()?.into_values().filter(|row| !row.is_imported) {
        sources.extend(hosts.source(coordinator, &row.source, region)?);
        warm.extend(reported::recovery_time(&row).map(|time| (name(&row).to_owned(), time)));
    }
    let sources = planner::plan_with(region, &sources, &Rates::default(), &warm);
    let liveness = Some(hosts.forecast.region_liveness(&hosts.topology, region)).filter(|it| *it != Liveness::Unknown);
    let automatic = super::settings::read(coordinator)?.is_automatic;
    let mut actions = actions(region, &sources, automatic);
    for plan in sources.iter().filter(|it| it.outcome != Outcome::Stays) {
        actions.extend(suspect_action(coordinator, plan)?);
    }
    Ok(RegionPlan { region: region.to_owned(), liveness: liveness.map(Liveness::word), automatic, sources, actions })
}

/// A failover restores the newest snapshot even if that has a suspect change, because an earlier one lacks later work.
fn suspect_action(coordinator: &mut Coordinator, plan: &SourcePlan) -> Result<Option<Action>, Failure> {
    let name = &plan.source;
    let restored =
        newest_snapshots(coordinator, name)?.into_iter().find(|it| Some(&it.snapshot) == plan.snapshot.as_ref());
    Ok(restored.filter(|it| Assessment::named(&it.comparison).has_suspect_change()).map(|it| Action {
        who: plan.owner.clone().unwrap_or_else(|| format!("the owner of {name}")),
        what: format!(
            "snapshot {} of {name} contains a suspect change: after the restore, revert or accept it as `strongroom status` shows",
            text::short(&it.snapshot)
        ),
    }))
}

fn actions(region: &str, sources: &[SourcePlan], is_automatic: bool) -> Vec<Action> {
    let operator = |what: String| Action { who: "an operator".to_owned(), what };
    let moving = || sources.iter().filter(|it| it.outcome == Outcome::FailsOver);
    let standbys: BTreeSet<&String> = moving().flat_map(|it| &it.standby).collect();
    let mut actions: Vec<Action> = Vec::new();
    for standby in standbys {
        let what = format!("strongroom failover run --region {region} --identity DIR --key FILE");
        actions.push(Action { who: format!("an operator with a key, on the host of agent {standby}"), what });
    }
    for plan in sources {
        let (name, standby) = (&plan.source, plan.standby.as_deref().unwrap_or_default());
        let what = match plan.outcome {
            Outcome::Stays => None,
            Outcome::FailsOver => {
                Some(format!("after the restore, point the application of {name} at the database on {standby}"))
            }
            Outcome::StandbyDown => Some(format!("start the agent {standby}, the standby of {name}")),
            Outcome::NoSnapshot => Some(format!(
                "{name} has no reachable snapshot elsewhere: its policy needs --copies 2 --regions 2, and a depot that is up in another region"
            )),
            Outcome::NoStandby | Outcome::StandbyInRegion | Outcome::StandbyNotCompliant => Some(format!(
                "give {name} a standby in another region that its policy allows; on that agent's host: strongroom source set {name} --standby AGENT --standby-url URL"
            )),
        };
        let owner = plan.owner.clone().unwrap_or_else(|| format!("the owner of {name}"));
        actions.extend(what.map(|what| Action { who: owner, what }));
        if !plan.has_compliant_home {
            actions.push(operator(format!("add a depot in a jurisdiction that the policy of {name} allows: strongroom token --site SITE --roles depot")));
        }
    }
    let lost: BTreeSet<&String> = sources.iter().filter(|_| !is_automatic).flat_map(|it| &it.lost_depots).collect();
    actions.extend(
        lost.into_iter()
            .map(|depot| operator(format!("automatic failover is off, so run: strongroom depot mark-lost {depot}"))),
    );
    actions
}
