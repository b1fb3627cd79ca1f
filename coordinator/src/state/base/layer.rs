//! An overlay of changed rows that have not been flushed to the database (`Base`) yet.
//!
//! It maps each changed key to its new value or to a deletion. A layer is flushed in one transaction and stays readable
//! during the flush, so reads never return older data.

use std::collections::{BTreeMap, btree_map};

/// Changed rows in key order.
#[derive(Clone, Debug, Default)]
pub struct Layer {
    rows: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Layer {
    /// Looks up a key: `None` if the row is unchanged, `Some(None)` if it is deleted, or else its new value.
    pub fn get(&self, key: &[u8]) -> Option<Option<&[u8]>> {
        self.rows.get(key).map(|value| value.as_deref())
    }

    /// Records the new value of a row, or its deletion.
    pub fn set(&mut self, key: Vec<u8>, value: Option<Vec<u8>>) {
        self.rows.insert(key, value);
    }

    /// Number of rows changed.
    pub fn len(&self) -> usize {
        self.rows.len()
    }

    /// Whether nothing changed.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// All changes in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
        self.rows.iter().map(|(key, value)| (key.as_slice(), value.as_deref()))
    }

    /// The changes whose keys are at or after `from`.
    pub(super) fn range(&self, from: &[u8]) -> btree_map::Range<'_, Vec<u8>, Option<Vec<u8>>> {
        self.rows.range::<[u8], _>((std::ops::Bound::Included(from), std::ops::Bound::Unbounded))
    }
}
