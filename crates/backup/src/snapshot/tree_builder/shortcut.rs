//! How a class is read without a full scan, and the table of row versions for that.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use strongroom_connector::changes::RowVersion;

use super::seen::Seen;
use crate::snapshot::cache::{ClassIndex, IndexError, IndexedLeaves, IndexedTree};

/// The versions that one worker holds at a time, in 24 MB.
const RANGE_RECORDS: u64 = 1_500_000;

/// The classes that are not scanned in full, by their positions in the view.
pub(crate) type Shortcuts = BTreeMap<usize, Shortcut>;

/// The old tree of a class, and how its changes are read.
#[derive(Clone)]
pub(crate) struct Shortcut {
    pub tree: IndexedTree,
    pub reading: Reading,
}

#[derive(Clone)]
pub(crate) enum Reading {
    Nothing,
    Keys,
    /// One part for each range of locations.
    Versions(Vec<RangeInclusive<u32>>),
}

impl Reading {
    /// Splits all locations into ranges with about equal numbers of old records: one per worker, or more to fit in memory.
    pub(crate) fn versions(tree: &IndexedTree, workers: usize) -> Self {
        let count = usize::try_from(tree.top.records.div_ceil(RANGE_RECORDS)).unwrap_or(1).max(workers);
        let (mut ranges, mut start) = (Vec::new(), 0);
        for next in (1..count).filter_map(|at| tree.locations.get(at * tree.locations.len() / count)) {
            if *next > start {
                ranges.push(RangeInclusive::new(start, next - 1));
                start = *next;
            }
        }
        ranges.push(start..=u32::MAX);
        Self::Versions(ranges)
    }

    pub(super) const fn parts(&self) -> usize {
        match self {
            Self::Versions(ranges) => ranges.len(),
            Self::Nothing | Self::Keys => 1,
        }
    }
}

/// The old records in one range of locations, sorted by version.
#[derive(Default)]
pub(super) struct VersionTable {
    /// A version in the upper 96 bits, and the record's position in the lower 32.
    entries: Vec<u128>,
    /// The entry after the last match. Sources list most rows in order, so it is usually the next match.
    next: usize,
}

impl VersionTable {
    pub(super) const ENTRY_BYTES: usize = size_of::<u128>();

    pub(super) fn load(
        class: ClassIndex<'_>,
        range: &RangeInclusive<u32>,
        expected: usize,
    ) -> Result<Self, IndexError> {
        let (mut leaves, mut entries) = (IndexedLeaves::open(class)?, Vec::with_capacity(expected));
        // Records beyond the last position are unknown, and are read again.
        let mut positions = 0..u32::MAX;
        while let Some((_, leaf)) = leaves.read()? {
            for (token, position) in leaf.tokens()?.into_iter().zip(&mut positions) {
                if let Some(version) = token.version().filter(|it| range.contains(&it.location)) {
                    entries.push(number(version) << 32 | u128::from(position));
                }
            }
        }
        entries.sort_unstable();
        Ok(Self { entries, next: 0 })
    }

    /// Marks all records of a version as seen, and returns whether there is any.
    #[inline]
    pub(super) fn keep(&mut self, version: RowVersion, seen: &Seen) -> bool {
        let wanted = number(version);
        if self.entries.get(self.next).is_none_or(|entry| entry >> 32 != wanted) {
            self.next = self.entries.partition_point(|entry| entry >> 32 < wanted);
        }
        let first = self.next;
        while let Some(entry) = self.entries.get(self.next).filter(|entry| *entry >> 32 == wanted) {
            seen.mark(u64::try_from(entry & u128::from(u32::MAX)).unwrap_or(u64::MAX));
            self.next += 1;
        }
        self.next > first
    }
}

fn number(version: RowVersion) -> u128 {
    u128::from(version.location) << 64 | u128::from(version.revision)
}
