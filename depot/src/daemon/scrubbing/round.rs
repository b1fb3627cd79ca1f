//! How far a scrub is, and when its next slice is due.
//!
//! Owns the pace, and what outlives the process. It is told the time and touches no file.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

/// Microseconds from one slice to the next: 256 of them are thirty days.
const SLICE_US: i64 = 30 * 24 * 3_600 * 1_000_000 / 256;

/// A round over all files of a depot, and what is left of those before.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// When its first slice was due.
    begun: WallTime,
    /// The slice that is read next.
    pub(super) slice: u8,
    /// The number of the last request that was taken up.
    #[serde(default)]
    pub(super) asked: u64,
    /// Whether it was asked for, and so goes on without waiting.
    #[serde(default)]
    pub is_hurried: bool,
    /// When the round before came to its end.
    #[serde(default)]
    pub ended: Option<WallTime>,
    /// Files that are damaged and not replaced yet.
    #[serde(default)]
    pub damaged: u64,
    /// The slices that they are in or have kept from being read, which a new process reads first.
    #[serde(default)]
    pub(super) suspects: BTreeSet<u8>,
    /// Files that were replaced, in all rounds together.
    #[serde(default)]
    pub mended: u64,
}

impl Round {
    /// The round that a file tells of, or a new one.
    pub(super) fn read(text: Option<&str>, now: WallTime) -> Self {
        text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_else(|| Self {
            begun: now,
            slice: 0,
            asked: 0,
            is_hurried: false,
            ended: None,
            damaged: 0,
            suspects: BTreeSet::new(),
            mended: 0,
        })
    }

    /// How many of a hundred slices were read.
    pub fn percent(&self) -> u64 {
        u64::from(self.slice) * 100 / 256
    }

    /// For how long the next slice has been due.
    pub fn late(&self, now: WallTime) -> Duration {
        Duration::from_micros(u64::try_from(self.late_us(now)).unwrap_or_default())
    }

    fn late_us(&self, now: WallTime) -> i64 {
        now.0.saturating_sub(self.begun.0).saturating_sub(SLICE_US * i64::from(self.slice))
    }

    /// The slice that is to be read now, if any. A request under a new number begins a round, but not before one that
    /// was asked for has come to its end.
    pub(super) fn due(&mut self, asked: Option<u64>, now: WallTime) -> Option<u8> {
        if let Some(asked) = asked.filter(|asked| *asked != self.asked && !self.is_hurried) {
            (self.asked, self.is_hurried, self.begun, self.slice) = (asked, true, now, 0);
        }
        // A clock that was put back a year does not stop the scrub for one.
        if self.late_us(now) < -SLICE_US {
            self.begun = WallTime(now.0.saturating_sub(SLICE_US * i64::from(self.slice)));
        }
        (self.is_hurried || self.late_us(now) >= 0).then_some(self.slice)
    }

    /// A slice was read.
    pub(super) const fn advance(&mut self, now: WallTime) {
        self.slice = self.slice.wrapping_add(1);
        if self.slice == 0 {
            (self.begun, self.ended, self.is_hurried) = (now, Some(now), false);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(days: i64) -> WallTime {
        WallTime(days * 24 * 3_600 * 1_000_000)
    }

    /// The slices that are read without a rest.
    fn read_on(round: &mut Round, asked: Option<u64>, now: WallTime) -> Vec<u8> {
        std::iter::from_fn(|| round.due(asked, now).inspect(|_| round.advance(now))).collect()
    }

    #[test]
    fn a_round_takes_thirty_days_and_one_that_is_late_does_not_wait() {
        let mut round = Round::read(None, at(100));
        assert_eq!(round.late(at(101)), Duration::from_hours(24));
        assert!(read_on(&mut round, None, at(115)).into_iter().eq(0..=128));
        assert_eq!((round.percent(), round.late(at(115)), round.ended), (50, Duration::ZERO, None));
        let mut round = Round::read(Some(&serde_json::to_string(&round).unwrap()), at(130));
        assert!(read_on(&mut round, None, at(130)).into_iter().eq((129..=255).chain([0])));
        assert_eq!(round.ended, Some(at(130)));
    }

    #[test]
    fn a_request_has_everything_read_once() {
        let mut round = Round::read(None, at(100));
        read_on(&mut round, None, at(110));
        assert!(read_on(&mut round, Some(1), at(110)).into_iter().eq((0..=255).chain([0])));
        assert!(read_on(&mut round, Some(1), at(110)).is_empty());
        assert_eq!(round.due(Some(2), at(110)), Some(0));
        round.advance(at(110));
        assert!(read_on(&mut round, Some(3), at(110)).into_iter().eq((1..=255).chain(0..=255).chain([0])));
    }

    #[test]
    fn a_clock_that_is_put_back_neither_stops_a_round_nor_begins_it_anew() {
        let mut round = Round::read(None, at(500));
        read_on(&mut round, None, at(515));
        assert_eq!(read_on(&mut round, None, at(150)), [129]);
        assert_eq!(read_on(&mut round, None, at(151)).len(), 8);
    }

    #[test]
    fn a_file_that_makes_no_sense_begins_a_new_round() {
        for text in ["{", r#"{"begun":0,"slice":256}"#] {
            assert_eq!(Round::read(Some(text), at(5)), Round::read(None, at(5)));
        }
        assert_eq!(Round::read(Some(r#"{"begun":0,"slice":7}"#), at(5)).slice, 7);
    }
}
