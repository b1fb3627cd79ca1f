//! The digests of one class of a snapshot, against which a target's rows are checked off in any order.
//!
//! The digests are verified against the class root as they are read. So if each is checked off once and no row is left
//! over, the target has that root. This takes 21 bytes of memory for each record.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};

use strongroom_connector::row::Row;
use strongroom_core::codec::Reader;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::tree::block::read_block;
use strongroom_core::tree::leaf::Leaf;
use strongroom_core::tree::params::Top;
use strongroom_core::tree::reader::{PartSource, TreeReader};

use crate::snapshot::view::parallel::in_order;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView, ViewError};

/// The bits of an entry that hold the record's position in its class. The other 96 are from its keyed digest.
const POSITION_BITS: u128 = u32::MAX as u128;

/// Leaves that one thread reads at a time. Neighbours share compressed frames.
const LEAVES_AT_ONCE: usize = 128;

const PARALLEL_SORT_ENTRIES_MIN: usize = 1 << 16;

/// The mean number of entries in a bucket.
const BUCKET_ENTRIES: usize = 4;

fn prefix(digest: RecordDigest) -> u128 {
    u128::from_be_bytes(digest.0) & !POSITION_BITS
}

/// The records of a class, without their contents.
pub(super) struct Digests {
    /// In ascending order.
    entries: Vec<u128>,
    /// The position of the first entry of each bucket, and the end of the last. A search of all entries would miss the processor's cache.
    buckets: Vec<u32>,
}

/// Divides digests evenly and in their order into buckets.
fn bucket_of(entry: u128, buckets: usize) -> usize {
    usize::try_from(((entry >> 64) * buckets as u128) >> 64).unwrap_or_default()
}

/// Sorts the halves of many entries on two threads.
fn sort(entries: &mut [u128]) {
    if entries.len() < PARALLEL_SORT_ENTRIES_MIN {
        return entries.sort_unstable();
    }
    let (low, _, high) = entries.select_nth_unstable(entries.len() / 2);
    std::thread::scope(|scope| {
        scope.spawn(|| low.sort_unstable());
        high.sort_unstable();
    });
}

impl Digests {
    fn new(mut entries: Vec<u128>) -> Self {
        sort(&mut entries);
        entries.shrink_to_fit();
        let count = entries.len() / BUCKET_ENTRIES + 1;
        let mut buckets = Vec::with_capacity(count);
        for (at, entry) in (0..).zip(&entries) {
            buckets.resize(bucket_of(*entry, count) + 1, at);
        }
        buckets.resize(count + 1, u32::try_from(entries.len()).unwrap_or(u32::MAX));
        Self { entries, buckets }
    }

    fn start_of(&self, bucket: usize) -> usize {
        self.buckets.get(bucket).map_or(self.entries.len(), |start| *start as usize)
    }

    fn bucket(&self, prefix: u128) -> usize {
        bucket_of(prefix, self.buckets.len() - 1)
    }

    /// The position of the first entry that is not less than a prefix.
    fn position(&self, prefix: u128) -> usize {
        let bucket = self.bucket(prefix);
        let [start, end] = [bucket, bucket + 1].map(|it| self.start_of(it));
        start + self.entries.get(start..end).unwrap_or_default().partition_point(|entry| *entry < prefix)
    }

