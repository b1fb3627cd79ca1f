//! The changes of a class as a backup has met them while it built the new tree. Comparing the trees again would decode
//! every leaf that has one.

use strongroom_core::tree::diff::Change;
use strongroom_core::tree::leaf::Packed;
use strongroom_core::tree::params::Top;

use super::RecordChange;

/// The differing records of two trees, in key order.
#[derive(Debug, Default)]
pub(crate) struct KnownChanges {
    /// The earlier and the later tree.
    pub(crate) tops: [Option<Top>; 2],
    /// The number of changes, also of those that were not kept.
    pub(crate) count: usize,
    kinds: Vec<RecordChange>,
    /// Two for each change: the record before and after it.
    records: Packed,
}

impl KnownChanges {
    /// Once the changes exceed `bytes_max`, they are only counted.
    pub(crate) fn push(&mut self, change: Change<'_>, bytes_max: usize) {
        let was_complete = self.is_complete();
        self.count += 1;
        if !was_complete || self.bytes() > bytes_max {
            (self.kinds, self.records) = Default::default();
            return;
        }
        let (kind, before, after) = match change {
            Change::Added(after) => (RecordChange::Added, &[][..], after),
            Change::Removed(before) => (RecordChange::Removed, before, &[][..]),
            Change::Changed(before, after) => (RecordChange::Changed, before, after),
        };
        self.kinds.push(kind);
        self.records.push(before);
        self.records.push(after);
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.kinds.len() == self.count
    }

    pub(crate) fn bytes(&self) -> usize {
        self.records.total_bytes() + self.kinds.len() * 2 * size_of::<usize>()
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = Change<'_>> {
        self.kinds.iter().enumerate().map(|(at, kind)| {
            let (before, after) = (self.records.get(2 * at), self.records.get(2 * at + 1));
            match kind {
                RecordChange::Added => Change::Added(after),
                RecordChange::Removed => Change::Removed(before),
                RecordChange::Changed => Change::Changed(before, after),
            }
        })
    }
}
