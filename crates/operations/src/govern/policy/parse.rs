//! Parses durations, calendars and windows. An error names the option and the position in its text.

use std::collections::BTreeSet;

use strongroom_core::contract::{
    Blackout, Calendar, Label, NotATime, Retention, Span, TagRules, TimeOfDay, Weekday, Window, ZoneName,
};
use strongroom_core::input::{parse_bytes, parse_moment};
use strongroom_core::time::{WallTime, parse_seconds};
use strongroom_model::text;
use strongroom_retention::presets;

use crate::installation::bad_value::BadValue;

/// The days, in the order of [`Weekday::ALL`].
pub(super) const DAY_NAMES: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The text of an option.
#[derive(Clone, Copy, Debug)]
pub struct Text<'a> {
    option: &'static str,
    whole: &'a str,
    part: &'a str,
}

impl<'a> Text<'a> {
    /// The whole text of an option.
    pub const fn of(option: &'static str, whole: &'a str) -> Self {
        Self { option, whole, part: whole }
    }

    fn part(self, part: &'a str) -> Self {
        Self { part: part.trim(), ..self }
    }

    /// An error at this position.
    fn wrong(self, why: impl std::fmt::Display) -> BadValue {
        // A part is a slice of the whole.
        let bytes = self.part.as_ptr().addr().saturating_sub(self.whole.as_ptr().addr());
        let place = self.whole.get(..bytes).map_or(0, |before| before.chars().count()) + 1;
        let Self { option, whole, part } = self;
        if part == whole {
            return BadValue::new(option, whole, why);
        }
        BadValue::new(option, whole, format!("at character {place}, {part:?}: {why}"))
    }

    /// Whether the text is `none`.
    pub(super) fn is_none(self) -> bool {
        self.whole.eq_ignore_ascii_case("none")
    }

    /// A duration in seconds.
    pub(super) fn seconds(self) -> Result<u64, BadValue> {
        parse_seconds(self.part).ok_or_else(|| self.wrong("not a duration; write it as 90s, 15m, 1h30m, 2 days or 1w"))
    }

    /// A duration in seconds, as a narrower integer.
    pub(super) fn seconds_short(self) -> Result<u32, BadValue> {
        u32::try_from(self.seconds()?).map_err(|_| self.wrong("the duration is too long"))
    }

    /// Whole minutes.
    pub fn minutes(self) -> Result<u32, BadValue> {
        let seconds = self.seconds()?;
        if !seconds.is_multiple_of(60) {
            return Err(self.wrong("only whole minutes are allowed"));
        }
        u32::try_from(seconds / 60).map_err(|_| self.wrong("the duration is too long"))
    }

    /// Whole days.
    pub(super) fn days(self) -> Result<u32, BadValue> {
        let days =
            Some(self.seconds()?).filter(|seconds| seconds.is_multiple_of(86_400)).map(|seconds| seconds / 86_400);
        days.and_then(|days| u32::try_from(days).ok()).ok_or_else(|| self.wrong("write it in whole days, as 90d"))
    }

    /// A size, or `unlimited`, which is 0.
    pub(super) fn quota(self) -> Result<u64, BadValue> {
        match parse_bytes(self.part) {
            _ if self.part.eq_ignore_ascii_case("unlimited") => Ok(0),
            Ok(0) => Err(self.wrong("nothing could be stored; write `unlimited` for no limit")),
            bytes => bytes.map_err(|error| self.wrong(error)),
        }
    }

    /// `daily=14,weekly=8`, or a preset followed by what differs from it. What is not named is 0.
    pub(super) fn retention(self) -> Result<(Retention, TagRules), BadValue> {
        let mut tags = TagRules::new();
        let preset = self.part.split(',').next().and_then(|first| presets::named(first.trim()));
        let mut kept = preset.map_or_default(|preset| preset.retention);
        let mut seen = BTreeSet::new();
        for part in self.part.split(',').skip(preset.iter().len()) {
            let here = self.part(part);
            if let Some(rule) = here.part.strip_prefix("tag:") {
                let (tag, days) = here.part(rule).tag_rule()?;
                if tags.insert(tag, days).is_some() {
                    return Err(here.wrong("this tag is given twice"));
                }
                continue;
            }
            let malformed = || here.wrong("write it as daily=14, or begin with a preset: sox, hipaa or gdpr");
            let (key, count) = part.split_once('=').ok_or_else(malformed)?;
            if !seen.insert(key.trim().to_ascii_lowercase()) {
                return Err(here.wrong("this key is given twice"));
            }
            let place = match key.trim().to_ascii_lowercase().as_str() {
                "last" => &mut kept.last,
                "hourly" => &mut kept.hourly,
                "daily" => &mut kept.daily,
                "weekly" => &mut kept.weekly,
                "monthly" => &mut kept.monthly,
                "yearly" => &mut kept.yearly,
                "days_min" => &mut kept.days_min,
                "days_max" => &mut kept.days_max,
                _ => {
                    let keys = "last, hourly, daily, weekly, monthly, yearly, days_min, days_max and tag:TAG";
                    return Err(here.wrong(format!("the keys are {keys}")));
                }
            };
            *place = count.trim().parse().map_err(|_| here.part(count).wrong("not a number"))?;
        }
        if !tags.is_empty() && kept == Retention::default() {
            return Err(self.wrong("it replaces all rules, so add those for other snapshots, such as daily=14"));
        }
        if kept.days_max > 0 && tags.values().any(|days| *days > kept.days_max) {
            return Err(self.wrong("a tag can't be kept for longer than days_max"));
        }
        Ok((kept, tags))
    }

