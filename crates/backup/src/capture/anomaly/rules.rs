//! Combines the profile, the source's thresholds and naming conventions into the rules for one class.

use strongroom_core::profile::{ClassFacts, RecordRule, Role};
use strongroom_core::record::ClassSchema;

use super::threshold::{Check, Coverage, Limit, Threshold};
use crate::snapshot::naming::{is_log_name, is_stamp_name};
use crate::snapshot::profile::AppliedProfile;

/// A profile's percentages apply from this many records on.
pub(super) const PROFILE_RECORDS_MIN: u64 = 20;

/// The rules for one class.
pub(super) struct ClassRules<'a> {
    pub class: &'a str,
    pub facts: ClassFacts,
    pub record: RecordRule,
    thresholds: &'a [Threshold],
    is_log: bool,
}

impl<'a> ClassRules<'a> {
    pub(super) fn new(class: &'a str, profile: Option<&AppliedProfile>, thresholds: &'a [Threshold]) -> Self {
        // A dropped class is no longer in the profile's selection.
        let facts = profile.map_or_else(ClassFacts::unknown, |it| {
            it.selection().class(class).map_or_else(|| it.profile().facts(class), |selected| selected.facts.clone())
        });
        let record = profile.map_or_default(|it| RecordRule::of(&it.profile().records, class));
        let is_log = facts.role == Role::History || facts.role.is_left_out() || !facts.is_known && is_log_name(class);
        Self { class, facts, record, thresholds, is_log }
    }

    /// Whether any change of the class can be suspect.
    pub(super) fn is_checked(&self, schema: &ClassSchema) -> bool {
        let is_on = |check| self.limit(check, None) != Some(Limit::Off);
        [Check::Removed, Check::Changed, Check::Added].into_iter().any(is_on)
            || self.thresholds.iter().any(|it| it.enables(schema))
    }

    /// The limit that the source or the profile sets; `None` leaves it to the defaults and the history.
    pub(super) fn limit(&self, check: Check, field: Option<&str>) -> Option<Limit> {
        let is_volatile = field.is_some_and(|it| self.record.is_derived(it) || self.record.is_volatile(it));
        let may_be_emptied = self.facts.shrink_percent_max == Some(100);
        let percent = match check {
            Check::Removed => self.facts.shrink_percent_max.map(u64::from),
            Check::Changed => self.record.changed_percent_max.map(u64::from),
            Check::Added => self.record.growth_percent_max.map(u64::from),
            Check::Stale => None,
        };
        match Threshold::find(self.thresholds, check, self.class, field) {
            Some((Coverage::Field, limit)) => Some(limit),
            _ if is_volatile => Some(Limit::Off),
            Some((Coverage::Class, limit)) => Some(limit),
            _ if self.is_log => Some(Limit::Off),
            // Queues and the like fill up as routinely as they drain.
            _ if may_be_emptied && (check == Check::Removed || check == Check::Added && percent.is_none()) => {
                Some(Limit::Off)
            }
            Some((Coverage::Source, limit)) => Some(limit),
            None => percent.map(|it| Limit::Share { basis_points: it * 100, records_min: PROFILE_RECORDS_MIN }),
        }
    }

    /// Whether dropping the whole table counts. A log is pruned routinely, but only its numbered parts are dropped.
    pub(super) fn counts_drop(&self) -> bool {
        let limit = if self.is_log && !self.class.contains(|it: char| it.is_ascii_digit()) {
            Threshold::find(self.thresholds, Check::Removed, self.class, None).map(|(_, limit)| limit)
        } else {
            self.limit(Check::Removed, None)
        };
        matches!(limit, None | Some(Limit::Share { .. }))
    }

    /// Which changes of a field count.
    pub(super) fn counted(&self, field: &str) -> Counted {
        let own = Threshold::find(self.thresholds, Check::Changed, self.class, Some(field));
        if self.limit(Check::Changed, Some(field)) == Some(Limit::Off) {
            Counted::Never
        } else if matches!(own, Some((Coverage::Field, _))) {
            Counted::Always
        } else if self.facts.updated.as_deref() == Some(field) || is_stamp_name(field) {
            Counted::IfBlanked
        } else {
            Counted::UnlessCurrentTime
        }
    }
}

/// Which changes of a field count.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counted {
    Never,
    IfBlanked,
    UnlessCurrentTime,
    Always,
}

impl Counted {
    /// The rule for one change. A first timestamp, as in `deleted_at`, is a change of state and not a refresh.
    pub(super) fn given(self, was_blank: bool) -> Self {
        if was_blank && self == Self::UnlessCurrentTime { Self::Always } else { self }
    }

    /// Whether the field holds data, as opposed to bookkeeping.
    pub(super) const fn is_data(self) -> bool {
        matches!(self, Self::UnlessCurrentTime | Self::Always)
    }
}
