//! Converts between the stream's protobuf messages and the types of the run state machine.
//!
//! An invalid message is dropped and logged, so an order that can't be decoded is not performed.

use strongroom_core::id::{RunId, SnapshotId, SourceId};
use strongroom_host::problems::Problem;
use strongroom_proto::agents::v1::from_agent::Message as ToLeader;
use strongroom_proto::agents::v1::run_ended::Outcome;
use strongroom_proto::agents::v1::to_agent::Message as FromLeader;
use strongroom_proto::agents::v1::{
    Alive, CalledOff, Cause, FromAgent, Hello, HostClock, Progress, RunEnded, StartRun,
};
use strongroom_proto::agents::v1::{JobAnswer, JobCall};
use strongroom_proto::common::v1::Failure;
use strongroom_proto::common::v1::{JobState, SourceReport};

use super::run_table::{LeaderMessage, RunCause, RunEnd, RunOrder};

/// A decoded message from the leader.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Incoming {
    /// The leader has accepted this agent, and requests heartbeats at this interval, in milliseconds.
    Welcome(u32),
    /// A message for the run state machine.
    Said(LeaderMessage),
    /// An operator's request.
    Job(JobCall),
    /// The coordinator member is closing the order stream because of this failure.
    Failure(Failure),
}

/// An invalid message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the leader's message can't be read")]
pub(super) struct InvalidMessage;

pub(super) fn read(message: Option<FromLeader>) -> Result<Incoming, InvalidMessage> {
    let run = |bytes: &[u8]| bytes.try_into().map(RunId).map_err(|_| InvalidMessage);
    Ok(match message.ok_or(InvalidMessage)? {
        FromLeader::Welcome(welcome) => Incoming::Welcome(welcome.alive_every_ms),
        FromLeader::Start(start) => Incoming::Said(LeaderMessage::Start(order(&start)?)),
        FromLeader::CallOff(it) => Incoming::Said(LeaderMessage::CallOff(run(&it.run)?)),
        FromLeader::EndNoted(it) => Incoming::Said(LeaderMessage::EndNoted(run(&it.run)?)),
        FromLeader::EndRefused(it) => {
            tracing::warn!(
                run = %run(&it.run)?,
                code = it.code,
                "the cluster rejected the result of a run: {}",
                it.message
            );
            Incoming::Said(LeaderMessage::EndRefused { run: run(&it.run)?, is_over: it.is_over })
        }
        FromLeader::Job(call) => Incoming::Job(call),
        FromLeader::Failure(failure) => Incoming::Failure(failure),
    })
}

fn order(start: &StartRun) -> Result<RunOrder, InvalidMessage> {
    let cause = match start.cause() {
        Cause::Schedule => RunCause::Schedule,
        Cause::Retry => RunCause::Retry,
        Cause::Manual => RunCause::Manual,
        Cause::Forced => RunCause::Forced,
        Cause::Unspecified => return Err(InvalidMessage),
    };
    let run = RunId(start.run.as_slice().try_into().map_err(|_| InvalidMessage)?);
    let source = SourceId(start.source.as_slice().try_into().map_err(|_| InvalidMessage)?);
    Ok(RunOrder { run, source, period: start.period, attempt: start.attempt, cause, fence: start.fence })
}

fn message(message: ToLeader) -> FromAgent {
    FromAgent { message: Some(message) }
}

/// The count of starts that the coordinator has recorded, if that is why it refuses this agent.
pub(super) fn recorded_boot(failure: &Failure) -> Option<u64> {
    let count = failure.message.strip_prefix("boot ")?.split(' ').next()?;
    count.parse().ok().filter(|_| failure.code == "stale-boot")
}

pub(super) fn hello(version: &str, boot: u64, runs: &[RunId], takes_jobs: bool) -> FromAgent {
    let runs = runs.iter().map(|run| run.0.to_vec()).collect();
    message(ToLeader::Hello(Hello { version: version.to_owned(), boot, runs, takes_jobs }))
}

pub(super) fn alive(clock: Option<HostClock>, problems: Vec<Problem>, journals: Vec<SourceReport>) -> FromAgent {
    message(ToLeader::Alive(Alive { clock, problems, journals }))
}

pub(super) fn progress(run: RunId, bytes: u64, records: u64) -> FromAgent {
    message(ToLeader::Progress(Progress { run: run.0.to_vec(), bytes, records }))
}

pub(super) fn ended(run: RunId, end: RunEnd) -> FromAgent {
    let outcome = match end {
        RunEnd::Snapshot(SnapshotId(id)) => Outcome::Snapshot(id.to_vec()),
        RunEnd::Failed(code) => Outcome::Failed(code.into()),
        RunEnd::CalledOff => Outcome::CalledOff(CalledOff {}),
    };
    message(ToLeader::Ended(RunEnded { run: run.0.to_vec(), outcome: Some(outcome) }))
}
pub(super) fn job_answer(call: u64, state: JobState) -> FromAgent {
    message(ToLeader::Job(JobAnswer { call, state: Some(state) }))
}
