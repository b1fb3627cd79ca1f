//! The streams that agents keep open to this member.
//!
//! Holds a bounded queue for each agent, the time of its last message, and its active runs. A new stream from the same
//! agent replaces and closes the old one. If an agent does not read its orders, its stream is closed, and the orders
//! are sent again on the next stream.
//!
//! Two processes with one identity keep replacing each other's streams. That is reported as a problem of the agent.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use strongroom_host::problems::{Kind, Problem, bounded};
use strongroom_proto::agents::v1::{JobAnswer, JobCall};
use strongroom_proto::common::v1::{JobRequest, JobState};
use strongroom_proto::operators::v1::AgentUnavailable;
use tokio::sync::oneshot;

use strongroom_core::id::{AgentId, RunId, SourceId};
use strongroom_platform::clock::MonotonicTime;
use strongroom_proto::agents::v1::to_agent::Message;
use strongroom_proto::agents::v1::{Alive, CallOffRun, Cause, HostClock, StartRun, ToAgent};
use tokio::sync::mpsc;
use tonic::Status;

use crate::scheduler::{ConnectedAgent, ConnectedAgents, Order};
use crate::server::journals::JournalReports;
use crate::state::schedule::runs::RunCause;

/// Maximum queued orders per agent.
const ORDERS_MAX: usize = 256;
/// An agent counts as cloned while this many of its working streams were replaced within `CLONE_PERIOD`. A restart closes
/// the stream first, and a stream that the network has broken has been silent for longer than `WORKING_SILENCE_MAX`.
const CLONE_REPLACEMENTS: usize = 3;
const CLONE_PERIOD: Duration = Duration::from_mins(1);
const WORKING_SILENCE_MAX: Duration = Duration::from_secs(8);

/// The outgoing messages for an agent.
pub(super) type Orders = mpsc::Receiver<Result<ToAgent, Status>>;

/// The open streams of all agents.
#[derive(Default)]
pub struct AgentLinks(Mutex<Inner>);

#[derive(Default)]
struct Inner {
    next: u64,
    links: BTreeMap<AgentId, Link>,
    /// When the newest working streams of each agent were replaced, the oldest first.
    replaced: BTreeMap<AgentId, Vec<MonotonicTime>>,
    touched: BTreeSet<SourceId>,
    journals: JournalReports,
}

struct Link {
    number: u64,
    queue: mpsc::Sender<Result<ToAgent, Status>>,
    heard: MonotonicTime,
    /// The clock status that the agent reports for its host.
    clock: Option<HostClock>,
    problems: Vec<Problem>,
    attending: ConnectedAgent,
    /// The reply channels of the job requests that the agent has not answered yet, by call id. `None` if the agent does
    /// not accept jobs.
    calls: Option<BTreeMap<u64, oneshot::Sender<JobState>>>,
}

/// The status of a connected agent.
pub(crate) struct AgentHealth {
    /// Milliseconds since the agent's last message.
    pub(crate) ago_ms: u64,
    /// The clock status that the agent reports for its host.
    pub(crate) clock: Option<HostClock>,
    /// The problems that the agent reports.
    pub(crate) problems: Vec<Problem>,
}

/// Identifies one stream of an agent. The key becomes invalid when the agent opens a newer stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LinkKey {
    agent: AgentId,
    number: u64,
}

impl AgentLinks {
    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Registers a new stream. `holds` lists the agent's active runs.
    pub(super) fn attach(&self, agent: AgentId, holds: BTreeSet<RunId>, now: MonotonicTime) -> (LinkKey, Orders) {
        let (queue, orders) = mpsc::channel(ORDERS_MAX);
        let mut inner = self.inner();
        inner.next += 1;
        let number = inner.next;
        let attending = ConnectedAgent { holds, ..ConnectedAgent::default() };
        let link = Link { number, queue, heard: now, clock: None, problems: Vec::new(), attending, calls: None };
        if inner.links.insert(agent, link).is_some_and(|old| now.since(old.heard) <= WORKING_SILENCE_MAX) {
            let times = inner.replaced.entry(agent).or_default();
            times.push(now);
            times.drain(..times.len().saturating_sub(CLONE_REPLACEMENTS));
        }
        (LinkKey { agent, number }, orders)
    }

    /// Records that an agent accepts jobs.
    pub(super) fn allow_jobs(&self, key: LinkKey) {
        self.with(key, |link| link.calls = Some(BTreeMap::new()));
    }

