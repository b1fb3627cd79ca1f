//! The administrator actor, which registers the hosts and the source, and then manages operators and tokens.

use std::collections::BTreeSet;

use strongroom_coordinator::state::catalog::uploads::FenceUpload;
use strongroom_coordinator::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use strongroom_coordinator::state::enrolment::tokens::JoinRole;
use strongroom_coordinator::state::identity::denials::{Denial, Deny};
use strongroom_coordinator::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use strongroom_coordinator::state::registry::sources::SetContract;
use strongroom_coordinator::state::{Answer, Command, Outcome, Refusal};
use strongroom_core::id::{CertificateSerial, TokenId};
use strongroom_core::time::WallTime;

use super::joiner::joiner_identity;
use super::{Actor, SharedState, unexpected};
use crate::installation::{self, DEPOTS, REGIONS, SOURCE, contract, id, mint, name, subject};
use crate::invariants::{ActorChecks, InvariantViolation};

/// A placeholder key. This simulation signs nothing.
const ANY_KEY: [u8; 32] = [1; 32];
/// Copies of each pack.
const COPIES: u8 = 2;
/// Number of set-up commands.
const SETUP_COMMANDS: u64 = 13;
/// The index of the set-up command that adds the first operator, who is never removed.
const FIRST_OPERATOR: u64 = 5;
/// The number of commands in the cycle that the administrator repeats after the set-up.
const ROUND: u64 = 8;

/// The administrator, with the number of commands that it has completed.
#[derive(Default)]
pub(super) struct Administrator {
    done: u64,
}

impl Actor for Administrator {
    fn next(&mut self, _book: &SharedState, checks: &ActorChecks, now_ms: u64) -> Option<Command> {
        match self.done.checked_sub(SETUP_COMMANDS) {
            None => install(self.done, now_ms),
            Some(done) => routine_command(done / ROUND, done % ROUND, checks, now_ms),
        }
    }

    fn on_outcome(
        &mut self,
        shared: &mut SharedState,
        checks: &mut ActorChecks,
        command: &Command,
        outcome: &Outcome,
    ) -> Result<(), InvariantViolation> {
        match (command, outcome) {
            // The administrator requests certificates only for an identity that it has denied, so the request must be
            // rejected.
            (Command::IssueCertificate(_), Outcome::Rejected(Refusal::Denied))
            | (Command::FenceUpload(_), Outcome::Rejected(Refusal::Fenced(_))) => {}
            (Command::IssueCertificate(_), _) => return Err(unexpected(command, outcome)),
            (Command::FenceUpload(_), Outcome::Done(Answer::Epoch(epoch))) => checks.fences.opened(*epoch),
            (_, Outcome::Done(_)) => {}
            _ => return Err(unexpected(command, outcome)),
        }
        self.done += 1;
        shared.is_installed = self.done >= SETUP_COMMANDS;
        if shared.is_installed && matches!(command, Command::MintToken(_)) {
            shared.tokens += 1;
        }
        Ok(())
    }
}

/// Returns the set-up command with index `step`. The first operator, who is never removed, is added before any host
/// enrols.
fn install(step: u64, now_ms: u64) -> Option<Command> {
    if step == FIRST_OPERATOR {
        return Some(operator(0, BTreeSet::from([OperatorRole::Operator]))?.into());
    }
    let place = usize::try_from(step - u64::from(step > FIRST_OPERATOR)).ok()?;
    let depots = DEPOTS.map(|depot| (depot, &ANY_KEY[..]));
    installation::install(&depots, (&ANY_KEY, COPIES), now_ms)?.into_iter().nth(place)
}

fn operator(number: u64, roles: BTreeSet<OperatorRole>) -> Option<AddOperator> {
    Some(AddOperator {
        name: name(&format!("operator-{number}"))?,
        subject: subject("operator", id(9, number))?,
        roles,
    })
}

/// Returns the command at index `step` of the administrator's repeating round of commands. Each round:
///
/// - creates a join token;
/// - adds, promotes and removes an operator, and changes the backup policy;
/// - revokes an agent identity from the previous round, and then requests a certificate for that identity;
/// - fences the source's current upload.
fn routine_command(round: u64, step: u64, checks: &ActorChecks, now_ms: u64) -> Option<Command> {
    let AddOperator { name, subject, roles } = operator(round + 1, BTreeSet::from([OperatorRole::Auditor]))?;
    let denied = joiner_identity(1, round)?.subject;
    Some(match step {
        0 => mint(token(round + 1), JoinRole::Agent, REGIONS[0], now_ms)?.into(),
        1 => AddOperator { name, subject, roles }.into(),
        2 => SetOperatorRoles { name, roles: BTreeSet::from([OperatorRole::Auditor, OperatorRole::Operator]) }.into(),
        3 => SetContract { source: SOURCE, contract: contract(7 + u32::try_from(round % 7).ok()?, COPIES)? }.into(),
        4 => RemoveOperator { name }.into(),
        5 => Deny { denial: Denial::Identity(denied) }.into(),
        6 => {
            let serial = CertificateSerial(id(8, round));
            IssueCertificate { serial, subject: denied, not_after: WallTime(0), ground: IssuanceBasis::Founding }.into()
        }
        _ => FenceUpload { source: SOURCE, epoch: checks.fences.newest() }.into(),
    })
}

/// Returns the id of the join token that the administrator creates in `round`. Rounds start at 1.
pub(super) fn token(round: u64) -> TokenId {
    TokenId((round | 1 << 63).to_be_bytes())
}
