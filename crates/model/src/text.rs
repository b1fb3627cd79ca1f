//! Formats numbers, sizes, times and names for messages.

use std::time::Duration;

use jiff::tz::TimeZone;
use strongroom_core::time::WallTime;

/// A name or message for a terminal: characters that steer one are written as escapes.
pub fn shown(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() {
            out.extend(character.escape_default());
        } else {
            out.push(character);
        }
    }
    out
}

/// A number with its thousands apart: `1,234,567`.
pub fn count(number: u64) -> String {
    let digits = number.to_string();
    let mut out = String::with_capacity(digits.len() + digits.len() / 3);
    for (at, digit) in digits.chars().enumerate() {
        if at > 0 && (digits.len() - at).is_multiple_of(3) {
            out.push(',');
        }
        out.push(digit);
    }
    out
}

/// A size: `1.2 MB`, by thousands.
pub fn size(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["kB", "MB", "GB", "TB", "PB"];
    if bytes < 1000 {
        return format!("{bytes} B");
    }
    let (mut tenths, mut unit) = (bytes / 100, "kB");
    for next in UNITS.iter().skip(1) {
        if tenths < 10_000 {
            break;
        }
        (tenths, unit) = (tenths / 1000, next);
    }
    if tenths >= 1000 { format!("{} {unit}", tenths / 10) } else { format!("{}.{} {unit}", tenths / 10, tenths % 10) }
}

/// A time span: `320 ms`, `4.2 s`, `3 min 12 s`.
pub fn span(duration: Duration) -> String {
    let ms = duration.as_millis();
    match ms {
        0..1000 => format!("{ms} ms"),
        1000..120_000 => format!("{}.{} s", ms / 1000, ms % 1000 / 100),
        _ => format!("{} min {} s", ms / 60_000, ms % 60_000 / 1000),
    }
}

/// A wall clock's reading, to the second.
pub fn time(time: WallTime) -> String {
    jiff::Timestamp::from_microsecond(time.0)
        .map_or_else(|_| time.to_string(), |stamp| stamp.strftime("%Y-%m-%d %H:%M:%SZ").to_string())
}

/// The same to the millisecond.
pub fn fine_time(time: WallTime) -> String {
    zoned(time, TimeZone::UTC).strftime("%Y-%m-%d %H:%M:%S%.3fZ").to_string()
}

/// A wall clock's reading in a zone.
pub fn zoned(time: WallTime, zone: TimeZone) -> jiff::Zoned {
    jiff::Timestamp::from_microsecond(time.0).unwrap_or_default().to_zoned(zone)
}

/// A word for a command line that people paste into a shell.
pub fn quoted(word: &str) -> String {
    let is_plain = !word.is_empty() && word.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_.:@/%,=+".contains(&c));
    if is_plain { word.to_owned() } else { format!("'{}'", shown(word).replace('\'', "'\\''")) }
}

/// The first digits of an id, which usually suffice to name it.
pub fn short(id: impl std::fmt::Display) -> String {
    id.to_string().chars().take(10).collect()
}

/// `1 record`, `2 records`.
pub fn plural(number: u64, one: &str, many: &str) -> String {
    format!("{} {}", count(number), if number == 1 { one } else { many })
}

/// Whole milliseconds.
pub fn ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Milliseconds to the microsecond, for what takes less than one.
pub fn fine_ms(duration: Duration) -> f64 {
    (duration.as_secs_f64() * 1_000_000.0).round() / 1000.0
}

/// A measured duration: exact below a minute, and rounded above.
pub fn length(ms: u64) -> String {
    if ms < 60_000 { span(Duration::from_millis(ms)) } else { rough(ms) }
}

/// A time span in its two greatest units: `3 d 4 h`, `12 min`, `8 s`.
pub fn rough(ms: u64) -> String {
    let s = ms / 1_000;
    let (d, h, min) = (s / 86_400, s / 3_600 % 24, s / 60 % 60);
    let parts = match (d, h, min) {
        (0, 0, 0) => return format!("{s} s"),
        (0, 0, min) => return format!("{min} min"),
        (0, h, min) => [(h, "h"), (min, "min")],
        (d, h, _) => [(d, "d"), (h, "h")],
    };
    let shown: Vec<String> = parts.iter().filter(|(n, _)| *n > 0).map(|(n, unit)| format!("{n} {unit}")).collect();
    shown.join(" ")
}

