//! Simulated clients that write and read *registers*: objects that hold one value.
//!
//! The coordinator has no such type, so each register is stored as a jurisdiction whose country codes encode the value.
//!
//! A client sends one request at a time, and never assumes that a request failed because it timed out. It retries a
//! write with the same session id and sequence number, by which the coordinator recognises a duplicate. If the client
//! gives up before a response arrives, it records the write's outcome as unknown.
//!
//! Further clients ([`Actors`]) send all other kinds of commands in the same way.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Answer, Event, Ticket};
use strongroom_coordinator::state::base::text;
use strongroom_coordinator::state::cluster::session;
use strongroom_coordinator::state::registry::places;
use strongroom_coordinator::state::{Actor, Command, Decision, Outcome, Refusal, Request, Rows, Sequence, Stamp};
use strongroom_core::id::ClientSession;

use super::actors::Actors;
use super::{HostNumber, MS, Plan, SimEvent, World};
use crate::invariants::InvariantViolation;
use crate::oracle::spec::{Keyed, ObjectKey, Register, RegisterAction, RegisterAnswer, Value};
use crate::oracle::{ClientId, OperationId, Recorder, RunTime, Steps, Verdict, check};
use crate::random::SeededRng;

/// The maximum number of registers: single-value objects that clients write and read to test linearizability.
pub(super) const OBJECTS_MAX: u64 = 4;
/// Number of attempts after which a client abandons a request.
const ATTEMPTS_MAX: u64 = 60;
/// Scripted clients (actors) pause this many times longer between requests than the clients of the linearizability
/// test.
const ACTOR_PAUSE_FACTOR: u64 = 4;
/// The longest pause between an actor's requests. Pauses are capped because a simulation run can't end until every
/// client has finished.
const ACTOR_PAUSE_MAX: u64 = 4_000 * MS;

/// A member's response to a client.
#[derive(Debug, Clone)]
pub(super) enum Reply {
    Done(Outcome),
    Read(Vec<Option<u64>>),
    Redirect(Option<MemberId>),
    /// The member did not propose this attempt of the request to Raft, and never will.
    Refused,
    Unknown,
}

impl Reply {
    pub(super) fn of(answer: Answer) -> Self {
        match answer {
            Answer::Applied { outcome, .. } => Self::Done(outcome),
            Answer::NotLeader { leader } => Self::Redirect(leader),
            Answer::Busy | Answer::TooLong(_) | Answer::Unchanged(_) | Answer::Refused(_) | Answer::Damaged => {
                Self::Refused
            }
            Answer::Unknown => Self::Unknown,
        }
    }
}

/// All simulated clients, and the history of their operations for the linearizability check.
pub(super) struct Clients {
    /// The clients that read and write values for the linearizability check, followed by one client for each of
    /// `actors`.
    all: Vec<Client>,
    actors: Actors,
    rng: SeededRng,
    recorder: Recorder<Keyed<RegisterAction>, RegisterAnswer>,
    objects: u64,
    answered: u64,
    written: u64,
    read: u64,
    next_value: u64,
    is_finishing: bool,
}

struct Client {
    session: ClientSession,
    has_session: bool,
    sequence: u64,
    task: Option<Task>,
    guess: HostNumber,
    attempt: u64,
    attempts: u64,
    /// The number of copies of the current request that were put on the network.
    copies: u64,
    is_done: bool,
}

/// A request in flight. It may arrive long after its client has moved on.
#[derive(Clone)]
pub(super) struct InFlightRequest {
    client: usize,
    attempt: u64,
    session: ClientSession,
    sequence: u64,
    task: Task,
}

#[derive(Clone)]
enum Task {
    Open,
    Write {
        object: u64,
        value: u64,
        operation: OperationId,
    },
    Read {
        object: u64,
        operation: OperationId,
    },
    /// A command from one of the scripted clients in the `actors` module.
    Other(Box<Command>),
}

