//! The digests of one class of a snapshot, against which a target's rows are checked off in any order.
//!
//! The digests are verified against the class root as they are read. So if each is checked off once and no row is left
//! over, the target has that root. This takes 21 bytes of memory for each record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use strongroom_connector::row::Row;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::tree::leaf::Leaf;
use strongroom_core::tree::params::Top;

use crate::snapshot::view::parallel::in_order;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// The bits of an entry that hold the number of the record's leaf. The other 96 are from its keyed digest.
const LEAF_BITS: u128 = u32::MAX as u128;

/// Leaves that one thread reads at a time. Neighbours share compressed frames.
const LEAVES_AT_ONCE: usize = 128;

/// The mean number of entries in a bucket.
const BUCKET_ENTRIES: usize = 8;

fn prefix(digest: RecordDigest) -> u128 {
    u128::from_be_bytes(digest.0) & !LEAF_BITS
}

/// The records of a class, without their contents.
pub(super) struct Digests {
    /// In ascending order.
    entries: Vec<u128>,
    /// The position of the first entry of each bucket. A search of all entries would miss the processor's cache.
    buckets: Vec<usize>,
}

/// Divides digests evenly and in their order into buckets.
fn bucket_of(entry: u128, buckets: usize) -> usize {
    usize::try_from(((entry >> 64) * buckets as u128) >> 64).unwrap_or_default()
}

impl Digests {
    fn new(mut entries: Vec<u128>) -> Self {
        entries.sort_unstable();
        entries.shrink_to_fit();
        let count = entries.len() / BUCKET_ENTRIES + 1;
        let mut buckets = Vec::with_capacity(count);
        for (at, entry) in entries.iter().enumerate() {
            buckets.resize(bucket_of(*entry, count) + 1, at);
        }
        buckets.resize(count, entries.len());
        Self { entries, buckets }
    }

    /// The position of the first entry that is not less than a prefix.
    fn position(&self, prefix: u128) -> usize {
        let bucket = bucket_of(prefix, self.buckets.len());
        let [start, end] = [bucket, bucket + 1].map(|it| self.buckets.get(it).copied().unwrap_or(self.entries.len()));
        start + self.entries.get(start..end).unwrap_or_default().partition_point(|entry| *entry < prefix)
    }

    pub(super) fn read<S: ObjectStore>(class: &ClassView<'_, S>, ids: &IdFunctions) -> Result<Self, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let leaves: Vec<(u128, Top)> = (0..).zip(class.leaves()?).collect();
        let entries = read_leaves(class, &leaves, |number, leaf, entries| {
            entries.extend((0..leaf.len()).map(|at| entry(leaf, at, number, ids)));
            Ok(())
        })?;
        Ok(Self::new(entries))
    }

    pub(super) fn checklist(&self) -> Checklist<'_> {
        Checklist { digests: self, seen: self.entries.iter().map(|_| AtomicU32::new(0)).collect() }
    }
}

fn entry(leaf: &Leaf, at: usize, number: u128, ids: &IdFunctions) -> u128 {
    prefix(leaf.digest(at).unwrap_or_else(|| ids.record(leaf.record(at)))) | number
}

/// Which records of a class the target has shown.
pub(super) struct Checklist<'d> {
    digests: &'d Digests,
    /// At the first of the entries with one digest: how many rows had that digest.
    seen: Vec<AtomicU32>,
}

