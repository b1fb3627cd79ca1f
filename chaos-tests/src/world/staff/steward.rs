//! The steward: sets the installation up, and then looks after people and tokens.

use std::collections::BTreeSet;

use strongroom_coordinator::state::catalog::uploads::FenceUpload;
use strongroom_coordinator::state::enrolment::issuance::{Ground, IssueCertificate};
use strongroom_coordinator::state::enrolment::tokens::JoinRole;
use strongroom_coordinator::state::identity::denials::{Denial, Deny};
use strongroom_coordinator::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use strongroom_coordinator::state::registry::sources::SetContract;
use strongroom_coordinator::state::{Answer, Command, Outcome, Refusal};
use strongroom_core::id::{CertificateSerial, TokenId};
use strongroom_core::time::WallTime;

use super::guest::guest;
use super::{Actor, Book, unexpected};
use crate::installation::{self, DEPOTS, REGIONS, SOURCE, contract, id, mint, name, subject};
use crate::invariants::{Broken, Deeds};

/// Nobody signs anything here.
const ANY_KEY: [u8; 32] = [1; 32];
/// Copies of each pack.
const COPIES: u8 = 2;
/// Commands that set the installation up.
const INSTALLING: u64 = 13;
/// The place of somebody who stays among them.
const FIRST_OPERATOR: u64 = 5;
/// Commands of one round after that.
const ROUND: u64 = 8;

/// How far it is.
#[derive(Default)]
pub(super) struct Steward {
    done: u64,
}

impl Actor for Steward {
    fn next(&mut self, _book: &Book, deeds: &Deeds, now_ms: u64) -> Option<Command> {
        match self.done.checked_sub(INSTALLING) {
            None => install(self.done, now_ms),
            Some(done) => look_after(done / ROUND, done % ROUND, deeds, now_ms),
        }
    }

    fn told(&mut self, book: &mut Book, deeds: &mut Deeds, command: &Command, outcome: &Outcome) -> Result<(), Broken> {
        match (command, outcome) {
            // Who was denied gets no certificate.
            (Command::IssueCertificate(_), Outcome::Rejected(Refusal::Denied))
            | (Command::FenceUpload(_), Outcome::Rejected(Refusal::Fenced(_))) => {}
            (Command::IssueCertificate(_), _) => return Err(unexpected(command, outcome)),
            (Command::FenceUpload(_), Outcome::Done(Answer::Epoch(epoch))) => deeds.fences.opened(*epoch),
            (_, Outcome::Done(_)) => {}
            _ => return Err(unexpected(command, outcome)),
        }
        self.done += 1;
        book.is_installed = self.done >= INSTALLING;
        if book.is_installed && matches!(command, Command::MintToken(_)) {
            book.tokens += 1;
        }
        Ok(())
    }
}

/// The installation, and somebody who stays, before anybody joins.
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

/// Somebody comes, rises and goes; two guests may come and one of an earlier round is denied; terms change.
fn look_after(round: u64, step: u64, deeds: &Deeds, now_ms: u64) -> Option<Command> {
    let AddOperator { name, subject, roles } = operator(round + 1, BTreeSet::from([OperatorRole::Auditor]))?;
    let denied = guest(1, round)?.subject;
    Some(match step {
        0 => mint(token(round + 1), JoinRole::Agent, REGIONS[0], now_ms)?.into(),
        1 => AddOperator { name, subject, roles }.into(),
        2 => SetOperatorRoles { name, roles: BTreeSet::from([OperatorRole::Auditor, OperatorRole::Operator]) }.into(),
        3 => SetContract { source: SOURCE, contract: contract(7 + u32::try_from(round % 7).ok()?, COPIES)? }.into(),
        4 => RemoveOperator { name }.into(),
        5 => Deny { denial: Denial::Identity(denied) }.into(),
        6 => {
            let serial = CertificateSerial(id(8, round));
            IssueCertificate { serial, subject: denied, not_after: WallTime(0), ground: Ground::Founding }.into()
        }
        _ => FenceUpload { source: SOURCE, epoch: deeds.fences.newest() }.into(),
    })
}

/// The token of a round, from the first.
pub(super) fn token(round: u64) -> TokenId {
    TokenId((round | 1 << 63).to_be_bytes())
}
