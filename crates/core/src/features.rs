//! Feature levels, which keep a cluster consistent during a rolling upgrade.
//!
//! A log entry or policy field that an older coordinator member can't apply has a level above 0. A cluster enables a
//! level only after all members have reported that they support it, and never disables it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A set of log entries and policy fields. Each level includes the lower ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The first release.
    pub const BASE: Self = Self(0);
    /// The policy fields `environment` and `tags`.
    pub const POLICY_LABELS: Self = Self(1);
    /// The policy field `owner`, and the log entries for restores and for reading a removed source.
    pub const RESTORE_AUDIT: Self = Self(2);
    /// The policy field `standby`, and the log entries that move a source, remove a depot and configure failover.
    pub const FAILOVER: Self = Self(3);
    /// The policy field `set`.
    pub const RECOVERY_SETS: Self = Self(4);
    /// The policy fields `full_every_days`, `quota_bytes`, and `last`, `hourly` and `days_max` of `retention`; the log
    /// entries for retention, holds and garbage collection.
    pub const RETENTION: Self = Self(5);
    /// The policy fields `forbidden`, `restore_in` and `defaults`; policy locks, inventories and the placement history.
    pub const RESIDENCY: Self = Self(6);
    /// Signed keyrings; the roles beyond operator and auditor, with their scopes; approvals and one-time passwords.
    pub const ACCESS: Self = Self(7);
    /// The results of drills, and an audit event with the result of each backup run.
    pub const DRILLS: Self = Self(8);
    /// Certificate denials that still apply after the certificate's holder has been offline for a long time, and the
    /// renewal of a certificate whose record has been pruned.
    pub const LONG_ABSENCE: Self = Self(9);
    /// Damaged copies, requests to check them, the deadlines of scheduled drills, and suspect snapshots.
    pub const DAMAGE: Self = Self(10);
    /// Delta manifests, and the removal of collected snapshots' manifests. Depots and agents must support it too.
    pub const COMPACT_HISTORY: Self = Self(11);
    /// Continuous sources: their policy, grants and journal segments. Depots and agents must support it too.
    pub const CONTINUOUS: Self = Self(12);
    /// Key epochs, erasures, detailed audit events, and approvals of changes that reduce protection. Depots and agents
    /// must support it too.
    pub const GOVERNANCE: Self = Self(13);
    /// The audit event and the longer trash period after a source's retention is shortened.
    #[doc(hidden)]
    pub const SHORTER_RETENTION: Self = Self(14);
    /// The newest level that this program supports.
    pub const SUPPORTED: Self = Self::SHORTER_RETENTION;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
