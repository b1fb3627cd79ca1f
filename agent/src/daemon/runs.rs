//! Performs the runs that the coordinator orders.
//!
//! A run writes a snapshot to the spool, and succeeds once that snapshot is committed at the coordinator. The run waits
//! for the commit as long as depots keep accepting its packs. If no depot accepts a pack for a while, the run fails, so
//! that it stops counting against the host's concurrency limit. The upload continues even then.
//!
//! An *offline run* is one that the agent starts itself while there is no leader. It does not wait for the commit.

use super::requests::{Job, Report};
use crate::report::Failed;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use strongroom_connector::source::Severity;

use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_backup::capture::scan::ScanMode;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_core::contract::{BackupPolicy, Period};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::schedule::StartRun;
use strongroom_platform::clock::pause;
use strongroom_retention::suspects::ComparisonContext;
use tokio::sync::watch;
use tracing::{Instrument as _, Span};

use super::agent_state::AgentState;
use super::job::{JobError, JobOptions};
use super::run_log::RunLog;
use crate::cached_policies::CachedPolicies;
use crate::group::{BaseState, find_source};
use crate::orders::{RunCause, RunEnd, RunHandle, RunOrder, Runner};
use crate::sets::ClusterBarrier;
use crate::spool::{ActiveRun, SourceSpool};
use crate::uploader::UploadStatus;

/// Interval between progress reports and checks for cancellation.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(500);
/// How long a run waits without upload progress while the uploader reports an error. Without an error it waits
/// [`SLOW_LINK_FACTOR`] times as long, because one pack may take long on a slow link.
const COMMIT_TIMEOUT: Duration = Duration::from_mins(3);
const SLOW_LINK_FACTOR: u32 = 10;
/// How long a run waits after an upload was refused because of the source's policy or chain, in case the next attempt
/// succeeds.
const REFUSAL_TIMEOUT: Duration = Duration::from_secs(15);
const QUOTA_ADVICE: &str = "Raise the quota with `strongroom schedule set SOURCE --quota SIZE`, or forget snapshots. \
                            The snapshot waits in the agent's spool.";

/// Performs the runs that the coordinator orders.
pub(super) struct Runs(Arc<AgentState>);

impl Runs {
    pub(super) const fn new(agent: Arc<AgentState>) -> Self {
        Self(agent)
    }
}

impl Runner for Runs {
    fn begin(&self, order: RunOrder, handle: RunHandle) {
        let agent = Arc::clone(&self.0);
        let span = tracing::info_span!("run", run = %order.run, source = %order.source);
        let running = async move {
            let job = agent.jobs().of_run(order.run, order.source);
            let log = RunLog::start(&agent, order.source, Some(order.run));
            let outcome = run(&agent, OrderedRun { order, handle: &handle, job: job.as_ref() }).await;
            log.finish(outcome.as_ref());
            let end = match &outcome {
                Ok(outcome) if outcome.complete => RunEnd::Snapshot(outcome.snapshot),
                Ok(_) => RunEnd::Failed(Code::Incomplete.number()),
                Err(failed) => RunEnd::Failed(failed.code.number()),
            };
            handle.end(end);
            if let Some(job) = job {
                job.finish(&agent, outcome.and_then(|outcome| report(&outcome)));
            }
        };
        tokio::spawn(running.instrument(span));
    }
}

/// A run that the coordinator has ordered.
#[derive(Clone, Copy)]
struct OrderedRun<'a> {
    order: RunOrder,
    handle: &'a RunHandle,
    /// The backup job through which an operator tracks this run, if any.
    job: Option<&'a Arc<Job>>,
}

fn report(outcome: &BackupOutcome) -> Result<Report, Failed> {
    let warnings = outcome.findings.iter().filter(|finding| finding.severity != Severity::Info).count();
    Report::new(&outcome.totals(), &outcome.details(), warnings)
}

