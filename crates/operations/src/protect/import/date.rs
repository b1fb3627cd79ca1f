//! Determines when a dump was made.

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::input::parse_moment;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::ImportRequest;
use crate::installation::bad_value::BadValue;

/// Where a dump's date comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DateOrigin {
    /// The time that the tool wrote into it.
    Dump,
    /// The name of the file.
    Name,
    /// The file's modification time. A copy changes it, so it is never the default.
    Mtime,
}

impl DateOrigin {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Dump, Self::Name, Self::Mtime];

    /// Its name as an option's value.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Dump => "dump",
            Self::Name => "name",
            Self::Mtime => "mtime",
        }
    }
}

/// The date of a file, and its origin unless it was given.
pub(super) fn of(
    request: &ImportRequest<'_>,
    path: &Path,
    written: Option<&str>,
    now: WallTime,
) -> Result<(WallTime, Option<DateOrigin>), Failure> {
    let local = text::zoned(now, TimeZone::system());
    let parse = |text: &str| parse_moment(text, &local, jiff::tz::db()).map(|moment| moment.first);
    let refuse = |what: String, next: &str| Failure::new(Code::Usage, what).advise(next);
    let from = |origin| {
        let time = match origin {
            DateOrigin::Dump => {
                // An abbreviation such as CEST or IST names no zone, so that of this host applies.
                let is_clear = |word: &&str| !word.starts_with(char::is_alphabetic) || ["UTC", "GMT"].contains(word);
                parse(&written?.split_whitespace().filter(is_clear).collect::<Vec<_>>().join(" ")).ok()?
            }
            DateOrigin::Name => parse(&in_name(&path.file_name()?.to_string_lossy())?).ok()?,
            DateOrigin::Mtime => WallTime(path.metadata().ok()?.mtime().saturating_mul(1_000_000)),
        };
        Some((time, Some(origin)))
    };
    let found = match (request.taken, request.date_from) {
        (Some(_), _) if request.files.len() > 1 => {
            let what = format!("--taken gives one date, but there are {} files", request.files.len());
            return Err(refuse(what, "Import them one at a time, oldest first, or use --date-from."));
        }
        (Some(text), _) => Some((parse(text).map_err(|error| BadValue::new("taken", text, error))?, None)),
        (None, Some(origin)) => from(origin),
        (None, None) => from(DateOrigin::Dump).or_else(|| from(DateOrigin::Name)),
    };
    match found {
        None => Err(refuse(
            format!("the date of {} is unknown", path.display()),
            "Give --taken TIME, put a date such as 2024-03-05 into its name, or use its file time: --date-from mtime.",
        )),
        Some((time, _)) if time > now || time.0 <= 0 => Err(refuse(
            format!("the date of {}, {}, is not between 1970 and now", path.display(), text::time(time)),
            "Give --taken TIME, or set TZ to the time zone in which the dump was made.",
        )),
        Some(found) => Ok(found),
    }
}

/// The first date in a name that is written year first, with its time and zone if they follow.
fn in_name(name: &str) -> Option<String> {
    let is_digit = |c: char| c.is_ascii_digit();
    name.char_indices().find_map(|(at, _)| {
        let (before, mut rest) = name.split_at(at);
        // In 05-03-2024_0210, the year ends the date.
        let is_short_number = |part: &&str| part.len() == 2 && part.chars().all(is_digit);
        let ends_date = before.rsplit(['-', '_', '.']).skip(1).take(2).filter(is_short_number).count() == 2;
        (!ends_date && !before.ends_with(is_digit) && (rest.starts_with("19") || rest.starts_with("20")))
            .then_some(())?;
        let mut take = |width: usize| {
            let text = rest.strip_prefix(['-', '_', '.', ':', ' ', 'T', 'h', 'm']).unwrap_or(rest);
            let (digits, after) = text.split_at_checked(width).filter(|(digits, _)| digits.chars().all(is_digit))?;
            rest = after;
            Some(digits)
        };
        let date = format!("{}-{}-{}", take(4)?, take(2)?, take(2)?);
        let [hour, minute, second] = [2; 3].map(|width| take(width).unwrap_or("00"));
        let zone = if rest.starts_with(['+', '-']) { rest.split(['.', '_']).next().unwrap_or_default() } else { "" };
        let is_offset = zone.chars().skip(1).filter(|c| *c != ':').map(is_digit).eq([true; 4]);
        let zone = if rest.starts_with('Z') {
            "UTC"
        } else if is_offset {
            zone
        } else {
            ""
        };
        (!rest.starts_with(is_digit)).then(|| format!("{date} {hour}:{minute}:{second} {zone}").trim_end().to_owned())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_dates_that_start_with_the_year_are_read() {
        for (name, expected) in [
            ("cmdb2-2024-03-05.sql.gz", Some("2024-03-05 00:00:00")),
            ("20240305T021530Z.dump", Some("2024-03-05 02:15:30 UTC")),
            ("cmdb_2024-03-05_06h25m.Tuesday.sql", Some("2024-03-05 06:25:00")),
            ("cmdb-2024-03-05T02:00:00-05:00.sql", Some("2024-03-05 02:00:00 -05:00")),
            ("cmdb-05-03-2024_0210.sql", None),
            ("cmdb-1720240305.sql", None),
        ] {
            assert_eq!(in_name(name).as_deref(), expected, "{name}");
        }
    }
}
