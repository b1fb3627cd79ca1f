//! Relays an operator's job to the agent of its source. Nothing is stored, and the leader can't read the job's details.

use std::collections::BTreeSet;
use std::time::Duration;

use strongroom_core::id::{AgentId, SourceId};
use strongroom_model::agent_tasks::PendingTask;
use strongroom_model::former_agents::Unconfirmed;
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::{Failure, JobKind, JobRequest};
use strongroom_proto::operators::v1::{AgentUnavailable, ask_agent_reply};

use super::access;
use crate::server::agents::AgentLinks;
use crate::server::engine::Engine;
use crate::server::failure::{rejected, unreadable};
use crate::server::requests::fixed;
use crate::state::{agent_tasks, former_agents, query};

/// Timeout for an agent's response. An agent responds within a second even if the job is still running.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum total size of the tags, profile and name in one request.
const TEXT_BYTES_MAX: usize = 16 * 1024;

/// Returns the key switches, erasures and deletions of caches that agents have not confirmed yet, for the sources that the caller may see.
/// Also asks those agents to fetch their tasks now.
pub(super) async fn pending(engine: &Engine, agents: &AgentLinks, peer: PeerIdentity) -> Result<Unconfirmed, Failure> {
    let caller = peer.clone();
    let Unconfirmed { pending, former } = access::read(engine, peer, "status.show", move |rows| {
        let mut pending = agent_tasks::pending(rows).map_err(|error| unreadable(&error))?;
        let is_visible = |it: &PendingTask| access::is_in_scope(rows, &caller, it.source).unwrap_or_default();
        pending.switches.retain(is_visible);
        pending.erasures.retain(is_visible);
        let mut former = former_agents::pending(rows).map_err(|error| unreadable(&error))?;
        former.retain(|it| access::is_in_scope(rows, &caller, it.source).unwrap_or_default());
        Ok(Unconfirmed { pending, former })
    })
    .await?;
    for agent in pending
        .switches
        .iter()
        .chain(&pending.erasures)
        .map(|it| it.agent)
        .chain(former.iter().map(|it| it.agent))
        .collect::<BTreeSet<_>>()
    {
        drop(agents.call(agent, JobRequest { kind: JobKind::Sync.into(), ..JobRequest::default() }));
    }
    Ok(Unconfirmed { pending, former })
}

/// Relays an operator's job request to the source's agent. Jobs that put load on the source need the same permission as
/// starting a run.
pub(super) async fn relay(
    engine: &Engine,
    agents: &AgentLinks,
    peer: PeerIdentity,
    request: JobRequest,
) -> Result<ask_agent_reply::Result, Failure> {
    fixed::<16>(&request.job, "a job's id")?;
    let texts = request.tags.iter().chain([&request.profile, &request.name]);
    if texts.map(|text| text.len() + 1).sum::<usize>() > TEXT_BYTES_MAX {
        return Err(rejected("malformed", &format!("the tags of a job may have {TEXT_BYTES_MAX} bytes at most")));
    }
    let agent = if request.kind() == JobKind::Describe {
        let agent = AgentId(fixed(&request.agent, "an agent's id")?);
        access::read(engine, peer, "source.register", move |_| Ok(agent)).await?
    } else {
        let source = SourceId(fixed(&request.source, "a source's id")?);
        let kind = request.kind();
        let is_for_former = kind == JobKind::Unsent || (kind == JobKind::Release && request.to_former_agent);
        let action = if matches!(kind, JobKind::History | JobKind::Unsent) { "run.list" } else { "run.request" };
        let agent = super::scopes::read(engine, peer, action, source.to_string(), move |rows, _| {
            if is_for_former {
                let row = query::source_moves(rows, &source).map_err(|error| unreadable(&error))?;
                return row
                    .and_then(|row| row.former_agent)
                    .ok_or_else(|| rejected("missing", "the source has not moved"));
            }
            let row = query::source(rows, &source).map_err(|error| unreadable(&error))?;
            row.map(|row| row.facts.agent).ok_or_else(|| rejected("missing", "there is no such source"))
        });
        agent.await?
    };
    let unavailable = |why: AgentUnavailable| ask_agent_reply::Result::Unavailable(why.into());
    Ok(match agents.call(agent, request) {
        Ok(answer) => match tokio::time::timeout(ANSWER_TIMEOUT, answer).await {
            Ok(Ok(state)) => ask_agent_reply::Result::State(state),
            _ => unavailable(AgentUnavailable::Offline),
        },
        Err(why) => unavailable(why),
    })
}
