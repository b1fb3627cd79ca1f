//! Reads one class of a snapshot: all records in key order, or one record by key.

use std::sync::Arc;

use strongroom_connector::row::Row;
use strongroom_connector::source::SourceError;
use strongroom_connector::target::{FeedRecord, FeedVisitor};
use strongroom_core::blob::BlobLength;
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::{BlobId, RecordDigest};
use strongroom_core::limits::TREE_LEVELS_MAX;
use strongroom_core::manifest::ClassEntry;
use strongroom_core::record::{Cells, ClassSchema, Key};
use strongroom_core::tree::leaf::{Leaf, LeafContext};
use strongroom_core::tree::node::Child;
use strongroom_core::tree::params::{PartId, Top, TreeParams, class_root};
use strongroom_core::tree::reader::TreeReader;

use super::parallel::in_order;
use super::{KnownChanges, ObjectStore, ViewError};

/// Leaves that one thread scans at a time. Neighbouring leaves share compressed frames, so short runs repeat work.
const SCAN_LEAVES: usize = 128;

/// A class opened for reading.
pub struct ClassView<'a, S> {
    store: &'a S,
    ids: &'a IdFunctions,
    entry: &'a ClassEntry,
    schema: &'a ClassSchema,
    known: &'a [KnownChanges],
}

/// A record that was asked for by its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// Its digest.
    pub digest: RecordDigest,
    /// Its canonical bytes.
    pub record: Vec<u8>,
}

