//! Where a majority of intervals agrees.
//!
//! This is the intersection of RFC 5905, section 11.2.1, after Marzullo, with one difference. The RFC begins with the hope
//! that nobody lies, and ends with the first region that enough intervals share. Where some lie, more of them may meet
//! beside the truth than on it. So every time counts here that a bare majority allows: the answer is wider, and holds the
//! truth whichever majority it is that tells it.

use crate::time::{Interval, WallTime};

/// Where enough intervals agree.
pub type Span = Option<Interval>;

/// The shortest interval that holds every time which at least `enough` of these hold.
pub fn agreed(intervals: &[Interval], enough: usize) -> Span {
    // An interval begins before another one ends at the same time: both hold it.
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

    /// Too simple to be wrong: tries every time.
    fn tried(intervals: &[Interval], enough: usize) -> Span {
        let holds = |time: i64| intervals.iter().filter(|it| (it.lo.0..=it.hi.0).contains(&time)).count() >= enough;
        let mut times = (-5..50).filter(|time| holds(*time));
        let lo = times.next()?;
        Some(interval(lo, times.next_back().unwrap_or(lo)))
    }

    #[test]
    fn more_that_meet_beside_the_truth_do_not_hide_it() {
        // Three tell the truth, which is 30; two of them are unsure, and two liars meet them at 10.
        let intervals = [interval(0, 31), interval(5, 32), interval(29, 30), interval(8, 12), interval(9, 11)];
        assert_eq!(agreed(&intervals, 3), Some(interval(8, 30)));
        assert_eq!(agreed(&intervals, 4), Some(interval(9, 11)));
        assert_eq!(agreed(&intervals, 5), None);
    }

    proptest! {
        #[test]
        fn it_is_what_trying_every_time_finds(
            raw in proptest::collection::vec((0_i64..40, 0_i64..10), 1..8),
            enough in 1_usize..6,
        ) {
            let intervals: Vec<_> = raw.into_iter().map(|(lo, width)| interval(lo, lo + width)).collect();
            prop_assert_eq!(agreed(&intervals, enough), tried(&intervals, enough));
        }
    }
}
