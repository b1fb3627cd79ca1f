//! The thread that owns the `Member` and runs its event loop.
//!
//! Callers send their inputs through a queue, and a ticket matches each reply to the caller that waits for it. Inputs
//! that arrive during one iteration of the loop are handled as a batch, so that they share a disk write. When the
//! member stops, every waiting caller learns that the outcome of its request is unknown.
//!
//! **A panic stops the member**, whether it occurs on this thread or on a worker thread. Joining the thread then
//! returns an error. The member's memory may be inconsistent, but its data on disk is intact. No part of the server
//! keeps running without the member.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use prost::Message as _;
use strongroom_core::time::WallTime;
use strongroom_platform::clock::{Clock, MonotonicTime};
use strongroom_proto::peers::v1::Envelope;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use super::peers::Links;
use crate::id::{LogIndex, MemberId, Position};
use crate::member::{Answer, Event, Job, Member, MemberError, Outbox, SnapshotJob, TemporaryFile, Ticket};
use crate::raft::{Change, RaftStatus};
use crate::state::{Outcome, Request, Rows, Stamp};
use backups::Backup;
pub use backups::BackupCounts;
pub use counters::EngineCounters;
use counters::family;
pub use histogram::Histogram;
#[cfg(feature = "mutants")]
pub use stepped::Stepped;
use ticker::Ticker;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::EngineCounters as Tally;

/// Maximum queued inputs. Further ones are rejected as overload.
const INPUTS_MAX: usize = 16 * 1024;
/// Maximum queued bytes of messages from other members. At the limit, this member stops reading from their streams.
const ENVELOPE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Maximum inputs per iteration of the event loop.
const BATCH_MAX: usize = 1_024;
/// Maximum jobs queued for a worker. Only one job of each kind exists at a time.
const JOBS_MAX: usize = 4;

/// A closure that reads the state rows. It runs on the member's thread, so it must be quick.
type Look = Box<dyn FnOnce(Result<&Rows, Answer>) + Send>;
/// A closure that inspects the member. It runs on the member's thread, so it must be quick.
type Inspect = Box<dyn FnOnce(&Member) + Send>;

/// A closure that builds a request from the member's current state, or returns `None` to propose nothing. It runs on
/// the member's thread, so it must be quick.
type Prepare = Box<dyn FnOnce(&Member) -> Option<Request> + Send>;

enum Input {
    Event(Event),
    Prepared {
        prepare: Prepare,
        reply: oneshot::Sender<Answer>,
    },
    /// A message from another member, with the permit that counts its size against `ENVELOPE_BYTES_MAX` while it is
    /// queued.
    Envelope(Envelope, OwnedSemaphorePermit),
    Submit {
        request: Request,
        reply: oneshot::Sender<Answer>,
    },
    Change {
        change: Change,
        request: Option<Request>,
        reply: oneshot::Sender<Answer>,
    },
    Look(Look),
    Copy(oneshot::Sender<Result<TemporaryFile, Answer>>),
    Inspect(Inspect),
    /// A job panicked on its worker.
    JobLost,
    /// Wakes the thread to check its clock, so that it does not sleep through ticks.
    Wake,
    /// Stops the thread.
    Stop,
}

/// Why the engine did not answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EngineError {
    /// The queue is full. The call had no effect.
    #[error("the member is overloaded")]
    Overloaded,
    /// The member has stopped. The outcome of the call is unknown.
    #[error("the member has stopped")]
    Ended,
}

/// Carries a member's messages to the other members.
pub trait Network: Send + Sync {
    /// Sends a message, or drops it.
    fn send(&self, envelope: Envelope);

    /// Sends a Raft snapshot to another member.
    fn send_snapshot(&self, job: SnapshotJob);
}

impl Network for Links {
    fn send(&self, envelope: Envelope) {
        Self::send(self, envelope);
    }

    fn send_snapshot(&self, job: SnapshotJob) {
        Self::send_snapshot(self, job);
    }
}

