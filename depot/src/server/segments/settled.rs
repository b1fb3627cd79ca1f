//! Keeps the cost of replication passes independent of a journal's length.
//!
//! The first segments of a chain need no comparison with the peers if this depot has all of them. They are still listed
//! from time to time, to find files that have disappeared.

use std::collections::BTreeSet;

use strongroom_core::id::DepotId;
use strongroom_host::segments::SegmentName;
use strongroom_retention::Sequences;

/// How many settled segments a pass lists on average.
const SEGMENTS_PER_PASS: u64 = 1024;

/// What a replication pass compares: the segments after some snapshots, with some peers.
pub(super) type Scope = (Sequences, BTreeSet<DepotId>);

/// The segments that the next passes may skip.
pub(super) struct Settled {
    scope: Scope,
    last: SegmentName,
    passes_left: u64,
}

impl Settled {
    /// Takes the segments that this depot has after a complete pass.
    pub(super) fn of(scope: Scope, here: &BTreeSet<SegmentName>) -> Option<Self> {
        let first = *here.first()?;
        let unbroken =
            here.iter().zip(1..).take_while(|(name, number)| **name == SegmentName { number: *number, ..first });
        let (&last, count) = unbroken.last()?;
        Some(Self { scope, last, passes_left: count / SEGMENTS_PER_PASS })
    }

    /// The last segment that a pass may skip. `None` if the pass must be complete.
    pub(super) fn skip(&mut self, scope: &Scope) -> Option<SegmentName> {
        self.passes_left = self.passes_left.checked_sub(1)?;
        (self.scope == *scope).then_some(self.last)
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::id::SnapshotId;

    use super::*;

    #[test]
    fn only_the_unbroken_start_of_a_long_chain_is_skipped_and_only_for_some_passes() {
        let name = |number| SegmentName { base_sequence: 1, base: SnapshotId([1; 16]), number };
        let scope = |peer| (Sequences::range(1, 1), BTreeSet::from([DepotId([peer; 16])]));
        let without = |lost| Settled::of(scope(1), &(1..=5000).filter(|it| *it != lost).map(name).collect());
        let mut settled = without(2500).unwrap();
        assert_eq!([(); 3].map(|()| settled.skip(&scope(1))), [Some(name(2499)), Some(name(2499)), None]);
        assert_eq!(without(2500).unwrap().skip(&scope(2)), None);
        assert_eq!(without(1000).unwrap().skip(&scope(1)), None);
        assert!(without(1).is_none());
    }
}
