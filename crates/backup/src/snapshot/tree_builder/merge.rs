//! Merges the old tree with the new rows into the new tree's records, in key order.
//!
//! A leaf that loses no record and gains no row is passed on unread. In the others, each record is kept, changed, added
//! or removed. In a keyless class only ordinals distinguish equal records, so ordinals are reassigned.

use std::rc::Rc;
use std::sync::Arc;

use strongroom_connector::changes::RowVersion;
use strongroom_core::codec::Malformed;
use strongroom_core::id::RecordDigest;
use strongroom_core::record::keyless_key;
use strongroom_core::tree::diff::Change;
use strongroom_core::tree::leaf::Leaf;

use super::previous_tree::{OldLeaf, OldTree};
use super::sorter::{Merged, Row};
use crate::snapshot::cache::{IndexError, IndexedLeaves};
use crate::snapshot::spill::SpillError;

/// Where a record of the new tree comes from.
#[derive(Clone)]
pub(super) enum Origin {
    /// At a position of an old leaf that was not read, so its key, digest and version are not known.
    Unread(Rc<OldLeaf>, u32),
    /// As it was, at a position of an old leaf.
    Kept(Rc<OldLeaf>, u32),
    /// Its key was there, with another content.
    Changed(Rc<OldLeaf>, u32),
    /// Its key is new.
    Added,
}

/// What became of the records, in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counters {
    /// Records of the new tree.
    pub records: u64,
    /// Keys that are new.
    pub added: u64,
    /// Keys that are gone.
    pub removed: u64,
    /// Keys with another content.
    pub changed: u64,
}

/// A merge that failed.
#[derive(Debug, thiserror::Error)]
pub enum MergeError {
    /// The rows can't be read back.
    #[error(transparent)]
    Spill(#[from] SpillError),
    /// The index can't be read.
    #[error(transparent)]
    Index(#[from] IndexError),
    /// Two rows of one cut have the same key.
    #[error("two rows have the same key")]
    DuplicateKey,
}

/// One record of the new tree.
pub(super) struct MergedRecord<'a> {
    pub key: &'a [u8],
    pub digest: RecordDigest,
    pub version: Option<RowVersion>,
    pub origin: Origin,
    /// The row, unless the record is as it was.
    pub row: Option<Row<'a>>,
}

/// Receives the new tree's records in key order.
pub(super) trait MergeSink {
    type Error: From<MergeError> + From<Malformed>;

    /// The content of an old leaf.
    fn load(&self, leaf: &OldLeaf) -> Result<Arc<Leaf>, Self::Error>;
    /// Takes all records of an old leaf.
    fn leaf(&mut self, leaf: &Rc<OldLeaf>) -> Result<(), Self::Error>;
    fn record(&mut self, record: &MergedRecord<'_>) -> Result<(), Self::Error>;
    /// Sees each record that differs from the old tree.
    fn change(&mut self, change: Change<'_>);
}

/// What a merge found.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Differences {
    pub tally: Counters,
    /// Whether a record changed although its row version did not.
    pub has_unversioned_change: bool,
}

/// Runs the merge.
pub(super) fn merge<S: MergeSink>(
    old: Option<(&OldTree, IndexedLeaves)>,
    mut new: Merged,
    keyless: bool,
    sink: &mut S,
) -> Result<Differences, S::Error> {
    let ordinals = keyless.then(Ordinals::default);
    let mut merger = Merger { sink, ordinals, new_keys: NewKeys::default(), found: Differences::default() };
    if let Some((tree, mut leaves)) = old {
        let (mut next, mut position) = (leaves.read().map_err(MergeError::from)?, 0);
        while let Some((span, entry)) = next {
            next = leaves.read().map_err(MergeError::from)?;
            let leaf = Rc::new(OldLeaf { entry, span, position });
            position += leaf.entry.records as u64;
            merger.leaf(tree, &leaf, next.as_ref().map(|(_, it)| it.first_key.as_slice()), &mut new)?;
        }
    }
    merger.add_rows_before(None, &mut new)?;
    Ok(merger.found)
}

struct Merger<'a, S> {
    sink: &'a mut S,
    /// Present in a keyless class.
    ordinals: Option<Ordinals>,
    new_keys: NewKeys,
    found: Differences,
}

impl<S: MergeSink> Merger<'_, S> {
    /// Merges one old leaf. `end` is the first key of the next one.
    fn leaf(
        &mut self,
        tree: &OldTree,
        leaf: &Rc<OldLeaf>,
        end: Option<&[u8]>,
        new: &mut Merged,
    ) -> Result<(), S::Error> {
        self.add_rows_before(Some(&leaf.entry.first_key), new)?;
        let gains_row = new.peek().map_err(MergeError::from)?.is_some_and(|row| end.is_none_or(|end| row.key < end));
        let is_renumbered = self.ordinals.as_ref().is_some_and(|it| !it.continues_with(&leaf.entry.first_key));
        if gains_row || is_renumbered || leaf.entry.legacy.is_some() || !tree.retains_leaf(leaf, end) {
            return self.records(tree, leaf, new);
        }
        if let (Some(ordinals), Some(end)) = (&mut self.ordinals, end) {
            *ordinals = Ordinals::before(end);
        }
        self.found.tally.records += leaf.entry.records as u64;
        self.sink.leaf(leaf)
    }