/// A handle to the member's thread.
#[derive(Clone)]
pub struct Engine {
    inputs: mpsc::Sender<Input>,
    envelope_bytes: Arc<Semaphore>,
    standing: watch::Receiver<RaftStatus>,
    applied: watch::Receiver<LogIndex>,
    counters: Arc<EngineCounters>,
}

impl Engine {
    /// Starts the member's thread and its workers.
    pub fn start(
        member: Member,
        links: Arc<Links>,
        clock: Arc<dyn Clock>,
        tick: Duration,
    ) -> (Self, JoinHandle<Result<(), MemberError>>) {
        let (inputs, queue) = mpsc::channel(INPUTS_MAX);
        let ((jobs, worker), (long_jobs, packer)) = (worker(&inputs), worker(&inputs));
        let (engine, event_loop) = Self::with_event_loop(&member, inputs, [jobs, long_jobs], links, (clock, tick));
        let thread = std::thread::spawn(move || {
            let ended = catch_panic(|| event_loop.serve(member, queue));
            // Wait for the workers: the directory may only be reopened once all writes have stopped.
            drop((worker.join(), packer.join()));
            ended
        });
        (engine, thread)
    }

    fn with_event_loop(
        member: &Member,
        inputs: mpsc::Sender<Input>,
        [jobs, long_jobs]: [crossbeam_channel::Sender<Job>; 2],
        links: Arc<dyn Network>,
        (clock, tick): (Arc<dyn Clock>, Duration),
    ) -> (Self, EventLoop) {
        let (announce, standing) = watch::channel(member.standing());
        let (changed, applied) = watch::channel(member.machine().position().index);
        let now = clock.monotonic();
        let counters = Arc::new(EngineCounters::new(now));
        let event_loop = EventLoop {
            clock,
            links,
            announce,
            changed,
            jobs,
            long_jobs,
            waiting: BTreeMap::new(),
            next: 0,
            beat: Ticker::new(tick, now),
            is_worker_gone: false,
            counters: Arc::clone(&counters),
        };
        let envelope_bytes = Arc::new(Semaphore::new(ENVELOPE_BYTES_MAX));
        (Self { inputs, envelope_bytes, standing, applied, counters }, event_loop)
    }

    /// The member's most recently published Raft status.
    pub fn standing(&self) -> RaftStatus {
        *self.standing.borrow()
    }

    /// Subscribes to the member's Raft status.
    pub fn watch(&self) -> watch::Receiver<RaftStatus> {
        self.standing.clone()
    }

