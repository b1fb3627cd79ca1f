//! Converts operators' requests about roles, approvals and one-time passwords, and limits wrong codes.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use strongroom_access::messages::Change;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1 as wire;

use super::commands::{Malformed, name, roles, subject};
use crate::server::failure::rejected;
use crate::state::Command;
use crate::state::access::{ChangeAccess, GrantRoles};

/// The codes that an operator may try without success within one period.
const ATTEMPTS_MAX: u32 = 5;
const PERIOD_MS: u64 = 5 * 60_000;

pub(super) fn command(message: &wire::ChangeAccess) -> Result<Command, Malformed> {
    match serde_json::from_slice(&message.change).map_err(|_| "the change is not valid")? {
        Change::Expire => Err("only the coordinator expires requests"),
        change => Ok(ChangeAccess(change).into()),
    }
}

pub(super) fn grant(message: &wire::GrantRoles) -> Result<Command, Malformed> {
    let subject = (!message.identity.is_empty()).then(|| subject(&message.identity)).transpose()?;
    let scope = serde_json::from_slice(&message.scope).map_err(|_| "the scope is not valid")?;
    Ok(GrantRoles { name: name(&message.name)?, subject, roles: roles(&message.roles)?, scope }.into())
}

/// For each identity, the start of its current period in cluster time, and the codes that it has tried since.
#[derive(Default)]
pub(super) struct Attempts(Mutex<BTreeMap<String, (u64, u32)>>);

impl Attempts {
    /// Counts an attempt, or refuses it.
    pub(super) fn begin(&self, identity: &str, now_ms: u64) -> Result<(), Failure> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (since_ms, _)| now_ms.saturating_sub(*since_ms) < PERIOD_MS);
        let (_, count) = all.entry(identity.to_owned()).or_insert((now_ms, 0));
        *count = count.saturating_add(1);
        if *count > ATTEMPTS_MAX { Err(rejected("totp-locked", "too many wrong one-time passwords")) } else { Ok(()) }
    }

    /// Forgets the attempts of an identity that has presented a valid code.
    pub(super) fn clear(&self, identity: &str) {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).remove(identity);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sixth_attempt_within_five_minutes_is_refused() {
        let attempts = Attempts::default();
        assert!((0..5).all(|second| attempts.begin("ann", second * 1_000).is_ok()));
        assert_eq!(attempts.begin("ann", PERIOD_MS - 1).unwrap_err().code, "totp-locked");
        assert!(attempts.begin("bob", 6_000).is_ok() && attempts.begin("ann", PERIOD_MS).is_ok());
    }
}
