//! Formats times, sizes and lists for the sentences of a report.

pub(crate) use strongroom_model::text::count as grouped;
pub use strongroom_model::text::{fine_duration as duration_text, fine_size as size_text};

use crate::limits::DAY_S;

/// The names in a list before the rest is counted.
const NAMES_LISTED: usize = 5;

/// A time of a scenario: `02:00:20` on its first day, and `day 2 02:00:20` after it.
pub fn time_text(ms: u64) -> String {
    let seconds = ms / 1_000;
    let clock = format!("{:02}:{:02}:{:02}", seconds / 3_600 % 24, seconds / 60 % 60, seconds % 60);
    match seconds / DAY_S {
        0 => clock,
        days => format!("day {} {clock}", days + 1),
    }
}

/// `1 source`, `10,000 sources`.
pub(crate) fn counted(count: usize, noun: &str) -> String {
    format!("{} {noun}{}", grouped(count as u64), if count == 1 { "" } else { "s" })
}

/// The first names of a list, and the number of the others.
pub(crate) fn listed<'a>(names: impl IntoIterator<Item = &'a str>) -> String {
    let mut names = names.into_iter();
    let first = names.by_ref().take(NAMES_LISTED).collect::<Vec<_>>().join(", ");
    match names.count() {
        0 => first,
        more => format!("{first} and {} more", grouped(more as u64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantities_use_their_largest_units() {
        let durations = [0, 4_250, 192_000, 7_200_000, 100_800_000].map(duration_text);
        assert_eq!(durations, ["0 s", "4.2 s", "3 min 12 s", "2 h", "1 d 4 h"]);
        assert_eq!([7_220_000, 93_600_000].map(time_text), ["02:00:20", "day 2 02:00:00"]);
        assert_eq!([999, 1_000, 1_250_000_000].map(size_text), ["999 B", "1.0 kB", "1.2 GB"]);
        assert_eq!(counted(10_050, "source"), "10,050 sources");
        assert_eq!(listed(["a", "b", "c", "d", "e", "f", "g"]), "a, b, c, d, e and 2 more");
    }
}