impl<'a, S: ObjectStore> ClassView<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    pub(super) const fn new(
        store: &'a S,
        ids: &'a IdFunctions,
        entry: &'a ClassEntry,
        schema: &'a ClassSchema,
        known: &'a [KnownChanges],
    ) -> Self {
        Self { store, ids, entry, schema, known }
    }

    /// What the source calls it.
    pub fn name(&self) -> &'a str {
        &self.entry.name
    }

    /// What the manifest says of it.
    pub const fn entry(&self) -> &'a ClassEntry {
        self.entry
    }

    /// Its schema.
    pub const fn schema(&self) -> &'a ClassSchema {
        self.schema
    }

    /// The parameters of its tree.
    pub const fn params(&self) -> TreeParams {
        TreeParams {
            leaf_records_target: self.entry.leaf_records_target,
            node_children_target: self.entry.node_children_target,
        }
    }

    /// The top of its tree, once it is shown to be that of the class root.
    pub fn top(&self) -> Result<Option<Top>, ViewError> {
        let top = self.entry.top.map(|top| Top { level: top.level, id: PartId(top.id), records: self.entry.records });
        let digest = self.schema.digest(self.ids);
        if !self.params().is_valid() || class_root(self.ids, self.params(), &digest, top) != self.entry.root {
            let what = strongroom_core::codec::Malformed::new("class root");
            return Err(ViewError::damaged(self.name(), what));
        }
        Ok(top)
    }

    /// Where its parts come from.
    pub const fn store(&self) -> &'a S {
        self.store
    }

    /// What makes keys and digests of its records.
    pub fn context(&self) -> LeafContext {
        LeafContext::new(self.ids.clone(), self.schema)
    }

    /// A reader of the class's parts, for one thread.
    pub fn reader(&self) -> TreeReader<'a, S> {
        TreeReader::new(self.store, self.context())
    }

    /// Walks the leaves in key order.
    pub fn for_each_leaf<E: From<ViewError>>(&self, mut visit: impl FnMut(&Leaf) -> Result<(), E>) -> Result<(), E> {
        let top = self.top()?;
        self.reader().for_each_leaf(top, &mut visit).map_err(|error| ViewError::read::<S>(self.name(), error))?
    }

    /// Passes the records to a connector's visitor, with their large values. The inner error is the visitor's.
    pub(crate) fn feed(&self, visit: &mut FeedVisitor<'_>) -> Result<Result<(), SourceError>, ViewError> {
        let mut visit_leaf = |leaf: &Leaf| {
            (0..leaf.len()).try_for_each(|at| {
                let record = leaf.record(at);
                visit(&FeedRecord { record, large: &self.large_values(record).map_err(Err)? }).map_err(Ok)
            })
        };
        let walked = self.reader().for_each_leaf(self.top()?, &mut visit_leaf);
        match walked.map_err(|error| ViewError::read::<S>(self.name(), error))? {
            Ok(()) => Ok(Ok(())),
            Err(failure) => failure.map(Err),
        }
    }

    /// The changes since an earlier tree, if they are at hand.
    pub(crate) fn known_changes(&self, earlier: Option<Top>) -> Option<&'a KnownChanges> {
        self.counted_changes(earlier).filter(|it| it.is_complete())
    }

    /// The same, also if only their number is known.
    pub(crate) fn counted_changes(&self, earlier: Option<Top>) -> Option<&'a KnownChanges> {
        let tops = [earlier, self.top().ok()?];
        self.known.iter().find(|it| it.tops == tops)
    }

    /// The leaves in key order.
    pub(crate) fn leaves(&self) -> Result<Vec<Top>, ViewError> {
        Ok(self.keyed_leaves()?.into_iter().map(|(_, leaf)| leaf).collect())
    }

    /// The same, each with its first key. That is empty if the class has only one leaf.
    pub(crate) fn keyed_leaves(&self) -> Result<Vec<(Key, Top)>, ViewError> {
        let unreadable = |error| ViewError::read::<S>(self.name(), error);
        let mut parts: Vec<_> = self.top()?.into_iter().map(|top| (Key::from_bytes(&[]), top)).collect();
        let reader = self.reader();
        while parts.first().is_some_and(|(_, part)| part.level > 0 && part.level <= TREE_LEVELS_MAX) {
            let mut below = Vec::new();
            for (_, Top { level, id, records }) in parts {
                let children = reader.children(level, id, records).map_err(unreadable)?;
                let child = |it: Child| (it.first_key, Top { level: level - 1, id: it.id, records: it.records });
                below.extend(children.into_iter().map(child));
            }
            parts = below;
        }
        Ok(parts)
    }

    pub(super) const fn ids(&self) -> &'a IdFunctions {
        self.ids
    }

    /// Whether two classes have the same id functions, as those of one source do.
    pub(super) fn shares_ids_with(&self, other: &Self) -> bool {
        self.ids.record(&[]) == other.ids.record(&[])
    }

    /// A record with its large values inline.
    pub fn row(&self, record: &[u8]) -> Result<Row, ViewError> {
        Ok(Row::new(record, &self.large_values(record)?)?)
    }

    /// Calls `select` for every record, on several threads, and passes what it returns to `take` in key order.
    pub fn scan<T: Send>(
        &self,
        select: impl Fn(&[u8]) -> Result<Option<T>, ViewError> + Sync,
        mut take: impl FnMut(T),
    ) -> Result<(), ViewError> {
        let unreadable = |error| ViewError::read::<S>(self.name(), error);
        let parts = self.leaves()?;
        let select = &select;
        let worker = || {
            let mut reader = self.reader();
            move |leaves: &&[Top]| {
                let mut selected = Vec::new();
                let mut visit = |leaf: &Leaf| {
                    (0..leaf.len()).try_for_each(|at| select(leaf.record(at)).map(|found| selected.extend(found)))
                };
                for leaf in *leaves {
                    reader.for_each_leaf(Some(*leaf), &mut visit).map_err(unreadable)??;
                }
                Ok(selected)
            }
        };
        let tasks: Vec<&[Top]> = parts.chunks(SCAN_LEAVES).collect();
        in_order(&tasks, worker, |selected: Result<Vec<T>, ViewError>| {
            selected.map(|it| it.into_iter().for_each(&mut take))
        })
    }

    /// The records at some positions in key order. It reads only their leaves, and the nodes above them.
    pub fn slice(&self, positions: std::ops::Range<u64>) -> Result<Vec<Vec<u8>>, ViewError> {
        let unreadable = |error| ViewError::read::<S>(self.name(), error);
        let (mut reader, mut pending) = (self.reader(), Vec::from_iter(self.top()?));
        let (mut position, mut found) = (0_u64, Vec::new());
        while let Some(part @ Top { level, id, records }) = pending.pop().filter(|_| position < positions.end) {
            if position.saturating_add(records) <= positions.start {
                position = position.saturating_add(records);
            } else if level > 0 && level <= TREE_LEVELS_MAX {
                let children = reader.children(level, id, records).map_err(unreadable)?.into_iter().rev();
                pending.extend(children.map(|it| Top { level: level - 1, id: it.id, records: it.records }));
            } else {
                let mut visit = |leaf: &Leaf| {
                    for at in 0..leaf.len() {
                        found.extend(positions.contains(&position).then(|| leaf.record(at).to_vec()));
                        position += 1;
                    }
                    Ok::<(), ViewError>(())
                };
                reader.for_each_leaf(Some(part), &mut visit).map_err(unreadable)??;
            }
        }
        Ok(found)
    }

    /// The record at a position in key order. It reads one node of each level of the tree.
    pub fn nth(&self, mut position: u64) -> Result<Option<Vec<u8>>, ViewError> {
        let unreadable = |error| ViewError::read::<S>(self.name(), error);
        let (mut reader, mut part) = (self.reader(), self.top()?);
        while let Some(Top { level, id, records }) = part.filter(|it| it.level > 0 && it.level <= TREE_LEVELS_MAX) {
            part = None;
            for child in reader.children(level, id, records).map_err(unreadable)? {
                if position < child.records {
                    part = Some(Top { level: level - 1, id: child.id, records: child.records });
                    break;
                }
                position -= child.records;
            }
        }
        let mut found = None;
        let mut visit = |leaf: &Leaf| {
            found = usize::try_from(position).ok().filter(|at| *at < leaf.len()).map(|at| leaf.record(at).to_vec());
            Ok::<(), ViewError>(())
        };
        reader.for_each_leaf(part, &mut visit).map_err(unreadable)??;
        Ok(found)
    }

    /// The record with an encoded key.
    pub fn find(&self, reader: &mut TreeReader<'a, S>, key: &[u8]) -> Result<Option<FoundRecord>, ViewError> {
        let found = reader.find(self.top()?, key).map_err(|error| ViewError::read::<S>(self.name(), error))?;
        Ok(found.and_then(|(leaf, at): (Arc<Leaf>, usize)| {
            Some(FoundRecord { digest: leaf.digest(at)?, record: leaf.record(at).to_vec() })
        }))
    }

    /// The contents of a record's large values, in the order of its cells.
    pub fn large_values(&self, record: &[u8]) -> Result<Vec<Vec<u8>>, ViewError> {
        let mut values = Vec::new();
        let mut cells = Cells::new(record);
        while let Some(cell) = cells.next_cell()? {
            if let Some((blob, len)) = cell.blob()? {
                values.push(self.large_value(blob, len)?);
            }
        }
        Ok(values)
    }

    pub(crate) fn large_value(&self, blob: BlobId, len: u64) -> Result<Vec<u8>, ViewError> {
        self.store.blob(self.ids, blob, BlobLength::Exactly(len)).map_err(|error| ViewError::Read {
            what: format!("a large value of {}", self.name()),
            code: S::code(&error),
            source: Box::new(error),
        })
    }
}
