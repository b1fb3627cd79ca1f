//! Serves the gRPC stream on which one agent receives orders from the leader and reports on its runs.
//!
//! The messages on the stream:
//!
//! ```text
//! agent            leader
//!   │── Hello ──────►│  lists the agent's active runs
//!   │◄──── Welcome ──│  from here on the scheduler sees the agent
//!   │◄── StartRun ───│  once per stream, for each active run that Hello did not list
//!   │── Progress ───►│  written to the Raft log at most every ten seconds per run
//!   │── RunEnded ───►│  written to the Raft log
//!   │◄─── EndNoted ──│  or EndRefused, if the reported outcome is rejected
//!   │◄──── Failure ──│  this member is not the leader, or refuses the agent; the stream closes
//! ```
//!
//! The agent must be registered. Its boot number, which increases at each start, must not be lower than the last one
//! seen. It may only report on and finish runs of its own sources. Its reports are persisted only in the Raft log.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::id::{AgentId, RunId, SnapshotId, SourceId};
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::agents::v1::from_agent::Message as AgentMessage;
use strongroom_proto::agents::v1::run_ended::Outcome as WireOutcome;
use strongroom_proto::agents::v1::to_agent::Message;
use strongroom_proto::agents::v1::{EndNoted, EndRefused, FromAgent, Hello, Progress, RunEnded, Welcome};
use strongroom_proto::common::v1::{Class, Failure};
use tonic::{Status, Streaming};

use super::links::{AgentLinks, LinkKey, Orders};
use super::registered;
use crate::raft::Role;
use crate::scheduler::ALIVE_EVERY_MS;
use crate::server::engine::Engine;
use crate::server::failure::{not_leader, rejected};
use crate::server::requests::{ask, fixed, look, sessionless};
use crate::state::base::text::ProgramVersion;
use crate::state::query;
use crate::state::registry::agents::ReportAgent;
use crate::state::schedule::runs::commands::{FinishRun, ReportRun};
use crate::state::schedule::runs::{RunOutcome, RunState};

/// The maximum number of active runs that an agent may list in its `Hello`. No host has this many sources.
const REPORTED_RUNS_MAX: usize = 4_096;
/// Minimum interval between log entries for the progress of one run.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

/// The stream of an accepted agent.
pub(super) struct AgentStream {
    engine: Engine,
    links: Arc<AgentLinks>,
    clock: Arc<dyn Clock>,
    peer: PeerIdentity,
    agent: AgentId,
    key: LinkKey,
    reported: BTreeMap<RunId, MonotonicTime>,
}

/// Validates an agent's `Hello` and registers its stream.
pub(super) async fn welcome(
    engine: Engine,
    links: Arc<AgentLinks>,
    clock: Arc<dyn Clock>,
    peer: PeerIdentity,
    hello: Hello,
) -> Result<(AgentStream, Orders), Failure> {
    let standing = engine.standing();
    if standing.role != Role::Leader {
        return Err(not_leader(&engine, standing.leader).await);
    }
    if hello.runs.len() > REPORTED_RUNS_MAX {
        return Err(rejected("malformed", "the agent reported more runs than a host can have sources"));
    }
    let holds: BTreeSet<RunId> =
        hello.runs.iter().map(|run| Ok(RunId(fixed(run, "a run's id")?))).collect::<Result<_, Failure>>()?;
    let version = ProgramVersion::new(&hello.version).map_err(|error| rejected("malformed", &error.to_string()))?;
    let agent = AgentId(peer.id.subject.0);
    let caller = peer.clone();
    look(&engine, move |rows| Ok(registered(rows, &caller)?.map(|_| ()))).await?;
    let report = ReportAgent { agent, version, boot: hello.boot };
    ask(&engine, sessionless(report.into(), &peer)?).await?;
    let (key, orders) = links.attach(agent, holds, clock.monotonic());
    if hello.takes_jobs {
        links.allow_jobs(key);
    }
    links.enqueue(key, Message::Welcome(Welcome { alive_every_ms: ALIVE_EVERY_MS }));
    Ok((AgentStream { engine, links, clock, peer, agent, key, reported: BTreeMap::new() }, orders))
}

impl AgentStream {
    /// Handles the agent's messages until the stream closes or is replaced, or this member loses leadership.
    pub(super) async fn serve(mut self, mut incoming: Streaming<FromAgent>) {
        if let Err(failure) = self.listen(&mut incoming).await {
            self.links.enqueue(self.key, Message::Failure(failure));
        }
        self.links.detach(self.key);
    }

    async fn listen(&mut self, incoming: &mut Streaming<FromAgent>) -> Result<(), Failure> {
        let mut standing = self.engine.watch();
        loop {
            let now = *standing.borrow_and_update();
            if now.role != Role::Leader {
                return Err(not_leader(&self.engine, now.leader).await);
            }
            let message: Result<Option<FromAgent>, Status> = tokio::select! {
                message = incoming.message() => message,
                changed = standing.changed() => match changed {
                    Ok(()) => continue,
                    Err(_) => return Ok(()),
                },
            };
            // Treat a broken stream as closed: the agent will reconnect.
            let Ok(Some(FromAgent { message })) = message else { return Ok(()) };
            if !self.links.heard(self.key, self.clock.monotonic()) {
                return Ok(());
            }
            match message {
                Some(AgentMessage::Progress(progress)) => self.progress(&progress).await?,
                Some(AgentMessage::Ended(ended)) => self.ended(ended).await?,
                Some(AgentMessage::Alive(alive)) => {
                    self.links.note_health(self.key, &alive);
                    let now = (self.clock.monotonic(), self.clock.wall());
                    self.links.journals(|it| it.note_agent(self.agent, &alive.journals, now));
                }
                Some(AgentMessage::Job(answer)) => self.links.answer(self.key, answer),
                None => {}
                Some(AgentMessage::Hello(_)) => {
                    return Err(rejected("malformed", "a stream must contain only one hello, at its start"));
                }
            }
        }
    }