    /// Subscribes to the applied index.
    pub fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.clone()
    }

    /// The number of inputs queued for the thread.
    pub fn queued(&self) -> usize {
        self.inputs.max_capacity() - self.inputs.capacity()
    }

    /// Returns the monitoring counters, which start at zero when this process opens the member.
    pub fn tally(&self) -> &EngineCounters {
        &self.counters
    }

    /// Queues an event for the member. Under overload the event is dropped, which the protocol tolerates.
    pub fn event(&self, event: Event) -> Result<(), EngineError> {
        self.enqueue(Input::Event(event))
    }

    /// Queues an event that must not be lost, and waits for space if necessary.
    pub async fn tell(&self, event: Event) -> Result<(), EngineError> {
        self.inputs.send(Input::Event(event)).await.map_err(|_| EngineError::Ended)
    }

    /// Wakes the member's thread, so that it checks whether a tick is due. A full queue is not an error, because a busy
    /// thread makes that check anyway.
    pub fn wake(&self) -> Result<(), EngineError> {
        match self.enqueue(Input::Wake) {
            Err(EngineError::Overloaded) | Ok(()) => Ok(()),
            ended => ended,
        }
    }

    /// Stops the thread. Pending calls are not answered.
    pub async fn stop(&self) {
        drop(self.inputs.send(Input::Stop).await);
    }

    /// Waits until the thread has stopped.
    pub(super) async fn ended(&self) {
        self.inputs.closed().await;
    }

    /// Queues a message from another member, and waits for space if necessary. This applies backpressure to the
    /// sender's connection.
    pub async fn envelope(&self, envelope: Envelope) -> Result<(), EngineError> {
        let bytes = envelope.encoded_len().min(ENVELOPE_BYTES_MAX);
        let bytes = u32::try_from(bytes).unwrap_or(u32::MAX);
        let room = Arc::clone(&self.envelope_bytes).acquire_many_owned(bytes).await;
        let room = room.map_err(|_| EngineError::Ended)?;
        self.inputs.send(Input::Envelope(envelope, room)).await.map_err(|_| EngineError::Ended)
    }

    /// Proposes a command, and waits for its outcome.
    pub async fn submit(&self, request: Request) -> Result<Answer, EngineError> {
        let (reply, answer) = oneshot::channel();
        self.enqueue(Input::Submit { request, reply })?;
        answer.await.map_err(|_| EngineError::Ended)
    }

    /// Proposes a command that `prepare` builds from the member's state, with no other input handled in between. If
    /// `prepare` fails, nothing is proposed and its error is returned.
    pub async fn submit_prepared<E: Send + 'static>(
        &self,
        prepare: impl FnOnce(&Member) -> Result<Request, E> + Send + 'static,
    ) -> Result<Result<Answer, E>, EngineError> {
        let (reply, answer) = oneshot::channel();
        let (refuse, refused) = oneshot::channel();
        let prepare = move |member: &Member| prepare(member).map_err(|reason| drop(refuse.send(reason))).ok();
        self.enqueue(Input::Prepared { prepare: Box::new(prepare), reply })?;
        match answer.await {
            Ok(answer) => Ok(Ok(answer)),
            Err(_) => refused.await.map(Err).map_err(|_| EngineError::Ended),
        }
    }

    /// Proposes a membership change, and waits for its outcome.
    pub async fn change(&self, change: Change, request: Option<Request>) -> Result<Answer, EngineError> {
        let (reply, answer) = oneshot::channel();
        self.enqueue(Input::Change { change, request, reply })?;
        answer.await.map_err(|_| EngineError::Ended)
    }

    /// Performs a linearisable read of the state.
    pub async fn read<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Rows) -> T + Send + 'static,
    ) -> Result<Result<T, Answer>, EngineError> {
        let (reply, answer) = oneshot::channel();
        self.enqueue(Input::Look(Box::new(move |rows| drop(reply.send(rows.map(look))))))?;
        answer.await.map_err(|_| EngineError::Ended)
    }

    /// Copies the state, as of its last flush, to a temporary file. If the caller has stopped waiting by the time the
    /// copy is ready, the file is deleted at once.
    pub async fn copy(&self) -> Result<Result<TemporaryFile, Answer>, EngineError> {
        let (reply, copied) = oneshot::channel();
        self.enqueue(Input::Copy(reply))?;
        copied.await.map_err(|_| EngineError::Ended)
    }

    /// Inspects this member's local state, which may be stale.
    pub async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&Member) -> T + Send + 'static,
    ) -> Result<T, EngineError> {
        let (reply, answer) = oneshot::channel();
        self.enqueue(Input::Inspect(Box::new(move |member| drop(reply.send(look(member))))))?;
        answer.await.map_err(|_| EngineError::Ended)
    }

    fn enqueue(&self, input: Input) -> Result<(), EngineError> {
        self.inputs.try_send(input).map_err(|refused| match refused {
            mpsc::error::TrySendError::Full(_) => EngineError::Overloaded,
            mpsc::error::TrySendError::Closed(_) => EngineError::Ended,
        })
    }
}

/// Starts a worker thread that runs jobs sequentially.
fn worker(inputs: &mpsc::Sender<Input>) -> (crossbeam_channel::Sender<Job>, JoinHandle<()>) {
    let (jobs, work) = crossbeam_channel::bounded::<Job>(JOBS_MAX);
    let back = inputs.downgrade();
    let thread = std::thread::spawn(move || {
        for job in work {
            let input = catch_panic(|| Ok(Input::Event(job.run()))).unwrap_or(Input::JobLost);
            // If the engine is gone, the job's result is not needed.
            let Some(back) = back.upgrade() else { return };
            drop(back.blocking_send(input));
        }
    });
    (jobs, thread)
}

