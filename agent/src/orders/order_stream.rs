//! The stream on which the agent receives run orders from the leader. It stays open while the agent runs.
//!
//! There is one connection at a time. The agent tries the members in turn, and follows redirects to the leader. Retries
//! use exponential backoff up to 30 seconds, with jitter between half and all of the delay. Runs continue meanwhile,
//! and their results are saved. [`RunTable`] makes all decisions about runs.

use async_trait::async_trait;
use std::collections::BTreeMap;
use std::future::{Future, pending};
use std::sync::Arc;
use std::time::Duration;
use strongroom_host::problems::Problems;
use strongroom_proto::agents::v1::JobCall;
use strongroom_proto::common::v1::{JobRequest, JobState, SourceReport};

use strongroom_core::entropy::{Entropy, random_array};
use strongroom_core::error::Code;
use strongroom_core::id::RunId;
use strongroom_host::CorrectedClock;
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::{FromAgent, HostClock, ToAgent};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinError, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use super::run_store::{OrdersError, RunStore};
use super::run_table::{Effect, RUNS_MAX, RunEnd, RunOrder, RunTable};
use super::wire::{self, Incoming};

/// The minimum and maximum delay before a retry.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(30));
/// The timeout for connecting to a member.
const DIAL_TIMEOUT: Duration = Duration::from_secs(15);
/// The timeout for a member's `Welcome`.
const WELCOME_TIMEOUT: Duration = Duration::from_secs(10);
/// The bounds on the heartbeat interval that the leader requests.
const HEARTBEAT_INTERVAL: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(10));
/// Capacity of the outgoing queue: enough for a `Hello` and every run's result. When the queue is full, heartbeats and
/// progress reports are dropped. If a result does not fit, the stream is closed and the result is sent on the next
/// stream.
const MESSAGES_MAX: usize = 2 * RUNS_MAX;

/// Opens mutually authenticated connections to members.
pub trait Dial: Send + Sync {
    /// The error of a failed connection attempt.
    type Error: std::error::Error + Send;

    /// Connects to an address of a member's API.
    fn dial(&self, address: &str) -> impl Future<Output = Result<Channel, Self::Error>> + Send;

    /// The addresses to try: the configured ones, and any that were learned since.
    fn members(&self, configured: &[String]) -> Vec<String> {
        configured.to_vec()
    }
}

/// Performs runs.
pub trait Runner: Send + Sync {
    /// Starts a run, and returns at once. [`RunHandle::end`] ends the run; dropping the handle counts as a failure.
    fn begin(&self, order: RunOrder, handle: RunHandle);
}

/// Answers the requests of operators.
#[async_trait]
pub trait JobHandler: Send + Sync {
    /// Starts, polls or cancels a job. Returns within a second.
    async fn answer(&self, request: JobRequest) -> JobState;
}

/// A run's handle for progress reports, cancellation and its result.
pub struct RunHandle {
    progress: watch::Sender<(u64, u64)>,
    stop: watch::Receiver<bool>,
    end: oneshot::Sender<RunEnd>,
}

impl RunHandle {
    /// Reports the bytes and records read so far.
    pub fn progress(&self, bytes: u64, records: u64) {
        self.progress.send_replace((bytes, records));
    }

    /// Becomes true when the run is cancelled. The run must then end as soon as possible.
    pub fn stop(&self) -> watch::Receiver<bool> {
        self.stop.clone()
    }

    /// Ends the run.
    pub fn end(self, end: RunEnd) {
        // The receiver is gone only if the agent is shutting down.
        self.end.send(end).ok();
    }
}

/// The other ends of a [`RunHandle`]'s channels, used to read the run's progress and to cancel the run.
struct ActiveRun {
    progress: watch::Receiver<(u64, u64)>,
    stop: watch::Sender<bool>,
}

/// The dependencies of a [`Follower`].
pub struct Host<D, R> {
    /// Opens connections to members.
    pub dial: D,
    /// Performs runs.
    pub runner: R,
    /// Randomness for backoff jitter.
    pub entropy: Arc<dyn Entropy>,
    /// The version of this program.
    pub version: String,
    /// Addresses of members, at least one.
    pub members: Vec<String>,
}

/// A timer with this period, whose first tick comes after one period.
fn interval(length: Duration) -> tokio::time::Interval {
    let mut interval = tokio::time::interval(length);
    interval.reset();
    interval
}