impl Clients {
    pub(super) fn new(plan: &Plan) -> Self {
        let client = |number: usize| Client {
            session: ClientSession([u8::try_from(number).unwrap_or_default() + 1; 16]),
            has_session: false,
            sequence: 0,
            task: None,
            guess: number % plan.hosts,
            attempt: 0,
            attempts: 0,
            copies: 0,
            is_done: false,
        };
        let actors = Actors::new(plan.has_staff);
        Self {
            all: (0..plan.clients + actors.len()).map(client).collect(),
            actors,
            rng: SeededRng::new(plan.seed, "clients"),
            recorder: Recorder::new(),
            objects: plan.objects.min(OBJECTS_MAX),
            answered: 0,
            written: 0,
            read: 0,
            next_value: 1,
            is_finishing: false,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    pub(super) const fn answered(&self) -> u64 {
        self.answered
    }

    /// The number of acknowledged writes.
    pub(super) const fn written(&self) -> u64 {
        self.written
    }

    /// The number of completed reads.
    pub(super) const fn read(&self) -> u64 {
        self.read
    }

    /// The successful commands of the scripted clients (actors), counted by kind of command.
    pub(super) fn actor_commands_done(&self) -> BTreeMap<&'static str, u64> {
        self.actors.done()
    }

    /// Converts a client number into an index into `actors`. Returns `None` if the client is not an actor.
    fn actor_index(&self, number: usize) -> Option<usize> {
        number.checked_sub(self.all.len() - self.actors.len())
    }

    /// Stops the workload. Each client of the linearizability test makes one final read, which must succeed.
    pub(super) fn finish(&mut self) {
        self.is_finishing = true;
    }

    pub(super) fn are_done(&self) -> bool {
        self.all.iter().all(|client| client.is_done)
    }

    pub(super) fn describe(&self) -> String {
        format!("{} answered, {} done", self.answered, self.all.iter().filter(|client| client.is_done).count())
    }

    /// Checks the history for linearizability.
    pub(super) fn check_history(&mut self) -> Result<(), InvariantViolation> {
        let history = std::mem::take(&mut self.recorder).finish();
        match check(&Register, &history, Steps::PER_KEY) {
            Verdict::Linearizable { .. } => Ok(()),
            verdict => Err(InvariantViolation::new("linearizability", verdict.to_string())),
        }
    }

    fn begin(&mut self, number: usize, now: u64) -> Option<Task> {
        let client = self.all.get_mut(number)?;
        if !client.has_session {
            return Some(Task::Open);
        }
        let object = self.rng.below(self.objects);
        let key: ObjectKey = object_key(object);
        let id = ClientId(u32::try_from(number).unwrap_or_default());
        let is_write = !self.is_finishing && self.rng.in_a_thousand(500);
        let action = if is_write { RegisterAction::Write(Value(self.next_value)) } else { RegisterAction::Read };
        let operation = self.recorder.invoke(id, RunTime(now), Keyed { key, action }).ok()?;
        if is_write {
            client.sequence += 1;
            let value = self.next_value;
            self.next_value += 1;
            return Some(Task::Write { object, value, operation });
        }
        Some(Task::Read { object, operation })
    }
}

impl InFlightRequest {
    /// Builds the request that the member receives, or `None` for a read.
    fn request(&self, stamp: Stamp) -> Option<Request> {
        let command = match &self.task {
            Task::Read { .. } => return None,
            Task::Open => session::OpenSession { session: self.session }.into(),
            Task::Write { object, value, .. } => put(*object, *value),
            Task::Other(command) => command.as_ref().clone(),
        };
        let is_open = matches!(self.task, Task::Open);
        Some(Request {
            session: (!is_open).then_some((self.session, Sequence(self.sequence))),
            acknowledged_below: Sequence(if is_open { 0 } else { self.sequence }),
            actor: Actor::System,
            decision: Decision::default(),
            stamp,
            command,
        })
    }
}

impl World {
    /// Starts a client's next request, or retries its current one.
    pub(super) fn ask(&mut self, number: usize) {
        let now = self.now;
        let is_idle = self.clients.all.get(number).is_some_and(|client| client.task.is_none());
        if is_idle {
            if self.clients.all.get(number).is_some_and(|client| client.is_done) {
                return;
            }
            let task = match self.clients.actor_index(number) {
                Some(at) => self.next_actor_task(number, at),
                None => self.clients.begin(number, now),
            };
            if task.is_none() && self.clients.actor_index(number).is_some() {
                let pause = self.actor_pause();
                self.schedule_in(pause, SimEvent::SendRequest { client: number });
                return;
            }
            if let Some(client) = self.clients.all.get_mut(number) {
                client.task = task;
                client.attempts = 0;
                client.copies = 0;
            }
        }
        self.send_request(number);
    }

    /// Returns an actor's next task. Actors start no new commands once the run is finishing.
    fn next_actor_task(&mut self, number: usize, at: usize) -> Option<Task> {
        let (now_ms, is_finishing) = (self.now / MS, self.clients.is_finishing);
        let client = self.clients.all.get_mut(number)?;
        if !client.has_session {
            return Some(Task::Open);
        }
        if is_finishing {
            client.is_done = true;
            return None;
        }
        let command = self.clients.actors.next(at, &self.invariants.checks, now_ms)?;
        client.sequence += 1;
        Some(Task::Other(Box::new(command)))
    }

