//! The age and the recovery time of warm standbys, and their findings.

use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;
use strongroom_proto::operators::v1::{DrillResult, SnapshotRow, SourceRow};

use super::drills::DrillSeen;
use super::model::SourceSeen;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::finding::Finding;
use crate::protect::failover::plan::newest_snapshots;
use crate::protect::failover::warm::{NAME, reported};

/// How long a standby may lack a snapshot: the time to copy it to another region, and to restore it in full.
const LAG_US_MAX: i64 = 2 * 3_600_000_000;
/// A standby is checked every day, even without a new snapshot.
const SILENCE_US_MAX: i64 = 2 * 24 * 3_600_000_000;

/// A warm standby whose last refresh worked.
pub struct WarmStandbySeen {
    /// Its snapshot.
    pub snapshot: String,
    /// When that was taken.
    pub taken: WallTime,
    /// When the database was last verified.
    pub verified: WallTime,
    /// How long that took, including the writes.
    pub recovery_time: Duration,
}

impl WarmStandbySeen {
    fn of_refresh(it: &DrillSeen) -> Option<Self> {
        let taken = WallTime(it.time.0 - i64::try_from(it.rpo_ms?).ok()?.saturating_mul(1_000));
        Some(Self {
            snapshot: it.snapshot.clone()?,
            taken,
            verified: it.time,
            recovery_time: Duration::from_millis(it.rto_ms?),
        })
    }

    /// That of a source in the status.
    pub fn of(source: &SourceSeen) -> Option<Self> {
        Self::of_refresh(source.drills.iter().find(|it| it.kind == NAME)?)
    }

    /// That of a source in the catalog.
    pub fn of_row(row: &SourceRow) -> Option<Self> {
        Self::of_refresh(&reported::newest(row)?.clone().into())
    }
}

/// The finding about a source's warm standby, if it has one and something is wrong with it.
#[doc(hidden)]
pub fn finding(coordinator: &mut Coordinator, row: &SourceRow, now: WallTime) -> Result<Option<Finding>, Failure> {
    if !crate::sources::standby::is_warm(row) || row.move_state.is_some() {
        return Ok(None);
    }
    Ok(judge(rows::name(row), reported::newest(row), &newest_snapshots(coordinator, &row.source)?, now))
}

/// `snapshots` has the newest first.
fn judge(name: &str, refresh: Option<&DrillResult>, snapshots: &[SnapshotRow], now: WallTime) -> Option<Finding> {
    let finding = |kind, what: String, next: &str| {
        let next = format!(
            "{next} On its host: strongroom source set {name} --warm-standby --identity DIR --key FILE. To end it, give \
             --no-warm-standby instead"
        );
        Some(Finding::attention(kind, format!("source {name}"), what, next))
    };
    let time = refresh.map_or_default(|it| text::time(WallTime(it.wall_us)));
    match refresh.and_then(|it| it.failed.first()).map(|it| it.to_uppercase()) {
        Some(code) if code.eq_ignore_ascii_case(reported::MODIFIED) => {
            let what = format!("somebody else wrote to its warm standby, which was corrected at {time}");
            let next = "Stop that writer; the host's log says where its rows are kept. The next refresh closes this.";
            return finding("warm_standby_modified", what, next);
        }
        Some(code) if code == Code::ResidencyRefused.to_string() => {
            let what = format!("its policy forbids the place of its warm standby, which was dropped at {time}");
            return finding("warm_standby_failed", what, "Allow that place and refresh it, or name another standby.");
        }
        Some(code) => {
            let what = format!("its warm standby is outdated or missing since an error ({code}) at {time}");
            return finding("warm_standby_failed", what, "Refresh it to see the cause.");
        }
        None => {}
    }
    let held = refresh.and_then(|it| it.snapshot.as_ref()).map(hex::encode);
    let lacked = snapshots.iter().take_while(|it| Some(&it.snapshot) != held.as_ref()).filter(|it| it.is_complete);
    let what = match lacked.last().filter(|it| now.0 - it.cut_wall_us > LAG_US_MAX) {
        Some(it) => format!("its warm standby lacks the snapshots since {}", text::time(WallTime(it.cut_wall_us))),
        None => refresh
            .filter(|it| now.0 - it.wall_us > SILENCE_US_MAX)
            .map(|_| format!("its warm standby has not been checked since {time}"))?,
    };
    let next = "Check that its host runs `strongroom up`, and that a depot outside the source's region has a copy.";
    finding("warm_standby_stale", what, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_US: i64 = 3_600_000_000;

    #[test]
    fn a_standby_is_stale_if_it_lacks_an_old_snapshot_or_is_silent() {
        let snapshot = |id: &str, hour: i64| SnapshotRow {
            snapshot: id.to_owned(),
            cut_wall_us: hour * HOUR_US,
            is_complete: true,
            ..SnapshotRow::default()
        };
        let snapshots = [snapshot("03", 12), snapshot("02", 10), snapshot("01", 0)];
        let kind = |held: Option<u8>, hour: i64| {
            let refresh = held.map(|id| DrillResult {
                snapshot: Some(vec![id]),
                wall_us: 12 * HOUR_US,
                ..DrillResult::default()
            });
            judge("cmdb", refresh.as_ref(), &snapshots, WallTime(hour * HOUR_US)).map(|it| it.kind)
        };
        assert_eq!([kind(Some(3), 59), kind(Some(2), 13)], [None, None]);
        assert_eq!([kind(Some(3), 61), kind(Some(1), 13), kind(None, 13)], [Some("warm_standby_stale"); 3]);
    }
}