    async fn progress(&mut self, progress: &Progress) -> Result<(), Failure> {
        let run = RunId(fixed(&progress.run, "a run's id")?);
        let now = self.clock.monotonic();
        if self.reported.get(&run).is_some_and(|last| now.since(*last) < PROGRESS_INTERVAL) {
            return Ok(());
        }
        if self.source_of(run).await?.is_none() {
            return Ok(());
        }
        if self.reported.len() >= REPORTED_RUNS_MAX {
            self.reported.clear();
        }
        self.reported.insert(run, now);
        let report = ReportRun { run, bytes: progress.bytes, records: progress.records };
        ignore_rejection(ask(&self.engine, sessionless(report.into(), &self.peer)?).await.map(|_| ()))
    }

    async fn ended(&mut self, ended: RunEnded) -> Result<(), Failure> {
        let run = RunId(fixed(&ended.run, "a run's id")?);
        let outcome = match ended.outcome {
            Some(WireOutcome::Snapshot(id)) => {
                RunOutcome::Succeeded { snapshot: SnapshotId(fixed(&id, "a snapshot's id")?) }
            }
            Some(WireOutcome::Failed(code)) => RunOutcome::Failed { code: u16::try_from(code).unwrap_or(u16::MAX) },
            Some(WireOutcome::CalledOff(_)) => RunOutcome::Abandoned,
            None => return Err(rejected("malformed", "the run's outcome is missing")),
        };
        let source = self.source_of(run).await?;
        let response = match source {
            None => refused(run, true, "not-yours", "the run does not belong to this agent"),
            Some(source) => {
                self.links.journals(|it| it.clear_request(self.agent, source));
                self.finish(run, outcome).await?
            }
        };
        self.reported.remove(&run);
        let is_over = !matches!(&response, Message::EndRefused(it) if !it.is_over);
        if is_over {
            self.links.ended(self.key, &run, source);
        }
        self.links.enqueue(self.key, response);
        Ok(())
    }

    /// Submits the outcome of a run, and returns the response for the agent.
    async fn finish(&self, run: RunId, outcome: RunOutcome) -> Result<Message, Failure> {
        let outcome = self.checked_outcome(outcome).await?;
        let finish = FinishRun { run, outcome };
        match ask(&self.engine, sessionless(finish.into(), &self.peer)?).await {
            Ok(_) => {
                tracing::info!(%run, ?outcome, "a run is over");
                Ok(Message::EndNoted(EndNoted { run: run.0.to_vec() }))
            }
            Err(failure) if failure.class() == Class::Rejected => {
                tracing::info!(%run, code = failure.code, "the end of a run was not taken");
                let row = look(&self.engine, move |rows| Ok(Ok(query::run(rows, &run)?))).await?;
                let is_over = row.is_none_or(|row| matches!(row.state, RunState::Finished(_)));
                Ok(refused(run, is_over, &failure.code, &failure.message))
            }
            Err(failure) => Err(failure),
        }
    }

    /// The source of a run, if the run belongs to this agent. Returns `None` rather than an error for any other run,
    /// because the source may have been reassigned, or the run's record may have been removed.
    async fn source_of(&self, run: RunId) -> Result<Option<SourceId>, Failure> {
        let agent = self.agent;
        look(&self.engine, move |rows| {
            let Some(row) = query::run(rows, &run)? else { return Ok(Ok(None)) };
            let source = query::source(rows, &row.source)?;
            Ok(Ok(source.filter(|source| source.facts.agent == agent).map(|_| row.source)))
        })
        .await
    }

    /// Turns a reported success into a failure unless the snapshot is in the catalog and complete.
    async fn checked_outcome(&self, outcome: RunOutcome) -> Result<RunOutcome, Failure> {
        let RunOutcome::Succeeded { snapshot } = outcome else { return Ok(outcome) };
        let row = look(&self.engine, move |rows| Ok(Ok(query::snapshot(rows, &snapshot)?))).await?;
        let is_whole = row.is_some_and(|row| row.facts.is_complete);
        Ok(if is_whole { outcome } else { RunOutcome::Failed { code: Code::Incomplete.number() } })
    }
}

/// The response when the reported outcome of a run is rejected.
fn refused(run: RunId, is_over: bool, code: &str, message: &str) -> Message {
    Message::EndRefused(EndRefused { run: run.0.to_vec(), code: code.to_owned(), message: message.to_owned(), is_over })
}

/// Treats the rejection of an agent's report as success. The agent acted on stale state, and a retry would change
/// nothing.
fn ignore_rejection(asked: Result<(), Failure>) -> Result<(), Failure> {
    match asked {
        Err(failure) if failure.class() == Class::Rejected => {
            tracing::info!(code = failure.code, "an agent's report on a run was rejected");
            Ok(())
        }
        asked => asked,
    }
}
