//! Reads the state rows in key order, one page at a time.
//!
//! Pages are limited in bytes as well as in rows, because some rows are as large as a whole Raft log entry.

use std::ops::ControlFlow;

use redb::StorageError;

use super::{Store, View, verified};
use crate::portable::{PAGE_BYTES, ROWS_AT_ONCE};
use crate::state::{RawRows, Unreadable};

/// The number of rows and bytes that may still be read for one page.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    pub(super) rows: usize,
    pub(super) bytes: usize,
}

impl Budget {
    /// A read budget of `rows` rows and `PAGE_BYTES` bytes.
    pub(super) const fn of_page(rows: usize) -> Self {
        Self { rows, bytes: PAGE_BYTES }
    }

    /// Charges a row to the budget, or returns `Break` if the budget is used up. The last row may exceed the remaining
    /// bytes.
    pub(super) fn take(&mut self, key: &[u8], value: &[u8]) -> ControlFlow<()> {
        if self.rows == 0 || self.bytes == 0 {
            return ControlFlow::Break(());
        }
        self.rows -= 1;
        self.bytes = self.bytes.saturating_sub(key.len() + value.len());
        ControlFlow::Continue(())
    }
}

/// A page of rows, and the start key of the next page, if there may be one.
pub(super) struct Page {
    pub(super) rows: RawRows,
    pub(super) next: Option<Vec<u8>>,
}

/// Visits the stored rows in key order, with their checksums attached. If `look` breaks, returns the key from which to
/// resume.
pub(super) fn walk(
    view: &View,
    from: &[u8],
    mut look: impl FnMut(&[u8], &[u8]) -> Result<ControlFlow<()>, StorageError>,
) -> Result<Option<Vec<u8>>, StorageError> {
    let mut next = from.to_vec();
    for row in view.range(from..)? {
        let (key, value) = row?;
        let key = key.value();
        if key < next.as_slice() {
            return Err(StorageError::Corrupted("the rows are out of order".to_owned()));
        }
        if look(key, value.value())?.is_break() {
            return Ok(Some(next));
        }
        next.clear();
        next.extend_from_slice(key);
        next.push(0);
    }
    Ok(None)
}

/// Returns the rows with `prefix`, starting at `from`, within the budget.
pub(super) fn rows_in(view: &View, prefix: &[u8], from: &[u8], mut budget: Budget) -> Result<Page, StorageError> {
    let mut rows = RawRows::new();
    let next = walk(view, from, |key, value| {
        if !key.starts_with(prefix) || budget.take(key, value).is_break() {
            return Ok(ControlFlow::Break(()));
        }
        rows.push((key.to_vec(), verified(key, value)?.to_vec()));
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(Page { rows, next })
}

impl Store {
    /// All rows in key order. The state must not change during the iteration.
    pub fn pages(&self) -> impl Iterator<Item = Result<RawRows, Unreadable>> {
        let mut next = Some(Vec::new());
        std::iter::from_fn(move || {
            let from = next.take()?;
            let page = self.look(|view| rows_in(view, &[], &from, Budget::of_page(ROWS_AT_ONCE)));
            Some(page.map(|page| {
                next = page.next;
                page.rows
            }))
        })
    }
}
