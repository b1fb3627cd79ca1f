//! The finding about a standby that could not take over its source.

use strongroom_failover::detector::Liveness;
use strongroom_proto::operators::v1::SourceRow;

use crate::installation::coordinator::forecast::Forecast;
use crate::installation::coordinator::topology::Topology;
use crate::installation::finding::Finding;

pub(super) fn finding(source: &SourceRow, topology: &Topology, forecast: &Forecast) -> Option<Finding> {
    // A move that is under way has a finding of its own.
    if source.standby.is_empty() || source.is_disabled || source.move_state.is_some() {
        return None;
    }
    let (facts, standby) = (source.facts.as_ref()?, &source.standby);
    let (problem, action) = match topology.agents.iter().find(|it| it.name == *standby && it.state == "active") {
        None => ("is not an active agent", "Enrol it, or name another"),
        Some(it) if it.agent == hex::encode(&facts.agent) => ("is its own agent", "Name one in another region"),
        Some(it) if forecast.agent_liveness(&it.agent) == Liveness::Down => ("is down", "Start it, or name another"),
        Some(_) => return None,
    };
    Some(Finding::attention(
        "standby_unavailable",
        format!("source {}", facts.name),
        format!("it can't fail over, because its standby {standby} {problem}"),
        format!("{action}: strongroom source set {} --standby AGENT", facts.name),
    ))
}
