//! Remembers the names in large directories of journal segments, so that the cost of a listing does not grow with them.
//!
//! Only the directory's one writer uses it, which notes each file that it adds. Files that anything else adds appear with
//! the next refresh. The index may name files that no longer exist.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_host::segments::SegmentName;
use strongroom_retention::Sequences;

/// A directory with fewer segments is read for each listing.
const SEGMENTS_MIN: usize = 2048;

/// A larger one is read again after this many listings, which is about an hour.
const LISTINGS_MAX: u32 = 256;

/// The numbers of the segments after each base snapshot.
#[derive(Clone, Default)]
pub(super) struct Chains(BTreeMap<(u64, SnapshotId), Sequences>);

impl Chains {
    fn of(names: &[SegmentName]) -> Self {
        let mut numbers: BTreeMap<_, Vec<u64>> = BTreeMap::new();
        for name in names {
            numbers.entry((name.base_sequence, name.base)).or_default().push(name.number);
        }
        Self(numbers.into_iter().map(|(base, numbers)| (base, numbers.into_iter().collect())).collect())
    }

    /// The names after one, in ascending order.
    pub(super) fn after(&self, after: SegmentName) -> impl Iterator<Item = SegmentName> {
        let chains = self.0.range((after.base_sequence, after.base)..);
        let names = chains.flat_map(|(&(base_sequence, base), numbers)| {
            numbers.numbers().map(move |number| SegmentName { base_sequence, base, number })
        });
        names.skip_while(move |name| *name <= after)
    }
}

/// For each source, its segments and the listings since they were read. `None` until [`Self::enable`].
#[derive(Default)]
pub(super) struct SegmentIndex(Mutex<Option<BTreeMap<SourceId, (Chains, u32)>>>);

impl SegmentIndex {
    fn lock(&self) -> MutexGuard<'_, Option<BTreeMap<SourceId, (Chains, u32)>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn enable(&self) {
        *self.lock() = Some(BTreeMap::new());
    }

    /// Notes a file that was just written.
    pub(super) fn add(&self, source: SourceId, name: SegmentName) {
        if let Some((chains, _)) = self.lock().as_mut().and_then(|all| all.get_mut(&source)) {
            let numbers = chains.0.entry((name.base_sequence, name.base)).or_default();
            *numbers = numbers.union(&Sequences::range(name.number, name.number));
        }
    }

    /// A source's segments. `read` lists their directory.
    pub(super) fn chains<E>(
        &self,
        source: SourceId,
        read: impl FnOnce() -> Result<Vec<SegmentName>, E>,
    ) -> Result<Chains, E> {
        // The lock is held while the directory is read, so that no addition is lost.
        let mut index = self.lock();
        if let Some((chains, listings)) = index.as_mut().and_then(|all| all.get_mut(&source))
            && *listings < LISTINGS_MAX
        {
            *listings += 1;
            return Ok(chains.clone());
        }
        let names = read()?;
        let chains = Chains::of(&names);
        if let Some(all) = index.as_mut() {
            all.remove(&source);
            all.extend((names.len() >= SEGMENTS_MIN).then(|| (source, (chains.clone(), 0))));
        }
        Ok(chains)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_writer_rarely_reads_a_large_directory_and_sees_its_own_files() {
        let name = |base: u8, number| SegmentName { base_sequence: base.into(), base: SnapshotId([base; 16]), number };
        let (index, source, reads) = (SegmentIndex::default(), SourceId([1; 16]), Cell::new(0));
        let listed = |after| {
            let read = || {
                reads.set(reads.get() + 1);
                Ok::<_, ()>((1..=3000).rev().map(|number| name(1, number)).chain([name(2, 1)]).collect())
            };
            index.chains(source, read).unwrap().after(after).collect::<Vec<_>>()
        };
        assert_eq!(listed(name(1, 2999)), [name(1, 3000), name(2, 1)]);
        index.enable();
        listed(name(2, 1));
        index.add(source, name(2, 2));
        for _ in 0..LISTINGS_MAX {
            assert_eq!(listed(SegmentName::before(2)), [name(2, 1), name(2, 2)]);
        }
        assert_eq!(reads.get(), 2);
        assert_eq!(listed(SegmentName::before(2)), [name(2, 1)]);
    }
}