    /// Sends a job request to an agent. The receiver fails if the stream ends before the answer.
    pub(crate) fn call(
        &self,
        agent: AgentId,
        request: JobRequest,
    ) -> Result<oneshot::Receiver<JobState>, AgentUnavailable> {
        let mut inner = self.inner();
        inner.next += 1;
        let call = inner.next;
        let link = inner.links.get_mut(&agent).ok_or(AgentUnavailable::Offline)?;
        let calls = link.calls.as_mut().ok_or(AgentUnavailable::TooOld)?;
        calls.retain(|_, waiting| !waiting.is_closed());
        // Job requests may fill only half of the agent's queue. The rest is reserved for orders to start and cancel
        // runs.
        if link.queue.capacity() < ORDERS_MAX / 2 {
            return Err(AgentUnavailable::Offline);
        }
        let (answer, answered) = oneshot::channel();
        calls.insert(call, answer);
        link.enqueue(Message::Job(JobCall { call, request: Some(request) }));
        Ok(answered)
    }

    /// Passes an agent's answer to the caller that sent the job request, if that caller is still waiting.
    pub(super) fn answer(&self, key: LinkKey, answer: JobAnswer) {
        let waiting = self.with(key, |link| link.calls.as_mut()?.remove(&answer.call)).flatten();
        if let Some((waiting, state)) = waiting.zip(answer.state) {
            waiting.send(state).ok();
        }
    }

    /// Records that a message arrived. Returns false if the stream was replaced or must close.
    pub(super) fn heard(&self, key: LinkKey, now: MonotonicTime) -> bool {
        self.with(key, |link| link.heard = now).is_some()
    }

    /// Records an agent's clock offset and problems.
    pub(super) fn note_health(&self, key: LinkKey, alive: &Alive) {
        self.with(key, |link| (link.clock, link.problems) = (alive.clock, bounded(&alive.problems)));
    }

    /// Gives access to the agents' reports on their journals. The reports are kept after an agent's stream closes.
    pub(in crate::server) fn journals<T>(&self, act: impl FnOnce(&mut JournalReports) -> T) -> T {
        act(&mut self.inner().journals)
    }

    /// Queues a message for an agent. Returns false if the stream is gone or its queue is full.
    pub(super) fn enqueue(&self, key: LinkKey, message: Message) -> bool {
        self.with(key, |link| link.enqueue(message)).unwrap_or(false)
    }

    /// Records that a run has ended and marks its source as touched, which makes the scheduler read the source again.
    /// Call this before responding to the agent.
    pub(super) fn ended(&self, key: LinkKey, run: &RunId, source: Option<SourceId>) {
        let mut inner = self.inner();
        inner.touched.extend(source);
        if let Some(link) = inner.links.get_mut(&key.agent).filter(|link| link.number == key.number) {
            link.attending.holds.remove(run);
            link.attending.called_off.remove(run);
        }
    }

    /// Closes a stream, unless it was already replaced.
    pub(super) fn detach(&self, key: LinkKey) {
        let mut inner = self.inner();
        if inner.links.get(&key.agent).is_some_and(|link| link.number == key.number) {
            inner.links.remove(&key.agent);
        }
    }

    /// Returns the connected agents, and the sources that the scheduler must reread because they have changed since the
    /// previous call.
    pub(crate) fn look(&self, now: MonotonicTime) -> (ConnectedAgents, BTreeSet<SourceId>) {
        let mut inner = self.inner();
        let touched = std::mem::take(&mut inner.touched);
        let attending = |link: &Link| {
            let heard_ago_ms = u64::try_from(now.since(link.heard).as_millis()).unwrap_or(u64::MAX);
            ConnectedAgent { heard_ago_ms, ..link.attending.clone() }
        };
        (inner.links.iter().map(|(agent, link)| (*agent, attending(link))).collect(), touched)
    }

    /// The status of each connected agent.
    pub(crate) fn health(&self, now: MonotonicTime) -> BTreeMap<AgentId, AgentHealth> {
        let inner = self.inner();
        let health = |agent: &AgentId, link: &Link| {
            let ago_ms = u64::try_from(now.since(link.heard).as_millis()).unwrap_or(u64::MAX);
            let recent = inner.replaced.get(agent).into_iter().flatten().filter(|at| now.since(**at) < CLONE_PERIOD);
            let clone = (recent.count() >= CLONE_REPLACEMENTS).then(|| {
                Kind::AGENT_CLONED
                    .problem("two processes connect with its identity, and interrupt each other's backups")
            });
            AgentHealth { ago_ms, clock: link.clock, problems: link.problems.iter().cloned().chain(clone).collect() }
        };
        inner.links.iter().map(|(agent, link)| (*agent, health(agent, link))).collect()
    }

    /// Whether any source has been marked for rereading since the scheduler last called `look`.
    pub(crate) fn has_touched(&self) -> bool {
        !self.inner().touched.is_empty()
    }

