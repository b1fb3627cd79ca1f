//! Tracks the jobs that operators have requested from this agent, and keeps each result until it is fetched.
//!
//! The operator's client polls for a job's result. The agent holds each poll open briefly to wait for the result, so
//! the client needs no pause between polls.
//!
//! Jobs are kept only in memory. A job expires if nobody polls it for a while. An expired job is stopped, unless it is
//! a backup.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use async_trait::async_trait;
use serde::Serialize;
use strongroom_agent_state::history::{self, ReportedRun};
use strongroom_backup::snapshot::profile::is_profile_path;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::error::Code;
use strongroom_core::id::{RunId, SourceId};
use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::common::v1::{JobKind, JobRequest, JobResult, JobState, JobStep};
use tokio::sync::watch;

use super::agent_state::AgentState;
use super::queries;

use crate::orders::JobHandler;
use crate::report::{Failed, encrypt};
use crate::spool::waiting_snapshots;

/// How long a poll request waits for the job's result.
const POLL_TIME: Duration = Duration::from_millis(500);
/// How long a job is kept after the last request for it.
const EXPIRY: Duration = Duration::from_mins(2);
/// The maximum number of unfinished jobs.
const JOBS_MAX: usize = 64;
/// The maximum number of parallel connections that a request may ask for.
const READERS_MAX: usize = 64;
/// The maximum size of a result; gRPC limits a message to 4 MiB.
const RESULT_BYTES_MAX: usize = 3 << 20;

/// A job that an operator has requested from this agent.
pub(super) struct Job {
    pub(super) request: JobRequest,
    pub(super) source: SourceId,
    pub(super) progress: Arc<Progress>,
    result: watch::Sender<Option<JobResult>>,
}

/// The result of a job, before it is encrypted.
pub(super) struct Report {
    totals: Vec<u8>,
    details: Vec<u8>,
    warnings: usize,
}

impl Report {
    /// `totals` must not contain any name or value from the source.
    pub(super) fn new(totals: &impl Serialize, details: &impl Serialize, warnings: usize) -> Result<Self, Failed> {
        let failed = |error: serde_json::Error| Failed::of(Code::Internal, &error);
        let (totals, details) =
            (serde_json::to_vec(totals).map_err(failed)?, serde_json::to_vec(details).map_err(failed)?);
        Ok(Self { totals, details, warnings })
    }
}

impl Job {
    /// The profile with which the request overrides the source's configured profile, if any.
    pub(super) fn profile(&self) -> Option<&str> {
        Some(self.request.profile.as_str()).filter(|profile| !profile.is_empty())
    }

    /// The parallel connections that the request asks for.
    pub(super) fn readers(&self) -> Option<usize> {
        usize::try_from(self.request.readers)
            .ok()
            .filter(|readers| *readers > 0)
            .map(|readers| readers.min(READERS_MAX))
    }

    /// Publishes the result.
    pub(super) fn finish(&self, agent: &AgentState, outcome: Result<Report, Failed>) {
        self.result.send_replace(Some(result(agent, &self.request, outcome)));
    }
}

/// The result for a request, with its details encrypted to the source's keyring.
fn result(agent: &AgentState, request: &JobRequest, outcome: Result<Report, Failed>) -> JobResult {
    let (failed, report) = match outcome {
        Ok(report) => (0, report),
        Err(Failed { code, details }) => {
            let details = serde_json::to_vec(&details).unwrap_or_default();
            (code.number().into(), Report { totals: Vec::new(), details, warnings: 0 })
        }
    };
    let encrypted = source_of(request).and_then(|source| {
        let keyring = agent.folder().keyring(source).ok()??;
        let details = encrypt(&keyring, request, &report.details, agent.machine().entropy.as_ref()).ok()?;
        Some((details, keyring.to_json().ok()?))
    });
    let fits = |(details, keyring): &(Vec<u8>, Vec<u8>)| {
        details.len() + keyring.len() + report.totals.len() <= RESULT_BYTES_MAX
    };
    let (details, keyring) = encrypted.filter(fits).unwrap_or_default();
    let warnings = u32::try_from(report.warnings).unwrap_or(u32::MAX);
    JobResult { failed, totals: report.totals, details, keyring, warnings }
}

fn source_of(request: &JobRequest) -> Option<SourceId> {
    request.source.as_slice().try_into().map(SourceId).ok()
}

