//! The backup policy of a source: its objectives, such as the RPO, and when its runs may start.
//!
//! A policy has two forms:
//!
//! - `BackupPolicy` is the policy as written in configuration and in the cluster state. It is untrusted.
//! - [`ValidatedPolicy`] is the result of `BackupPolicy::validate`, which checks the policy and resolves its time
//!   zones.
//!
//! The run planner (`crate::schedule`) accepts only a [`ValidatedPolicy`]. It therefore never sees an unchecked number,
//! an empty set of weekdays or an unknown time zone.
//!
//! A policy contains no clock and no time zone data. The caller supplies the zone data; UTC and fixed offsets work
//! without it. Nothing is persisted here: the coordinator stores the written form, and each [`ValidatedPolicy`] is
//! rebuilt from that.

mod bounds;
mod labels;
mod calendar;
mod check;
mod continuous;
mod defaults;
mod error;
mod groups;
mod jurisdiction;
mod run_windows;
mod recurrence;
mod tag_rules;
mod terms;
mod week;
mod zone;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use bounds::{
    CONTINUOUS_RPO_S_DEFAULT, CONTINUOUS_RPO_S_MIN, COPIES_MAX, FULL_EVERY_DAYS_DEFAULT, JURISDICTIONS_MAX,
};
pub use calendar::{Blackout, Cadence, Calendar, Every, Snapshots, Span, Window};
pub use defaults::{DefaultScope, ResidencyDefault};
pub use error::BackupPolicyError;
pub use groups::{GROUPS_AS_OF, built_in_group};
pub use jurisdiction::{Jurisdiction, NotAJurisdiction};
pub use labels::{BadLabel, BadOwner, Label, Owner, SetMembership};
pub use recurrence::Period;
pub(crate) use recurrence::wall_seconds;
pub(crate) use run_windows::WindowState;
pub use tag_rules::TagRules;
pub use terms::ValidatedPolicy;
pub use week::{NotATime, TimeOfDay, Weekday};
pub use zone::{NotAZone, ZoneName};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{BackupPolicy as Contract, BackupPolicyError as ContractError, ValidatedPolicy as Terms};

/// A depot's reason for refusing packs beyond `quota_bytes`. The error code is `NoSpace`, as for a full volume.
pub const QUOTA_REACHED: &str = "the source has reached the quota of its backup policy";

