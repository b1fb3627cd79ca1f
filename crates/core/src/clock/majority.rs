//! Finds where a majority of intervals overlap.
//!
//! This is Marzullo's intersection algorithm from RFC 5905, section 11.2.1, with one difference. The RFC first assumes
//! that all clocks are correct, and stops at the first region that enough intervals share. With faulty clocks, more
//! intervals may overlap at a wrong time than at the true one. So this version includes every time that lies in more
//! than half of the intervals. The result is wider, but contains the true time whichever majority is correct.

use crate::time::{Interval, WallTime};

/// The range in which enough intervals overlap, if there is one.
pub type Span = Option<Interval>;

/// Finds all times that lie in at least `enough` of the `intervals`, and returns the shortest interval that covers
/// those times.
pub fn agreed(intervals: &[Interval], enough: usize) -> Span {
    // At equal times, starts sort before ends. Intervals include their end points, so two intervals that only touch
    // still overlap.
    let begins = intervals.iter().map(|interval| (interval.lo, false));
    let ends = intervals.iter().map(|interval| (interval.hi, true));
    let mut edges: Vec<(WallTime, bool)> = begins.chain(ends).collect();
    edges.sort_unstable();
    let (mut open, mut span) = (0_usize, None::<Interval>);
    for (time, is_end) in edges {
        if !is_end {
            open += 1;
        }
        if open >= enough {
            let lo = span.map_or(time, |span| span.lo);
            span = Some(Interval { lo, hi: time });
        }
        if is_end {
            open = open.saturating_sub(1);
        }
    }
    span
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn interval(lo: i64, hi: i64) -> Interval {
        Interval { lo: WallTime(lo), hi: WallTime(hi) }
    }

    /// A brute-force reference that tests every time.
    fn brute_force(intervals: &[Interval], enough: usize) -> Span {
        let holds = |time: i64| intervals.iter().filter(|it| (it.lo.0..=it.hi.0).contains(&time)).count() >= enough;
        let mut times = (-5..50).filter(|time| holds(*time));
        let lo = times.next()?;
        Some(interval(lo, times.next_back().unwrap_or(lo)))
    }

    #[test]
    fn a_larger_overlap_at_a_wrong_time_does_not_exclude_the_true_time() {
        // Three intervals contain the true time, 30. Two of them are wide, and overlap two faulty ones at 10.
        let intervals = [interval(0, 31), interval(5, 32), interval(29, 30), interval(8, 12), interval(9, 11)];
        assert_eq!(agreed(&intervals, 3), Some(interval(8, 30)));
        assert_eq!(agreed(&intervals, 4), Some(interval(9, 11)));
        assert_eq!(agreed(&intervals, 5), None);
    }

    proptest! {
        #[test]
        fn the_result_matches_brute_force(
            raw in proptest::collection::vec((0_i64..40, 0_i64..10), 1..8),
            enough in 1_usize..6,
        ) {
            let intervals: Vec<_> = raw.into_iter().map(|(lo, width)| interval(lo, lo + width)).collect();
            prop_assert_eq!(agreed(&intervals, enough), brute_force(&intervals, enough));
        }
    }
}
