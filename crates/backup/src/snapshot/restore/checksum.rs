//! Compares the records that a restore reads back with those that it loaded, without sorting them.
//!
//! The number of records and the sum of their keyed digests do not depend on their order. The loaded records were
//! checked against the class root as they were read, so equal sums under equal schemas mean equal roots.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};

use strongroom_connector::source::{
    ConsistentView, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::id::RecordDigest;
use strongroom_core::record::Encoded;

use crate::snapshot::progress::Progress;

/// Rows between updates of the progress, and checks for cancellation.
const PROGRESS_ROWS: u64 = 1024;

/// The number of some records, and the sum of their digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Checksum {
    pub(super) records: u64,
    digests: u128,
}

impl Checksum {
    pub(super) const fn add(&mut self, digest: RecordDigest) {
        self.merge(Self { records: 1, digests: u128::from_be_bytes(digest.0) });
    }

    pub(super) const fn merge(&mut self, other: Self) {
        self.records += other.records;
        self.digests = self.digests.wrapping_add(other.digests);
    }
}

/// The records that were loaded into one class of the target.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Loaded {
    /// All records of the snapshot.
    Exact(Checksum),
    /// Masked records with the keys of the snapshot.
    Masked(Checksum),
    /// Records with masked keys, or those that the target did not reject. They have no tree in the snapshot.
    Altered(Checksum),
}

/// A view that sums the records of the loaded classes while they are read. It passes on only the rows of altered
/// classes. The capture sorts them, which detects duplicate keys.
pub(super) struct ChecksumView<'a> {
    inner: &'a dyn ConsistentView,
    progress: &'a Progress,
    sums: BTreeMap<&'a str, (Loaded, Mutex<Checksum>)>,
}

impl<'a> ChecksumView<'a> {
    pub(super) fn new(
        inner: &'a dyn ConsistentView,
        progress: &'a Progress,
        loaded: &BTreeMap<&'a str, Loaded>,
    ) -> Self {
        Self { inner, progress, sums: loaded.iter().map(|(class, it)| (*class, (*it, Mutex::default()))).collect() }
    }

    /// What was loaded into a class, and the checksum of what has been read.
    pub(super) fn sums(&self, class: &str) -> Option<(Loaded, Checksum)> {
        self.sums.get(class).map(|(loaded, sum)| (*loaded, *sum.lock().unwrap_or_else(PoisonError::into_inner)))
    }
}

impl ConsistentView for ChecksumView<'_> {
    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let summed = self.classes().get(class).and_then(|it| Some((&it.schema, self.sums.get(&*it.schema.name)?)));
        let Some((schema, (loaded, total))) = summed else { return self.inner.read(lane, class, part, rows) };
        let (ids, mut sum, mut unreported) = (rows.ids().clone(), Checksum::default(), 0);
        let mut consume = |row: &Encoded<'_>| {
            sum.add(row.digest);
            if matches!(loaded, Loaded::Altered(_)) {
                return rows.forward(row);
            }
            unreported += 1;
            if unreported == PROGRESS_ROWS {
                self.progress.records.fetch_add(std::mem::take(&mut unreported), Ordering::Relaxed);
                if self.progress.stop.load(Ordering::Relaxed) {
                    return Err(SourceError::Stopped);
                }
            }
            Ok(())
        };
        let read = self.inner.read(lane, class, part, &mut RowWriter::new(ids, schema, &mut consume))?;
        self.progress.records.fetch_add(unreported, Ordering::Relaxed);
        total.lock().unwrap_or_else(PoisonError::into_inner).merge(sum);
        Ok(read)
    }

    fn classes(&self) -> &[SourceClass] {
        self.inner.classes()
    }

    fn facts(&self) -> &SourceMetadata {
        self.inner.facts()
    }

    fn check(&self) -> Result<(), SourceError> {
        self.inner.check()
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        self.inner.blobs()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};

    use super::*;

    #[test]
    fn a_checksum_ignores_the_order_of_records_and_nothing_else() {
        let ids = IdFunctions::new(CipherSuite::Blake3, &IdKey::from_bytes([1; 32]));
        let of = |records: &str| {
            let mut sum = Checksum::default();
            records.bytes().for_each(|record| sum.add(ids.record(&[record])));
            sum
        };
        assert_eq!(of("aabc"), of("caba"));
        for other in ["abc", "aabcc", "abbc", "ddbc", "aabd", ""] {
            assert_ne!(of("aabc"), of(other), "{other}");
        }
    }
}
