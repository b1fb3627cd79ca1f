//! A join token admits only one identity, and the cluster records that same identity as the token's user.

use std::collections::BTreeMap;

use strongroom_coordinator::state::Rows;
use strongroom_coordinator::state::enrolment::tokens::{BearerDigest, TokenState, Tokens as TokenRows};
use strongroom_core::id::TokenId;

use super::InvariantViolation;

#[derive(Default)]
pub(crate) struct Tokens {
    admitted: BTreeMap<TokenId, BearerDigest>,
}

impl Tokens {
    /// Records an acknowledged use of a token by the identity `by`.
    pub(crate) fn spent(&mut self, token: TokenId, by: BearerDigest) -> Result<(), InvariantViolation> {
        let first = self.admitted.entry(token).or_insert(by);
        if *first == by {
            return Ok(());
        }
        Err(InvariantViolation::new("tokens", format!("{token:?} let {first:?} in, and {by:?}")))
    }

    pub(super) fn check_final(&self, rows: &Rows) -> Result<(), InvariantViolation> {
        for (token, by) in &self.admitted {
            let row = rows.get::<TokenRows>(token);
            let state =
                row.map_err(|error| InvariantViolation::new("tokens", format!("{error:?}")))?.map(|row| row.state);
            if !matches!(state, Some(TokenState::Spent(spent)) if spent.by == *by) {
                return Err(InvariantViolation::new("tokens", format!("{token:?} let {by:?} in, and is {state:?}")));
            }
        }
        Ok(())
    }
}
