//! A bounded cache of recent reads from the base, including misses.
//!
//! A command reads the same few rows repeatedly (its session, its operator, counters), and checks twice whether a new
//! row already exists. The base changes only in a flush, which clears the cache. Long rows and rows beyond the limit
//! are not cached.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use crate::state::base::rows::Unreadable;

/// Most rows that are remembered.
const ROWS_MAX: usize = 8 * 1024;
/// The longest value that is remembered.
const VALUE_BYTES_MAX: usize = 512;

/// Rows as the base has them.
#[derive(Default)]
pub(super) struct ReadCache {
    rows: Mutex<HashMap<Vec<u8>, Option<Vec<u8>>>>,
}

impl ReadCache {
    /// Looks at a row, which is read unless it is remembered.
    pub(super) fn look<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, Unreadable>,
        look: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Result<T, Unreadable> {
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = rows.get(key) {
            return Ok(look(value.as_deref()));
        }
        let value = read(key)?;
        let seen = look(value.as_deref());
        if rows.len() < ROWS_MAX && value.as_ref().is_none_or(|value| value.len() <= VALUE_BYTES_MAX) {
            rows.insert(key.to_vec(), value);
        }
        Ok(seen)
    }

    /// The base has changed.
    pub(super) fn forget(&mut self) {
        self.rows.get_mut().unwrap_or_else(PoisonError::into_inner).clear();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn what_is_remembered_is_bounded_and_forgotten() {
        let reads = Cell::new(0);
        let mut recall = ReadCache::default();
        let look = |recall: &ReadCache, number: usize, bytes: usize| {
            let read = |_: &[u8]| {
                reads.set(reads.get() + 1);
                Ok(Some(vec![7; bytes]))
            };
            recall.look(&number.to_be_bytes(), read, |value| value.map(<[u8]>::len)).unwrap()
        };
        assert_eq!((look(&recall, 0, VALUE_BYTES_MAX + 1), look(&recall, 0, 1)), (Some(VALUE_BYTES_MAX + 1), Some(1)));
        assert_eq!((look(&recall, 0, 2), reads.get()), (Some(1), 2));
        for number in 1..=ROWS_MAX {
            look(&recall, number, 1);
        }
        assert_eq!((look(&recall, ROWS_MAX, 2), look(&recall, ROWS_MAX - 1, 2)), (Some(2), Some(1)));
        recall.forget();
        assert_eq!(look(&recall, 0, 2), Some(2));
    }
}