    fn records(&mut self, tree: &OldTree, leaf: &Rc<OldLeaf>, new: &mut Merged) -> Result<(), S::Error> {
        let content = self.sink.load(leaf)?;
        for (at, token) in (0_u32..).zip(leaf.entry.tokens()?) {
            let (key, position) = (content.key(at as usize), leaf.position + u64::from(at));
            let digest = content.digest(at as usize).ok_or(Malformed::new("index leaf"))?;
            let has_row = self.add_rows_before(Some(key), new)?;
            let origin = Origin::Kept(Rc::clone(leaf), at);
            let mut record = MergedRecord { key, digest, version: token.version(), origin, row: None };
            // A seen record has no row of its own, so an equal row is another record, which needs a keyless class.
            let is_seen = tree.seen.contains(position);
            if has_row && is_seen && self.ordinals.is_none() {
                return Err(MergeError::DuplicateKey.into());
            }
            if has_row
                && !is_seen
                && let Some(row) = new.peek().map_err(MergeError::from)?
            {
                self.note(&row)?;
                if row.digest != digest {
                    self.found.has_unversioned_change |= row.version.is_some() && row.version == record.version;
                    (record.origin, record.row) = (Origin::Changed(Rc::clone(leaf), at), Some(row));
                    self.sink.change(Change::Changed(content.record(at as usize), row.record));
                }
                self.emit(MergedRecord { digest: row.digest, version: row.version, ..record })?;
                new.advance().map_err(MergeError::from)?;
            } else if tree.retains(position, key) {
                self.emit(record)?;
            } else {
                self.found.tally.removed += 1;
                self.sink.change(Change::Removed(content.record(at as usize)));
            }
        }
        Ok(())
    }

    /// Adds the rows that sort before an old key, or all rows. Returns whether the next row has that key.
    fn add_rows_before(&mut self, key: Option<&[u8]>, new: &mut Merged) -> Result<bool, S::Error> {
        let key = if self.ordinals.is_some() { key.and_then(|key| key.get(..RecordDigest::LEN)) } else { key };
        while let Some(row) = new.peek().map_err(MergeError::from)? {
            if let Some(order) = key.map(|key| row.key.cmp(key)).filter(|order| order.is_ge()) {
                return Ok(order.is_eq());
            }
            self.note(&row)?;
            self.sink.change(Change::Added(row.record));
            let Row { key, digest, version, .. } = row;
            self.emit(MergedRecord { key, digest, version, origin: Origin::Added, row: Some(row) })?;
            new.advance().map_err(MergeError::from)?;
        }
        Ok(false)
    }

    fn note(&mut self, row: &Row<'_>) -> Result<(), MergeError> {
        if self.ordinals.is_some() { Ok(()) } else { self.new_keys.note(row.key) }
    }

    fn emit(&mut self, record: MergedRecord<'_>) -> Result<(), S::Error> {
        self.found.tally.count(&record.origin);
        match &mut self.ordinals {
            Some(ordinals) => self.sink.record(&MergedRecord { key: &ordinals.next(record.digest), ..record }),
            None => self.sink.record(&record),
        }
    }
}

impl Counters {
    fn count(&mut self, origin: &Origin) {
        self.records += 1;
        match origin {
            Origin::Unread(..) | Origin::Kept(..) => {}
            Origin::Changed(..) => self.changed += 1,
            Origin::Added => self.added += 1,
        }
    }
}

/// The keys of rows, each of which may come once.
#[derive(Default)]
struct NewKeys {
    last: Vec<u8>,
    any: bool,
}

impl NewKeys {
    fn note(&mut self, key: &[u8]) -> Result<(), MergeError> {
        if self.any && self.last == key {
            return Err(MergeError::DuplicateKey);
        }
        self.any = true;
        self.last.clear();
        self.last.extend_from_slice(key);
        Ok(())
    }
}

/// Ordinals among equal records.
#[derive(Default)]
struct Ordinals {
    last: Option<RecordDigest>,
    next: u32,
}

impl Ordinals {
    /// The state in which `key` is the next one for its digest.
    fn before(key: &[u8]) -> Self {
        let next = key.last_chunk().copied().map_or(0, u32::from_be_bytes);
        Self { last: key.first_chunk().copied().map(RecordDigest), next }
    }

    fn continues_with(&self, key: &[u8]) -> bool {
        let wanted = Self::before(key);
        wanted.next == if self.last == wanted.last { self.next } else { 0 }
    }

    fn next(&mut self, digest: RecordDigest) -> [u8; 20] {
        if self.last != Some(digest) {
            self.last = Some(digest);
            self.next = 0;
        }
        let key = keyless_key(digest, self.next);
        self.next = self.next.saturating_add(1);
        key
    }
}
