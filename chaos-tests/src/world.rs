//! Simulates a coordinator cluster in virtual time, with simulated disks, a lossy network, clients and an operator.
//!
//! Each member runs on a simulated machine, its *host*. The members are the real implementation, including Raft log,
//! state machine and state store. A simulation injects faults during its *safety phase*. In the *healing phase* that
//! follows, the cluster must recover before a deadline.
//!
//! One event queue on one thread orders everything, so a simulation depends only on its random seed. It repeats:
//!
//! 1. Take the next event from the queue: a timer tick, a message delivery, a restart, a client action or a fault.
//! 2. Pass the event to its host, which runs the member's event loop. Check the invariants after each iteration.
//! 3. Queue the member's *effects*, such as the messages that it sends, as new events.

mod clients;
mod effects;
mod faults;
mod permanent_faults;
mod host;
mod network;
mod operator;
mod aborts;
mod regions;
mod plan;
mod partitions;
mod actors;
mod replacement;
mod transfers;
mod event_loop;
mod divergence;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use strongroom_coordinator::member::{Event as MemberEvent, Job};
use strongroom_coordinator::raft::Role;

use crate::invariants::{InvariantViolation, Invariants};
use crate::random::SeededRng;
pub use aborts::stands_still;
use clients::{Clients, InFlightRequest, Reply};
use faults::Fault;
use host::Host;
use network::Network;
pub use plan::Plan;
use regions::OperatorSession;
pub use replacement::Step;

/// Virtual time in nanoseconds since the run began.
pub type Nanos = u64;
/// One virtual millisecond.
pub const MS: Nanos = 1_000_000;

/// The index of a host.
pub type HostNumber = usize;

/// A simulation event.
enum SimEvent {
    Tick { host: HostNumber, life: u64 },
    Deliver { host: HostNumber, bytes: Vec<u8> },
    DeliverSnapshot { from: HostNumber, host: HostNumber, envelope: Vec<u8>, bytes: Vec<u8> },
    Turn { host: HostNumber, life: u64 },
    Work { host: HostNumber, life: u64, event: Box<MemberEvent> },
    Job { host: HostNumber, life: u64, job: Job },
    Start { host: HostNumber },
    SendRequest { client: usize },
    Arrive { host: HostNumber, asked: Box<InFlightRequest> },
    Answer { client: usize, attempt: u64, reply: Reply },
    Timeout { client: usize, attempt: u64 },
    Fault(Fault),
    Operate,
}

/// A scheduled event. Events with the same time run in the order in which they were scheduled.
struct Scheduled {
    at: Nanos,
    number: u64,
    event: SimEvent,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        (self.at, self.number) == (other.at, other.number)
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// The result of a simulation run.
#[derive(Debug)]
pub struct Report {
    /// A digest of all traced events, in order.
    pub trace: [u8; 32],
    /// The elapsed virtual time.
    pub elapsed: Nanos,
    /// The number of events processed.
    pub events: u64,
    /// The number of client operations that got a response.
    pub answered: u64,
    /// The largest number of events that a member processed in one event loop iteration.
    pub batch_largest: usize,
    /// The injected faults, counted by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// The successful commands of the scripted clients in the `actors` module, counted by kind of command.
    pub done: BTreeMap<&'static str, u64>,
}

/// A running simulation.
pub struct World {
    plan: Plan,
    now: Nanos,
    queue: BinaryHeap<Reverse<Scheduled>>,
    scheduled: u64,
    processed: u64,
    trace: blake3::Hasher,
    hosts: Vec<Host>,
    network: Network,
    clients: Clients,
    operator_session: OperatorSession,
    nemesis: SeededRng,
    is_healing: bool,
    invariants: Invariants,
    batch_largest: usize,
    faults: BTreeMap<&'static str, u64>,
}

impl World {
    /// Creates a simulation whose cluster is not yet bootstrapped.
    pub fn new(plan: Plan) -> Self {
        let seed = plan.seed;
        let hosts = (0..plan.hosts).map(|number| Host::new(seed, number as u64)).collect();
        let mut world = Self {
            now: 0,
            queue: BinaryHeap::new(),
            scheduled: 0,
            processed: 0,
            trace: blake3::Hasher::new(),
            hosts,
            network: Network::new(&plan),
            clients: Clients::new(&plan),
            operator_session: OperatorSession::default(),
            nemesis: SeededRng::new(seed, "nemesis"),
            is_healing: false,
            invariants: Invariants::default(),
            batch_largest: 0,
            faults: BTreeMap::new(),
            plan,
        };
        world.begin();
        world
    }

    /// Runs to the end, and returns the report or the first invariant violation.
    pub fn run(mut self) -> Result<Report, InvariantViolation> {
        self.play()?;
        Ok(self.report())
    }

