//! Edits: what changes do to the records under one key.
//!
//! They are sorted by key and applied later, so that the base snapshot is read once, in key order.

use std::sync::Arc;

use strongroom_core::codec::{Malformed, Reader, put_varint};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::record::{Cell, Cells, ColumnId, put_cell};

use super::error::ReplayError;
use super::sorted::{Scan, Sorted};
use crate::snapshot::spill::{SpillArea, SpillError};

pub(super) const MISSING: &str = "a change refers to a record that does not exist";

/// An insertion, a removal, or both.
#[derive(Debug, Default)]
pub(super) struct Edit {
    /// The digest of the old row. It matters only where several records have the key.
    pub(super) removes: Option<RecordDigest>,
    pub(super) adds: Option<Vec<u8>>,
    /// The columns that the added record takes from the removed one.
    pub(super) inherits: Vec<ColumnId>,
}

impl Edit {
    pub(super) fn adding(record: Vec<u8>) -> Self {
        Self { adds: Some(record), ..Self::default() }
    }

    pub(super) fn removing(digest: RecordDigest) -> Self {
        Self { removes: Some(digest), ..Self::default() }
    }

    fn encode(&self) -> Vec<u8> {
        let record = self.adds.as_deref().unwrap_or_default();
        let mut out = Vec::with_capacity(record.len() + RecordDigest::LEN + 2 * self.inherits.len() + 4);
        out.extend([u8::from(self.removes.is_some()), u8::from(self.adds.is_some())]);
        out.extend(self.removes.iter().flat_map(|digest| digest.0));
        put_varint(&mut out, self.inherits.len() as u64);
        self.inherits.iter().for_each(|column| put_varint(&mut out, column.0.into()));
        out.extend_from_slice(record);
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(bytes, "edit");
        let [removes, adds] = reader.array()?;
        let removes = if removes == 1 { Some(RecordDigest(reader.array()?)) } else { None };
        let mut inherits = Vec::new();
        for _ in 0..reader.varint()? {
            inherits.push(ColumnId(u32::try_from(reader.varint()?).map_err(|_| reader.malformed())?));
        }
        Ok(Self { removes, adds: (adds == 1).then(|| reader.rest().to_vec()), inherits })
    }
}

/// The records under one key, each with its number of copies. There are several only in a keyless class, and while
/// the check of a key is deferred.
#[derive(Clone, Debug, Default)]
pub(super) struct Records(pub(super) Vec<(Vec<u8>, u32)>);

impl Records {
    pub(super) fn apply(&mut self, ids: &IdFunctions, class: &str, edit: Edit) -> Result<(), ReplayError> {
        let old =
            edit.removes.map(|digest| self.take(ids, digest).ok_or_else(|| ReplayError::mismatch(class, MISSING)));
        let old = old.transpose()?;
        let Some(mut record) = edit.adds else { return Ok(()) };
        if let Some(old) = old.filter(|_| !edit.inherits.is_empty()) {
            record = inherit(&record, &old, &edit.inherits)?;
        }
        match self.0.iter_mut().find(|(known, _)| *known == record) {
            Some((_, copies)) => *copies += 1,
            None => self.0.push((record, 1)),
        }
        Ok(())
    }

    /// Removes the only record, or else one with this digest.
    pub(super) fn take(&mut self, ids: &IdFunctions, digest: RecordDigest) -> Option<Vec<u8>> {
        let at = self.0.iter().position(|(record, _)| self.0.len() == 1 || ids.record(record) == digest)?;
        let (record, copies) = self.0.get_mut(at)?;
        *copies -= 1;
        Some(if *copies > 0 { record.clone() } else { self.0.swap_remove(at).0 })
    }
}

/// The edits of all classes, sorted by list, key and time. No key of a class is a prefix of another.
#[derive(Default)]
pub(super) struct Edits {
    sorted: Sorted,
    count: u64,
}

impl Edits {
    pub(super) fn new(area: &Arc<SpillArea>) -> Self {
        Self { sorted: Sorted::new(area), count: 0 }
    }

    /// An empty collection that spills to the same place.
    pub(super) fn sibling(&self) -> Self {
        Self { sorted: self.sorted.sibling(), count: 0 }
    }

    pub(super) const fn count(&self) -> u64 {
        self.count
    }

    pub(super) fn push(&mut self, list: u32, key: &[u8], edit: &Edit) -> Result<(), SpillError> {
        let key = [&list.to_be_bytes(), key, &self.count.to_be_bytes()].concat();
        self.count += 1;
        self.sorted.insert(key, edit.encode())
    }

    pub(super) fn of_list(&self, list: u32) -> Result<Cursor<'_>, SpillError> {
        self.sorted.scan(&list.to_be_bytes(), &[]).map(Cursor)
    }

    /// The edits of one key that were added since [`Self::count`] had the value `since`.
    pub(super) fn of_key(&self, list: u32, key: &[u8], since: u64) -> Result<Cursor<'_>, SpillError> {
        self.sorted.scan(&[&list.to_be_bytes(), key].concat(), &since.to_be_bytes()).map(Cursor)
    }
}

/// Reads edits in order.
pub(super) struct Cursor<'a>(Scan<'a>);

impl Cursor<'_> {
    /// The key of the next edit.
    pub(super) fn key(&self) -> Option<&[u8]> {
        Some(self.0.peek_key()?.split_last_chunk::<8>()?.0)
    }

    pub(super) fn pop(&mut self) -> Result<Option<Edit>, SpillError> {
        Ok(self.0.pop()?.map(|(_, edit)| Edit::decode(&edit)).transpose()?)
    }

    /// Applies all edits of the next key.
    pub(super) fn apply(&mut self, ids: &IdFunctions, class: &str, records: &mut Records) -> Result<(), ReplayError> {
        let key = self.key().map(<[u8]>::to_vec);
        while self.key() == key.as_deref()
            && let Some(edit) = self.pop()?
        {
            records.apply(ids, class, edit)?;
        }
        Ok(())
    }
}

/// A record's value in one column; `None` for NULL.
pub(super) fn cell(record: &[u8], column: ColumnId) -> Result<Option<Cell<'_>>, Malformed> {
    Cells::new(record).find(|cell| !cell.is_ok_and(|cell| cell.column != column)).transpose()
}

/// A record whose `columns` have the values of another record's `from_columns`.
pub(super) fn copy_columns(
    record: &[u8],
    columns: &[ColumnId],
    from: &[u8],
    from_columns: &[ColumnId],
) -> Result<Vec<u8>, Malformed> {
    let mut cells: Vec<Cell<'_>> = Cells::new(record).collect::<Result<_, _>>()?;
    for (column, source) in columns.iter().zip(from_columns) {
        cells.retain(|cell| cell.column != *column);
        cells.extend(cell(from, *source)?.map(|cell| Cell { column: *column, ..cell }));
    }
    cells.sort_by_key(|cell| cell.column);
    let (mut out, mut previous) = (Vec::new(), ColumnId(0));
    for cell in cells {
        put_cell(&mut out, std::mem::replace(&mut previous, cell.column), cell);
    }
    Ok(out)
}

/// A record with some values of its earlier version.
pub(super) fn inherit(record: &[u8], old: &[u8], columns: &[ColumnId]) -> Result<Vec<u8>, Malformed> {
    copy_columns(record, columns, old, columns)
}