impl Checklist<'_> {
    /// Loads the memory that checking these digests off will need. The table is far larger than the processor's cache, and
    /// independent loads overlap, whereas each check would wait for its own.
    pub(super) fn prefetch(&self, digests: impl Iterator<Item = RecordDigest> + Clone) {
        let Digests { entries, buckets } = self.digests;
        let start = |digest| buckets.get(bucket_of(prefix(digest), buckets.len())).copied().unwrap_or_default();
        std::hint::black_box(digests.clone().map(start).sum::<usize>());
        let load = |at: usize| {
            let [first, middle] = [at, at + BUCKET_ENTRIES / 2].map(|it| entries.get(it).copied().unwrap_or_default());
            first ^ middle ^ u128::from(self.seen.get(at).map_or(0, |seen| seen.load(Ordering::Relaxed)))
        };
        std::hint::black_box(digests.map(start).map(load).fold(0, |all, it| all ^ it));
    }

    /// Checks a row off. Returns false if the snapshot has no such record, or no further copy of it.
    pub(super) fn check_off(&self, digest: RecordDigest) -> bool {
        let prefix = prefix(digest);
        let first = self.digests.position(prefix);
        let matches = |at: usize| self.digests.entries.get(at).is_some_and(|entry| entry & !LEAF_BITS == prefix);
        let seen = self.seen.get(first).filter(|_| matches(first));
        seen.is_some_and(|seen| matches(first + seen.fetch_add(1, Ordering::Relaxed) as usize))
    }

    /// The records that were not checked off.
    pub(super) fn missing(&self) -> Missing {
        let (mut missing, mut first) = (Vec::new(), 0);
        for equal in self.digests.entries.chunk_by(|one, other| one ^ other <= LEAF_BITS) {
            let seen = self.seen.get(first).map_or(0, |seen| seen.load(Ordering::Relaxed));
            missing.extend(equal.iter().skip(seen as usize));
            first += equal.len();
        }
        Missing(missing)
    }
}

/// Records of a class that the target lacks, or has with other values.
pub(super) struct Missing(Vec<u128>);

impl Missing {
    pub(super) const fn count(&self) -> usize {
        self.0.len()
    }

    /// Reads them from the leaves that have some. `admit` is given the size of each row, and may leave it out.
    pub(super) fn rows<S: ObjectStore>(
        &self,
        class: &ClassView<'_, S>,
        ids: &IdFunctions,
        admit: &(dyn Fn(usize) -> bool + Sync),
    ) -> Result<Vec<Row>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let mut by_leaf: BTreeMap<u128, Vec<u128>> = BTreeMap::new();
        for entry in &self.0 {
            by_leaf.entry(entry & LEAF_BITS).or_default().push(*entry);
        }
        let all = if by_leaf.is_empty() { Vec::new() } else { class.leaves()? };
        let leaves: Vec<(u128, Top)> = (0..).zip(all).filter(|(number, _)| by_leaf.contains_key(number)).collect();
        read_leaves(class, &leaves, |number, leaf, rows| {
            let mut wanted = by_leaf.get(&number).cloned().unwrap_or_default();
            for at in 0..leaf.len() {
                let entry = entry(leaf, at, number, ids);
                let Some(position) = wanted.iter().position(|it| *it == entry) else { continue };
                wanted.swap_remove(position);
                rows.extend(Some(class.row(leaf.record(at))?).filter(|row| admit(row.as_bytes().len())));
            }
            Ok(())
        })
    }
}

/// Visits numbered leaves on several threads, and returns what `select` has collected, in the order of the leaves.
fn read_leaves<S: ObjectStore, T: Send>(
    class: &ClassView<'_, S>,
    leaves: &[(u128, Top)],
    select: impl Fn(u128, &Leaf, &mut Vec<T>) -> Result<(), ViewError> + Sync,
) -> Result<Vec<T>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (select, mut all) = (&select, Vec::new());
    let worker = || {
        let mut reader = class.reader();
        move |leaves: &&[(u128, Top)]| {
            let mut selected = Vec::new();
            for (number, top) in *leaves {
                let read = reader.for_each_leaf(Some(*top), &mut |leaf: &Leaf| select(*number, leaf, &mut selected));
                read.map_err(|error| ViewError::read::<S>(class.name(), error))??;
            }
            Ok(selected)
        }
    };
    let tasks: Vec<_> = leaves.chunks(LEAVES_AT_ONCE).collect();
    in_order(&tasks, worker, |selected: Result<Vec<T>, ViewError>| selected.map(|it| all.extend(it)))?;
    Ok(all)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_records_are_checked_off_as_often_as_the_snapshot_has_them() {
        let digest = |byte| RecordDigest([byte; 16]);
        let entries = [(1, 0), (3, 0), (3, 1), (5, 1), (5, 2)].map(|(byte, leaf)| prefix(digest(byte)) | leaf);
        let digests = Digests::new(entries.to_vec());
        let checklist = digests.checklist();
        let found = [2, 3, 3, 3, 5, 6].map(|byte| checklist.check_off(digest(byte)));
        assert_eq!(found, [false, true, true, false, true, false]);
        assert_eq!(checklist.missing().0, [entries[0], entries[4]]);
    }
}
