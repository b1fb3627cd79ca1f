//! Verifies a masked restore. Masked records have no tree in the snapshot, so the sum of their keyed digests, which does
//! not depend on their order, takes the place of the class root.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use strongroom_connector::source::{
    ConsistentView, NativeBlob, PartRead, RowTap, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::digest::IdFunctions;

/// The number of some records, and the sum of their digests.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Checksum {
    records: u64,
    digests: u128,
}

impl Checksum {
    pub(crate) fn add(&mut self, ids: &IdFunctions, record: &[u8]) {
        self.records += 1;
        self.digests =
            self.digests.wrapping_add(ids.record(record).0.first_chunk().copied().map_or(0, u128::from_be_bytes));
    }
}

/// A view that sums the records of some classes while they are read.
pub(crate) struct ChecksumView<'a> {
    inner: &'a dyn ConsistentView,
    ids: &'a IdFunctions,
    sums: BTreeMap<&'a str, Mutex<Checksum>>,
}

impl<'a> ChecksumView<'a> {
    pub(crate) fn new(
        inner: &'a dyn ConsistentView,
        ids: &'a IdFunctions,
        classes: impl Iterator<Item = &'a str>,
    ) -> Self {
        Self { inner, ids, sums: classes.map(|class| (class, Mutex::default())).collect() }
    }

    pub(crate) fn sum(&self, class: &str) -> Option<Checksum> {
        self.sums.get(class).map(|sum| *sum.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

struct Tap<'a> {
    ids: &'a IdFunctions,
    part: Checksum,
    class: &'a Mutex<Checksum>,
}

impl RowTap for Tap<'_> {
    fn see(&mut self, record: &[u8]) {
        self.part.add(self.ids, record);
    }

    fn end(self: Box<Self>) {
        let mut sum = self.class.lock().unwrap_or_else(PoisonError::into_inner);
        sum.records += self.part.records;
        sum.digests = sum.digests.wrapping_add(self.part.digests);
    }
}

impl ConsistentView for ChecksumView<'_> {
    fn tap(&self, class: usize) -> Option<Box<dyn RowTap + '_>> {
        let class = self.sums.get(self.classes().get(class)?.schema.name.as_str())?;
        Some(Box::new(Tap { ids: self.ids, part: Checksum::default(), class }))
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        self.inner.read(lane, class, part, rows)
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