/// Receives run orders from the leader, and reports the results.
pub struct Follower<D, R> {
    host: Arc<Host<D, R>>,
    memory: RunStore,
    book: RunTable,
    active_runs: BTreeMap<RunId, ActiveRun>,
    ends: JoinSet<(RunId, RunEnd)>,
    /// The index of the member that was tried last, and the leader's address if a member has named it.
    next: usize,
    leader: Option<String>,
    /// Whether a leader has accepted this agent's stream.
    presence: watch::Sender<bool>,
    corrected: Option<CorrectedClock>,
    jobs: Option<Arc<dyn JobHandler>>,
    problems: Option<Arc<dyn Problems>>,
    journals: Option<JournalReports>,
}

/// Returns the progress of each journal.
type JournalReports = Arc<dyn Fn() -> Vec<SourceReport> + Send + Sync>;

/// Why a stream ended.
enum StreamEnd {
    /// The stream broke, or was never accepted.
    Lost,
    /// Another member is the leader; this is its address, if known.
    Redirected(Option<String>),
    /// The agent is stopping.
    Stopped,
}

impl<D: Dial, R: Runner> Follower<D, R> {
    /// Creates a follower with the state that [`RunStore::open`] returned.
    pub fn new(host: Host<D, R>, memory: RunStore, book: RunTable) -> Self {
        let host = Arc::new(host);
        let (active_runs, ends, presence) = (BTreeMap::new(), JoinSet::new(), watch::channel(false).0);
        Self {
            host,
            memory,
            book,
            active_runs,
            ends,
            next: 0,
            leader: None,
            presence,
            corrected: None,
            jobs: None,
            problems: None,
            journals: None,
        }
    }

    /// Subscribes to whether the agent is connected to a leader.
    pub fn presence(&self) -> watch::Receiver<bool> {
        self.presence.subscribe()
    }

    /// Makes the heartbeats report the host's clock offset to the leader.
    #[must_use]
    pub fn with_corrected(self, corrected: CorrectedClock) -> Self {
        Self { corrected: Some(corrected), ..self }
    }

    /// Sets the handler for the operators' job requests that the leader relays.
    #[must_use]
    pub fn with_jobs(self, jobs: Arc<dyn JobHandler>) -> Self {
        Self { jobs: Some(jobs), ..self }
    }

    /// Sets the provider of the agent's problems, which the heartbeats report to the leader.
    #[must_use]
    pub fn with_problems(self, problems: Arc<dyn Problems>) -> Self {
        Self { problems: Some(problems), ..self }
    }

    /// Sets the function that returns each journal's progress, which the heartbeats report to the leader.
    pub(crate) fn with_journals(self, journals: JournalReports) -> Self {
        Self { journals: Some(journals), ..self }
    }

    /// Answers an operator's job request in the background. If the answer is lost, the operator's client asks again.
    fn answer(&self, JobCall { call, request }: JobCall, out: &mpsc::Sender<FromAgent>) {
        let Some((jobs, request)) = self.jobs.clone().zip(request) else { return };
        let out = out.clone();
        tokio::spawn(async move { out.try_send(wire::job_answer(call, jobs.answer(request).await)).ok() });
    }

    /// Receives and carries out the leader's orders until `stop` becomes true, or the run table can't be saved.
    pub async fn keep(mut self, mut stop: watch::Receiver<bool>) -> Result<(), OrdersError> {
        let mut failures = 0_u32;
        while !*stop.borrow() {
            let (over, was_accepted) = self.follow(&mut stop).await?;
            self.book.disconnected();
            self.presence.send_replace(false);
            failures = if was_accepted { 0 } else { failures.saturating_add(1) };
            // Limit immediate redirects, in case members name each other as the leader.
            let is_redirected =
                (failures <= 1 || self.leader.is_none()) && matches!(over, StreamEnd::Redirected(Some(_)));
            self.leader = match over {
                StreamEnd::Stopped => break,
                StreamEnd::Redirected(leader) => leader,
                StreamEnd::Lost => None,
            };
            if is_redirected {
                continue;
            }
            self.wait(self.backoff(failures), &mut stop).await?;
        }
        Ok(())
    }

