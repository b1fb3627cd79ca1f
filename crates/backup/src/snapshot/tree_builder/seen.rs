//! One bit for each record of the old tree: whether the source still has it.

use std::sync::atomic::{AtomicU64, Ordering};

pub(super) struct Seen(Vec<AtomicU64>);

impl Seen {
    pub(super) fn new(records: u64) -> Self {
        Self((0..records.div_ceil(64)).map(|_| AtomicU64::default()).collect())
    }

    /// Marks a position, and returns whether it was unmarked.
    #[inline]
    pub(super) fn mark(&self, position: u64) -> bool {
        let bit = 1 << (position % 64);
        self.word(position).is_some_and(|word| word.fetch_or(bit, Ordering::Relaxed) & bit == 0)
    }

    #[inline]
    pub(super) fn contains(&self, position: u64) -> bool {
        self.word(position).is_some_and(|word| word.load(Ordering::Relaxed) >> (position % 64) & 1 == 1)
    }

    pub(super) fn count(&self) -> u64 {
        self.0.iter().map(|word| u64::from(word.load(Ordering::Relaxed).count_ones())).sum()
    }

    #[inline]
    fn word(&self, position: u64) -> Option<&AtomicU64> {
        self.0.get(usize::try_from(position / 64).ok()?)
    }
}
