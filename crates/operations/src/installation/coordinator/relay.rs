//! Relays requests to agents.

use std::time::Duration;

use strongroom_model::failure::Failure;
use strongroom_proto::client::Said;
use strongroom_proto::common::v1::{self, JobRequest, JobResult, JobState};
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{AgentUnavailable, ask_agent_reply};
use tonic::transport::Channel;

use super::Coordinator;

/// The interval between polls that the agent does not delay itself.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Sends a request that an agent answers at once. Returns `None` if the agent is not connected or is too old.
pub fn ask_once(coordinator: &mut Coordinator, request: &JobRequest) -> Result<Option<JobResult>, Failure> {
    let state = coordinator.read("the request did not reach the agent", |rpc| relay(rpc, request.clone()))?;
    Ok(state.ok().and_then(|state| state.result))
}

pub(crate) async fn relay(
    mut rpc: OperatorsClient<Channel>,
    request: JobRequest,
) -> Said<Result<JobState, AgentUnavailable>> {
    let reply = match rpc.ask_agent(request).await {
        Err(status) if status.code() == tonic::Code::Unimplemented => return Ok(Ok(Err(AgentUnavailable::TooOld))),
        reply => reply?.into_inner(),
    };
    Ok(match reply.result {
        Some(ask_agent_reply::Result::State(state)) => Ok(Ok(state)),
        Some(ask_agent_reply::Result::Unavailable(why)) => Ok(Err(AgentUnavailable::try_from(why).unwrap_or_default())),
        Some(ask_agent_reply::Result::Failure(failure)) => Err(failure),
        None => Err(v1::Failure::default()),
    })
}
