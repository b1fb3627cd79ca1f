//! The routine changes of one class: for each measure, the peak and the sum of each recent week.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

use super::values::FieldName;
use super::{DAY_US, scale};

const WEEK_US: i64 = 7 * DAY_US;

/// Long enough to remember a quarterly job.
const WEEKS: i64 = 15;

/// Bounds the memory for JSON objects whose member names are data.
pub(super) const MEASURES_MAX: usize = 1024;

/// Something that is counted.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Measure {
    Added,
    Removed,
    /// Removed records, if none is left.
    Emptied,
    /// Removed records with this value in the profile's `kind_column`.
    RemovedOfKind(String),
    SoftDeleted(FieldName),
    Blanked(FieldName),
    /// Includes the blanked values.
    Changed(FieldName),
    /// Changes that were recognised as ordinary work. They are never judged, and raise no limit.
    Ordinary(FieldName),
}

impl Measure {
    pub(super) const fn field(&self) -> Option<&FieldName> {
        match self {
            Self::SoftDeleted(field) | Self::Blanked(field) | Self::Changed(field) => Some(field),
            _ => None,
        }
    }
}

/// The time between two backups.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Period {
    pub from: WallTime,
    pub until: WallTime,
    /// How long the source had been observed when the period began, in microseconds.
    pub observed_us: i64,
    /// How many backups had been compared by then.
    pub backups: u64,
}

impl Period {
    /// Whether a time is within the period. A day on each side allows for dates and for local time.
    pub(super) fn is_current(self, time: WallTime) -> bool {
        (self.from.0.saturating_sub(DAY_US)..=self.until.0.saturating_add(DAY_US)).contains(&time.0)
    }
}

/// A week's number since 1970, its largest count, and the sum of its counts.
type Week = (i64, u64, u64);

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct History {
    series: Vec<(Measure, Vec<Week>)>,
    /// When recently added columns were first seen. Filling them is part of a migration.
    pub new_columns: BTreeMap<String, WallTime>,
}

impl History {
    fn weeks(&self, measure: &Measure) -> &[Week] {
        self.series.iter().find(|(own, _)| own == measure).map_or(&[], |(_, weeks)| weeks)
    }

    /// The largest count that routine work explains.
    pub(super) fn expected(&self, measure: &Measure, period: Period) -> u64 {
        let peak = self.weeks(measure).iter().map(|(_, peak, _)| *peak).max().unwrap_or(0);
        peak.saturating_add(self.backlog(measure, period))
    }

    /// In how many records a field routinely changes, including recognised ordinary work.
    pub(super) fn churn(&self, field: &FieldName, period: Period) -> u64 {
        let ordinary = self.expected(&Measure::Ordinary(field.clone()), period);
        self.expected(&Measure::Changed(field.clone()), period).saturating_add(ordinary)
    }

    /// What accumulates at the average rate after the first day of a period.
    fn backlog(&self, measure: &Measure, period: Period) -> u64 {
        let sum = self.weeks(measure).iter().map(|(.., sum)| *sum).sum();
        let extra = period.until.0.saturating_sub(period.from.0).saturating_sub(DAY_US).max(0);
        scale(sum, extra.unsigned_abs(), period.observed_us.clamp(DAY_US, WEEKS * WEEK_US).unsigned_abs())
    }

    /// Records counts as routine.
    pub(super) fn learn(&mut self, counts: &[(Measure, u64)], period: Period) {
        let number = period.until.0 / WEEK_US;
        for (measure, count) in counts.iter().filter(|(_, count)| *count > 0) {
            // Otherwise one long gap between backups would raise the limit for months.
            let burst = count.saturating_sub(self.backlog(measure, period));
            if self.weeks(measure).is_empty() && self.series.len() < 2 * MEASURES_MAX {
                self.series.push((measure.clone(), Vec::new()));
            }
            let Some((_, weeks)) = self.series.iter_mut().find(|(own, _)| own == measure) else { continue };
            match weeks.iter_mut().find(|(own, ..)| *own == number) {
                Some((_, peak, sum)) => (*peak, *sum) = (burst.max(*peak), sum.saturating_add(*count)),
                None => weeks.push((number, burst, *count)),
            }
        }
    }

    /// Forgets what is too old, and returns whether anything is left.
    pub(super) fn expire(&mut self, now: WallTime) -> bool {
        self.series.retain_mut(|(_, weeks)| {
            weeks.retain(|(number, ..)| (now.0 / WEEK_US - number).abs() < WEEKS);
            !weeks.is_empty()
        });
        self.new_columns.retain(|_, seen| now.0.abs_diff(seen.0) < WEEK_US.unsigned_abs());
        !self.series.is_empty() || !self.new_columns.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_gap_raises_the_expectation_only_for_itself() {
        let days = |from: i64, until: i64| {
            let observed_us = from * DAY_US;
            Period { from: WallTime(observed_us), until: WallTime(until * DAY_US), observed_us, backups: 0 }
        };
        let mut history = History::default();
        (0..20).for_each(|day| history.learn(&[(Measure::Removed, 10)], days(day, day + 1)));
        assert_eq!(history.expected(&Measure::Removed, days(20, 34)), 140);
        history.learn(&[(Measure::Removed, 140)], days(20, 34));
        assert_eq!(history.expected(&Measure::Removed, days(34, 35)), 10);
        assert!(history.expire(WallTime(126 * DAY_US)) && !history.expire(WallTime(140 * DAY_US)));
    }
}