    fn actor_pause(&mut self) -> u64 {
        let pause_max = (ACTOR_PAUSE_FACTOR * self.plan.pause_max).min(ACTOR_PAUSE_MAX);
        self.clients.rng.between(1, pause_max / MS) * MS
    }

    /// Sends the current request, which the network may drop or duplicate.
    fn send_request(&mut self, number: usize) {
        let hosts = self.hosts.len() as u64;
        let timeout = self.clients.rng.between(300, 1_500) * MS;
        let copies = self.network.request_delays();
        let switches_host = self.clients.rng.in_a_thousand(100);
        let other = usize::try_from(self.clients.rng.below(hosts)).unwrap_or_default();
        let Some(client) = self.clients.all.get_mut(number) else { return };
        client.attempt += 1;
        client.attempts += 1;
        client.copies += copies.len() as u64;
        if switches_host {
            client.guess = other;
        }
        let (attempt, host) = (client.attempt, client.guess);
        let (session, sequence) = (client.session, client.sequence);
        if let Some(task) = client.task.clone() {
            for (delay, is_misrouted) in copies {
                let asked = InFlightRequest { client: number, attempt, session, sequence, task: task.clone() };
                let host = if is_misrouted { other } else { host };
                self.schedule_in(delay, SimEvent::Arrive { host, asked: Box::new(asked) });
            }
        }
        self.schedule_in(timeout, SimEvent::Timeout { client: number, attempt });
    }

    /// Delivers a request to a host.
    pub(super) fn arrive(&mut self, number: HostNumber, asked: InFlightRequest) -> Result<(), InvariantViolation> {
        let Some(host) = self.hosts.get(number).filter(|host| host.member.is_some()) else { return Ok(()) };
        if host.paused_until > self.now {
            let delay = host.paused_until - self.now;
            self.schedule_in(delay, SimEvent::Arrive { host: number, asked: Box::new(asked) });
            return Ok(());
        }
        let stamp = host.stamp(self.now);
        let ticket = Ticket(asked.attempt << 8 | asked.client as u64);
        let Some(request) = asked.request(stamp) else { return self.feed(number, Event::Read { ticket }) };
        if let Task::Write { value, .. } = asked.task
            && let Ok((_, digest)) = request.encode().map_or(Err(Refusal::Malformed), |bytes| Request::decode(&bytes))
        {
            self.invariants.effects.submitted(digest.0, value);
        }
        self.feed(number, Event::Submit { ticket, request })
    }

    /// Sends a member's response to the client.
    pub(super) fn reply(&mut self, _host: HostNumber, ticket: Ticket, reply: Reply) {
        if ticket.0 == u64::MAX {
            return;
        }
        let (client, attempt) = (usize::try_from(ticket.0 & 0xff).unwrap_or_default(), ticket.0 >> 8);
        if self.network.loses(usize::MAX, usize::MAX) {
            return;
        }
        let delay = self.network.delay();
        self.schedule_in(delay, SimEvent::Answer { client, attempt, reply });
    }

    /// Delivers a response to its client.
    pub(super) fn answer(&mut self, number: usize, attempt: u64, reply: Reply) -> Result<(), InvariantViolation> {
        let now = self.now;
        self.note(8, number, format!("{reply:?}").as_bytes());
        let leader = match &reply {
            Reply::Redirect(Some(leader)) => self.host_of(*leader),
            _ => None,
        };
        let hosts = self.hosts.len();
        let Some(client) = self.clients.all.get_mut(number).filter(|client| client.attempt == attempt) else {
            return Ok(());
        };
        let answered = match (client.task.clone(), reply) {
            (Some(Task::Open), Reply::Done(_)) => {
                client.has_session = true;
                None
            }
            (Some(Task::Write { operation, value, .. }), Reply::Done(Outcome::Done(_))) => {
                self.invariants.effects.acknowledged(value);
                Some((operation, RegisterAnswer::Written))
            }
            (Some(Task::Write { .. } | Task::Other(_)), Reply::Done(Outcome::Rejected(Refusal::NoSession))) => {
                return Err(InvariantViolation::new("sessions", "a session that was opened is gone".to_owned()));
            }
            (Some(Task::Other(command)), Reply::Done(outcome)) => {
                (client.task, client.attempt) = (None, client.attempt + 1);
                return self.handle_actor_outcome(number, &command, &outcome);
            }
            (Some(Task::Write { .. }), Reply::Done(outcome)) => {
                return Err(InvariantViolation::new("workload", format!("a write was rejected: {outcome:?}")));
            }
            (Some(Task::Read { operation, object }), Reply::Read(objects)) => {
                let seen = usize::try_from(object).ok().and_then(|at| objects.get(at).copied()).flatten();
                client.is_done = self.clients.is_finishing;
                Some((operation, RegisterAnswer::Holds(seen.map(Value))))
            }
            (Some(Task::Write { operation, value, .. }), Reply::Redirect(_) | Reply::Refused)
                if client.copies == 1 && value % 2 == 0 =>
            {
                // Only one copy of the request was sent, and the member did not propose it to Raft. The write can
                // therefore never take effect, so the client treats the rejection as final and does not retry.
                self.invariants.effects.refused(value);
                client.guess = leader.unwrap_or((client.guess + 1) % hosts);
                Some((operation, RegisterAnswer::Refused))
            }
            (_, reply) => {
                client.guess = leader.unwrap_or((client.guess + 1) % hosts);
                client.attempt += 1;
                let delay = if matches!(reply, Reply::Redirect(_)) { 20 * MS } else { 100 * MS };
                self.schedule_in(delay, SimEvent::SendRequest { client: number });
                return Ok(());
            }
        };
        client.task = None;
        client.attempt += 1;
        if let Some((operation, answer)) = answered {
            self.clients.answered += 1;
            self.clients.written += u64::from(answer == RegisterAnswer::Written);
            self.clients.read += u64::from(matches!(answer, RegisterAnswer::Holds(_)));
            let recorded = self.clients.recorder.answered(operation, RunTime(now), answer);
            recorded.map_err(|error| InvariantViolation::new("workload", error.to_string()))?;
        }
        let pause = self.clients.rng.between(1, self.plan.pause_max / MS) * MS;
        self.schedule_in(pause, SimEvent::SendRequest { client: number });
        Ok(())
    }

