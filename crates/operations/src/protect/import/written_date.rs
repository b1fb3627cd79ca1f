//! Finds a date in the name of a file or in a comment, in the spellings that scripts and dump programs use. Pure.

use jiff::Timestamp;
use jiff::civil::Date;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const SEPARATORS: [char; 6] = ['-', '_', '.', ' ', '/', ','];
/// The longest text between a day and its time.
const WORDS_BYTES_MAX: usize = 16;

/// The order of the day and the month, where both are numbers before the year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    DayFirst,
    MonthFirst,
}

/// One way to read a date.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Reading {
    /// The date and time as `--taken` takes them.
    pub(super) text: String,
    pub(super) order: Option<Order>,
}

/// The unread part of a text in lower case.
#[derive(Clone, Copy)]
struct Rest<'a>(&'a str);

impl<'a> Rest<'a> {
    fn digits(&mut self, least: usize, most: usize) -> Option<&'a str> {
        let length = self.0.bytes().take(most).take_while(u8::is_ascii_digit).count();
        let (digits, rest) = self.0.split_at_checked(length).filter(|_| length >= least)?;
        self.0 = rest;
        Some(digits)
    }

    fn skip(&mut self, texts: &[&str]) -> bool {
        texts.iter().find_map(|it| self.0.strip_prefix(it)).map(|rest| self.0 = rest).is_some()
    }

    fn separator(&mut self) -> &'a str {
        let (separator, rest) = self.0.split_at(self.0.len() - self.0.trim_start_matches(SEPARATORS).len());
        self.0 = rest;
        separator
    }

    fn year(&mut self) -> Option<i16> {
        self.digits(4, 4)?.parse().ok().filter(|it| (1970..2100).contains(it))
    }

    /// A day or a month, which needs two digits unless it follows a separator.
    fn number(&mut self, is_separated: bool) -> Option<i8> {
        self.digits(if is_separated { 1 } else { 2 }, 2)?.parse().ok()
    }

    fn month_name(&mut self) -> Option<i8> {
        let (word, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_alphabetic).count());
        let (_, month) = MONTHS.iter().zip(1..).find(|(name, _)| word.len() >= 3 && name.starts_with(word))?;
        self.0 = rest;
        Some(month)
    }

    fn word(self) -> &'a str {
        self.0.split(|it: char| !it.is_ascii_alphabetic()).next().unwrap_or_default()
    }

    fn is_at_digit(self) -> bool {
        self.0.starts_with(|it: char| it.is_ascii_digit())
    }

    /// Skips a few words in any language, such as "a las", if a clock time follows them. A sign starts a zone instead.
    fn skip_to_clock(&mut self) {
        let end = self.0.find(|it: char| it.is_ascii_digit() || "+-".contains(it)).filter(|at| *at <= WORDS_BYTES_MAX);
        let mut clock = Self(end.and_then(|at| self.0.get(at..)).unwrap_or_default());
        let start = clock;
        if self.0.starts_with([' ', ',']) && clock.digits(1, 2).is_some() && clock.skip(&[":"]) {
            *self = start;
        }
    }

    /// The time and the zone that follow a day; `None` if further digits show that it is a longer number.
    fn time(mut self) -> Option<String> {
        self.skip_to_clock();
        let mut take = |separators: &[&str], is_hour: bool| {
            let mut next = self;
            next.skip(separators);
            let is_short = is_hour && next.0.get(1..2) == Some(":");
            let number = next.digits(if is_short { 1 } else { 2 }, 2)?.parse::<u8>().ok()?;
            self = next;
            Some(number)
        };
        let hour = take(&[" at ", ", ", "  ", "-", "_", ".", " ", "t", "/"], true);
        let [minute, second] = [(); 2].map(|()| hour.and_then(|_| take(&["-", "_", ".", ":", "h", "m", " "], false)));
        if self.is_at_digit() {
            return None;
        }
        if second.is_some() && self.0.starts_with('.') && Rest(self.0.get(1..)?).is_at_digit() {
            self.separator();
            self.digits(1, 9);
        }
        self.skip(&[" "]);
        let half_day = ["am", "pm"].into_iter().zip([0, 12]).find(|(name, _)| self.word() == *name);
        let hour = hour.map_or(0, |hour| half_day.map_or(hour, |(_, start)| hour % 12 + start));
        self.skip(&["am ", "pm "]);
        let offset = self.0.split(['.', '_', ' ']).next().unwrap_or_default();
        let is_offset = offset.starts_with(['+', '-'])
            && offset.chars().skip(1).filter(|it| *it != ':').map(|it| it.is_ascii_digit()).eq([true; 4]);
        let zone = if ["z", "utc", "gmt"].contains(&self.word()) { " UTC".to_owned() } else { String::new() };
        let zone = if is_offset { format!(" {offset}") } else { zone };
        Some(format!("{hour:02}:{:02}:{:02}{zone}", minute.unwrap_or(0), second.unwrap_or(0)))
    }

    fn reading(self, [month, day]: [i8; 2], year: i16, order: Option<Order>) -> Option<Reading> {
        Some(Reading { text: format!("{} {}", Date::new(year, month, day).ok()?, self.time()?), order })
    }
}

