//! A set of snapshot numbers, kept as sorted ranges that don't touch.

use std::ops::Range;

#[derive(Clone, Debug, Default)]
pub(super) struct Ranges(Vec<Range<usize>>);

impl Ranges {
    pub(super) fn insert(&mut self, mut new: Range<usize>) {
        self.0.retain(|old| {
            let touches = old.start <= new.end && new.start <= old.end;
            if touches {
                new = old.start.min(new.start)..old.end.max(new.end);
            }
            !touches
        });
        self.0.insert(self.0.partition_point(|old| old.start < new.start), new);
    }

    pub(super) fn ranges(&self) -> &[Range<usize>] {
        &self.0
    }

    pub(super) fn count(&self) -> usize {
        self.0.iter().map(ExactSizeIterator::len).sum()
    }

    pub(super) fn contains(&self, wanted: &Range<usize>) -> bool {
        self.0.iter().any(|it| it.start <= wanted.start && wanted.end <= it.end)
    }

    /// The first run of numbers within `wanted` that the set lacks.
    pub(super) fn first_gap(&self, wanted: Range<usize>) -> Option<Range<usize>> {
        let start = self.0.iter().find(|it| it.contains(&wanted.start)).map_or(wanted.start, |it| it.end);
        let end = self.0.iter().find(|it| it.start > start).map_or(wanted.end, |it| it.start.min(wanted.end));
        (start < end).then_some(start..end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_merge_and_gaps_are_found() {
        let mut set = Ranges::default();
        for range in [8..9, 0..2, 4..5, 5..6] {
            set.insert(range);
        }
        assert_eq!((set.ranges(), set.count()), ([0..2, 4..6, 8..9].as_slice(), 5));
        let gaps = [0..9, 3..9, 4..7, 4..6, 9..12].map(|wanted| set.first_gap(wanted));
        assert_eq!(gaps, [Some(2..4), Some(3..4), Some(6..7), None, Some(9..12)]);
        assert!(!set.contains(&(1..5)));
        set.insert(2..8);
        assert!(set.contains(&(0..9)));
    }
}
