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
    /// The access control settings. The row is absent until they are first changed.
    AccessSettings = ACCESS_SETTINGS: () => Settings;
    /// The scope of each operator whose roles are limited.
    Scopes = OPERATOR_SCOPES: Subject => Scope;
    /// The operators' authenticators for one-time passwords.
    Authenticators = AUTHENTICATORS: Subject => Authenticator;
    /// The open approval requests, by id. Expired requests are removed when the next request is filed.
    Approvals = APPROVALS: u64 => Approval;
    /// The reason and plan attached to each approval request.
    Explanations = REQUEST_EXPLANATIONS: u64 => Explanation;
    /// For each approval request that combines several changes, the changes that have not been made yet.
    RequestParts = REQUEST_PARTS: u64 => Vec<Description>;
    /// The login names of the person behind each operator identity.
    Logins = OPERATOR_LOGINS: Subject => BTreeSet<String>;
}

/// An operator's authenticator for one-time passwords.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authenticator {
    /// The shared secret.
    pub secret: Secret,
    /// The TOTP time step of the last accepted one-time password.
    pub step: u64,
    /// The cluster time at which the last one-time password was accepted.
    pub verified_ms: u64,
    /// The wall-clock time at which the last one-time password was accepted.
    pub verified: WallTime,
}

impl Authenticator {
    /// Whether the last one-time password verification is still valid. It expires by the wall clock as well as by
    /// cluster time, because cluster time stands still in a stopped room.
    pub const fn is_verified(&self, cluster_ms: u64, wall: WallTime) -> bool {
        cluster_ms.saturating_sub(self.verified_ms) < VERIFIED_MS
            && wall.0.abs_diff(self.verified.0) / 1_000 < VERIFIED_MS
    }
}
