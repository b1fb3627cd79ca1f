//! Sends an agent its pending tasks (switching a source to a new key, or erasing records), and records which tasks it
//! has completed.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::AgentId;
use strongroom_model::former_agents::{AgentOrders, AgentReport};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;

use super::{AgentService, registered};
use crate::server::failure::rejected;
use crate::server::features::ensure_for_operator;
use crate::server::requests::{ask, look, sessionless};
use crate::state::agent_tasks::{ConfirmTask, compare};
use crate::state::former_agents;

impl AgentService {
    pub(super) async fn tasks(&self, peer: &PeerIdentity, state: &[u8]) -> Result<Vec<u8>, Failure> {
        let malformed = |error: serde_json::Error| rejected("malformed", &error.to_string());
        let report: AgentReport = serde_json::from_slice(state).map_err(malformed)?;
        let (agent, caller) = (AgentId(peer.id.subject.0), peer.clone());
        let ((tasks, completed), (discard, discarded)) =
            look(&self.engine, move |rows| match registered(rows, &caller)? {
                Ok(_) => Ok(Ok((compare(rows, agent, &report.local)?, former_agents::compare(rows, agent, &report)?))),
                Err(failure) => Ok(Err(failure)),
            })
            .await?;
        let completed = completed.into_iter().map(|it| (it, FeatureLevel::GOVERNANCE));
        for (task, level) in
            completed.chain(discarded.into_iter().map(|it| (it, former_agents::LEVEL))).collect::<Vec<_>>()
        {
            ensure_for_operator(&self.engine, self.members.as_deref(), self.liveness.as_deref(), level).await?;
            ask(&self.engine, sessionless(ConfirmTask { agent, task }.into(), peer)?).await?;
        }
        serde_json::to_vec(&AgentOrders { tasks, discard }).map_err(malformed)
    }
}
