//! *Actors*: scripted clients that send the commands of a real deployment to the simulated cluster.
//!
//! - The *administrator* sets up sites, a source and its backup policy. It also manages operators, creates join tokens
//!   and revokes identities.
//! - Two *joiners* try to enrol with each join token. Only one may be admitted.
//! - Two *writers* send the commands for runs, uploads and snapshot commits of the same source. When one writer opens
//!   an upload, the other's upload is fenced.
//!
//! The actors follow each other's progress through shared state. Like the clients in the `clients` module, each actor
//! sends one request at a time, and never assumes that a request failed because it timed out. Dedicated invariants
//! check the responses that the actors receive.

mod joiner;
mod administrator;
mod writer;

use std::collections::{BTreeMap, BTreeSet};

use strongroom_coordinator::state::{Command, Outcome};
use strongroom_core::id::{HeadHash, PackId};

use crate::invariants::{ActorChecks, InvariantViolation};
use administrator::Administrator;
use joiner::Joiner;
use writer::Writer;

/// State shared by all actors.
#[derive(Default)]
pub(super) struct SharedState {
    /// Whether the agent, the depots and the source are registered.
    is_installed: bool,
    /// The number of join tokens created for the `Joiner` actors to enrol with.
    tokens: u64,
    /// The source's newest snapshot whose commit was acknowledged to a `Writer` actor.
    chain: Chain,
}

/// A snapshot's sequence number and head hash, and the packs that the snapshot needs.
#[derive(Clone, Default)]
struct Chain {
    sequence: u64,
    head: Option<HeadHash>,
    packs: BTreeSet<PackId>,
}

/// A simulated client with a scripted workload.
trait Actor {
    /// Returns the next command, or `None` if the actor is idle.
    fn next(&mut self, shared: &SharedState, checks: &ActorChecks, now_ms: u64) -> Option<Command>;

    /// Handles the outcome of the actor's command.
    fn on_outcome(
        &mut self,
        shared: &mut SharedState,
        checks: &mut ActorChecks,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation>;
}

/// All scripted clients (actors) of a simulation run.
pub(super) struct Actors {
    all: Vec<Box<dyn Actor>>,
    shared: SharedState,
    done: BTreeMap<&'static str, u64>,
}

impl Actors {
    pub(super) fn new(is_there: bool) -> Self {
        let mut all: Vec<Box<dyn Actor>> = Vec::new();
        if is_there {
            all.push(Box::new(Administrator::default()));
            all.extend([1, 2].map(|number| Box::new(Joiner::new(number)) as Box<dyn Actor>));
            all.extend([1, 2].map(|number| Box::new(Writer::new(number)) as Box<dyn Actor>));
        }
        Self { all, shared: SharedState::default(), done: BTreeMap::new() }
    }

    pub(super) fn len(&self) -> usize {
        self.all.len()
    }

    /// The actors' successful commands, counted by kind of command.
    pub(super) fn done(&self) -> BTreeMap<&'static str, u64> {
        self.done.clone()
    }

    pub(super) fn next(&mut self, number: usize, checks: &ActorChecks, now_ms: u64) -> Option<Command> {
        self.all.get_mut(number)?.next(&self.shared, checks, now_ms)
    }

    pub(super) fn on_outcome(
        &mut self,
        number: usize,
        checks: &mut ActorChecks,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation> {
        if matches!(outcome, Outcome::Done(_)) {
            *self.done.entry(command.action()).or_default() += 1;
        }
        let Some(actor) = self.all.get_mut(number) else { return Ok(()) };
        actor.on_outcome(&mut self.shared, checks, command, outcome)
    }
}

/// Reports an outcome that a correct cluster never returns for this command.
fn unexpected(command: &Command, outcome: &Outcome) -> InvariantViolation {
    InvariantViolation::new("staff", format!("{outcome:?} came of {command:?}"))
}
