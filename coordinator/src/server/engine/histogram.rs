//! A latency histogram with a few fixed buckets.
//!
//! The buckets cover everything from a local disk write to a commit across continents. A histogram has a constant size,
//! and is used only for monitoring.

use std::time::Duration;

/// The upper bounds of the buckets, as metric labels and as durations.
const BUCKETS: [(&str, Duration); 13] = [
    ("0.001", Duration::from_millis(1)),
    ("0.0025", Duration::from_micros(2_500)),
    ("0.005", Duration::from_millis(5)),
    ("0.01", Duration::from_millis(10)),
    ("0.025", Duration::from_millis(25)),
    ("0.05", Duration::from_millis(50)),
    ("0.1", Duration::from_millis(100)),
    ("0.25", Duration::from_millis(250)),
    ("0.5", Duration::from_millis(500)),
    ("1", Duration::from_secs(1)),
    ("2.5", Duration::from_millis(2_500)),
    ("5", Duration::from_secs(5)),
    ("10", Duration::from_secs(10)),
];

/// A histogram of durations.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Histogram {
    within: [u64; BUCKETS.len()],
    number: u64,
    sum: Duration,
}

impl Histogram {
    /// Records a duration.
    pub fn note(&mut self, took: Duration) {
        for ((_, bound), number) in BUCKETS.iter().zip(&mut self.within) {
            *number += u64::from(took <= *bound);
        }
        self.number += 1;
        self.sum = self.sum.saturating_add(took);
    }

    /// The cumulative count for each upper bound.
    pub fn classes(&self) -> impl Iterator<Item = (&'static str, u64)> {
        BUCKETS.iter().zip(self.within).map(|((bound, _), number)| (*bound, number))
    }

    /// The number of recorded durations.
    pub const fn number(&self) -> u64 {
        self.number
    }

    /// The sum of the recorded durations.
    pub const fn sum(&self) -> Duration {
        self.sum
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn buckets_are_cumulative() {
        let mut histogram = Histogram::default();
        for millis in [1, 2, 30, 60_000] {
            histogram.note(Duration::from_millis(millis));
        }
        let at = |wanted| histogram.classes().find(|(bound, _)| *bound == wanted).unwrap().1;
        assert_eq!([at("0.001"), at("0.0025"), at("0.025"), at("0.05"), at("10")], [1, 2, 2, 3, 3]);
        assert_eq!((histogram.number(), histogram.sum()), (4, Duration::from_millis(60_033)));
    }

    #[test]
    fn bounds_match_their_labels_and_ascend() {
        for (text, bound) in BUCKETS {
            assert!((text.parse::<f64>().unwrap() - bound.as_secs_f64()).abs() < 1e-9);
        }
        assert!(BUCKETS.is_sorted_by_key(|(_, bound)| bound));
    }
}
