//! Decides whether one count is suspect.

use strongroom_core::profile::Tier;

use super::DAY_US;
use super::history::{History, Measure, Period};
use super::rules::ClassRules;
use super::threshold::{Check, Limit};
use super::values::FieldName;

/// Up to this multiple of the largest routine count is routine.
pub(super) const ROUTINE_FACTOR: u64 = 2;

/// From this multiple on, a count is an outlier, for which lower thresholds apply.
const OUTLIER_FACTOR: u64 = 10;

/// A default threshold: at least so many records, and at least this percentage of the class.
type Level = (u64, u64);

struct Defaults {
    always: &'static [Level],
    /// Once the history covers the monthly jobs.
    established: &'static [Level],
    outlier: &'static [Level],
}

const LOST: Defaults =
    Defaults { always: &[(20, 5), (10, 25), (5, 50)], established: &[], outlier: &[(50, 1), (1000, 0)] };
const CHANGED: Defaults =
    Defaults { always: &[(50, 10), (20, 20), (10, 30)], established: &[(20, 5)], outlier: &[(100, 2), (5000, 0)] };
const ADDED: Defaults = Defaults { always: &[(100, 50), (50, 100)], established: &[(50, 20)], outlier: &[(1000, 10)] };

/// For a class with at least `FILLED_RECORDS_MIN` records. A smaller one often doubles in ordinary use.
const ADDED_TO_FILLED: Defaults = Defaults { always: &[(100, 50), (25, 75)], ..ADDED };
const FILLED_RECORDS_MIN: u64 = 20;

/// The compared backups that the lower thresholds need.
const BACKUPS_MIN: u64 = 7;
const ESTABLISHED_US: i64 = 35 * DAY_US;

/// The smallest count that is compared with a subset of the class.
const SUBSET_RECORDS_MIN: u64 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Judgement {
    Routine,
    Suspect,
    /// Suspect if at most this many records had a value in the field, or were of the kind.
    SuspectAmong(u64),
}

pub(super) struct Judge<'a> {
    pub rules: &'a ClassRules<'a>,
    pub history: &'a History,
    pub period: Period,
    /// The records of the class in the previous snapshot.
    pub total: u64,
}

impl Judge<'_> {
    /// The limit that the source or the profile sets.
    pub(super) fn limit(&self, measure: &Measure) -> Option<Limit> {
        match measure {
            Measure::Added => self.rules.limit(Check::Added, None),
            Measure::Blanked(_) | Measure::Changed(_) => {
                self.rules.limit(Check::Changed, measure.field().map(FieldName::text).as_deref())
            }
            _ => self.rules.limit(Check::Removed, None),
        }
    }

    pub(super) fn judge(&self, measure: &Measure, records: u64) -> Judgement {
        let is_suspect = match self.limit(measure) {
            None => return self.by_default(measure, records),
            Some(Limit::Off | Limit::Seconds(_)) => false,
            Some(Limit::Records(most)) => records > most,
            Some(Limit::Share { basis_points, records_min }) => {
                let is_enough = records >= records_min
                    || *measure == Measure::Emptied && self.by_default(measure, records) == Judgement::Suspect;
                is_enough && records.saturating_mul(10_000) > self.total.saturating_mul(basis_points)
            }
        };
        if is_suspect { Judgement::Suspect } else { Judgement::Routine }
    }

    fn by_default(&self, measure: &Measure, records: u64) -> Judgement {
        let expected = self.history.expected(measure, self.period);
        if records <= expected.saturating_mul(ROUTINE_FACTOR) {
            return Judgement::Routine;
        }
        let defaults = match measure {
            Measure::Added if self.total >= FILLED_RECORDS_MIN => ADDED_TO_FILLED,
            Measure::Added => ADDED,
            Measure::Changed(_) => CHANGED,
            _ => LOST,
        };
        // In tier 1, half the share of lost or changed records is enough.
        let scale = if self.rules.facts.tier == Tier::First && *measure != Measure::Added { 200 } else { 100 };
        let reaches = |(least, percent): &Level| records >= *least && records * scale >= self.total * percent;
        let has_history = self.period.backups >= BACKUPS_MIN;
        let levels = [
            (true, defaults.always),
            (has_history && self.period.observed_us >= ESTABLISHED_US, defaults.established),
            (has_history && records >= expected.saturating_mul(OUTLIER_FACTOR), defaults.outlier),
        ];
        if levels.iter().any(|(applies, levels)| *applies && levels.iter().any(reaches)) {
            return Judgement::Suspect;
        }
        let has_kinds = self.rules.record.kind_column.is_some();
        match measure {
            Measure::Added | Measure::Removed | Measure::Emptied => Judgement::Routine,
            _ if records >= SUBSET_RECORDS_MIN && has_kinds => Judgement::SuspectAmong(records * 4),
            Measure::Blanked(_) if records >= SUBSET_RECORDS_MIN => Judgement::SuspectAmong(records * 2),
            _ => Judgement::Routine,
        }
    }
}
