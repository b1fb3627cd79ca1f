//! Parses the options `--from` and `--until`.

use jiff::tz::TimeZone;
use strongroom_core::error::Code;
use strongroom_core::input::{Moment, parse_moment};
use strongroom_core::time::{Interval, WallTime, parse_seconds};
use strongroom_model::failure::Failure;
use strongroom_model::text;

use crate::Client;

/// The period between two times. A duration stands for that long ago, and a missing end is open.
pub(crate) fn parse(client: &Client, since: Option<&str>, until: Option<&str>) -> Result<Interval, Failure> {
    let since = since.map(|text| moment(client, "--from", text)).transpose()?;
    let until = until.map(|text| moment(client, "--until", text)).transpose()?;
    let period = Interval {
        lo: since.map_or(WallTime(i64::MIN), |it| it.first),
        hi: until.map_or(WallTime(i64::MAX), |it| it.last),
    };
    if period.lo > period.hi {
        return Err(Failure::new(Code::Usage, "--from is later than --until").advise("Swap the two times."));
    }
    Ok(period)
}

fn moment(client: &Client, option: &str, text: &str) -> Result<Moment, Failure> {
    let now = client.clock.wall();
    parse_moment(text, &text::zoned(now, TimeZone::system()), jiff::tz::db()).or_else(|error| {
        let ago = parse_seconds(text).map(std::time::Duration::from_secs).ok_or_else(|| {
            Failure::because(Code::Usage, format!("{option} {text:?} is not a valid time"), error)
                .advise("Give a time such as \"2026-03-01 14:00\" or yesterday, or a duration such as 2h.")
        })?;
        let time = WallTime(now.0.saturating_sub(i64::try_from(ago.as_micros()).unwrap_or(i64::MAX)));
        Ok(Moment { first: time, last: time, is_day: false })
    })
}
