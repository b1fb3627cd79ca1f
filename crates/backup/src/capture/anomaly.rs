//! Decides whether a snapshot is suspect, by comparing it with its predecessor in the local snapshot cache.
//!
//! ```text
//!  previous tree ─┬─► count ─► minus repairs and restores ─► judge ─┬─ routine ─► history
//!  new tree ──────┘                        thresholds, history ──┘  └─ anomaly ─► manifest, evidence
//! ```
//!
//! Detection runs between the capture and the manifest, and never fails a backup. `docs/reference/detection.md` has
//! the rules.

mod threshold;
mod rules;
mod values;
mod count;
mod history;
mod judge;
mod patterns;
mod ordinary;
mod damage;
mod renumbered;
mod evidence;
mod restored;
mod references;
mod stale;
mod state;
mod class;
mod connected;
mod drops;
mod detector;

pub use detector::Detection;
pub(crate) use detector::{Detected, Input, detect};
pub use restored::RestoreWatch;
pub(crate) use state::StateFile;
pub use threshold::{Threshold, ThresholdError};

type CachedSnapshot<'a> = crate::snapshot::view::SnapshotView<'a, crate::snapshot::cache::SnapshotCache>;
type CachedClass<'a> = crate::snapshot::view::ClassView<'a, crate::snapshot::cache::SnapshotCache>;

const DAY_US: i64 = 86_400_000_000;

/// `value × numerator ÷ denominator`, without overflow.
fn scale(value: u64, numerator: u64, denominator: u64) -> u64 {
    u64::try_from(u128::from(value) * u128::from(numerator) / u128::from(denominator.max(1))).unwrap_or(u64::MAX)
}