/// 2024-03-05, 20240305 or 2024-Mar-5.
fn year_first(mut rest: Rest<'_>) -> Option<Reading> {
    let (year, first) = (rest.year()?, rest.separator());
    let name = rest.month_name();
    let (month, second) = (name.or_else(|| rest.number(!first.is_empty()))?, rest.separator());
    let day = rest.number(!second.is_empty())?;
    // 200305-0200 has a short year and a time.
    let is_short_year = first.is_empty() && !second.is_empty() && rest.is_at_digit();
    rest.reading([month, day], year, None).filter(|_| !is_short_year)
}

/// 5 Mar 2024, 05Mar2024 or March 5, 2024.
fn with_month_name(mut rest: Rest<'_>) -> Option<Reading> {
    let name = rest.month_name();
    rest.separator();
    let day = rest.number(true)?;
    rest.separator();
    let month = name.or_else(|| rest.month_name())?;
    rest.separator();
    let year = rest.year()?;
    rest.reading([month, day], year, None)
}

/// Mar 5 02:00:07 UTC 2024, as `date` prints it.
fn year_after_time(mut rest: Rest<'_>) -> Option<Reading> {
    let month = rest.month_name()?;
    rest.separator();
    let (day, mut end) = (rest.number(true)?, rest);
    for separator in [" ", ":", ":"] {
        end.skip(&[separator]).then(|| end.digits(2, 2))??;
    }
    end.0 = end.0.trim_start_matches(|it: char| it.is_ascii_alphabetic() || it == ' ');
    rest.reading([month, day], end.year()?, None)
}

/// 05-03-2024, 5.3.2024 or 05032024, in either order.
fn year_last(mut rest: Rest<'_>) -> Option<Vec<Reading>> {
    let (start, first, separator) = (rest.0.len(), rest.number(true)?, rest.separator());
    let second = rest.number(!separator.is_empty())?;
    (rest.separator() == separator).then_some(())?;
    // In node-1-2-2024-03-05, the short numbers are no part of the date.
    let is_short = start - rest.0.len() < 4 + 2 * separator.len();
    let has_date_after = rest.0.get(4..5).is_some_and(|it| it == separator) && year_first(rest).is_some();
    let year = rest.year().filter(|_| !(is_short && has_date_after))?;
    let order = |order| (first != second).then_some(order);
    let readings = [([second, first], order(Order::DayFirst)), ([first, second], order(Order::MonthFirst))];
    let mut readings: Vec<_> = readings.into_iter().filter_map(|(it, order)| rest.reading(it, year, order)).collect();
    readings.dedup();
    Some(readings).filter(|it| !it.is_empty())
}

/// Seconds or milliseconds since 1970, for the years 2001 to 2033.
fn unix_time(mut rest: Rest<'_>) -> Option<Reading> {
    let digits = rest.digits(10, 14).filter(|it| it.starts_with('1') && [10, 13].contains(&it.len()))?;
    let time = Timestamp::from_second(digits.get(..10)?.parse().ok()?).ok()?;
    Some(Reading { text: time.strftime("%F %T UTC").to_string(), order: None })
}

