//! The tables of access control beyond roles: settings, scopes, authenticators and requests for approval.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_access::approval::{Approval, Description, Explanation};
use strongroom_access::totp::{Secret, VERIFIED_MS};
use strongroom_access::{Scope, Settings};
use strongroom_core::time::WallTime;

use crate::state::base::tables::tables;
use crate::state::base::text::Subject;

tables! {
    /// The settings. The row is absent until they are first changed.
    AccessSettings = ACCESS_SETTINGS: () => Settings;
    /// The scope of each operator whose roles are limited.
    Scopes = OPERATOR_SCOPES: Subject => Scope;
    /// The operators' authenticators.
    Authenticators = AUTHENTICATORS: Subject => Authenticator;
    /// The open requests, by id. Expired ones are removed with the next new request.
    Approvals = APPROVALS: u64 => Approval;
    /// The reasons and plans of requests.
    Explanations = REQUEST_EXPLANATIONS: u64 => Explanation;
    /// The changes of a combined request that have not been made yet.
    RequestParts = REQUEST_PARTS: u64 => Vec<Description>;
    /// The logins that belong to the same person as an operator.
    Logins = OPERATOR_LOGINS: Subject => BTreeSet<String>;
}

/// An operator's authenticator for one-time passwords.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authenticator {
    /// The shared secret.
    pub secret: Secret,
    /// The time step of the last accepted code.
    pub step: u64,
    /// The cluster time at which that code was accepted.
    pub verified_ms: u64,
    /// The wall-clock time at which that code was accepted.
    pub verified: WallTime,
}

impl Authenticator {
    /// Whether the last verification is still valid. It expires by either clock, because cluster time stands still in a
    /// stopped room.
    pub const fn is_verified(&self, cluster_ms: u64, wall: WallTime) -> bool {
        cluster_ms.saturating_sub(self.verified_ms) < VERIFIED_MS
            && wall.0.abs_diff(self.verified.0) / 1_000 < VERIFIED_MS
    }
}
