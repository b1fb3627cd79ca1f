//! Reads a product's change records from a snapshot: who changed which record, and when by a corrected clock.

mod authors;
mod authorship;
mod entries;
mod field_comparison;
mod log;
mod types;
mod values;

pub use authors::Authors;
pub use authorship::Authorship;
pub use field_comparison::FieldComparison;
pub use log::{ChangeLog, LogEntry, find_row};
use strongroom_connector::server_clock::ServerClock;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::time::{Interval, WallTime};
pub use values::MemberDigests;

use crate::snapshot::recovery_set::corrected;

/// One change record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The record, as `CLASS:KEY`.
    pub record: String,
    /// The time that it states, and the instant before the next one that it could state.
    pub stated: Interval,
    /// Who made the change.
    pub user: Option<String>,
    /// What was changed.
    pub what: String,
}

/// The offsets of one server's clock, as its snapshots measured them.
#[derive(Clone, Debug, Default)]
pub struct ClockHistory {
    /// The server's time at each measurement, and the true time minus the server's. The oldest first.
    measurements: Vec<(WallTime, Interval)>,
}

impl ClockHistory {
    /// Adds the measurement of the next snapshot, if it has one.
    pub fn add(&mut self, body: &ManifestBody) {
        let position = &body.source_position;
        let (server, time) = match (ServerClock::of(position), ServerClock::reported_time(position)) {
            (Some(server), Some(time)) => (server, time),
            // A file has no clock but its host's.
            (None, None) if let Some(wall) = body.clock.wall.filter(|_| body.engine == "sqlite") => {
                (ServerClock { ahead_us: 0, error_us: 0 }, wall)
            }
            _ => return,
        };
        let behind = server.ahead_us.saturating_neg();
        let (lo, hi) =
            (behind.saturating_sub_unsigned(server.error_us), behind.saturating_add_unsigned(server.error_us));
        self.measurements.push((time, corrected(Interval { lo: WallTime(lo), hi: WallTime(hi) }, &body.clock)));
    }

    /// How far the server's clock was ahead at the last measurement, in microseconds. It is 0 if a measurement
    /// with a resolution of seconds, as from a `Date` header, can't tell it from 0.
    pub fn latest_ahead_us(&self) -> Option<i64> {
        let (_, offset) = self.measurements.last()?;
        let is_noise = offset.width().as_secs() >= 1 && (offset.lo.0..=offset.hi.0).contains(&0);
        Some(if is_noise { 0 } else { offset.middle().0.saturating_neg() })
    }

    /// The true time of a change; `None` without any measurement. The clock may have been set between the measurements
    /// before and after the change, so the result covers both.
    pub fn correct(&self, stated: Interval) -> Option<Interval> {
        let after =
            self.measurements.iter().position(|(time, _)| *time >= stated.lo).unwrap_or(self.measurements.len());
        let neighbours = [after.checked_sub(1), Some(after)].into_iter().flatten();
        let offset = neighbours.filter_map(|at| Some(self.measurements.get(at)?.1)).reduce(Interval::hull)?;
        let (lo, hi) = (stated.lo.0.saturating_add(offset.lo.0), stated.hi.0.saturating_add(offset.hi.0));
        Some(Interval { lo: WallTime(lo), hi: WallTime(hi) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn interval(lo: i64, hi: i64) -> Interval {
        Interval { lo: WallTime(lo), hi: WallTime(hi) }
    }

    #[test]
    fn a_change_is_corrected_by_the_measurements_around_it() {
        let offsets = [(100, interval(-11, -9)), (200, interval(-11, -9)), (300, interval(0, 2))];
        let history = ClockHistory { measurements: offsets.map(|(time, offset)| (WallTime(time), offset)).to_vec() };
        assert_eq!(history.correct(interval(50, 50)), Some(interval(39, 41)));
        assert_eq!(history.correct(interval(150, 151)), Some(interval(139, 142)));
        assert_eq!(history.correct(interval(250, 250)), Some(interval(239, 252)), "the clock was set in between");
        assert_eq!(history.correct(interval(350, 350)), Some(interval(350, 352)));
        assert_eq!(ClockHistory::default().correct(interval(1, 1)), None);
    }
}