/// Answers the kinds of request that only read the agent's own files.
fn answer_at_once(agent: &AgentState, request: &JobRequest) -> Option<Result<Report, Failed>> {
    match request.kind() {
        JobKind::History => {
            let runs = history::report(agent.folder(), source_of(request)?);
            Some(Report::new(&runs.iter().map(ReportedRun::redacted).collect::<Vec<_>>(), &runs, 0))
        }
        JobKind::Describe => {
            let described = agent.context().describe(&request.name).map_err(Failed::from);
            Some(described.and_then(|description| Report::new(&description, &(), 0)))
        }
        JobKind::Sync => {
            agent.sync_request().notify_one();
            Some(Report::new(&(), &(), 0))
        }
        JobKind::Unsent => {
            let (disk, source) = (agent.folder().disk().as_ref(), source_of(request)?);
            // Each journal segment that a depot may lack counts as a warning.
            let segments = crate::spool::unsent_segments(agent.folder(), source).unwrap_or_default();
            let waiting = waiting_snapshots(disk, source).map_err(|error| Failed::of(error.code(), &error));
            Some(waiting.and_then(|ids| Report::new(&ids, &(), segments)))
        }
        _ => None,
    }
}

/// A job, and the time of the last request for it.
type Entry = (Arc<Job>, MonotonicTime);

/// The jobs by their ids.
#[derive(Default)]
pub(super) struct Jobs(Mutex<BTreeMap<Vec<u8>, Entry>>);

impl Jobs {
    /// The backup job that tracks a run, if an operator has registered one.
    pub(super) fn of_run(&self, run: RunId, source: SourceId) -> Option<Arc<Job>> {
        let jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (job, _) = jobs.get(run.0.as_slice())?;
        (job.source == source && job.request.kind() == JobKind::Backup).then(|| Arc::clone(job))
    }

    /// Finds or creates the job for a request. Also returns whether the job was created.
    fn find_or_add(&self, agent: &AgentState, request: JobRequest) -> Result<(Arc<Job>, bool), Code> {
        let now = agent.machine().clock.monotonic();
        let mut jobs = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        for (_, (job, _)) in jobs.extract_if(.., |_, (_, asked)| now.since(*asked) > EXPIRY) {
            job.progress.stop.fetch_or(job.request.kind() != JobKind::Backup, Ordering::Relaxed);
        }
        if let Some((job, asked)) = jobs.get_mut(&request.job) {
            *asked = now;
            return Ok((Arc::clone(job), false));
        }
        if request.step() != JobStep::Start {
            return Err(Code::RunLost);
        }
        if jobs.values().filter(|(job, _)| job.result.borrow().is_none()).count() >= JOBS_MAX {
            return Err(Code::Busy);
        }
        // Refuse a profile that is given as a path: the coordinator must not be able to make the agent read an
        // arbitrary file.
        if is_profile_path(&request.profile) {
            return Err(Code::Usage);
        }
        let source = source_of(&request).ok_or(Code::Usage)?;
        let progress = Arc::new(Progress { pace: agent.reading(), ..Progress::default() });
        let job = Arc::new(Job { request, source, progress, result: watch::channel(None).0 });
        jobs.insert(job.request.job.clone(), (Arc::clone(&job), now));
        Ok((job, true))
    }
}

/// Answers the operators' job requests that the leader relays.
pub(super) struct Requests(pub(super) Arc<AgentState>);

#[async_trait]
impl JobHandler for Requests {
    async fn answer(&self, request: JobRequest) -> JobState {
        let (agent, step) = (&self.0, request.step());
        if let Some(outcome) = answer_at_once(agent, &request) {
            return JobState { result: Some(result(agent, &request, outcome)), ..JobState::default() };
        }
        let (job, is_new) = match agent.jobs().find_or_add(agent, request) {
            Ok(found) => found,
            Err(code) => {
                let result = JobResult { failed: code.number().into(), ..JobResult::default() };
                return JobState { result: Some(result), ..JobState::default() };
            }
        };
        let is_backup = job.request.kind() == JobKind::Backup;
        if is_new && !is_backup {
            tokio::spawn(queries::run(Arc::clone(agent), Arc::clone(&job)));
        }
        job.progress.stop.fetch_or(step == JobStep::Cancel, Ordering::Relaxed);
        // Don't wait for the result of a new backup job, because its run has not been requested yet.
        if !(is_new && is_backup) {
            drop(tokio::time::timeout(POLL_TIME, job.result.subscribe().wait_for(Option::is_some)).await);
        }
        let Progress { records, expected, bytes, classes, .. } = job.progress.as_ref();
        let [records, records_expected, bytes, classes] =
            [records, expected, bytes, classes].map(|it| it.load(Ordering::Relaxed));
        JobState { records, records_expected, bytes, classes, result: job.result.borrow().clone() }
    }
}
