//! Parses points in time: `2026-12-25 18:30 UTC`, `yesterday`, `2:00`, `3 hours ago`, and every form that Strongroom
//! prints.

use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp, Zoned};

use crate::time::WallTime;

const SECOND_US: i64 = 1_000_000;

/// A time that a user entered, as a range of instants. A date covers a whole day, a time of day covers one second, and
/// a time with fractional seconds covers less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// The first instant.
    pub first: WallTime,
    /// The last instant.
    pub last: WallTime,
    /// Whether only a day was given.
    pub is_day: bool,
}

impl Moment {
    /// Whether an instant is within the range.
    pub fn contains(&self, time: WallTime) -> bool {
        (self.first..=self.last).contains(&time)
    }

    fn at(first: Timestamp, length_us: i64) -> Self {
        let first = first.as_microsecond();
        Self { first: WallTime(first), last: WallTime(first.saturating_add(length_us - 1)), is_day: false }
    }
}

/// A text that is not a time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BadTime {
    /// None of the accepted forms.
    #[error("write a time as 2026-12-25 18:30 UTC, 2026-12-25T18:30+01:00, 2026-12-25, yesterday, 2:00 or 3 hours ago")]
    Form,
    /// The time zone is not in the time zone database.
    #[error("{0} is not a known time zone; write UTC, an offset such as +01:00, or a name such as Europe/Berlin")]
    Zone(String),
}

/// Parses a time. The zone defaults to that of `now`. A time without a day means its most recent past occurrence.
pub fn parse_moment(text: &str, now: &Zoned, zones: &TimeZoneDatabase) -> Result<Moment, BadTime> {
    let text = text.trim();
    if let Ok(stamp) = text.parse::<Timestamp>() {
        return Ok(Moment::at(stamp, precision_us(text)));
    }
    let lower = text.to_ascii_lowercase();
    if lower == "now" || lower.ends_with(" ago") {
        let back = if lower == "now" { Ok(Span::new()) } else { lower.parse() };
        let then = back.and_then(|back| now.checked_add(back)).map_err(|_| BadTime::Form)?;
        return Ok(Moment::at(then.timestamp(), 1));
    }
    let (day, rest) = split_day(text);
    let is_clock = |c: char| c.is_ascii_digit() || c == ':' || c == '.';
    let clock_len = if rest.starts_with(|c: char| c.is_ascii_digit()) { rest.find(|c| !is_clock(c)) } else { Some(0) };
    let (clock, zone) = rest.split_at(clock_len.unwrap_or(rest.len()));
    if day.is_none() && !clock.contains(':') {
        return Err(BadTime::Form);
    }
    let zone = if zone.trim().is_empty() { now.time_zone().clone() } else { parse_zone(zone.trim(), zones)? };
    resolve(day, clock, &now.with_time_zone(zone)).ok_or(BadTime::Form)
}

/// A day as it was typed.
#[derive(Clone, Copy)]
enum Day {
    On(Date),
    Today,
    Yesterday,
}

/// Splits a text into its leading day and the rest.
fn split_day(text: &str) -> (Option<Day>, &str) {
    let (word, rest) = text.split_once(' ').unwrap_or((text, ""));
    match word.to_ascii_lowercase().as_str() {
        "today" => return (Some(Day::Today), rest.trim_start()),
        "yesterday" => return (Some(Day::Yesterday), rest.trim_start()),
        _ => {}
    }
    let (date, rest) = text.split_once([' ', 'T', 't']).unwrap_or((text, ""));
    date.parse().map_or((None, text), |date| (Some(Day::On(date)), rest.trim_start()))
}