/// A duration in its two largest units: `4.2 s`, `3 min 12 s`, `2 h`, `1 d 4 h`.
pub fn fine_duration(ms: u64) -> String {
    let seconds = ms / 1_000;
    let pair = |large: u64, large_unit: &str, small: u64, small_unit: &str| match small {
        0 => format!("{large} {large_unit}"),
        _ => format!("{large} {large_unit} {small} {small_unit}"),
    };
    match seconds {
        0..60 if ms % 1_000 < 100 => format!("{seconds} s"),
        0..60 => format!("{seconds}.{} s", ms % 1_000 / 100),
        60..3_600 => pair(seconds / 60, "min", seconds % 60, "s"),
        3_600..86_400 => pair(seconds / 3_600, "h", seconds / 60 % 60, "min"),
        _ => pair(seconds / 86_400, "d", seconds / 3_600 % 24, "h"),
    }
}

/// A size that always has a decimal: `123.4 GB`.
pub fn fine_size(bytes: u64) -> String {
    let units = [("PB", 5), ("TB", 4), ("GB", 3), ("MB", 2), ("kB", 1)];
    let tenths = units.into_iter().map(|(unit, power)| (unit, bytes / (1_000_u64.pow(power) / 10)));
    let largest = tenths.into_iter().find(|(_, tenths)| *tenths >= 10);
    largest.map_or_else(|| format!("{bytes} B"), |(unit, tenths)| format!("{}.{} {unit}", tenths / 10, tenths % 10))
}

/// A configured interval in its largest whole unit: `90 s`, `90 min`, `25 h`, `7 d`.
pub fn interval(seconds: u64) -> String {
    let (number, unit) = whole_units(seconds, &[(86_400, "d"), (3_600, "h"), (60, "min")]).unwrap_or((seconds, "s"));
    format!("{number} {unit}")
}

/// A duration as it is typed in a flag or a file: `90s`, `4h`, `7d`.
pub fn duration_setting(seconds: u64) -> String {
    let (number, unit) = whole_units(seconds, &[(86_400, "d"), (3_600, "h"), (60, "m")]).unwrap_or((seconds, "s"));
    format!("{number}{unit}")
}

/// A size as it is typed in a flag or a file: `4TB`, `16GiB`, or a number of bytes.
pub fn size_setting(bytes: u64) -> String {
    let units = [
        (1 << 40, "TiB"),
        (1_000_000_000_000, "TB"),
        (1 << 30, "GiB"),
        (1_000_000_000, "GB"),
        (1 << 20, "MiB"),
        (1_000_000, "MB"),
    ];
    let (number, unit) = whole_units(bytes, &units).unwrap_or((bytes, ""));
    format!("{number}{unit}")
}

/// A positive amount in the first unit that divides it.
fn whole_units(amount: u64, units: &[(u64, &'static str)]) -> Option<(u64, &'static str)> {
    units.iter().find(|(size, _)| amount > 0 && amount.is_multiple_of(*size)).map(|&(size, unit)| (amount / size, unit))
}

/// Serialises a time as RFC 3339.
pub fn rfc3339<S: serde::Serializer>(time: &WallTime, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&time.to_rfc3339())
}

/// Serialises a time as RFC 3339, or as null.
pub fn time_or_null<S: serde::Serializer>(time: &Option<WallTime>, serializer: S) -> Result<S::Ok, S::Error> {
    match time {
        Some(time) => serializer.collect_str(time),
        None => serializer.serialize_none(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_never_rounded() {
        assert_eq!([0, 90, 5_400, 86_400, 90_000].map(interval), ["0 s", "90 s", "90 min", "1 d", "25 h"]);
        assert_eq!([0, 90, 5_400, 86_400, 90_000].map(duration_setting), ["0s", "90s", "90m", "1d", "25h"]);
        assert_eq!([1_500, 16 << 30, 4_000_000_000_000].map(size_setting), ["1500", "16GiB", "4TB"]);
    }

    #[test]
    fn numbers_sizes_and_spans_are_short() {
        assert_eq!([count(0), count(999), count(1_234_567)], ["0", "999", "1,234,567"]);
        assert_eq!([size(999), size(1234), size(999_999), size(123_456_789)], ["999 B", "1.2 kB", "999 kB", "123 MB"]);
        assert_eq!(size(5_250_000_000), "5.2 GB");
        let spans = [320, 4240, 192_000].map(|ms| span(Duration::from_millis(ms)));
        assert_eq!(spans, ["320 ms", "4.2 s", "3 min 12 s"]);
    }

    #[test]
    fn a_name_can_not_steer_the_terminal() {
        assert_eq!(shown("a\n\u{1b}[2Jb"), "a\\n\\u{1b}[2Jb");
    }
}
