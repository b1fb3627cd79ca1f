//! The cluster's settings for approvals and one-time passwords.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// The default lifetime of a request and of an approval: one day.
pub const APPROVAL_MS_DEFAULT: u64 = 24 * 3_600_000;
/// The longest lifetime.
pub const APPROVAL_MS_MAX: u64 = 30 * APPROVAL_MS_DEFAULT;

/// The settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// Whether sensitive requests need a second person.
    pub needs_approvals: bool,
    /// How long a request waits for its approval, and how long an approval then lasts.
    pub approval_ms: u64,
    /// The roles whose holders need a one-time password.
    pub totp_roles: BTreeSet<String>,
}

impl Default for Settings {
    fn default() -> Self {
        Self { needs_approvals: false, approval_ms: APPROVAL_MS_DEFAULT, totp_roles: BTreeSet::new() }
    }
}

impl Settings {
    /// Whether other settings protect less than these.
    pub fn is_weakened_by(&self, next: &Self) -> bool {
        (self.needs_approvals && !next.needs_approvals)
            || next.approval_ms > self.approval_ms
            || !self.totp_roles.is_subset(&next.totp_roles)
    }
}

impl std::fmt::Display for Settings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let approvals = if self.needs_approvals { "on" } else { "off" };
        let roles = self.totp_roles.iter().map(String::as_str).collect::<Vec<_>>().join(",");
        let roles = if roles.is_empty() { "none" } else { &roles };
        write!(f, "approvals={approvals} expiry={}s totp={roles}", self.approval_ms / 1_000)
    }
}