async fn run(agent: &Arc<AgentState>, ordered: OrderedRun<'_>) -> Result<BackupOutcome, Failed> {
    let OrderedRun { order, handle, .. } = ordered;
    let mut may_repeat = true;
    loop {
        // If the agent started a run of this source while offline, wait for that run to finish.
        let source_lock = agent.source_lock(order.source).await;
        let (contract, _) =
            tokio::join!(contract(agent, order.source), Box::pin(super::tasks::sync(agent, Some(order.source))));
        let contract = contract?;
        if contract.is_continuous() != agent.followers().is_following(order.source) {
            super::continuous::refresh(agent, order.source).await;
        }
        check_base(agent, order.source).await?;
        let named = (Period(order.period), order.attempt);
        let (outcome, mut standing) = snapshot(agent, order.source, &contract, named, Some(ordered)).await?;
        drop(source_lock);
        let may_need_full = may_repeat && !agent.spool_of(order.source).is_ok_and(|spool| spool.has_full_snapshot());
        let mut base = standing.clone();
        let is_stored = tokio::select! {
            biased;
            is_stored = is_committed(&mut standing, outcome.sequence, handle) => is_stored,
            // The depots that hold the base snapshot went down before they stored this increment. Repeat the backup as
            // a full snapshot.
            true = async { base.wait_for(|it| it.needs_full_snapshot).await.is_ok() }, if may_need_full => {
                may_repeat = false;
                continue;
            }
        };
        if is_stored && may_repeat && restart_damaged_chain(agent, order.source, outcome.sequence).await? {
            may_repeat = false;
            continue;
        }
        if is_stored {
            return Ok(outcome);
        }
        let status = standing.borrow().clone();
        let next = status.is_over_quota().then(|| QUOTA_ADVICE.to_owned());
        let (code, why) =
            status.trouble.unwrap_or_else(|| (Code::NotProtected, "no depot accepts its packs".to_owned()));
        let mut failed = Failed::new(code, why);
        failed.details.next = next;
        return Err(failed);
    }
}

/// Makes the next snapshot a full snapshot if the source's depots can't obtain the earlier snapshots that an increment
/// would depend on.
async fn check_base(agent: &AgentState, source: SourceId) -> Result<(), Failed> {
    let spool = agent.spool_of(source).map_err(|error| failed(&error))?;
    if let Ok(route) = agent.client_for(source).route(spool.delivered()).await
        && route.lacks_base()
        && !spool.has_full_snapshot()
    {
        spool.set_needs_full_snapshot(true);
    }
    Ok(())
}

/// If the stored snapshot `sequence` has no intact copy, makes the next snapshot a full snapshot and returns `true`.
/// The damage can't be known before the upload, because depots check a chain when they store a new increment of it.
async fn restart_damaged_chain(agent: &AgentState, source: SourceId, sequence: u64) -> Result<bool, Failed> {
    let is_damaged = agent.client_for(source).route(sequence).await.is_ok_and(|route| route.base == BaseState::Lost);
    if is_damaged {
        agent.spool_of(source).map_err(|error| failed(&error))?.set_needs_full_snapshot(true);
    }
    Ok(is_damaged)
}

/// Takes a snapshot under the last known backup policy, without an order from the coordinator. The snapshot is uploaded
/// once the cluster is reachable.
pub(super) async fn run_offline(agent: &Arc<AgentState>, start: &StartRun) {
    let (source, _source_lock) = (start.source, agent.source_lock(start.source).await);
    let Some(contract) = agent.policy_cache().contract(source).cloned() else { return };
    let log = RunLog::start(agent, source, None);
    let taken = snapshot(agent, source, &contract, CachedPolicies::named(start), None).await;
    log.finish(taken.as_ref().map(|(outcome, _)| outcome));
}

/// Takes the snapshot that a journal needs after a gap, while there is no leader to order it.
pub(super) async fn close_gap_offline(agent: Arc<AgentState>, source: SourceId) {
    let _source_lock = agent.source_lock(source).await;
    let is_allowed = agent.policy_cache().window_s(source, agent.now().wall, jiff::tz::db()) != Some(0);
    let Some(contract) = agent.policy_cache().followed(source).cloned() else { return };
    if is_allowed && agent.followers().wanting_snapshots().contains(&source) {
        let log = RunLog::start(&agent, source, None);
        let taken = spooled(&agent, source, &contract, None).await;
        log.finish(taken.as_ref().map(|(outcome, _)| outcome));
    }
}

