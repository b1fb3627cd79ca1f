//! Finds the hosts that run an earlier release.

use std::time::Duration;

use strongroom_core::features::FeatureLevel;
use strongroom_model::failure::Failure;
use strongroom_proto::operators::v1::StatusRequest;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;

use super::Coordinator;
use super::forecast::Forecast;
use super::members::ask_leader;
use crate::Client;

/// The timeout for a member's status.
const MEMBER_TIMEOUT: Duration = Duration::from_secs(2);

/// The members, depots and agents that are known to hold back a feature level. A stopped room has none.
pub(crate) fn outdated_hosts(client: &Client, level: FeatureLevel) -> Result<Vec<String>, Failure> {
    if !client.has_scheduler() {
        return Ok(Vec::new());
    }
    let (mut coordinator, level) = (Coordinator::look(client)?, level.0);
    let status = coordinator.read("can't read the cluster's status", ask_leader)?;
    let mut hosts = Vec::new();
    if status.feature_level >= level {
        return Ok(hosts);
    }
    for member in &status.members {
        let own = coordinator.ask_member(&member.api_address, MEMBER_TIMEOUT, async |channel| {
            OperatorsClient::new(channel).status(StatusRequest {}).await.map(tonic::Response::into_inner)
        });
        hosts.extend(own.filter(|it| it.feature_level_supported < level).map(|_| format!("member {}", member.name)));
    }
    hosts.extend(Forecast::read(&mut coordinator)?.outdated_hosts);
    Ok(hosts)
}