/// The state of the member's thread, apart from the member itself.
struct EventLoop {
    clock: Arc<dyn Clock>,
    links: Arc<dyn Network>,
    announce: watch::Sender<RaftStatus>,
    changed: watch::Sender<LogIndex>,
    jobs: crossbeam_channel::Sender<Job>,
    /// A second worker for long jobs, which must not delay flushes.
    long_jobs: crossbeam_channel::Sender<Job>,
    waiting: BTreeMap<Ticket, Waiting>,
    next: u64,
    beat: Ticker,
    /// Set when a job could not be queued because its worker has exited.
    is_worker_gone: bool,
    counters: Arc<EngineCounters>,
}

/// Runs `act`, and converts a panic into an error. After a panic, the state that `act` touched must not be used.
fn catch_panic<T>(act: impl FnOnce() -> Result<T, MemberError>) -> Result<T, MemberError> {
    std::panic::catch_unwind(AssertUnwindSafe(act)).unwrap_or(Err(MemberError::Panicked))
}

/// The details of a pending proposal that are kept to update the metrics when its outcome arrives.
#[derive(Clone, Copy)]
struct Proposal {
    family: &'static str,
    backup: Option<Backup>,
    since: MonotonicTime,
}

/// A caller that waits for a reply.
enum Waiting {
    /// Waits for the outcome of a command.
    Answer(oneshot::Sender<Answer>, Proposal),
    Rows(Look),
    Copy(oneshot::Sender<Result<TemporaryFile, Answer>>),
}

impl EventLoop {
    fn serve(mut self, mut member: Member, mut queue: mpsc::Receiver<Input>) -> Result<(), MemberError> {
        let mut batch = Vec::with_capacity(BATCH_MAX);
        loop {
            let taken = queue.blocking_recv_many(&mut batch, BATCH_MAX);
            if taken == 0 {
                return Ok(());
            }
            for input in batch.drain(..) {
                if matches!(input, Input::Stop) {
                    return Ok(());
                }
                self.take(input, &mut member)?;
            }
            self.turn(&mut member)?;
        }
    }

    /// Runs one iteration, in which the member acts on the inputs that it has received.
    fn turn(&mut self, member: &mut Member) -> Result<(), MemberError> {
        self.tick_if_due(member)?;
        member.turn(self)?;
        let applied = member.machine().position().index;
        self.changed.send_if_modified(|last| std::mem::replace(last, applied) != applied);
        if self.is_worker_gone { Err(MemberError::WorkerGone) } else { Ok(()) }
    }

    /// Delivers a tick if one is due.
    fn tick_if_due(&mut self, member: &mut Member) -> Result<(), MemberError> {
        if self.beat.take_due_tick(self.clock.monotonic()) { member.take(Event::Tick, self) } else { Ok(()) }
    }

    fn take(&mut self, input: Input, member: &mut Member) -> Result<(), MemberError> {
        match input {
            Input::Event(event) => {
                match &event {
                    Event::Flushed { result: Ok(()), .. } => self.counters.flushed(self.clock.monotonic()),
                    Event::SnapshotSent { to, is_done } => self.counters.sent(*to, *is_done),
                    _ => {}
                }
                member.take(event, self)
            }
            Input::Prepared { prepare, reply } => match prepare(member) {
                Some(request) => self.take(Input::Submit { request, reply }, member),
                None => Ok(()),
            },
            Input::Envelope(envelope, _room) => member.take(Event::Envelope(envelope), self),
            Input::Submit { mut request, reply } => {
                request.stamp = self.stamp();
                let backup = Backup::of(&request.command, member.machine().rows());
                let asked =
                    Proposal { family: family(request.command.action()), backup, since: self.clock.monotonic() };
                let ticket = self.wait(Waiting::Answer(reply, asked));
                member.take(Event::Submit { ticket, request }, self)
            }
            Input::Change { change, mut request, reply } => {
                if let Some(request) = &mut request {
                    request.stamp = self.stamp();
                }
                let asked = Proposal { family: "member", backup: None, since: self.clock.monotonic() };
                let ticket = self.wait(Waiting::Answer(reply, asked));
                member.take(Event::Change { ticket, change, request }, self)
            }
            Input::Look(look) => {
                let ticket = self.wait(Waiting::Rows(look));
                member.take(Event::Read { ticket }, self)
            }
            Input::Copy(reply) => {
                let ticket = self.wait(Waiting::Copy(reply));
                member.take(Event::Copy { ticket }, self)
            }
            Input::Inspect(look) => {
                look(member);
                Ok(())
            }
            Input::JobLost => Err(MemberError::Panicked),
            Input::Wake | Input::Stop => Ok(()),
        }
    }

