//! The leader's metrics on whether depots, agents and regions respond.

use std::collections::BTreeMap;

use strongroom_failover::detector::Liveness;
use strongroom_host::health::Page;

use crate::member::Member;
use crate::raft::Role;
use crate::server::liveness::HostLiveness;
use crate::state::base::text::Name;
use crate::state::query::{self, PAGE_ROWS_MAX};
use crate::state::registry::agents::AgentState;
use crate::state::registry::depots::DepotState;

/// A depot or an agent.
pub(super) struct Host {
    kind: &'static str,
    name: Name,
    region: Name,
    liveness: Liveness,
}

/// Returns the depots and agents that should be running, limited to one page of query results for each kind. Returns an
/// empty list unless the member is the leader.
pub(super) fn hosts(member: &Member, detectors: &HostLiveness) -> Vec<Host> {
    if member.standing().role != Role::Leader {
        return Vec::new();
    }
    let (rows, conditions) = (member.machine().rows(), detectors.depots());
    let host = |kind, name, site: &Name, liveness| {
        Some(Host { kind, name, region: query::site(rows, site).ok()??.region, liveness })
    };
    let depots = query::depots(rows, None, PAGE_ROWS_MAX).into_iter().flat_map(|page| page.rows);
    let depots = depots.filter(|(_, row)| row.state != DepotState::Lost);
    let agents = query::agents(rows, None, PAGE_ROWS_MAX).into_iter().flat_map(|page| page.rows);
    let agents = agents.filter(|(_, row)| row.state == AgentState::Active);
    depots
        .filter_map(|(id, row)| host("depot", row.name, &row.site, conditions.of(&id).liveness))
        .chain(agents.filter_map(|(id, row)| host("agent", row.name, &row.site, detectors.agent(id).liveness)))
        .collect()
}

pub(super) fn put(page: &mut Page, hosts: &[Host]) {
    let mut put = |kind: &str, name: &Name, region: &Name, liveness: Liveness| {
        for state in [Liveness::Up, Liveness::Suspect, Liveness::Down] {
            page.put_of(
                "strongroom_liveness",
                "Whether a depot, an agent or a region is in this state, as the leader sees it.",
                &[("kind", kind), ("name", name.as_str()), ("region", region.as_str()), ("state", state.word())],
                u64::from(state == liveness),
            );
        }
    };
    let mut regions: BTreeMap<&Name, Vec<Liveness>> = BTreeMap::new();
    for host in hosts {
        put(host.kind, &host.name, &host.region, host.liveness);
        regions.entry(&host.region).or_default().push(host.liveness);
    }
    for (region, hosts) in regions {
        put("region", region, region, Liveness::of_region(hosts).unwrap_or_default());
    }
}