    /// `TAG=90d`. The unit is required, because a bare number could be a count.
    fn tag_rule(self) -> Result<(Label, u32), BadValue> {
        let parts = self.part.rsplit_once('=').filter(|(_, period)| period.ends_with(char::is_alphabetic));
        let (tag, period) = parts.ok_or_else(|| self.wrong("give a period, as in tag:before-upgrade=90d"))?;
        let tag = Label::try_from(tag.trim().to_owned()).map_err(|error| self.part(tag).wrong(error))?;
        Ok((tag, self.part(period).days()?))
    }

    /// `[DAYS] HH:MM[,HH:MM] [ZONE]`.
    pub fn calendar(self) -> Result<Calendar, BadValue> {
        let (weekdays, when, zone) = self.days_when_zone()?;
        let at = when.part.split(',').map(|time| when.part(time).time()).collect::<Result<_, _>>()?;
        Ok(Calendar { at, weekdays, zone })
    }

    /// `[DAYS] HH:MM-HH:MM [ZONE]`.
    pub(super) fn window(self) -> Result<Window, BadValue> {
        let (weekdays, when, zone) = self.days_when_zone()?;
        let (from, to) = when.part.split_once('-').ok_or_else(|| when.wrong("write it as 22:00-06:00"))?;
        Ok(Window { weekdays, from: when.part(from).time()?, to: when.part(to).time()?, zone })
    }

    /// A window, or `TIME..TIME`.
    pub(super) fn blackout(self, now: WallTime) -> Result<Blackout, BadValue> {
        let Some((from, until)) = self.part.split_once("..") else { return self.window().map(Blackout::Weekly) };
        let moment = |text| {
            let here = self.part(text);
            parse_moment(here.part, &text::zoned(now, jiff::tz::TimeZone::UTC), jiff::tz::db())
                .map_err(|error| here.wrong(error))
        };
        let (from, until) = (moment(from)?, moment(until)?);
        // A day at the end is included.
        let until = if until.is_day { WallTime(until.last.0.saturating_add(1)) } else { until.first };
        Ok(Blackout::Once(Span { from: from.first, until }))
    }

    /// Splits `[DAYS] TIMES [ZONE]`. The times start at the first digit, and may have spaces after their separators.
    fn days_when_zone(self) -> Result<(BTreeSet<Weekday>, Self, ZoneName), BadValue> {
        let malformed = || self.wrong("write it as \"mon-fri 22:00-06:00 Europe/Berlin\"");
        let (days, rest) = self.part.split_at(self.part.find(|c: char| c.is_ascii_digit()).ok_or_else(malformed)?);
        let rest = rest.trim_end();
        let starts_zone = |(at, _): &(usize, &str)| {
            let (before, after) = rest.split_at(*at);
            let is_offset = after.trim_start().starts_with(['+', '-']) && (self.option == "at" || before.contains('-'));
            after.trim_start().starts_with(char::is_alphabetic) || is_offset
        };
        let (when, zone) = rest.split_at(rest.match_indices(' ').find(starts_zone).map_or(rest.len(), |(at, _)| at));
        let weekdays = if days.trim().is_empty() { Weekday::ALL.into() } else { self.part(days).weekdays()? };
        let zone = match zone.trim() {
            name if name.is_empty() || name.eq_ignore_ascii_case("utc") => ZoneName::utc(),
            name => name.parse().map_err(|error| self.part(name).wrong(error))?,
        };
        Ok((weekdays, self.part(when), zone))
    }