    /// Sends orders to agents, and closes the stream of any agent whose queue is full.
    pub(crate) fn send_orders(&self, orders: &[(AgentId, Order)]) {
        let mut inner = self.inner();
        for (agent, order) in orders {
            let is_sent = inner.links.get_mut(agent).map(|link| link.send_order(*order));
            if is_sent == Some(false) {
                tracing::warn!(%agent, "an agent is not reading its run orders; closing its stream");
                inner.links.remove(agent);
            }
        }
    }

    fn with<T>(&self, key: LinkKey, act: impl FnOnce(&mut Link) -> T) -> Option<T> {
        self.inner().links.get_mut(&key.agent).filter(|link| link.number == key.number).map(act)
    }
}

impl Link {
    fn enqueue(&self, message: Message) -> bool {
        self.queue.try_send(Ok(ToAgent { message: Some(message) })).is_ok()
    }

    fn send_order(&mut self, order: Order) -> bool {
        match order {
            Order::Start(order) => {
                let (run, plan) = (order.run, order.plan);
                self.attending.holds.insert(run);
                let cause = match plan.cause {
                    RunCause::Schedule => Cause::Schedule,
                    RunCause::Retry => Cause::Retry,
                    RunCause::Manual => Cause::Manual,
                    RunCause::Forced => Cause::Forced,
                };
                self.enqueue(Message::Start(StartRun {
                    run: run.0.to_vec(),
                    source: plan.source.0.to_vec(),
                    period: plan.period,
                    attempt: plan.attempt,
                    cause: cause.into(),
                    fence: order.fence,
                }))
            }
            Order::CallOff(run) => {
                self.attending.called_off.insert(run);
                self.enqueue(Message::CallOff(CallOffRun { run: run.0.to_vec() }))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const AGENT: AgentId = AgentId([1; 16]);
    const RUN: RunId = RunId([2; 16]);

    #[test]
    fn a_newer_stream_replaces_the_older_one() {
        let links = AgentLinks::default();
        let (old, mut first) = links.attach(AGENT, BTreeSet::new(), MonotonicTime::ORIGIN);
        let (new, _second) = links.attach(AGENT, BTreeSet::from([RUN]), MonotonicTime::ORIGIN);
        assert!(first.try_recv().is_err() && first.is_closed());
        assert!(!links.heard(old, MonotonicTime::ORIGIN) && links.heard(new, MonotonicTime::ORIGIN));
        links.detach(old);
        let (attendance, _) = links.look(MonotonicTime::from_nanos(7_000_000));
        assert_eq!((attendance[&AGENT].heard_ago_ms, attendance[&AGENT].holds.len()), (7, 1));
    }

    #[test]
    fn streams_that_keep_replacing_each_other_are_reported_as_a_clone() {
        let links = AgentLinks::default();
        let at = |seconds: u64| MonotonicTime::ORIGIN.plus(Duration::from_secs(seconds));
        let connect =
            |seconds: &[u64]| seconds.iter().for_each(|it| drop(links.attach(AGENT, BTreeSet::new(), at(*it))));
        let is_cloned = |seconds| links.health(at(seconds))[&AGENT].problems.iter().any(|it| it.kind == "agent_cloned");
        connect(&[0, 15, 30, 45, 46]);
        assert!(!is_cloned(46), "the earlier streams had fallen silent");
        connect(&[47, 48]);
        assert!(is_cloned(48) && !is_cloned(110));
    }

    #[test]
    fn an_agent_that_does_not_read_loses_its_stream() {
        let links = AgentLinks::default();
        let (key, _orders) = links.attach(AGENT, BTreeSet::new(), MonotonicTime::ORIGIN);
        for number in 0..=u16::try_from(ORDERS_MAX).unwrap() {
            let mut run = RUN;
            run.0[..2].copy_from_slice(&number.to_be_bytes());
            links.send_orders(&[(AGENT, Order::CallOff(run))]);
        }
        assert!(!links.heard(key, MonotonicTime::ORIGIN));
    }

    #[test]
    fn ending_a_run_removes_it_from_the_agent_and_touches_its_source() {
        let links = AgentLinks::default();
        let (key, _orders) = links.attach(AGENT, BTreeSet::from([RUN]), MonotonicTime::ORIGIN);
        links.ended(key, &RUN, Some(SourceId([3; 16])));
        let (attendance, touched) = links.look(MonotonicTime::ORIGIN);
        assert!(attendance[&AGENT].holds.is_empty());
        assert_eq!(touched, BTreeSet::from([SourceId([3; 16])]));
        assert!(links.look(MonotonicTime::ORIGIN).1.is_empty(), "a touched source is returned once");
    }
}