/// The backup policy of one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
#[serde(rename = "Contract")]
pub struct BackupPolicy {
    /// Recovery point objective (RPO): the maximum acceptable data loss, in seconds, from 60 (15 with a continuous
    /// cadence) to 366 days. Required.
    pub rpo_s: u64,
    /// Recovery time objective (RTO): the maximum acceptable duration of a restore, in seconds, from 60 to 92 days.
    /// `failover plan` and `simulate` compare their estimates with it. Required.
    pub rto_s: u64,
    /// Which snapshots to keep, and for how long. Required.
    pub retention: Retention,
    /// Jurisdictions in which copies may be stored: country codes such as `DE`, or groups such as `eea`. Copies are
    /// never stored elsewhere, even after a failure. Required.
    pub jurisdictions: BTreeSet<Jurisdiction>,
    /// Number of copies of each pack, from 1 to 8. Required.
    pub copies: u8,
    /// Number of regions over which the copies are spread, at most `copies`. Required.
    pub regions: u8,
    /// The schedule: a fixed interval or times of day, optionally with a journal in between. Required.
    pub cadence: Cadence,
    /// Weekly windows in which runs may start, at most 32. Default: none, so runs may start at any time.
    #[serde(default)]
    pub windows: Vec<Window>,
    /// Periods in which no run may start, at most 64. Default: none.
    #[serde(default)]
    pub blackouts: Vec<Blackout>,
    /// Expected maximum duration of a run, in minutes. A longer run is reported but not stopped. Default: 240.
    #[serde(default = "bounds::run_minutes_default")]
    pub run_minutes_max: u32,
    /// Maximum delay after the scheduled time, in seconds, which spreads the starts of different sources. At most
    /// 21600. Default: 0.
    #[serde(default)]
    pub jitter_s: u32,
    /// Order among equally overdue sources, from 0 to 100; higher runs first. Default: 50.
    #[serde(default = "bounds::priority_default")]
    pub priority: u8,
    /// How failed runs are retried. Default: 3 attempts, with a backoff that starts at 60 seconds.
    #[serde(default)]
    pub retries: Retries,
    /// Environment label to which snapshots are cryptographically bound. Default: `production`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<Label>,
    /// Tags added to every snapshot. An entry such as `keep before-upgrade 90d` is instead the retention rule for a tag.
    /// Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty", deserialize_with = "tag_rules::tags_and_rules")]
    pub tags: Vec<Label>,
    /// Whom to contact about the source, as free text of at most 200 bytes. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<Owner>,
    /// The name of the agent that takes over if the source's region is lost. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Label>,
    /// The recovery set with whose other members the source is captured. Default: none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub set: Option<SetMembership>,
    /// Days after which a full snapshot starts a new chain, from 1 to 3660. Default: 180, or `retention.days_max` if that
    /// is shorter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full_every_days: Option<u32>,
    /// Maximum size of the source's packs in each depot, in bytes; 0 for no limit. Default: 100 GiB, and no limit for a
    /// source that was registered with release 0.1.0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_bytes: Option<u64>,
    /// Jurisdictions in which no copy may be stored, even if `jurisdictions` allows them. Default: none.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub forbidden: BTreeSet<Jurisdiction>,
    /// Jurisdictions in which snapshots may be decrypted. Default: all.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub restore_in: BTreeSet<Jurisdiction>,
    /// The residency defaults of its environment and tags. The commands fill them in. Default: none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub defaults: Vec<ResidencyDefault>,
}

impl BackupPolicy {
    /// Days after which a full snapshot starts a new chain.
    pub fn chain_days(&self) -> u32 {
        let days_max = Some(self.retention.days_max).filter(|days| *days > 0).unwrap_or(u32::MAX);
        self.full_every_days.unwrap_or_else(|| FULL_EVERY_DAYS_DEFAULT.min(days_max))
    }
}

/// Which snapshots are kept. At least one value must be greater than 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Retention {
    /// Number of the newest snapshots that are kept. Default: 0.
    #[serde(skip_serializing_if = "is_zero")]
    pub last: u32,
    /// Number of hours for which the newest snapshot of each hour is kept. Default: 0.
    #[serde(skip_serializing_if = "is_zero")]
    pub hourly: u32,
    /// Number of days for which the newest snapshot of each day is kept. Default: 0.
    pub daily: u32,
    /// Number of weeks for which the newest snapshot of each week is kept. Default: 0.
    pub weekly: u32,
    /// Number of months for which the newest snapshot of each month is kept. Default: 0.
    pub monthly: u32,
    /// Number of years for which the newest snapshot of each year is kept. Default: 0.
    pub yearly: u32,
    /// Number of days for which every snapshot is kept, regardless of the other values. Default: 0.
    pub days_min: u32,
    /// Number of days after which a snapshot is forgotten, regardless of the other values; 0 for no limit. Default: 0.
    #[serde(skip_serializing_if = "is_zero")]
    pub days_max: u32,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
const fn is_zero(count: &u32) -> bool {
    *count == 0
}

/// How often a scheduled run is attempted, and the backoff between attempts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct Retries {
    /// Maximum attempts per scheduled run, including the first, from 1 to 20. Default: 3.
    pub attempts_max: u32,
    /// Delay after the first failure, in seconds. Each further failure doubles it. Default: 60.
    pub backoff_base_s: u32,
    /// Maximum delay between attempts, in seconds. Default: 3600.
    pub backoff_max_s: u32,
}

impl Default for Retries {
    /// Three attempts, with a backoff of one minute and then two.
    fn default() -> Self {
        Self { attempts_max: 3, backoff_base_s: 60, backoff_max_s: 3600 }
    }
}
