//! Sets of sequence numbers, stored as ranges.

use serde::{Deserialize, Serialize};

/// A set of sequence numbers: inclusive ranges that ascend and do not touch.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>")]
pub struct Sequences(Vec<(u64, u64)>);

impl From<Vec<(u64, u64)>> for Sequences {
    fn from(mut ranges: Vec<(u64, u64)>) -> Self {
        ranges.retain(|(first, last)| first <= last);
        ranges.sort_unstable();
        ranges.dedup_by(|next, kept| {
            let touches = next.0 <= kept.1.saturating_add(1);
            if touches {
                kept.1 = kept.1.max(next.1);
            }
            touches
        });
        Self(ranges)
    }
}

impl FromIterator<u64> for Sequences {
    fn from_iter<I: IntoIterator<Item = u64>>(numbers: I) -> Self {
        numbers.into_iter().map(|number| (number, number)).collect::<Vec<_>>().into()
    }
}

impl Sequences {
    /// The numbers from `first` to `last`.
    pub fn range(first: u64, last: u64) -> Self {
        vec![(first, last)].into()
    }

    /// The ranges, ascending.
    pub fn ranges(&self) -> &[(u64, u64)] {
        &self.0
    }

    /// The numbers, ascending.
    pub fn numbers(&self) -> impl DoubleEndedIterator<Item = u64> {
        self.0.iter().flat_map(|(first, last)| *first..=*last)
    }

    /// Whether there is no number.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How many numbers there are.
    pub fn count(&self) -> u64 {
        self.0.iter().map(|(first, last)| (last - first).saturating_add(1)).fold(0, u64::saturating_add)
    }

    /// The largest number.
    pub fn last(&self) -> Option<u64> {
        self.0.last().map(|(_, last)| *last)
    }

    /// The largest number that is at most `number`.
    pub fn floor(&self, number: u64) -> Option<u64> {
        let before = self.0.partition_point(|(first, _)| *first <= number).checked_sub(1)?;
        self.0.get(before).map(|(_, last)| number.min(*last))
    }

    /// Whether it has a number.
    pub fn contains(&self, number: u64) -> bool {
        self.floor(number) == Some(number)
    }

    /// The numbers of both.
    #[must_use]
    pub fn union(&self, other: &Self) -> Self {
        [self.ranges(), other.ranges()].concat().into()
    }

    /// The numbers that the other lacks.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let mut left = Vec::new();
        for &(first, last) in &self.0 {
            let overlapping = other.0.iter().skip(other.0.partition_point(|(_, end)| *end < first));
            let mut next = Some(first);
            for &(start, end) in overlapping.take_while(|(start, _)| *start <= last) {
                left.extend(next.zip(start.checked_sub(1)));
                next = end.checked_add(1);
            }
            left.extend(next.map(|next| (next, last)));
        }
        left.into()
    }

    /// The numbers that the other has too.
    #[must_use]
    pub fn within(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn ranges_behave_like_sets(
            one in prop::collection::btree_set(0..40_u64, 0..30),
            other in prop::collection::btree_set(0..40_u64, 0..30),
            number in 0..45_u64,
        ) {
            let ranges = |set: &BTreeSet<u64>| set.iter().copied().collect::<Sequences>();
            prop_assert_eq!(ranges(&one).union(&ranges(&other)), ranges(&(&one | &other)));
            prop_assert_eq!(ranges(&one).without(&ranges(&other)), ranges(&(&one - &other)));
            prop_assert_eq!(ranges(&one).within(&ranges(&other)), ranges(&(&one & &other)));
            prop_assert_eq!(ranges(&one).floor(number), one.range(..=number).next_back().copied());
            prop_assert_eq!(ranges(&one).count(), one.len() as u64);
            prop_assert!(ranges(&one).numbers().eq(one));
        }
    }

    #[test]
    fn decoding_orders_and_merges_ranges() {
        let read: Sequences = serde_json::from_str("[[7,18446744073709551615],[5,2],[1,3],[4,4]]").unwrap();
        assert_eq!(read.ranges(), [(1, 4), (7, u64::MAX)]);
        assert_eq!(Sequences::range(1, u64::MAX).without(&read).ranges(), [(5, 6)]);
    }
}