    fn handle_actor_outcome(
        &mut self,
        number: usize,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation> {
        if let Some(at) = self.clients.actor_index(number) {
            self.clients.actors.on_outcome(at, &mut self.invariants.checks, command, outcome)?;
        }
        let pause = self.actor_pause();
        self.schedule_in(pause, SimEvent::SendRequest { client: number });
        Ok(())
    }

    /// Handles the timeout of a client's attempt.
    pub(super) fn time_out(&mut self, number: usize, attempt: u64) -> Result<(), InvariantViolation> {
        let now = self.now;
        let hosts = self.hosts.len();
        let Some(client) = self.clients.all.get_mut(number).filter(|client| client.attempt == attempt) else {
            return Ok(());
        };
        client.guess = (client.guess + 1) % hosts;
        client.attempt += 1;
        if client.attempts > ATTEMPTS_MAX
            && let Some(Task::Write { operation, .. } | Task::Read { operation, .. }) = client.task.clone()
        {
            client.task = None;
            let recorded = self.clients.recorder.lost(operation, RunTime(now));
            recorded.map_err(|error| InvariantViolation::new("workload", error.to_string()))?;
        }
        self.schedule_in(MS, SimEvent::SendRequest { client: number });
        Ok(())
    }
}

/// Reads the value of test register `object` from the coordinator's state, where the value is encoded as a
/// jurisdiction's country codes.
pub(super) fn read_object(rows: &Rows, object: u64) -> Option<u64> {
    let row = rows.get::<places::Jurisdictions>(&name(object)?).ok()??;
    row.codes.iter().try_fold(0_u64, |value, code| Some(value + digit(code.as_str())?))
}

fn put(object: u64, value: u64) -> Command {
    let codes: BTreeSet<text::CountryCode> = (0..3).filter_map(|place| code(value, place)).collect();
    let name = name(object).unwrap_or_else(|| unreachable!("objects have names"));
    places::PutJurisdiction { name, codes }.into()
}

fn name(object: u64) -> Option<text::JurisdictionName> {
    text::JurisdictionName::new(&format!("object-{object}")).ok()
}

fn object_key(object: u64) -> ObjectKey {
    ObjectKey::new(&format!("object-{object}"))
}

/// A test register's value is stored as a set of country codes, one code per base-208 digit. A code's first letter also
/// encodes the digit's position.
const BASE: u64 = 208;

fn code(value: u64, place: u32) -> Option<text::CountryCode> {
    let digit = value / BASE.pow(place) % BASE;
    let first = b'A' + u8::try_from(u64::from(place) * 8 + digit / 26).ok()?;
    let second = b'A' + u8::try_from(digit % 26).ok()?;
    text::CountryCode::new(std::str::from_utf8(&[first, second]).ok()?).ok()
}

fn digit(code: &str) -> Option<u64> {
    let [first, second] = code.as_bytes() else { return None };
    let (first, second) = (u64::from(first.checked_sub(b'A')?), u64::from(second.checked_sub(b'A')?));
    let place = u32::try_from(first / 8).ok()?;
    Some((first % 8 * 26 + second) * BASE.pow(place))
}
