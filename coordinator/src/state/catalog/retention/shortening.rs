//! Extends the trash period of snapshots that are forgotten because a policy change shortened retention.
//!
//! The state machine can't compute exactly which snapshots those are, because the retention rules need time zones.
//! Instead, it extends the period of every snapshot that meets both conditions:
//!
//! - The snapshot existed when the policy changed.
//! - The rules forget it within a two-day window, which starts when they first forget any snapshot after the change.
//!
//! Two days are enough, because a scheduled run defers forgetting a snapshot by at most one day.

use serde::{Deserialize, Serialize};
use strongroom_access::approval::shortens;
use strongroom_core::contract::BackupPolicy;
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;
use strongroom_retention::deletions::{DROPPED_TRASH_MS, Deletions, Expiry, SHORTENED_ACTION, TRASH_MS_DEFAULT};
use strongroom_retention::guard::Now;
use strongroom_retention::{DAY_MS, Sequences, elapsed_ms, later};

use super::newest;
use crate::state::base::context::Context;
use crate::state::base::outcome::Fault;
use crate::state::base::tables::tables;

const WINDOW_MS: u64 = 2 * DAY_MS;

tables! {
    /// The latest policy change that shortened each source's retention. The row is kept until the snapshots that the
    /// change drops are forgotten.
    Shortenings = SHORTENED_RETENTIONS: SourceId => Shortening;
}

/// A change that shortened a source's retention.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortening {
    /// The sequence number of the source's newest snapshot when retention was shortened.
    newest: u64,
    /// When the retention rules first forgot a snapshot after retention was shortened.
    first_applied: Option<WallTime>,
}

/// Records a change of policy if it shortens the retention of existing snapshots.
pub(in crate::state) fn note(
    cx: &mut Context<'_>,
    source: SourceId,
    before: &BackupPolicy,
    after: &BackupPolicy,
) -> Result<(), Fault> {
    let is_shorter = shortens(&before.retention, &after.retention) || after.shortens_tag_rules(before);
    let newest = newest(&cx.change, source)?;
    if is_shorter && newest > 0 && cx.has_level(FeatureLevel::SHORTER_RETENTION)? {
        cx.put::<Shortenings>(&source, &Shortening { newest, first_applied: None })?;
        cx.audit((SHORTENED_ACTION, source.to_string()));
    }
    Ok(())
}

/// Finds the snapshots in `sequences` that are being forgotten because retention was shortened, and moves them to the
/// trash with an extended trash period.
pub(super) fn forget_dropped(
    cx: &mut Context<'_>,
    source: SourceId,
    sequences: &Sequences,
    deletions: &mut Deletions,
    Expiry { now, trash_ms, newest, .. }: Expiry,
) -> Result<(), Fault> {
    let Some(shortening) = cx.change.get::<Shortenings>(&source)? else { return Ok(()) };
    let first_applied = shortening.first_applied.unwrap_or(now.wall);
    // Don't extend the trash period once `WINDOW_MS` has passed, or if the period is below the default: an operator who
    // has lowered it wants the space back soon.
    if elapsed_ms(first_applied, now.wall) > WINDOW_MS || trash_ms < TRASH_MS_DEFAULT {
        cx.change.remove::<Shortenings>(&source);
        return Ok(());
    }
    let delay_ms = DROPPED_TRASH_MS.saturating_sub(trash_ms);
    let start = Now { cluster_ms: now.cluster_ms.saturating_add(delay_ms), wall: later(now.wall, delay_ms), ..now };
    deletions.forget(&sequences.within(&Sequences::range(1, shortening.newest)), start, newest);
    cx.put::<Shortenings>(&source, &Shortening { first_applied: Some(first_applied), ..shortening })
}
