//! Tracks a scrub's progress and decides when its next slice (1/256 of the files) is due.
//!
//! This is the state that survives a restart. The caller passes the time and does all file access.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

/// The interval in microseconds between scrubbing one slice of the files and the next, so that all 256 slices take
/// thirty days.
const SLICE_US: i64 = 30 * 24 * 3_600 * 1_000_000 / 256;

/// One scrub pass over all files of a depot, with the totals of earlier passes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Round {
    /// The time at which this scrub round was scheduled to begin.
    begun: WallTime,
    /// The next of the 256 slices (groups of files) to scrub.
    pub(super) slice: u8,
    /// The number of the latest scrub request for which a round was started.
    #[serde(default)]
    pub(super) asked: u64,
    /// Whether an operator requested this scrub round, which therefore runs without pauses.
    #[serde(default)]
    pub is_hurried: bool,
    /// When the previous round ended.
    #[serde(default)]
    pub ended: Option<WallTime>,
    /// Number of damaged files that are not repaired yet.
    #[serde(default)]
    pub damaged: u64,
    /// The slices (groups of files) that contain damaged files, or files that the scrub could not reach because of
    /// other damage. A restarted process scrubs these slices first.
    #[serde(default)]
    pub(super) suspects: BTreeSet<u8>,
    /// Number of repaired files, over all rounds.
    #[serde(default)]
    pub mended: u64,
}

impl Round {
    /// Parses a saved round. Starts a new round if `text` is missing or invalid.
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

    /// Returns the progress of this scrub round as a percentage.
    pub fn percent(&self) -> u64 {
        u64::from(self.slice) * 100 / 256
    }

    /// Returns how far the scrub is behind schedule.
    pub fn late(&self, now: WallTime) -> Duration {
        Duration::from_micros(u64::try_from(self.late_us(now)).unwrap_or_default())
    }

    fn late_us(&self, now: WallTime) -> i64 {
        now.0.saturating_sub(self.begun.0).saturating_sub(SLICE_US * i64::from(self.slice))
    }

    /// Returns the slice of files that is due to be scrubbed, if any. `asked` is the number of the latest scrub
    /// request. A new number starts a new round, but not while a round for an earlier request is still in progress.
    pub(super) fn due(&mut self, asked: Option<u64>, now: WallTime) -> Option<u8> {
        if let Some(asked) = asked.filter(|asked| *asked != self.asked && !self.is_hurried) {
            (self.asked, self.is_hurried, self.begun, self.slice) = (asked, true, now, 0);
        }
        // If the clock was set back, move the schedule back too. The scrub would otherwise stall until the clock had
        // caught up.
        if self.late_us(now) < -SLICE_US {
            self.begun = WallTime(now.0.saturating_sub(SLICE_US * i64::from(self.slice)));
        }
        (self.is_hurried || self.late_us(now) >= 0).then_some(self.slice)
    }

    /// Records that a slice was read.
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

    /// Advances through all slices that are due at `now`, and returns them.
    fn read_due_slices(round: &mut Round, asked: Option<u64>, now: WallTime) -> Vec<u8> {
        std::iter::from_fn(|| round.due(asked, now).inspect(|_| round.advance(now))).collect()
    }

    #[test]
    fn a_round_takes_thirty_days_and_a_late_round_catches_up() {
        let mut round = Round::read(None, at(100));
        assert_eq!(round.late(at(101)), Duration::from_hours(24));
        assert!(read_due_slices(&mut round, None, at(115)).into_iter().eq(0..=128));
        assert_eq!((round.percent(), round.late(at(115)), round.ended), (50, Duration::ZERO, None));
        let mut round = Round::read(Some(&serde_json::to_string(&round).unwrap()), at(130));
        assert!(read_due_slices(&mut round, None, at(130)).into_iter().eq((129..=255).chain([0])));
        assert_eq!(round.ended, Some(at(130)));
    }

    #[test]
    fn a_request_scrubs_every_slice_once() {
        let mut round = Round::read(None, at(100));
        read_due_slices(&mut round, None, at(110));
        assert!(read_due_slices(&mut round, Some(1), at(110)).into_iter().eq((0..=255).chain([0])));
        assert!(read_due_slices(&mut round, Some(1), at(110)).is_empty());
        assert_eq!(round.due(Some(2), at(110)), Some(0));
        round.advance(at(110));
        assert!(read_due_slices(&mut round, Some(3), at(110)).into_iter().eq((1..=255).chain(0..=255).chain([0])));
    }

    #[test]
    fn setting_the_clock_back_neither_stalls_nor_restarts_a_round() {
        let mut round = Round::read(None, at(500));
        read_due_slices(&mut round, None, at(515));
        assert_eq!(read_due_slices(&mut round, None, at(150)), [129]);
        assert_eq!(read_due_slices(&mut round, None, at(151)).len(), 8);
    }

    #[test]
    fn an_invalid_progress_file_starts_a_new_round() {
        for text in ["{", r#"{"begun":0,"slice":256}"#] {
            assert_eq!(Round::read(Some(text), at(5)), Round::read(None, at(5)));
        }
        assert_eq!(Round::read(Some(r#"{"begun":0,"slice":7}"#), at(5)).slice, 7);
    }
}