    fn play(&mut self) -> Result<(), InvariantViolation> {
        let safety_end = self.plan.safety;
        self.run_until(safety_end)?;
        self.heal();
        let deadline = self.now + self.plan.healing;
        while self.now < deadline && !self.has_recovered() {
            let step = self.now + 100 * MS;
            self.run_until(step)?;
        }
        if !self.has_recovered() {
            return Err(InvariantViolation::new("liveness", format!("the group did not heal: {}", self.describe())));
        }
        for (number, host) in self.hosts.iter().enumerate() {
            if let Some(member) = &host.member {
                self.invariants.check_final(number, member)?;
            }
        }
        self.clients.check_history()
    }

    fn report(self) -> Report {
        let Self { trace, now, processed, clients, batch_largest, faults, .. } = self;
        let trace = *trace.finalize().as_bytes();
        let (answered, done) = (clients.answered(), clients.actor_commands_done());
        Report { trace, elapsed: now, events: processed, answered, batch_largest, faults, done }
    }

    fn begin(&mut self) {
        for host in 0..self.hosts.len() {
            self.schedule_in(0, SimEvent::Start { host });
        }
        for client in 0..self.clients.len() {
            self.schedule_in(500 * MS, SimEvent::SendRequest { client });
        }
        self.schedule_in(100 * MS, SimEvent::Operate);
        self.schedule_next_fault();
    }

    fn run_until(&mut self, until: Nanos) -> Result<(), InvariantViolation> {
        while let Some(Reverse(next)) = self.queue.peek() {
            if next.at > until {
                break;
            }
            let Some(Reverse(Scheduled { at, event, .. })) = self.queue.pop() else { break };
            self.now = at;
            self.processed += 1;
            self.dispatch(event)?;
        }
        self.now = until;
        Ok(())
    }

    fn dispatch(&mut self, event: SimEvent) -> Result<(), InvariantViolation> {
        match event {
            SimEvent::Tick { host, life } => self.tick(host, life),
            SimEvent::Deliver { host, bytes } => self.deliver(host, &bytes),
            SimEvent::DeliverSnapshot { from, host, envelope, bytes } => {
                self.deliver_snapshot(from, host, &envelope, &bytes)
            }
            SimEvent::Turn { host, life } => self.turn(host, life),
            SimEvent::Work { host, life, event } => self.work(host, life, *event),
            SimEvent::Job { host, life, job } => self.job(host, life, job),
            SimEvent::Start { host } => self.start(host),
            SimEvent::SendRequest { client } => {
                self.ask(client);
                Ok(())
            }
            SimEvent::Arrive { host, asked } => self.arrive(host, *asked),
            SimEvent::Answer { client, attempt, reply } => self.answer(client, attempt, reply),
            SimEvent::Timeout { client, attempt } => self.time_out(client, attempt),
            SimEvent::Fault(fault) => self.inject(fault),
            SimEvent::Operate => self.operate(),
        }
    }

    fn schedule_in(&mut self, delay: Nanos, event: SimEvent) {
        self.scheduled += 1;
        self.queue.push(Reverse(Scheduled { at: self.now + delay, number: self.scheduled, event }));
    }

    /// Adds an event to the trace.
    fn note(&mut self, kind: u8, place: usize, detail: &[u8]) {
        self.trace.update(&self.now.to_le_bytes());
        self.trace.update(&[kind, u8::try_from(place).unwrap_or(u8::MAX)]);
        self.trace.update(detail);
    }

    /// Whether the cluster has recovered: all members are running voters with equal states, exactly one member is the
    /// leader (in the preferred region, if any), and all clients have finished.
    fn has_recovered(&self) -> bool {
        let members: Vec<_> = self.hosts.iter().filter_map(|host| host.member.as_ref()).collect();
        let wanted = self.hosts.len();
        let leads = members.iter().filter(|member| member.standing().role == Role::Leader).count();
        let Some(first) = members.first() else { return false };
        let position = first.machine().position();
        members.len() == wanted
            && !self.hosts.iter().any(|host| host.is_retiring)
            && leads == 1
            && members.iter().all(|member| member.machine().position() == position)
            && members.iter().all(|member| member.machine().digest() == first.machine().digest())
            && members.iter().all(|member| member.machine().configuration().voters.len() == wanted)
            && !first.machine().configuration().is_joint()
            && self.clients.are_done()
            && self.has_preferred_leader()
    }

    fn describe(&self) -> String {
        let hosts: Vec<String> = self.hosts.iter().map(Host::describe).collect();
        format!("{} ms; {}; clients {}", self.now / MS, hosts.join(" | "), self.clients.describe())
    }
}