/// The readings of the first date in a text: none, one, or two if it is ambiguous. A year needs four digits.
pub(super) fn readings(text: &str) -> Vec<Reading> {
    let text = text.to_ascii_lowercase();
    let continues = |before: char, first: char| {
        before.is_ascii_digit() && first.is_ascii_digit() || before.is_alphabetic() && first.is_alphabetic()
    };
    let starts = || {
        let pairs = std::iter::once(' ').chain(text.chars()).zip(text.char_indices());
        let starts = pairs.filter(|(before, (_, first))| first.is_ascii_alphanumeric() && !continues(*before, *first));
        starts.filter_map(|(_, (at, _))| text.get(at..).map(Rest))
    };
    let unambiguous = |rest| year_first(rest).or_else(|| with_month_name(rest)).or_else(|| year_after_time(rest));
    let calendar = |rest| unambiguous(rest).map(|it| vec![it]).or_else(|| year_last(rest));
    let Some((first, mut found)) = starts().find_map(|rest| Some((rest, calendar(rest)?))) else {
        return Vec::from_iter(starts().find_map(unix_time));
    };
    // In CHG20110101_2011-06-07, a second date follows rather than a time.
    let mut others = starts().filter(|rest| rest.0.len() + 8 < first.0.len()).filter_map(year_first);
    let day = |it: &Reading| it.text.split(' ').next().map(str::to_owned);
    let other = year_first(first).and_then(|first| others.find(|it| day(it) != day(&first)));
    found.extend(other);
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_common_spellings_are_read_and_an_ambiguous_one_has_two_readings() {
        for (text, expected) in [
            ("cmdb2-2024-03-05.sql.gz", "2024-03-05 00:00:00"),
            ("20240305T021530Z.dump", "2024-03-05 02:15:30 UTC"),
            ("cmdb_2024-03-05_06h25m.Tuesday.sql", "2024-03-05 06:25:00"),
            ("cmdb-2024-03-05T02:00:00-05:00.sql", "2024-03-05 02:00:00 -05:00"),
            ("glpi-9.5.7-2024-03-05-23-30.sql", "2024-03-05 23:30:00"),
            ("node-1-2-2024-03-05.sql", "2024-03-05 00:00:00"),
            ("cmdb_2024.3.5.sql", "2024-03-05 00:00:00"),
            ("2024/03/05/cmdb.sql", "2024-03-05 00:00:00"),
            ("cmdb-2024-Mar-05.sql", "2024-03-05 00:00:00"),
            ("cmdb_05Mar2024_0200.sql", "2024-03-05 02:00:00"),
            ("cmdb-March-5-2024.sql", "2024-03-05 00:00:00"),
            ("cmdb-Tue Mar  5 02:00:07 UTC 2024.sql", "2024-03-05 02:00:07 UTC"),
            ("cmdb-Tue Mar  5 02:00:07 PM UTC 2024.sql", "2024-03-05 14:00:07 UTC"),
            ("-- Dumped on Mon Mar 25 14:00:07 2024", "2024-03-25 14:00:07"),
            ("cmdb-25.03.2024.sql", "2024-03-25 00:00:00"),
            ("cmdb-03-25-2024_0210.sql", "2024-03-25 02:10:00"),
            ("cmdb-25032024.sql", "2024-03-25 00:00:00"),
            ("cmdb-03-03-2024.sql", "2024-03-03 00:00:00"),
            ("cmdb-1709604000.sql", "2024-03-05 02:00:00 UTC"),
            ("cmdb-1709604000123.sql", "2024-03-05 02:00:00 UTC"),
            ("-- Generation Time: Mar 05, 2024 at 02:00 PM", "2024-03-05 14:00:00"),
            ("-- Date: Tue, 05 Mar 2024 02:00:00 +0100", "2024-03-05 02:00:00 +0100"),
            ("-- Tiempo de generación: 22-04-2026 a las 15:21:56", "2026-04-22 15:21:56"),
            ("-- Erstellungszeit: 25. Apr 2024 um 9:05", "2024-04-25 09:05:00"),
            ("-- Généré le : 25/04/2024 à 21:05", "2024-04-25 21:05:00"),
            ("-- Date: 2024-03-05 GMT+01:00", "2024-03-05 00:00:00 UTC"),
            ("-- Script date 25.03.2024 2:00:07", "2024-03-25 02:00:07"),
            ("-- Generation Time: 2024-03-05 02:00:07.1230", "2024-03-05 02:00:07"),
            ("cmdb-05-03-2024_0210.sql", "2024-03-05 02:10:00 or 2024-05-03 02:10:00"),
            ("CHG20110101-x_2011-06-07.sql", "2011-01-01 00:00:00 or 2011-06-07 00:00:00"),
            ("CHG20110101_2011-06-07.sql", "2011-01-01 20:11:06 or 2011-06-07 00:00:00"),
            ("cmdb-200305-0200.sql", ""),
            ("cmdb-24-03-05.sql", ""),
            ("cmdb-2024-03.sql", ""),
            ("größe-20240305123.sql", ""),
        ] {
            let found: Vec<String> = readings(text).into_iter().map(|it| it.text).collect();
            assert_eq!(found.join(" or "), expected, "{text}");
        }
    }
}