fn resolve(day: Option<Day>, clock: &str, now: &Zoned) -> Option<Moment> {
    let time: Option<Time> = match clock.find(':') {
        _ if clock.is_empty() => None,
        Some(1) => Some(format!("0{clock}").parse().ok()?),
        _ => Some(clock.parse().ok()?),
    };
    let date = match day {
        Some(Day::On(date)) => date,
        Some(Day::Today) => now.date(),
        None if time? <= now.time() => now.date(),
        Some(Day::Yesterday) | None => now.date().yesterday().ok()?,
    };
    let stamp = |date: Date, time| Some(date.to_datetime(time).to_zoned(now.time_zone().clone()).ok()?.timestamp());
    if let Some(time) = time {
        return Some(Moment::at(stamp(date, time)?, precision_us(clock)));
    }
    let (first, next) = (stamp(date, Time::midnight())?, stamp(date.tomorrow().ok()?, Time::midnight())?);
    Some(Moment { is_day: true, ..Moment::at(first, next.as_microsecond() - first.as_microsecond()) })
}

/// The precision of a typed time in microseconds: one second, divided by ten for each fractional digit.
fn precision_us(text: &str) -> i64 {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    fraction.bytes().take_while(u8::is_ascii_digit).take(6).fold(SECOND_US, |length, _| length / 10)
}

fn parse_zone(text: &str, zones: &TimeZoneDatabase) -> Result<TimeZone, BadTime> {
    if ["z", "utc", "gmt"].contains(&text.to_ascii_lowercase().as_str()) {
        return Ok(TimeZone::UTC);
    }
    let offset = || {
        let local = format!("1970-01-01T00:00{text}").parse::<Timestamp>().ok()?;
        Offset::from_seconds(i32::try_from(-local.as_second()).ok()?).ok().map(TimeZone::fixed)
    };
    let zone = if text.starts_with(['+', '-']) { offset() } else { zones.get(text).ok() };
    zone.ok_or_else(|| BadTime::Zone(text.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Parses `text` as if it were now 10:00 in UTC+1, and formats the first and last instant of the result.
    fn parsed(text: &str) -> Result<String, BadTime> {
        let now = "2026-12-26T09:00Z".parse::<Timestamp>().unwrap().to_zoned(TimeZone::fixed(Offset::constant(1)));
        let short = |time: WallTime| time.to_string().replace("2026-12-", "").replace("+00:00", "");
        parse_moment(text, &now, &TimeZoneDatabase::none()).map(|it| format!("{} {}", short(it.first), short(it.last)))
    }

    #[test]
    fn a_time_covers_its_last_digit() {
        for (text, expected) in [
            ("2026-12-25 18:30:07Z", "25T18:30:07.000000 25T18:30:07.999999"),
            ("2026-12-25 18:30:07.123Z", "25T18:30:07.123000 25T18:30:07.123999"),
            ("2026-12-25T18:30:07.123456+00:00", "25T18:30:07.123456 25T18:30:07.123456"),
            ("2026-12-25 18:30 UTC", "25T18:30:00.000000 25T18:30:00.999999"),
            ("2026-12-25 18:30 -05:00", "25T23:30:00.000000 25T23:30:00.999999"),
            ("2026-12-25T18:30", "25T17:30:00.000000 25T17:30:00.999999"),
            ("2026-12-25", "24T23:00:00.000000 25T22:59:59.999999"),
            ("Yesterday", "24T23:00:00.000000 25T22:59:59.999999"),
            ("yesterday 2:00 utc", "25T02:00:00.000000 25T02:00:00.999999"),
            ("2:00", "26T01:00:00.000000 26T01:00:00.999999"),
            ("23:00", "25T22:00:00.000000 25T22:00:00.999999"),
            ("3 hours ago", "26T06:00:00.000000 26T06:00:00.000000"),
        ] {
            assert_eq!(parsed(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn other_texts_are_refused() {
        for text in ["", "soon", "12", "25:00", "2026-13-01", "12/11/2026", "many days ago"] {
            assert_eq!(parsed(text), Err(BadTime::Form), "{text}");
        }
        assert_eq!(parsed("2026-12-25 18:30 IST"), Err(BadTime::Zone("IST".to_owned())));
    }
}
