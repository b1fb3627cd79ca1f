//! The serialised form of schedules, windows and blackouts. Sibling modules evaluate them for a given time.
//!
//! Enums are externally tagged (`{"every": {…}}`), so that the same types work with formats that are self-describing
//! and formats that are not.

use std::collections::BTreeSet;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{TimeOfDay, Weekday, ZoneName};
use crate::time::WallTime;

/// The schedule of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Cadence {
    /// Run at a fixed interval.
    Every(Every),
    /// Run at fixed times of day.
    Calendar(Calendar),
    /// Keep a journal of all transactions, and take snapshots on this schedule.
    Continuous(Snapshots),
}

/// When snapshots are taken.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Snapshots {
    /// At a fixed interval.
    Every(Every),
    /// At fixed times of day.
    Calendar(Calendar),
}

/// A fixed interval, counted from the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Every {
    /// Interval between scheduled runs, in minutes, from 1 to 40320 (28 days). Required.
    pub minutes: u32,
}

/// Fixed times of day in one time zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Calendar {
    /// Times of day (`HH:MM`) at which a run is due, at most 96. Required.
    pub at: BTreeSet<TimeOfDay>,
    /// Days of the week on which the times apply. Default: every day.
    #[serde(default = "every_day")]
    pub weekdays: BTreeSet<Weekday>,
    /// Time zone: `UTC`, an offset such as `+02:00`, or a name such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default = "ZoneName::utc")]
    pub zone: ZoneName,
}

/// A weekly recurring period, in the local time of its time zone.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Window {
    /// Days of the week on which the period starts. Default: every day.
    #[serde(default = "every_day")]
    pub weekdays: BTreeSet<Weekday>,
    /// Start time (`HH:MM`), inclusive. Required.
    pub from: TimeOfDay,
    /// End time (`HH:MM`), exclusive. If it is earlier than `from`, the period ends on the next day. Required.
    pub to: TimeOfDay,
    /// Time zone: `UTC`, an offset such as `+02:00`, or a name such as `Europe/Berlin`. Default: `UTC`.
    #[serde(default = "ZoneName::utc")]
    pub zone: ZoneName,
}

/// A period in which no run may start.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Blackout {
    /// A period that recurs every week.
    Weekly(Window),
    /// A single period, of at most 92 days.
    Once(Span),
}

/// A period between two RFC 3339 timestamps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Span {
    /// Start (RFC 3339 timestamp), inclusive. Required.
    #[serde(serialize_with = "write_time", deserialize_with = "read_time")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub from: WallTime,
    /// End (RFC 3339 timestamp), exclusive. Required.
    #[serde(serialize_with = "write_time", deserialize_with = "read_time")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub until: WallTime,
}

fn every_day() -> BTreeSet<Weekday> {
    Weekday::ALL.into()
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes fields by reference")]
fn write_time<S: Serializer>(time: &WallTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(time)
}

fn read_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<WallTime, D::Error> {
    let text = String::deserialize(deserializer)?;
    if !is_rfc_3339(&text) {
        return Err(serde::de::Error::custom("not a time: write it as 2027-12-31T12:00:00+01:00"));
    }
    let stamp: jiff::Timestamp = text.parse().map_err(serde::de::Error::custom)?;
    Ok(WallTime(stamp.as_microsecond()))
}

/// Whether `text` is strictly in RFC 3339 form. Extensions that the `jiff` library accepts, such as a zone name in
/// brackets, are rejected, because all members must parse a policy identically, whatever their versions of the library
/// and zone data.
fn is_rfc_3339(text: &str) -> bool {
    const DATE_AND_TIME: &[u8] = b"0000-00-00T00:00:00";
    let fits = |form: &[u8], bytes: &[u8]| {
        let same = |(form, byte): (&u8, &u8)| if *form == b'0' { byte.is_ascii_digit() } else { form == byte };
        form.len() == bytes.len() && form.iter().zip(bytes).all(same)
    };
    let Some((start, rest)) = text.as_bytes().split_at_checked(DATE_AND_TIME.len()) else { return false };
    let offset = match rest {
        [b'.', digits @ ..] => {
            let count = digits.iter().take_while(|byte| byte.is_ascii_digit()).count();
            if (1..=9).contains(&count) { digits.get(count..).unwrap_or_default() } else { return false }
        }
        _ => rest,
    };
    fits(DATE_AND_TIME, start) && (offset == b"Z" || fits(b"+00:00", offset) || fits(b"-00:00", offset))
}

#[cfg(test)]
mod tests {
    use super::is_rfc_3339;

    #[test]
    fn only_strict_rfc_3339_times_are_accepted() {
        for text in ["2027-12-31T12:00:00+01:00", "2028-01-02T00:00:00Z", "2028-01-02T00:00:00.123456789-08:00"] {
            assert!(is_rfc_3339(text), "{text}");
        }
        let named = "2027-12-31T12:00:00+01:00[Europe/Berlin]";
        let others = ["", "2027-12-31", "2027-12-31T12:00:00", "2027-12-31 12:00:00Z", "2027-12-31T12:00:00z"];
        let odd = ["2027-12-31T12:00Z", "2027-12-31T12:00:00.Z", "2027-12-31T12:00:00+01", "+002027-12-31T12:00:00Z"];
        for text in others.iter().chain(&odd).chain([&named]) {
            assert!(!is_rfc_3339(text), "{text}");
        }
    }
}
