//! A source's own thresholds: `[CLASS[.COLUMN]:]KIND=LIMIT` and `[CLASS[.COLUMN]:]off`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use strongroom_core::profile::{fits, names_class};
use strongroom_core::record::ClassSchema;
use strongroom_core::time::parse_seconds;

/// What a threshold limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Check {
    Removed,
    Changed,
    Added,
    Stale,
}

/// The most that is not suspect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Limit {
    Off,
    Records(u64),
    /// A share of the class in hundredths of a percent, which applies from a number of records on.
    Share {
        basis_points: u64,
        records_min: u64,
    },
    Seconds(u64),
}

/// One threshold of a source, such as `dcim_*:removed=1%`. Where several apply, the most specific counts, then the last.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Threshold {
    text: String,
    subject: Option<String>,
    /// `None` stands for all checks.
    check: Option<Check>,
    limit: Limit,
}

/// A text that is not a threshold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not a threshold: {expected}")]
pub struct ThresholdError {
    text: String,
    expected: &'static str,
}

impl FromStr for Threshold {
    type Err = ThresholdError;

    fn from_str(text: &str) -> Result<Self, ThresholdError> {
        const SYNTAX: &str = "write removed=20%, changed=500, added=300%, stale=3d or off, optionally after CLASS: or \
                              CLASS.COLUMN:";
        let invalid = |expected| ThresholdError { text: text.to_owned(), expected };
        let (subject, rule) = text.rsplit_once(':').map_or((None, text), |(it, rule)| (Some(it.trim()), rule));
        let rule = rule.trim().to_ascii_lowercase();
        let (check, value) = match rule.split_once('=').map(|(check, value)| (check.trim(), value.trim())) {
            _ if subject == Some("") => return Err(invalid(SYNTAX)),
            None if rule == "off" => (None, "off"),
            Some(("removed" | "deleted", value)) => (Some(Check::Removed), value),
            Some(("changed", value)) => (Some(Check::Changed), value),
            Some(("added", value)) => (Some(Check::Added), value),
            Some(("stale", value)) => (Some(Check::Stale), value),
            _ => return Err(invalid(SYNTAX)),
        };
        let limit = if value == "off" {
            Limit::Off
        } else if check == Some(Check::Stale) {
            let seconds = parse_seconds(value).filter(|seconds| *seconds > 0);
            Limit::Seconds(seconds.ok_or_else(|| invalid("stale takes a duration, such as 3d, or off"))?)
        } else if let Some(percent) = value.strip_suffix('%') {
            let share = basis_points(percent.trim()).filter(|it| *it <= 10_000 || check == Some(Check::Added));
            let expected = "a percentage has at most two decimals and runs from 0% to 100%, or higher for added";
            Limit::Share { basis_points: share.ok_or_else(|| invalid(expected))?, records_min: 1 }
        } else {
            Limit::Records(value.parse().map_err(|_| invalid("the limit is a percentage, a number of records or off"))?)
        };
        Ok(Self { text: text.trim().to_owned(), subject: subject.map(str::to_owned), check, limit })
    }
}

fn basis_points(percent: &str) -> Option<u64> {
    let (whole, decimals) = percent.split_once('.').unwrap_or((percent, ""));
    format!("{whole}{decimals:0<2}").parse().ok().filter(|_| !whole.is_empty() && decimals.len() <= 2)
}

impl TryFrom<String> for Threshold {
    type Error = ThresholdError;

    fn try_from(text: String) -> Result<Self, ThresholdError> {
        text.parse()
    }
}

impl From<Threshold> for String {
    fn from(threshold: Threshold) -> Self {
        threshold.text
    }
}

impl fmt::Display for Threshold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// How much a threshold covers, from the least specific to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Coverage {
    Source,
    Class,
    Field,
}

impl Threshold {
    /// Whether these thresholds leave nothing to check.
    pub(super) fn disable_all(all: &[Self]) -> bool {
        all.iter().all(|it| it.limit == Limit::Off) && all.iter().any(|it| it.subject.is_none() && it.check.is_none())
    }

    /// The limit for a class or one of its fields. An empty class name stands for the source.
    pub(super) fn find(all: &[Self], check: Check, class: &str, field: Option<&str>) -> Option<(Coverage, Limit)> {
        let relevant = all.iter().filter(|it| it.check.is_none_or(|own| own == check));
        relevant.filter_map(|it| Some((it.coverage(class, field)?, it.limit))).max_by_key(|(coverage, _)| *coverage)
    }

    fn coverage(&self, class: &str, field: Option<&str>) -> Option<Coverage> {
        let Some(subject) = &self.subject else { return Some(Coverage::Source) };
        if !class.is_empty() && names_class(subject, class) {
            return Some(Coverage::Class);
        }
        let field = field?;
        self.field_patterns(class).any(|it| fits(it, field) || fits(it, column_of(field))).then_some(Coverage::Field)
    }

    /// What follows the class in the subject. Both may contain dots, so there can be several readings.
    fn field_patterns<'a>(&'a self, class: &'a str) -> impl Iterator<Item = &'a str> {
        let subject = self.subject.as_deref().unwrap_or_default();
        let readings = subject.match_indices('.').filter_map(|(at, _)| subject.get(..at).zip(subject.get(at + 1..)));
        readings.filter(move |(pattern, _)| names_class(pattern, class)).map(|(_, field)| field)
    }

    /// Whether it asks for a check of this class in particular.
    pub(super) fn enables(&self, schema: &ClassSchema) -> bool {
        self.subject.is_some() && self.limit != Limit::Off && self.applies_to(schema)
    }

    /// Whether it has any effect on a class.
    pub(super) fn applies_to(&self, schema: &ClassSchema) -> bool {
        let has_column = |field| schema.columns.iter().any(|column| fits(column_of(field), &column.name));
        let takes_field = matches!(self.check, None | Some(Check::Changed));
        self.coverage(&schema.name, None).is_some() || takes_field && self.field_patterns(&schema.name).any(has_column)
    }
}

fn column_of(field: &str) -> &str {
    field.split_once('.').map_or(field, |(column, _)| column)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_specific_threshold_counts() {
        let all = ["ci.doc:off", "public.ci: Changed = 0.5 %", "changed=7"].map(|it| it.parse::<Threshold>().unwrap());
        let find = |class, field| Threshold::find(&all, Check::Changed, class, Some(field)).unwrap().1;
        assert_eq!(find("public.ci", "doc.owner"), Limit::Off);
        assert_eq!(find("public.ci", "name"), Limit::Share { basis_points: 50, records_min: 1 });
        assert_eq!(find("public.site", "doc"), Limit::Records(7));
        assert_eq!(Threshold::find(&all, Check::Removed, "public.ci", None), None);
    }

    #[test]
    fn malformed_thresholds_are_refused() {
        for text in ["", "ci", ":off", "lost=1", "removed=%", "removed=101%", "added=-1", "added=0.001%", "stale=5%"] {
            assert!(text.parse::<Threshold>().is_err(), "{text}");
        }
    }
}
