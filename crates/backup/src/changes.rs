//! Reads a product's change records from a snapshot, and corrects their times for the database server's clock.

use strongroom_connector::server_clock::ServerClock;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::{ChangeRule, TimeUnit, names_class};
use strongroom_core::record::{Cell, CellKind, Codec};
use strongroom_core::time::{Interval, WallTime};

use crate::field::Field;
use crate::profile::{known_profile, profile_of};
use crate::recovery_set::corrected;
use crate::view::{ClassView, ObjectStore, SnapshotView, ViewError, key_text};

const SECOND_US: i64 = 1_000_000;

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

/// A class of change records.
pub struct ChangeLog<'v, S> {
    /// The class.
    pub class: ClassView<'v, S>,
    time: Field,
    unit: Option<TimeUnit>,
    user: Option<Field>,
    what: Vec<Field>,
}

impl<'v, S: ObjectStore> ChangeLog<'v, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    /// The change logs that a snapshot's profile names. A snapshot whose profile names none gets those of the built-in
    /// profile with the same name.
    pub fn all(view: &'v SnapshotView<'_, S>) -> Result<Vec<Self>, ViewError> {
        let Some(profile) = profile_of(view)? else { return Ok(Vec::new()) };
        let built_in = || known_profile(&profile.name)?.parse().ok().map(|profile| profile.changes);
        let rules = if profile.changes.is_empty() { built_in().unwrap_or_default() } else { profile.changes };
        let of_class =
            |class: ClassView<'v, S>| Self::new(rules.iter().find(|it| names_class(&it.class, class.name()))?, class);
        Ok(view.classes().filter_map(of_class).collect())
    }

    fn new(rule: &ChangeRule, class: ClassView<'v, S>) -> Option<Self> {
        let field = |text: &String| Field::new(class.schema(), text);
        let (time, user, what) =
            (field(&rule.time)?, rule.user.as_ref().and_then(field), rule.what.iter().filter_map(field).collect());
        Some(Self { class, time, unit: rule.unit, user, what })
    }

    /// The time that a record states; `None` if it has none.
    pub fn time(&self, record: &[u8]) -> Result<Option<Interval>, ViewError> {
        let Some(text) = self.time.text(&self.class, record)? else { return Ok(None) };
        let (time, resolution) = if let Some(unit) = self.unit {
            let step = if unit == TimeUnit::Seconds { SECOND_US } else { 1_000 };
            (text.parse::<i64>().ok().and_then(|number| number.checked_mul(step)), step)
        } else {
            let cell = Cell { column: self.time.column.id, kind: CellKind::Text, bytes: text.as_bytes() };
            let has_fraction = text.contains('.');
            (cell.wall_time(Codec::Text).map(|time| time.0), if has_fraction { 1 } else { SECOND_US })
        };
        Ok(time.map(|time| Interval { lo: WallTime(time), hi: WallTime(time.saturating_add(resolution - 1)) }))
    }

    /// The change that a record describes, given its [`Self::time`].
    pub fn change(&self, record: &[u8], stated: Interval) -> Result<Change, ViewError> {
        let text = |field: &Field| field.text(&self.class, record);
        let what: Vec<Option<String>> = self.what.iter().map(text).collect::<Result<_, _>>()?;
        Ok(Change {
            record: format!("{}:{}", self.class.name(), key_text(self.class.schema(), record)?.unwrap_or_default()),
            stated,
            user: self.user.as_ref().map(text).transpose()?.flatten(),
            what: what.into_iter().flatten().collect::<Vec<_>>().join(" "),
        })
    }
}

/// The offsets of one database server's clock, as its snapshots measured them.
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
            (None, None) if let Some(wall) = body.clock.wall => (ServerClock { ahead_us: 0, error_us: 0 }, wall),
            _ => return,
        };
        let behind = server.ahead_us.saturating_neg();
        let (lo, hi) =
            (behind.saturating_sub_unsigned(server.error_us), behind.saturating_add_unsigned(server.error_us));
        self.measurements.push((time, corrected(Interval { lo: WallTime(lo), hi: WallTime(hi) }, &body.clock)));
    }

    /// How far the server's clock was ahead at the last measurement, in microseconds.
    pub fn latest_ahead_us(&self) -> Option<i64> {
        self.measurements.last().map(|(_, offset)| offset.middle().0.saturating_neg())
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
