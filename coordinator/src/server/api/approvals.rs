//! Converts operators' requests about roles, approvals and one-time passwords, and limits the attempts with wrong
//! passwords.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use strongroom_access::messages::{AccessDocument, Change};
use strongroom_platform::tls::PeerIdentity;
use strongroom_proto::common::v1::Failure;
use strongroom_proto::operators::v1 as wire;

use super::commands::{Malformed, name, roles, subject};
use super::{OperatorService, access};
use crate::server::failure::{engine_failure, rejected, unreadable};
use crate::server::requests::{ask, look, system_request};
use crate::state::Command;
use crate::state::access::{ChangeAccess, GrantRoles, query};

/// Maximum failed one-time password attempts per operator and period.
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

impl OperatorService {
    /// In a stopped room, expires approval requests and one-time passwords by the wall clock instead of by cluster
    /// time.
    pub(super) async fn expire_in_stopped_room(
        &self,
        peer: &PeerIdentity,
        action: &'static str,
    ) -> Result<(), Failure> {
        let Some(wall) = self.stopped_room.as_ref().map(|clock| clock.wall()) else { return Ok(()) };
        let id = peer.id.clone();
        self.engine
            .inspect(move |member| access::require_totp(member, &id, action, wall))
            .await
            .map_err(engine_failure)??;
        if action != "session.open" && look(&self.engine, |rows| query::has_requests(rows).map(Ok)).await? {
            ask(&self.engine, system_request(ChangeAccess(Change::Expire).into())).await?;
        }
        Ok(())
    }

    pub(super) async fn access(&self, peer: PeerIdentity) -> Result<AccessDocument, Failure> {
        let now = crate::server::retention::now(&self.engine, self.stopped_room.as_ref()).await?;
        let caller = subject(&peer.id.to_string()).map_err(|what| rejected("malformed", what))?;
        let is_stopped_room = self.stopped_room.is_some();
        let describe = move |rows: &_| {
            query::describe(rows, &caller, now, is_stopped_room)
                .and_then(|state| query::document(rows, &caller, state))
                .map_err(|error| unreadable(&error))
        };
        access::read(&self.engine, peer, "operator.list", describe).await
    }
}

/// Rate-limits one-time password attempts. Maps each identity to the start of its current period in cluster time, and
/// the number of attempts since then.
#[derive(Default)]
pub(super) struct Attempts(Mutex<BTreeMap<String, (u64, u32)>>);

impl Attempts {
    /// Counts a one-time password attempt. Fails if the identity has exceeded `ATTEMPTS_MAX` in the current period.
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