/// Takes a snapshot into the spool.
async fn snapshot(
    agent: &Arc<AgentState>,
    source: SourceId,
    contract: &BackupPolicy,
    named: (Period, u32),
    order: Option<OrderedRun<'_>>,
) -> Result<(BackupOutcome, watch::Receiver<UploadStatus>), Failed> {
    agent.record_run(|promises, now| promises.began(source, named, now));
    let cut = agent.machine().clock.wall();
    let taken = spooled(agent, source, contract, order).await;
    let is_complete = taken.as_ref().is_ok_and(|(outcome, _)| outcome.complete);
    agent.record_run(|promises, now| promises.ended(source, is_complete.then_some(cut), now));
    taken
}

async fn spooled(
    agent: &Arc<AgentState>,
    source: SourceId,
    contract: &BackupPolicy,
    order: Option<OrderedRun<'_>>,
) -> Result<(BackupOutcome, watch::Receiver<UploadStatus>), Failed> {
    let spool = agent.spool_of(source).map_err(|error| failed(&error))?;
    let standing = agent.ensure_uploader(&spool).map_err(|error| failed(&error))?;
    spool.set_run(Some(ActiveRun { run: order.map(|it| it.order.run) }));
    let outcome = capture(agent, &spool, contract.clone(), order).await;
    spool.set_run(None);
    let outcome = outcome.map_err(|error| {
        spool.remove_strays();
        Failed::of(error.code(), &error)
    })?;
    let BackupOutcome { snapshot, sequence, complete, .. } = &outcome;
    tracing::info!(%snapshot, sequence, complete, "a snapshot is in the spool");
    Ok((outcome, standing))
}

/// A source's current backup policy, or the cached one if the coordinator is unreachable.
async fn contract(agent: &AgentState, source: SourceId) -> Result<BackupPolicy, Failed> {
    match find_source(agent.members(), source).await {
        Ok(known) => {
            let found = known.map(|it| it.contract);
            found.ok_or_else(|| Failed::new(Code::NotFound, "the cluster has no such source for this agent"))
        }
        Err(error) => agent.policy_cache().contract(source).cloned().ok_or_else(|| Failed::of(error.code(), &error)),
    }
}

/// The inputs of a run that come from the coordinator.
struct RunInputs {
    policy: BackupPolicy,
    known: ComparisonContext,
}

/// Fetches the coordinator's record of the source's suspect snapshots and restores. A failure is tolerated, because the
/// next backup will learn which snapshots were accepted and which restores took place.
async fn comparison_context(agent: &AgentState, source: SourceId) -> Option<ComparisonContext> {
    let context = agent.client_for(source).comparison_context().await;
    context.inspect_err(|error| tracing::warn!(%error, "failed to read the source's suspect snapshots")).ok()
}

/// Takes the snapshot on a blocking thread, and stops it if the run is cancelled.
async fn capture(
    agent: &Arc<AgentState>,
    spool: &SourceSpool,
    contract: BackupPolicy,
    order: Option<OrderedRun<'_>>,
) -> Result<BackupOutcome, JobError> {
    let (handle, job) = (order.map(|it| it.handle), order.and_then(|it| it.job).cloned());
    let own = || Arc::new(Progress { pace: agent.reading(), ..Progress::default() });
    let progress = job.as_ref().map_or_else(own, |job| Arc::clone(&job.progress));
    let known = if order.is_some() { comparison_context(agent, spool.source()).await } else { None };
    let inputs = RunInputs { policy: contract, known: known.unwrap_or_default() };
    let (place, spool, seen) = (Arc::clone(agent), spool.clone(), Arc::clone(&progress));
    let span = Span::current();
    let barrier = order.and_then(|order| set_barrier(agent, &inputs.policy, order));
    let taking = move || span.in_scope(|| take(&place, &spool, &inputs, job.as_deref(), &seen, barrier.as_ref()));
    let mut taking = tokio::task::spawn_blocking(taking);
    loop {
        tokio::select! {
            taken = &mut taking => {
                // If the backup thread panicked, the runtime has already reported the panic. Only this run fails.
                return taken.unwrap_or_else(|_| Err(JobError::Died));
            }
            () = pause(PROGRESS_INTERVAL) => {
                if agent.is_stopping() || handle.is_some_and(|handle| *handle.stop().borrow()) {
                    progress.stop.store(true, Ordering::Relaxed);
                }
                let Some(handle) = handle else { continue };
                handle.progress(progress.bytes.load(Ordering::Relaxed), progress.records.load(Ordering::Relaxed));
            }
        }
    }
}

