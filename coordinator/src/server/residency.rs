//! Converts the messages about residency that the services of agents, depots and operators exchange.

use serde::de::DeserializeOwned;
use strongroom_core::id::SourceId;
use strongroom_core::incident::Suspect;
use strongroom_proto::common::v1::{Failure, SourceReport};
use strongroom_proto::operators::v1::ResidencySummary;
use strongroom_residency::messages::HostReport;

use super::engine::Engine;
use super::failure::rejected;
use super::requests::{fixed, look};
use crate::state::base::text::Name;
use crate::state::registry::agents::AgentState;
use crate::state::registry::sources::SourceRow;
use crate::state::{Rows, Unreadable, query, residency};

/// A source's residency policy as JSON, to send to `host` at `site`. Empty if there is no policy to send.
pub(super) fn policy_for(rows: &Rows, source: SourceId, host: Suspect, site: &Name) -> Result<Vec<u8>, Unreadable> {
    Ok(residency::update(rows, source, host, site)?.and_then(|it| serde_json::to_vec(&it).ok()).unwrap_or_default())
}

/// Decodes a host's residency report. Fails unless all members support the command that records such reports.
pub(super) async fn report_of<T: DeserializeOwned>(
    engine: &Engine,
    request: &SourceReport,
) -> Result<(SourceId, T), Failure> {
    let source = SourceId(fixed(&request.source, "a source's id")?);
    let report =
        serde_json::from_slice(&request.report).map_err(|_| rejected("malformed", "the report is not valid"))?;
    let is_enabled = look(engine, |rows| residency::is_enabled(rows).map(Ok)).await?;
    is_enabled.then_some((source, report)).ok_or_else(|| rejected("missing", "the cluster does not record placement"))
}

/// The residency summary of a source, for `status`.
pub(super) fn summary(rows: &Rows, source: SourceId, row: &SourceRow) -> Result<ResidencySummary, Unreadable> {
    let rules = residency::of(rows, source)?;
    let mut summary = ResidencySummary {
        is_active: residency::is_enabled(rows)?,
        lock_version: rules.lock.as_ref().map_or(0, |lock| lock.version),
        ..ResidencySummary::default()
    };
    if let Some(agent) = query::agent(rows, &row.facts.agent)?
        && let Some(location) = residency::site_location(rows, &agent.site)?
        && !rules.site(&location).is_allowed()
    {
        summary.agent_refusal =
            format!("its agent {} is in {}, which is {}", agent.name, location.jurisdiction, rules.site(&location));
    }
    for (depot, holding) in residency::holdings(rows, source)? {
        let until = holding.stated.and_then(|it| it.signed.inventory.locked_until);
        summary
            .locked_depots
            .extend(query::depot(rows, &depot)?.zip(until).map(|(row, time)| (row.name.to_string(), time.0)));
    }
    for (host, report) in residency::reports(rows, source)? {
        summary.refusals.extend(refusal(rows, row, host, report)?);
    }
    Ok(summary)
}

/// Describes what a host refuses to do for a source because of the host's own residency check. Returns `None` if the
/// host refuses nothing, or is no longer involved with the source.
fn refusal(rows: &Rows, source: &SourceRow, host: Suspect, report: HostReport) -> Result<Option<String>, Unreadable> {
    let name = match host {
        Suspect::Agent(id) => query::agent(rows, &id)?
            .filter(|row| id == source.facts.agent && row.state == AgentState::Active)
            .map(|row| format!("agent {}", row.name)),
        Suspect::Depot(id) => query::depot(rows, &id)?.map(|row| format!("depot {}", row.name)),
    };
    let depot = report.refused.map(|id| query::depot(rows, &id)).transpose()?.flatten();
    let placement = depot.map(|row| format!("refuses copies in {}, which the coordinator allows", row.name));
    let lock = report
        .rejected
        .map(|fault| format!("keeps its policy lock of version {}, because {fault}", report.lock_version));
    let parts: Vec<String> = placement.into_iter().chain(lock).collect();
    Ok(name.filter(|_| !parts.is_empty()).map(|name| format!("{name} {}", parts.join(", and "))))
}
