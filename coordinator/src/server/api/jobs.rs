//! Relays an operator's job to the agent of its source. Nothing is stored, and the leader can't read the details.

use std::time::Duration;

use strongroom_core::id::SourceId;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, JobRequest};
use strongroom_proto::operators::v1::{AgentUnavailable, ask_agent_reply};

use super::access;
use crate::server::agents::AgentLinks;
use crate::server::asking::fixed;
use crate::server::engine::Engine;
use crate::server::failure::{rejected, unreadable};
use crate::state::query;

/// How long an agent may take to answer. It answers within a second even if the job goes on.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// The most bytes of tags and profile name in one request.
const TEXT_BYTES_MAX: usize = 16 * 1024;

/// Relays one request. Jobs load the source as a run does, so they need the same permission.
pub(super) async fn relay(
    engine: &Engine,
    agents: &AgentLinks,
    peer: PeerIdentity,
    request: JobRequest,
) -> Result<ask_agent_reply::Result, Failure> {
    let source = SourceId(fixed(&request.source, "a source's id")?);
    fixed::<16>(&request.job, "a job's id")?;
    if request.tags.iter().map(|tag| tag.len() + 1).sum::<usize>() + request.profile.len() > TEXT_BYTES_MAX {
        return Err(rejected("malformed", &format!("the tags of a job may have {TEXT_BYTES_MAX} bytes at most")));
    }
    let agent = access::read(engine, peer, "run.request", move |rows| {
        let row = query::source(rows, &source).map_err(|error| unreadable(&error))?;
        row.map(|row| row.facts.agent).ok_or_else(|| rejected("missing", "there is no such source"))
    });
    let unavailable = |why: AgentUnavailable| ask_agent_reply::Result::Unavailable(why.into());
    Ok(match agents.call(agent.await?, request) {
        Ok(answer) => match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(state)) => ask_agent_reply::Result::State(state),
            _ => unavailable(AgentUnavailable::Offline),
        },
        Err(why) => unavailable(why),
    })
}