/// The barrier that synchronises this run with the other sources of its recovery set. It exists only if the run
/// captures the set, either on schedule or for `backup --set`.
fn set_barrier(
    agent: &AgentState,
    policy: &BackupPolicy,
    OrderedRun { order, job, .. }: OrderedRun<'_>,
) -> Option<ClusterBarrier> {
    let is_scheduled = matches!(order.cause, RunCause::Schedule | RunCause::Retry);
    let set = policy.set.as_ref().filter(|_| is_scheduled || job.is_some_and(|job| job.request.with_set))?;
    let (members, runtime) = (Arc::clone(agent.members()), tokio::runtime::Handle::current());
    Some(ClusterBarrier { members, runtime, set: set.name.as_str().to_owned(), source: order.source, run: order.run })
}

/// Takes a snapshot into the spool, and records the outcome in the backup counters.
fn take(
    agent: &AgentState,
    spool: &SourceSpool,
    RunInputs { policy, known }: &RunInputs,
    request: Option<&Job>,
    progress: &Progress,
    barrier: Option<&ClusterBarrier>,
) -> Result<BackupOutcome, JobError> {
    let (context, clock) = (agent.context(), &agent.machine().clock);
    let begun = clock.monotonic();
    let taken = context.registered(spool.source()).and_then(|source| {
        let options = JobOptions {
            source: &source,
            repository: &spool.with_policy(Some(policy)),
            policy: Some(policy),
            profile: request.and_then(Job::profile),
            is_full: request.is_some_and(|job| job.request.is_full),
            tags: request.map_or_default(|job| job.request.tags.as_slice()),
            readers: request.and_then(Job::readers),
            progress,
            set: barrier.map(|barrier| barrier as _),
        };
        let scan = if request.is_some_and(|job| job.request.is_full_scan) { ScanMode::Full } else { ScanMode::Auto };
        context.take_snapshot(
            &options,
            &context.with_own_restores(&source, known.clone()),
            scan,
            agent.folder().disk(),
            &|_| {},
            Some(&agent.followers().control(spool.source())),
        )
    });
    agent.counters().note(spool.source(), clock.monotonic().since(begun), &taken);
    taken
}

/// Waits until a snapshot is committed and a depot has stored all of it. Returns `false` if the upload stalls or the
/// run is cancelled.
async fn is_committed(standing: &mut watch::Receiver<UploadStatus>, sequence: u64, handle: &RunHandle) -> bool {
    let (mut stop, mut timeouts, mut reached, mut was_refused) = (handle.stop(), 0, None, false);
    let mut deadline = Box::pin(pause(COMMIT_TIMEOUT));
    loop {
        let (moved, has_error, is_refused) = {
            let status = standing.borrow_and_update();
            let UploadStatus { committed, kept, packs_kept, ref trouble, .. } = *status;
            if committed.min(kept) >= sequence {
                return true;
            }
            let is_refused = matches!(trouble, Some((Code::ResidencyRefused | Code::LedgerBehind, _)));
            (Some((committed, kept, packs_kept)), trouble.is_some(), is_refused || status.is_over_quota())
        };
        // A repeated error is not progress, and does not reset the timeout.
        if moved > reached || is_refused != was_refused {
            let time = if is_refused { REFUSAL_TIMEOUT } else { COMMIT_TIMEOUT };
            (reached, timeouts, deadline, was_refused) = (moved.max(reached), 0, Box::pin(pause(time)), is_refused);
        }
        tokio::select! {
            changed = standing.changed() => {
                if changed.is_err() {
                    return false;
                }
            }
            () = &mut deadline => {
                timeouts += 1;
                if has_error || timeouts >= SLOW_LINK_FACTOR {
                    return false;
                }
                deadline = Box::pin(pause(COMMIT_TIMEOUT));
            }
            _ = stop.wait_for(|stop| *stop) => return false,
        }
    }
}

pub(super) fn failed(error: &super::DaemonError) -> Failed {
    use strongroom_host::program::ExitError as _;
    Failed::of(error.code(), error)
}
