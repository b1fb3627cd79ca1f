//! Determines when a dump was made.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use jiff::tz::TimeZone;
use serde::Serialize;
use strongroom_core::error::Code;
use strongroom_core::input::parse_moment;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;
use strongroom_model::text;

use super::ImportRequest;
use super::written_date::{Order, Reading, readings};
use crate::installation::bad_value::BadValue;

/// Where a dump's date comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DateOrigin {
    /// The time that the tool wrote into it.
    Dump,
    /// The name of the file, or of its directory.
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

/// The directories above a file whose names may have its date, as in 2024/03/05/cmdb.sql.
const DIRECTORIES_MAX: usize = 3;

/// The readings of the date in a file's name, or else in those of the nearest directories.
fn in_path(path: &Path) -> Vec<Reading> {
    let path = std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let mut text = String::new();
    let mut found = path.iter().rev().take(DIRECTORIES_MAX + 1).map(|name| {
        text = format!("{}/{text}", name.to_string_lossy());
        readings(&text)
    });
    found.find(|it| !it.is_empty()).unwrap_or_default()
}

/// The order of day and month that the other names of the same form in the batch prove, as 25-03-2024 does.
fn proven_order(path: &Path, batch: &[PathBuf]) -> Option<Order> {
    let form = |path: &Path| path.to_string_lossy().replace(|it: char| it.is_ascii_digit(), "");
    let clear = batch.iter().filter(|it| form(it) == form(path)).map(|it| in_path(it)).filter(|it| it.len() == 1);
    let mut orders = clear.filter_map(|it| it.first()?.order);
    orders.next().filter(|first| orders.all(|it| it == *first))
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
    let times = |origin| -> Vec<WallTime> {
        let mut found = match origin {
            DateOrigin::Dump => readings(written.unwrap_or_default()),
            DateOrigin::Name => in_path(path),
            DateOrigin::Mtime => {
                return Vec::from_iter(path.metadata().map(|it| WallTime(it.mtime().saturating_mul(1_000_000))));
            }
        };
        if origin == DateOrigin::Name
            && found.len() > 1
            && let Some(order) = proven_order(path, request.files)
        {
            found.retain(|it| it.order == Some(order));
        }
        found.iter().filter_map(|it| parse(&it.text).ok()).collect()
    };
    let origins = request.date_from.map_or(vec![DateOrigin::Dump, DateOrigin::Name], |it| vec![it]);
    let mut candidates: Vec<_> = origins.into_iter().map(|it| (times(it), Some(it))).collect();
    if let Some(text) = request.taken {
        candidates = vec![(vec![parse(text).map_err(|error| BadValue::new("taken", text, error))?], None)];
    }
    // A clear date comes before an ambiguous one.
    let best = candidates.iter().filter(|(times, _)| !times.is_empty()).min_by_key(|(times, _)| times.len());
    match best.map(|(times, origin)| (times.as_slice(), *origin)) {
        Some((&[time], origin)) if time <= now && time.0 > 0 => Ok((time, origin)),
        Some((&[time], _)) => Err(refuse(
            format!("the date of {}, {}, is not between 1970 and now", path.display(), text::time(time)),
            "Give --taken TIME, or set TZ to the time zone in which the dump was made.",
        )),
        Some((&[one, other], _)) => Err(refuse(
            format!("the date of {} is ambiguous: {} or {}", path.display(), text::time(one), text::time(other)),
            "Give it one date in its name, with the year first as in 2024-03-05, or import it alone with --taken TIME.",
        )),
        _ => Err(refuse(
            format!("the date of {} is unknown", path.display()),
            "Give --taken TIME, put a date such as 2024-03-05 into its name, or use its file time: --date-from mtime.",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_and_the_other_names_of_a_batch_give_a_date() {
        let first = |path: &str| in_path(Path::new(path)).pop().map(|it| it.text);
        assert_eq!(first("/b/2020-01-01/2024-03-05_0200/db/cmdb.sql").as_deref(), Some("2024-03-05 02:00:00"));
        assert_eq!(first("/b/2024/03/05.sql").as_deref(), Some("2024-03-05 00:00:00"));
        let order = |names: &str| {
            proven_order(Path::new("/a-05-03-2024"), &names.split(' ').map(PathBuf::from).collect::<Vec<_>>())
        };
        assert_eq!(order("/a-06-03-2024 /a-25-03-2024"), Some(Order::DayFirst));
        assert_eq!([order("/b-25-03-2024"), order("/a-25-03-2024 /a-03-26-2024")], [None; 2]);
    }
}
