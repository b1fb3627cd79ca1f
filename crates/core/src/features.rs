//! Feature levels, which keep a cluster consistent during a rolling upgrade.
//!
//! A Raft log entry or policy field that an older coordinator member can't apply has a level above 0. A cluster enables
//! a level only after all members have reported that they support it, and never disables it.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies the kinds of Raft log entry and the backup policy fields that a cluster may use. Each level includes the
/// lower levels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct FeatureLevel(pub u32);

impl FeatureLevel {
    /// The features of the first release.
    pub const BASE: Self = Self(0);
    /// Adds the policy fields `environment` and `tags`.
    pub const POLICY_LABELS: Self = Self(1);
    /// Adds the policy field `owner`, and the Raft log entries for restores and for reading a removed source.
    pub const RESTORE_AUDIT: Self = Self(2);
    /// Adds the policy field `standby`, and the Raft log entries that move a source, remove a depot and configure
    /// failover.
    pub const FAILOVER: Self = Self(3);
    /// Adds the policy field `set`, which puts a source in a recovery set.
    pub const RECOVERY_SETS: Self = Self(4);
    /// Adds the policy fields `full_every_days`, `quota_bytes`, `retention.last`, `retention.hourly` and
    /// `retention.days_max`, and the Raft log entries for retention, holds and garbage collection.
    pub const RETENTION: Self = Self(5);
    /// Adds the policy fields `forbidden`, `restore_in` and `defaults`; policy locks, inventories and the placement
    /// history.
    pub const RESIDENCY: Self = Self(6);
    /// Adds signed keyrings; the roles beyond operator and auditor, with their scopes; approvals and one-time
    /// passwords.
    pub const ACCESS: Self = Self(7);
    /// Adds the results of drills, and an audit event with the result of each backup run.
    pub const DRILLS: Self = Self(8);
    /// Adds support for certificate holders that are offline for a long time. A denied certificate stays denied when
    /// its holder returns, and a certificate can be renewed after the coordinator has pruned its record.
    pub const LONG_ABSENCE: Self = Self(9);
    /// Adds tracking of damaged snapshot copies, requests to check copies, deadlines of scheduled drills, and snapshots
    /// marked as suspect.
    pub const DAMAGE: Self = Self(10);
    /// Adds delta manifests, and the removal of collected snapshots' manifests. Depots and agents must support this
    /// level too.
    pub const COMPACT_HISTORY: Self = Self(11);
    /// Adds continuous sources, with their policy, grants and journal segments. Depots and agents must support this
    /// level too.
    pub const CONTINUOUS: Self = Self(12);
    /// Adds key epochs, erasures, detailed audit events, and approvals of changes that reduce protection. Depots and
    /// agents must support this level too.
    pub const GOVERNANCE: Self = Self(13);
    /// From this level on, shortening a source's retention records an audit event and lengthens the trash period.
    #[doc(hidden)]
    pub const SHORTER_RETENTION: Self = Self(14);
    /// Adds the second generation of guards, and the tracking of former agents' caches.
    #[doc(hidden)]
    pub const CONTROLS: Self = Self(15);
    /// The newest level that this program supports.
    pub const SUPPORTED: Self = Self::CONTROLS;
}

impl fmt::Display for FeatureLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