    fn backoff(&self, failures: u32) -> Duration {
        // The delay doubles once per pass over the members, so that a dead member does not delay the others.
        let members = u32::try_from(self.host.dial.members(&self.host.members).len()).unwrap_or(u32::MAX);
        let whole = BACKOFF.0.saturating_mul(1 << (failures / members.max(1)).min(10)).min(BACKOFF.1);
        // If the random number generator fails, wait the full delay without jitter. The extra wait does no more harm
        // than a member that responds slowly.
        let share = random_array::<1>(self.host.entropy.as_ref()).map_or(255, |[byte]| byte);
        whole / 2 + whole / 2 * u32::from(share) / 255
    }

    async fn wait(&mut self, length: Duration, stop: &mut watch::Receiver<bool>) -> Result<(), OrdersError> {
        self.await_recording_results(length, stop, None, pending::<()>()).await.map(drop)
    }

    /// Awaits a future, and saves the results of runs that end meanwhile. Returns `None` on a timeout, if the agent is
    /// stopping, or if a result can't be sent to the leader.
    async fn await_recording_results<T>(
        &mut self,
        length: Duration,
        stop: &mut watch::Receiver<bool>,
        out: Option<&mpsc::Sender<FromAgent>>,
        awaited: impl Future<Output = T>,
    ) -> Result<Option<T>, OrdersError> {
        let mut awaited = Box::pin(tokio::time::timeout(length, awaited));
        loop {
            tokio::select! {
                came = &mut awaited => return Ok(came.ok()),
                _ = stop.wait_for(|stop| *stop) => return Ok(None),
                Some(ended) = self.ends.join_next() => {
                    if !self.record_result(&ended, out)? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    fn address(&mut self) -> Option<String> {
        if let Some(leader) = &self.leader {
            return Some(leader.clone());
        }
        let members = self.host.dial.members(&self.host.members);
        self.next = (self.next + 1) % members.len().max(1);
        members.get(self.next).cloned()
    }

    /// Opens one order stream to a member, and handles messages until the stream closes. Returns why the stream ended,
    /// and whether the leader had accepted it.
    async fn follow(&mut self, stop: &mut watch::Receiver<bool>) -> Result<(StreamEnd, bool), OrdersError> {
        let Some(address) = self.address() else { return Ok((StreamEnd::Lost, false)) };
        let host = Arc::clone(&self.host);
        let channel = match self.await_recording_results(DIAL_TIMEOUT, stop, None, host.dial.dial(&address)).await? {
            Some(Ok(channel)) => channel,
            Some(Err(error)) => {
                tracing::info!(address, %error, "no connection to the member");
                return Ok((StreamEnd::Lost, false));
            }
            None => return Ok((StreamEnd::Lost, false)),
        };
        let (out, queue) = mpsc::channel(MESSAGES_MAX);
        let on_connect = self.book.connected();
        if !self.apply_effects(on_connect, Some(&out))? {
            return Ok((StreamEnd::Lost, false));
        }
        let mut client = AgentsClient::new(channel);
        let opened = client.follow(ReceiverStream::new(queue));
        let Some(Ok(orders)) = self.await_recording_results(WELCOME_TIMEOUT, stop, Some(&out), opened).await? else {
            return Ok((StreamEnd::Lost, false));
        };
        self.listen(orders.into_inner(), &out, stop).await
    }

    async fn listen(
        &mut self,
        mut orders: Streaming<ToAgent>,
        out: &mpsc::Sender<FromAgent>,
        stop: &mut watch::Receiver<bool>,
    ) -> Result<(StreamEnd, bool), OrdersError> {
        let mut is_accepted = false;
        let mut heartbeat = interval(WELCOME_TIMEOUT);
        loop {
            tokio::select! {
                heard = orders.message() => {
                    let Ok(Some(ToAgent { message })) = heard else { return Ok((StreamEnd::Lost, is_accepted)) };
                    match wire::read(message) {
                        Ok(Incoming::Welcome(ms)) => {
                            let asked = Duration::from_millis(ms.into());
                            heartbeat = interval(asked.clamp(HEARTBEAT_INTERVAL.0, HEARTBEAT_INTERVAL.1));
                            is_accepted = true;
                            self.presence.send_replace(true);
                        }
                        Ok(Incoming::Said(received)) => {
                            let effects = self.book.heard(received);
                            if !self.apply_effects(effects, Some(out))? {
                                return Ok((StreamEnd::Lost, is_accepted));
                            }
                        }
                        Ok(Incoming::Job(call)) => self.answer(call, out),
                        Ok(Incoming::Failure(failure)) => {
                            tracing::info!(code = failure.code, message = failure.message, "the member ends the stream");
                            if let Some(boot) = wire::recorded_boot(&failure) {
                                tracing::warn!(boot, "this agent's directory was copied, or put back to an earlier copy");
                                self.memory.continue_from(boot, &self.book)?;
                            }
                            let leader = (!failure.leader.is_empty()).then_some(failure.leader);
                            return Ok((StreamEnd::Redirected(leader), is_accepted));
                        }
                        Err(error) => tracing::warn!(%error, "a run order was rejected"),
                    }
                }
                _ = heartbeat.tick() => {
                    if !is_accepted {
                        return Ok((StreamEnd::Lost, false));
                    }
                    self.send_heartbeat(out);
                }
                Some(ended) = self.ends.join_next() => {
                    if !self.record_result(&ended, Some(out))? {
                        return Ok((StreamEnd::Lost, is_accepted));
                    }
                }
                _ = stop.wait_for(|stop| *stop) => return Ok((StreamEnd::Stopped, is_accepted)),
            }
        }
    }

    /// Sends a heartbeat and the progress of the runs.
    fn send_heartbeat(&mut self, out: &mpsc::Sender<FromAgent>) {
        let clock = self.corrected.as_ref().and_then(CorrectedClock::ahead);
        let problems = self.problems.as_ref().map_or_default(|it| it.current());
        let journals = self.journals.as_ref().map_or_default(|reports| reports());
        out.try_send(wire::alive(
            clock.map(|(ahead_us, error_us)| HostClock { ahead_us, error_us }),
            problems,
            journals,
        ))
        .ok();
        for (run, active) in &mut self.active_runs {
            if active.progress.has_changed().unwrap_or(false) {
                let (bytes, records) = *active.progress.borrow_and_update();
                out.try_send(wire::progress(*run, bytes, records)).ok();
            }
        }
    }

    /// Records a run's result in the run table, and performs the actions that the table returns. Returns `false` if a
    /// message could not be sent.
    fn record_result(
        &mut self,
        ended: &Result<(RunId, RunEnd), JoinError>,
        out: Option<&mpsc::Sender<FromAgent>>,
    ) -> Result<bool, OrdersError> {
        // The tasks that wait for results never panic, and are never aborted.
        let Ok((run, end)) = ended else { return Ok(true) };
        self.active_runs.remove(run);
        let effects = self.book.ended(*run, *end);
        self.apply_effects(effects, out)
    }

    /// Performs the actions that the run table returned. Returns `false` if a message could not be sent. The caller
    /// must then close the stream; the message is sent on the next stream.
    fn apply_effects(
        &mut self,
        effects: Vec<Effect>,
        out: Option<&mpsc::Sender<FromAgent>>,
    ) -> Result<bool, OrdersError> {
        let say = |message| out.is_some_and(|out| out.try_send(message).is_ok());
        let mut is_sent = true;
        for effect in effects {
            match effect {
                Effect::Keep => self.memory.keep(&self.book)?,
                Effect::Begin(order) => self.begin(order),
                Effect::Stop(run) => {
                    if let Some(active) = self.active_runs.get(&run) {
                        active.stop.send_replace(true);
                    }
                }
                Effect::Hello(runs) => {
                    is_sent &= say(wire::hello(&self.host.version, self.memory.boot(), &runs, self.jobs.is_some()));
                }
                Effect::Ended(run, end) => is_sent &= say(wire::ended(run, end)),
            }
        }
        Ok(is_sent)
    }

    pub(super) fn begin(&mut self, order: RunOrder) {
        let (progress, seen) = watch::channel((0, 0));
        let (stop, is_stopped) = watch::channel(false);
        let (end, ended) = oneshot::channel();
        let run = order.run;
        self.active_runs.insert(run, ActiveRun { progress: seen, stop });
        self.ends.spawn(async move {
            let lost = RunEnd::Failed(Code::RunLost.number());
            (run, ended.await.unwrap_or(lost))
        });
        self.host.runner.begin(order, RunHandle { progress, stop: is_stopped, end });
    }
}