    /// Counts the outcome of a command.
    fn note(&self, asked: Proposal, answer: &Answer) {
        self.counters.answered(asked.family, answer);
        let Answer::Applied { outcome, .. } = answer else { return };
        self.counters.committed(self.clock.monotonic().since(asked.since));
        if let (Outcome::Done(_), Some(backup)) = (outcome, asked.backup) {
            self.counters.backed_up(backup);
        }
    }

    fn wait(&mut self, waiting: Waiting) -> Ticket {
        self.next += 1;
        let ticket = Ticket(self.next);
        self.waiting.insert(ticket, waiting);
        ticket
    }

    /// The current readings of this machine's clocks.
    fn stamp(&self) -> Stamp {
        let WallTime(micros) = self.clock.wall();
        Stamp { accrued_ms: self.clock.monotonic().nanos() / 1_000_000, wall: WallTime(micros) }
    }
}

impl Outbox for EventLoop {
    fn send(&mut self, envelope: Envelope) {
        self.links.send(envelope);
    }

    fn answer(&mut self, ticket: Ticket, answer: Answer) {
        match self.waiting.remove(&ticket) {
            Some(Waiting::Answer(reply, asked)) => {
                self.note(asked, &answer);
                drop(reply.send(answer));
            }
            Some(Waiting::Rows(look)) => look(Err(answer)),
            Some(Waiting::Copy(reply)) => drop(reply.send(Err(answer))),
            None => {}
        }
    }

    fn read_ready(&mut self, ticket: Ticket, rows: &Rows) {
        if let Some(Waiting::Rows(look)) = self.waiting.remove(&ticket) {
            look(Ok(rows));
        }
    }

    fn work(&mut self, job: Job) {
        let jobs = if job.is_aside() { &self.long_jobs } else { &self.jobs };
        self.is_worker_gone |= jobs.send(job).is_err();
    }

    fn copy_ready(&mut self, ticket: Ticket, copy: TemporaryFile) {
        if let Some(Waiting::Copy(reply)) = self.waiting.remove(&ticket) {
            drop(reply.send(Ok(copy)));
        }
    }

    fn send_snapshot(&mut self, job: SnapshotJob) {
        self.links.send_snapshot(job);
    }

    fn standing(&mut self, standing: RaftStatus) {
        let leader = standing.leader.map(|it| it.to_string());
        tracing::info!(role = ?standing.role, term = standing.term.0, leader, "Raft status changed");
        self.counters.record_leader(standing.leader);
        self.announce.send(standing).ok();
    }

    fn applied(&mut self, _at: Position, _outcome: &Outcome) {}
}

/// The subject id that identifies a member in its certificates.
pub fn subject_of(member: MemberId) -> [u8; 16] {
    let mut subject = [0; 16];
    let (_, number) = subject.split_at_mut(8);
    number.copy_from_slice(&member.number().to_be_bytes());
    subject
}

/// The member that a certificate's subject names, if it names one.
pub fn member_of(subject: [u8; 16]) -> Option<MemberId> {
    MemberId::of_subject(subject)
}

mod backups;
mod ticker;
mod histogram;
#[cfg(feature = "mutants")]
mod stepped;
mod counters;
#[cfg(test)]
mod tests;