    /// `mon,wed`, `mon-fri`, and both.
    fn weekdays(self) -> Result<BTreeSet<Weekday>, BadValue> {
        let mut days = BTreeSet::new();
        for part in self.part.split(',') {
            let here = self.part(part);
            match part.split_once('-') {
                Some((from, to)) => {
                    let (from, to) = (here.part(from).weekday()?, here.part(to).weekday()?);
                    let from_there = Weekday::ALL.into_iter().cycle().skip_while(|day| *day != from);
                    let mut is_over = false;
                    days.extend(from_there.take(Weekday::ALL.len()).take_while(|day| {
                        let is_before = !is_over;
                        is_over |= *day == to;
                        is_before
                    }));
                }
                None => drop(days.insert(here.weekday()?)),
            }
        }
        Ok(days)
    }

    fn weekday(self) -> Result<Weekday, BadValue> {
        let typed = self.part.to_ascii_lowercase();
        let found = DAY_NAMES.iter().zip(Weekday::ALL).find(|(name, _)| typed.len() >= 3 && name.starts_with(&typed));
        found.map(|(_, day)| day).ok_or_else(|| self.wrong("the days are mon, tue, wed, thu, fri, sat and sun"))
    }

    fn time(self) -> Result<TimeOfDay, BadValue> {
        format!("{:0>5}", self.part).parse().ok().filter(|_| self.part.len() >= 4).ok_or_else(|| self.wrong(NotATime))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_model::failure::Failure;

    use super::*;

    fn wrong<T>(read: Result<T, BadValue>) -> String {
        Failure::from(read.err().unwrap()).to_string()
    }

    #[test]
    fn times_are_read_as_people_write_them() {
        for (text, seconds) in [
            ("90s", 90),
            ("15m", 900),
            ("4h", 14_400),
            ("1d", 86_400),
            ("1h30m", 5_400),
            ("1.5h", 5_400),
            ("2 days", 172_800),
            ("1w", 604_800),
        ] {
            assert_eq!(Text::of("rpo", text).seconds().unwrap(), seconds, "{text}");
        }
        for text in ["", "h", "4", "4x", "-1h", "1 month", "0.5s", "99999999999999999999h", "9999999999999999h", "4hä"]
        {
            assert!(Text::of("rpo", text).seconds().is_err(), "{text}");
        }
        assert!(Text::of("every", "90s").minutes().is_err());
    }

    #[test]
    fn windows_have_days_and_zones_where_they_are_named() {
        let window = |text: &'static str| Text::of("window", text).window().unwrap();
        let plain = window("22:00-06:00");
        assert_eq!((plain.weekdays.len(), plain.zone), (7, ZoneName::utc()));
        let whole = window("fri-mon 22:00-06:00 Europe/Berlin");
        let days: Vec<Weekday> = whole.weekdays.into_iter().collect();
        assert_eq!(days, [Weekday::Mon, Weekday::Fri, Weekday::Sat, Weekday::Sun]);
        assert_eq!(window("sat,sun 00:00-24:00").weekdays.len(), 2);
        assert_eq!(window("22:00-06:00 +02:00").zone.to_string(), "+02:00");
        assert_eq!(Text::of("at", "mon-fri 01:30,13:00 Europe/Berlin").calendar().unwrap().at.len(), 2);
    }

    #[test]
    fn what_is_wrong_is_told_with_its_option_and_its_place() {
        let found = wrong(Text::of("window", "mon 22:00-6:70 Europe/Berlin").window());
        assert!(found.starts_with("--window \"mon 22:00-6:70 Europe/Berlin\": at character 11, \"6:70\": "), "{found}");
        let found = wrong(Text::of("window", "mo 22:00-06:00").window());
        assert!(found.contains("at character 1, \"mo\": the days are mon"), "{found}");
        let found = wrong(Text::of("blackout", "2027-12-31T12:00:00Z..2028").blackout(WallTime(0)));
        assert!(found.contains("at character 23, \"2028\""), "{found}");
        let found = wrong(Text::of("keep", "daily=14,weekly=x").retention());
        assert!(found.contains("at character 17, \"x\": not a number"), "{found}");
        let found = wrong(Text::of("window", "").window());
        assert!(found.contains("write it as"), "{found}");
    }

    #[test]
    fn a_blackout_comes_back_or_comes_once() {
        let weekly = Text::of("blackout", "sun 23:00-24:00").blackout(WallTime(0)).unwrap();
        assert!(matches!(weekly, Blackout::Weekly(_)));
        let once =
            Text::of("blackout", "2027-12-31T12:00:00+01:00..2028-01-02T00:00:00+01:00").blackout(WallTime(0)).unwrap();
        assert!(matches!(once, Blackout::Once(Span { from, until }) if from < until));
    }
}