    /// The digests of each class. One class is sorted while the next is read.
    pub(super) fn read_all<S: ObjectStore>(view: &SnapshotView<'_, S>) -> Result<Vec<Self>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (sender, receiver) = std::sync::mpsc::sync_channel(1);
        std::thread::scope(|scope| {
            let sorter = scope.spawn(move || receiver.into_iter().map(Self::new).collect());
            for class in view.classes() {
                sender.send(Self::entries(&class, view.ids())?).ok();
            }
            drop(sender);
            Ok(sorter.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })
    }

    fn entries<S: ObjectStore>(class: &ClassView<'_, S>, ids: &IdFunctions) -> Result<Vec<u128>, ViewError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        for_leaves(class, &leaves(class)?, |reader, (first, top), entries| {
            with_leaf(class, reader, top, |leaf| {
                let digest = |at| leaf.digest(at).unwrap_or_else(|| ids.record(leaf.record(at)));
                entries.extend((0..leaf.len()).map(|at| prefix(digest(at)) | (first + at as u128)));
                Ok(())
            })
        })
    }

    pub(super) fn checklist(&self) -> Checklist<'_> {
        Checklist { digests: self, seen: self.entries.iter().map(|_| AtomicU32::new(0)).collect() }
    }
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
        let (entries, start) =
            (&self.digests.entries, |digest| self.digests.start_of(self.digests.bucket(prefix(digest))));
        std::hint::black_box(digests.clone().map(start).sum::<usize>());
        let load = |at: usize| {
            let [first, last] = [at, at + BUCKET_ENTRIES].map(|it| entries.get(it).copied().unwrap_or_default());
            first ^ last ^ u128::from(self.seen.get(at).map_or(0, |seen| seen.load(Ordering::Relaxed)))
        };
        std::hint::black_box(digests.map(start).map(load).fold(0, |all, it| all ^ it));
    }

    /// Checks a row off. Returns false if the snapshot has no such record, or no further copy of it.
    pub(super) fn check_off(&self, digest: RecordDigest) -> bool {
        let prefix = prefix(digest);
        let first = self.digests.position(prefix);
        let matches = |at: usize| self.digests.entries.get(at).is_some_and(|entry| entry & !POSITION_BITS == prefix);
        let seen = self.seen.get(first).filter(|_| matches(first));
        seen.is_some_and(|seen| matches(first + seen.fetch_add(1, Ordering::Relaxed) as usize))
    }

    /// The records that were not checked off.
    pub(super) fn missing(&self) -> Missing {
        let (mut missing, mut first) = (Vec::new(), 0);
        for equal in self.digests.entries.chunk_by(|one, other| one ^ other <= POSITION_BITS) {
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
        let wanted: BTreeMap<u128, u128> = self.0.iter().map(|it| (it & POSITION_BITS, it & !POSITION_BITS)).collect();
        let within = |(first, top): (u128, Top)| wanted.range(first..first + u128::from(top.records));
        let mut leaves = if wanted.is_empty() { Vec::new() } else { leaves(class)? };
        leaves.retain(|leaf| within(*leaf).next().is_some());
        for_leaves(class, &leaves, |reader, (first, top), rows| {
            let position = |it: &u128| usize::try_from(it - first).unwrap_or(usize::MAX);
            let wanted: BTreeMap<usize, u128> =
                within((first, top)).map(|(at, prefix)| (position(at), *prefix)).collect();
            let mut add = |record: &[u8]| {
                rows.extend(Some(class.row(record)?).filter(|row| admit(row.as_bytes().len())));
                Ok(())
            };
            match pick(class.store(), top, &wanted, ids) {
                Some(records) => records.iter().try_for_each(|record| add(record)),
                None => with_leaf(class, reader, top, |leaf| wanted.keys().try_for_each(|at| add(leaf.record(*at)))),
            }
        })
    }
}

/// Takes the records with these positions and digests from a leaf that is stored in full, without hashing its others.
fn pick<S: PartSource>(
    store: &S,
    leaf: Top,
    wanted: &BTreeMap<usize, u128>,
    ids: &IdFunctions,
) -> Option<Vec<Vec<u8>>> {
    let form = store.form(store.places(leaf.id.hint(), false).ok()?.first()?, false).ok()?.filter(|it| !it.delta)?;
    let (mut reader, mut at, mut records) = (Reader::new(&form.body, "full leaf"), 0, Vec::new());
    let (_generation, _first_ordinal) = (reader.varint().ok()?, reader.varint().ok()?);
    let read = read_block(&mut reader, |record| {
        records.extend(wanted.get(&at).filter(|it| **it == prefix(ids.record(record))).map(|_| record.to_vec()));
        at += 1;
        Ok(())
    });
    (read.is_ok() && records.len() == wanted.len()).then_some(records)
}

/// The leaves of a class, each with the position of its first record.
fn leaves<S: ObjectStore>(class: &ClassView<'_, S>) -> Result<Vec<(u128, Top)>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let place = |next: &mut u128, top: Top| Some((std::mem::replace(next, *next + u128::from(top.records)), top));
    Ok(class.leaves()?.into_iter().scan(0, place).collect())
}

/// Reads and verifies a leaf.
fn with_leaf<S: ObjectStore>(
    class: &ClassView<'_, S>,
    reader: &mut TreeReader<'_, S>,
    top: Top,
    mut visit: impl FnMut(&Leaf) -> Result<(), ViewError>,
) -> Result<(), ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    reader.for_each_leaf(Some(top), &mut visit).map_err(|error| ViewError::read::<S>(class.name(), error))?
}

/// Visits leaves on several threads, and returns what `select` has collected, in the order of the leaves.
fn for_leaves<S: ObjectStore, T: Send>(
    class: &ClassView<'_, S>,
    leaves: &[(u128, Top)],
    select: impl Fn(&mut TreeReader<'_, S>, (u128, Top), &mut Vec<T>) -> Result<(), ViewError> + Sync,
) -> Result<Vec<T>, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let (select, mut all) = (&select, Vec::new());
    let worker = || {
        let mut reader = class.reader();
        move |leaves: &&[(u128, Top)]| {
            let mut selected = Vec::new();
            leaves.iter().try_for_each(|leaf| select(&mut reader, *leaf, &mut selected)).map(|()| selected)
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
