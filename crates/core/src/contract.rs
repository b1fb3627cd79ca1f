//! The contract of a source: what was promised for it, and when its runs may start.
//!
//! ```text
//!   Contract ──validate(zones)──► Terms ──► crate::schedule
//!   as written, hostile           checked, zones resolved
//! ```
//!
//! Owns the shape of a contract as configuration and the replicated state carry it, and the check that makes [`Terms`]
//! of it. The planner takes nothing but terms, so it never meets an unchecked number, an empty week or an unknown zone.
//! A contract holds no clock and no zone data: the data are passed in, and without them UTC and fixed offsets work.
//! Nothing here survives a crash by itself; the catalogue stores contracts, and terms are made anew from them.

mod bounds;
mod labels;
mod calendar;
mod check;
mod error;
mod jurisdiction;
mod openings;
mod rhythm;
mod terms;
mod week;
mod zone;

#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

pub use bounds::{COPIES_MAX, JURISDICTIONS_MAX};
pub use calendar::{Blackout, Cadence, Calendar, Every, Span, Window};
pub use error::ContractError;
pub use jurisdiction::{Jurisdiction, NotAJurisdiction};
pub use labels::{BadLabel, Label};
pub(crate) use openings::Opening;
pub use rhythm::Period;
pub(crate) use rhythm::wall_seconds;
pub use terms::Terms;
pub use week::{NotATime, TimeOfDay, Weekday};
pub use zone::{NotAZone, ZoneName};

/// The backup policy of one source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Contract {
    /// The recovery point objective, in seconds: 60 to 366 days.
    pub rpo_s: u64,
    /// The recovery time objective, in seconds: 60 to 92 days. It is recorded, not measured.
    pub rto_s: u64,
    /// The retention rule. It is recorded, not enforced: no snapshot is deleted.
    pub retention: Retention,
    /// The jurisdictions in which copies may be stored, at most 64.
    pub jurisdictions: BTreeSet<Jurisdiction>,
    /// The number of copies of each pack: 1 to 8.
    pub copies: u8,
    /// The number of regions that the copies must span.
    pub regions: u8,
    /// When backups are due: one of `every` and `calendar`.
    pub cadence: Cadence,
    /// When backups may start, at most 32 windows. Default: at any time.
    #[serde(default)]
    pub windows: Vec<Window>,
    /// When no backup may start: at most 64, each one of `weekly` (a window) and `once`.
    #[serde(default)]
    pub blackouts: Vec<Blackout>,
    /// The minutes after which a running backup is reported as too long. It is not stopped. Default: 240.
    #[serde(default = "bounds::run_minutes_default")]
    pub run_minutes_max: u32,
    /// The seconds over which the starts of different sources are spread: up to 6 hours. Default: 0.
    #[serde(default)]
    pub jitter_s: u32,
    /// Orders sources that are equally overdue: 0 to 100, higher first. Default: 50.
    #[serde(default = "bounds::priority_default")]
    pub priority: u8,
    /// How a failed backup is retried.
    #[serde(default)]
    pub retries: Retries,
    /// The environment that snapshots are cryptographically bound to. The default is `production`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<Label>,
    /// Tags that every snapshot gets.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub tags: Vec<Label>,
}

/// How many snapshots to keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Retention {
    /// The number of days whose newest snapshot is kept.
    pub daily: u32,
    /// The number of weeks whose newest snapshot is kept.
    pub weekly: u32,
    /// The number of months whose newest snapshot is kept.
    pub monthly: u32,
    /// The number of years whose newest snapshot is kept.
    pub yearly: u32,
    /// The number of days for which every snapshot is kept.
    pub days_min: u32,
}

/// How a failed backup is retried.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Retries {
    /// The maximum number of attempts per scheduled backup, including the first: 1 to 20. Default: 3.
    pub attempts_max: u32,
    /// The delay after the first failure, in seconds. Each further failure doubles it. Default: 60.
    pub backoff_base_s: u32,
    /// The maximum delay, in seconds. Default: 3600.
    pub backoff_max_s: u32,
}

impl Default for Retries {
    /// Three attempts, a minute and then two apart.
    fn default() -> Self {
        Self { attempts_max: 3, backoff_base_s: 60, backoff_max_s: 3600 }
    }
}
