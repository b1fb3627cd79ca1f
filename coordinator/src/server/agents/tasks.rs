//! Sends an agent its pending tasks (switching a source to a new key, or erasing records), and records which tasks it
//! has completed.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::AgentId;
use strongroom_model::agent_tasks::LocalSources;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;

use super::{AgentService, registered};
use crate::server::failure::rejected;
use crate::server::features::ensure_for_operator;
use crate::server::requests::{ask, look, sessionless};
use crate::state::agent_tasks::{ConfirmTask, compare};

impl AgentService {
    pub(super) async fn tasks(&self, peer: &PeerIdentity, state: &[u8]) -> Result<Vec<u8>, Failure> {
        let malformed = |error: serde_json::Error| rejected("malformed", &error.to_string());
        let local: LocalSources = serde_json::from_slice(state).map_err(malformed)?;
        let (agent, caller) = (AgentId(peer.id.subject.0), peer.clone());
        let (tasks, completed) = look(&self.engine, move |rows| match registered(rows, &caller)? {
            Ok(_) => compare(rows, agent, &local).map(Ok),
            Err(failure) => Ok(Err(failure)),
        })
        .await?;
        for task in completed {
            ensure_for_operator(
                &self.engine,
                self.members.as_deref(),
                self.liveness.as_deref(),
                FeatureLevel::GOVERNANCE,
            )
            .await?;
            ask(&self.engine, sessionless(ConfirmTask { agent, task }.into(), peer)?).await?;
        }
        serde_json::to_vec(&tasks).map_err(malformed)
    }
}
