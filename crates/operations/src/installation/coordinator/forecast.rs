//! The scheduler's forecast: the next run of each source, and why it waits.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_failover::detector::{Assessment, Liveness};
use strongroom_model::failure::Failure;
use strongroom_proto::client::Said;
use strongroom_proto::common::v1::Failure as Refused;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{self as wire, AgentHeard, GetOutlookRequest, SourceOutlook, get_outlook_reply};
use tonic::transport::Channel;

use super::Coordinator;
use super::topology::Topology;

/// The page limit of a listing, far above the needs of any cluster.
const PAGES_MAX: usize = 4_096;

/// The reason for which no source of a room runs while it is not `up`.
pub const NO_SCHEDULER: &str = "no-scheduler";

/// The scheduler's forecast.
#[derive(Clone, Debug, Default)]
pub struct Forecast {
    sources: BTreeMap<String, SourceOutlook>,
    agents: Vec<AgentHeard>,
    depots: Option<wire::DepotHealth>,
    agent_health: Option<wire::DepotHealth>,
    /// The leader's wall clock.
    pub(crate) now: Option<WallTime>,
    is_planned: bool,
    /// The hosts that hold back a feature level.
    pub(crate) outdated_hosts: Vec<String>,
}

impl Forecast {
    /// Fetches all pages of the forecast.
    pub(crate) fn read(coordinator: &mut Coordinator) -> Result<Self, Failure> {
        let (mut outlook, mut after) = (Self::default(), String::new());
        for _ in 0..PAGES_MAX {
            let request = GetOutlookRequest { after, ..GetOutlookRequest::default() };
            let page = coordinator.read("can't read the upcoming runs", |client| page(client, request.clone()))?;
            outlook.is_planned = page.as_of_ms != 0;
            outlook.sources.extend(page.sources.into_iter().map(|it| (it.source.clone(), it)));
            outlook.outdated_hosts.extend(page.outdated_hosts);
            outlook.agents.extend(page.agents);
            outlook.depots = outlook.depots.or(page.depots);
            outlook.agent_health = outlook.agent_health.or(page.agent_health);
            outlook.now = outlook.is_planned.then_some(WallTime(page.now_wall_us));
            if page.next.is_empty() {
                return Ok(outlook);
            }
            after = page.next;
        }
        Err(Failure::new(Code::GroupRefused, "can't read the upcoming runs: the listing has too many pages"))
    }

    /// Whether a scheduler is running.
    pub const fn is_planned(&self) -> bool {
        self.is_planned
    }

    /// A source by its id.
    pub fn source(&self, source: &str) -> Option<&SourceOutlook> {
        self.sources.get(source)
    }

    /// Whether a depot responds; `None` if no leader watches depots.
    pub(crate) fn depot(&self, depot: &str) -> Option<&wire::Liveness> {
        let health = self.depots.as_ref()?;
        health.heard.get(depot).or(health.unheard.as_ref())
    }

    /// The detector's assessment of a depot.
    pub(crate) fn depot_health(&self, depot: &str) -> Assessment {
        self.depot(depot).map_or_else(Assessment::default, |it| Assessment {
            liveness: Liveness::named(&it.state).unwrap_or_default(),
            silence: Duration::from_millis(it.silent_ms),
            is_flapping: it.is_flapping,
            is_unverified: it.is_unverified,
        })
    }

    /// Whether an agent responds.
    pub(crate) fn agent_liveness(&self, agent: &str) -> Liveness {
        let known = self.agent_health.as_ref().and_then(|health| health.heard.get(agent).or(health.unheard.as_ref()));
        known.and_then(|it| Liveness::named(&it.state)).unwrap_or_default()
    }

    /// Whether a region responds: the best state of its depots and agents.
    pub(crate) fn region_liveness(&self, topology: &Topology, region: &str) -> Liveness {
        let is_there = |site: &str| topology.places.region_of(site).is_ok_and(|it| it == region);
        let depots = topology.depots.iter().filter(|it| it.state != "lost" && is_there(&it.site));
        let agents = topology.active_agents().filter(|it| is_there(&it.site)).map(|it| self.agent_liveness(&it.agent));
        Liveness::of_region(depots.map(|it| self.depot_health(&it.depot).liveness).chain(agents)).unwrap_or_default()
    }

    /// Agents that keep a stream to the leader.
    pub(crate) fn agents(&self) -> impl Iterator<Item = &AgentHeard> {
        self.agents.iter()
    }
}

/// The display text of a reason.
pub fn reason(because: &str) -> &str {
    match because {
        "running" => "running",
        "not-due" => "not due yet",
        "outside-windows" => "due, waiting for a backup window",
        "blackout" => "due, waiting for a blackout to end",
        "back-off" => "waiting to retry after a failure",
        "paused" => "paused",
        "disabled" => "disabled",
        "refused" => "the requested run was refused",
        NO_SCHEDULER => "not scheduled until `strongroom up` is running",
        "unattended" => "its agent is not connected",
        "unplannable" => "its schedule can't be evaluated with the leader's time zone data",
        "host-group-full" => "its hosts are at their concurrency limit",
        "cluster-full" => "the cluster is at its concurrency limit",
        "ready-first" => "starting now (first run)",
        "ready-behind" => "starting now (catching up on missed runs)",
        "ready-retry" => "starting now (retry after a failure)",
        "ready-by-hand" => "starting now (manual request)",
        "ready" => "starting now (on schedule)",
        other => other,
    }
}

async fn page(mut client: OperatorsClient<Channel>, request: GetOutlookRequest) -> Said<wire::Outlook> {
    Ok(match client.get_outlook(request).await?.into_inner().result {
        Some(get_outlook_reply::Result::Outlook(outlook)) => Ok(outlook),
        Some(get_outlook_reply::Result::Failure(failure)) => Err(failure),
        None => Err(Refused::default()),
    })
}
