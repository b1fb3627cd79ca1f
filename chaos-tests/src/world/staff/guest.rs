//! A guest: wants to join by each token that is minted, as another one does.

use strongroom_coordinator::state::enrolment::tokens::Enrolment;
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::{Command, Outcome, Refusal};
use strongroom_core::id::AgentId;

use super::steward::token;
use super::{Actor, Book, unexpected};
use crate::installation::{agent, id, spend};
use crate::invariants::{Broken, Deeds};

/// One of two who know the same secrets.
pub(super) struct Guest {
    number: u8,
    tried: u64,
}

impl Guest {
    pub(super) const fn new(number: u8) -> Self {
        Self { number, tried: 0 }
    }
}

/// As whom a guest comes by the token of a round.
pub(super) fn guest(number: u8, round: u64) -> Option<NewAgent> {
    agent(AgentId(id(0x10 + number, round)))
}

impl Actor for Guest {
    fn next(&mut self, book: &Book, _deeds: &Deeds, _now_ms: u64) -> Option<Command> {
        let round = (self.tried < book.tokens).then_some(book.tokens)?;
        self.tried = round;
        Some(spend(token(round), self.number, Enrolment::Agent(guest(self.number, round)?)).into())
    }

    fn told(
        &mut self,
        _book: &mut Book,
        deeds: &mut Deeds,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), Broken> {
        match (command, outcome) {
            (Command::SpendToken(spent), Outcome::Done(_)) => deeds.tokens.spent(spent.token, spent.bearer()),
            // The other one was first, or this one was denied before it came.
            (Command::SpendToken(_), Outcome::Rejected(Refusal::TokenClosed | Refusal::Denied)) => Ok(()),
            _ => Err(unexpected(command, outcome)),
        }
    }
}
