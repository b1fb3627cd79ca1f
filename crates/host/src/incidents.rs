//! Reports the incidents that a host has observed to the audit log.
//!
//! Each incident is reported once. If the cluster does not accept the report, the incident is only logged on this host,
//! and no operation is blocked.

use std::time::Duration;

use strongroom_core::id::{AgentId, DepotId};
use strongroom_core::incident::{Incident, Suspect};
use strongroom_platform::tls::{Role, SpiffeId};
use strongroom_proto::incidents::v1::incidents_client::IncidentsClient;
use strongroom_proto::incidents::v1::{ReportRequest, report_request};

use crate::Members;

/// The timeout of a report, which is long enough for a leader election.
const REPORT_TIMEOUT: Duration = Duration::from_secs(8);

/// Converts the identity of an agent or a depot into the suspect of an incident report. Returns `None` for other roles,
/// whose actions are authorised and audited anyway.
pub const fn suspect_of(id: &SpiffeId) -> Option<Suspect> {
    match id.role {
        Role::Agent => Some(Suspect::Agent(AgentId(id.subject.0))),
        Role::Depot => Some(Suspect::Depot(DepotId(id.subject.0))),
        _ => None,
    }
}

/// Reports an incident to the coordinator.
pub async fn report(members: &Members, Incident { kind, suspect, source, code }: Incident) {
    let asked = ReportRequest {
        kind: kind.word().to_owned(),
        suspect: Some(match suspect {
            Suspect::Agent(agent) => report_request::Suspect::Agent(agent.0.to_vec()),
            Suspect::Depot(depot) => report_request::Suspect::Depot(depot.0.to_vec()),
        }),
        source: source.map_or_default(|source| source.0.to_vec()),
        code: code.number().into(),
    };
    let sent = members.ask(REPORT_TIMEOUT, |channel| {
        let asked = asked.clone();
        async move { Ok(IncidentsClient::new(channel).report(asked).await?.into_inner().failure.map_or(Ok(()), Err)) }
    });
    if let Err(error) = sent.await {
        tracing::warn!(kind = kind.word(), %suspect, %code, %error, "failed to record an incident in the audit log");
    }
}
