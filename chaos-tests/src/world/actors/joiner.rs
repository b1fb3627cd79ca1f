//! An actor that tries to enrol with each new join token, competing with a second such actor.

use strongroom_coordinator::state::enrolment::tokens::Enrolment;
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::{Command, Outcome, Refusal};
use strongroom_core::id::AgentId;

use super::administrator::token;
use super::{Actor, SharedState, unexpected};
use crate::installation::{agent, id, spend};
use crate::invariants::{ActorChecks, InvariantViolation};

/// An actor that tries to enrol with each join token. Two joiners know the same token secrets and compete for each
/// token.
pub(super) struct Joiner {
    number: u8,
    tried: u64,
}

impl Joiner {
    pub(super) const fn new(number: u8) -> Self {
        Self { number, tried: 0 }
    }
}

/// Returns the agent identity with which joiner `number` enrols in `round`.
pub(super) fn joiner_identity(number: u8, round: u64) -> Option<NewAgent> {
    agent(AgentId(id(0x10 + number, round)))
}

impl Actor for Joiner {
    fn next(&mut self, shared: &SharedState, _deeds: &ActorChecks, _now_ms: u64) -> Option<Command> {
        let round = (self.tried < shared.tokens).then_some(shared.tokens)?;
        self.tried = round;
        Some(spend(token(round), self.number, Enrolment::Agent(joiner_identity(self.number, round)?)).into())
    }

    fn on_outcome(
        &mut self,
        _book: &mut SharedState,
        checks: &mut ActorChecks,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation> {
        match (command, outcome) {
            (Command::SpendToken(spent), Outcome::Done(_)) => checks.tokens.spent(spent.token, spent.bearer()),
            // The other joiner spent the token first, or this identity was already denied.
            (Command::SpendToken(_), Outcome::Rejected(Refusal::TokenClosed | Refusal::Denied)) => Ok(()),
            _ => Err(unexpected(command, outcome)),
        }
    }
}
