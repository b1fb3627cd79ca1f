//! Cancels failovers and moves that have not handed their sources over yet.

use serde::Serialize;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::move_source::Step;
use strongroom_proto::operators::v1::{CancelMove, MoveSource};

use super::plan::Hosts;
use crate::Client;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::rows::bytes;

/// The sources that go back to their agents.
#[derive(Serialize, schemars::JsonSchema)]
pub struct StopReport {
    /// The sources.
    pub sources: Vec<Stopped>,
    /// Whether it was done, and not only planned.
    pub done: bool,
}

/// A source that goes back.
#[derive(Serialize, schemars::JsonSchema)]
pub struct Stopped {
    /// Its name.
    pub source: String,
    /// The agent that it goes back to.
    pub agent: String,
}

/// Gives fenced sources back to their agents: those of a region, one source, or all. A `failover run` in progress ends at its
/// next step. What it has restored stays in the target.
pub fn stop(client: &Client, region: Option<&str>, source: Option<&str>, is_plan: bool) -> Result<StopReport, Failure> {
    let mut coordinator = Coordinator::open(client)?;
    let (hosts, mut sources) = (Hosts::read(client, &mut coordinator)?, Vec::new());
    region.map(|region| hosts.require_region(region)).transpose()?;
    source.map(|source| super::takeover::find_source(&mut coordinator, source)).transpose()?;
    for (name, row) in coordinator.sources()? {
        let is_fenced = row.move_state.as_ref().is_some_and(|it| it.phase != "adopted");
        let Some(from) = hosts.origin(&row).filter(|_| is_fenced && source.is_none_or(|it| it == name)) else {
            continue;
        };
        if region.is_some_and(|region| region != hosts.region_of(&from.site)) {
            continue;
        }
        if !is_plan {
            let to = row.facts.as_ref().map_or_default(|facts| facts.agent.clone());
            let cancel = MoveSource { source: bytes(&row.source)?, to, step: Some(Step::Cancel(CancelMove {})) };
            coordinator.execute(Command::MoveSource(cancel), &format!("the move of {name} was not cancelled"))?;
        }
        sources.push(Stopped { source: name, agent: from.name.clone() });
    }
    Ok(StopReport { sources, done: !is_plan })
}
