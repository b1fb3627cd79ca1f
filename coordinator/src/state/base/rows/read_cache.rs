//! A bounded cache of recent reads from the base (the state's database), including reads that found no row.
//!
//! A command reads the same few rows repeatedly (its session, its operator, counters), and checks twice whether a new
//! row already exists. The base changes only in a flush, which clears the cache. Long rows and rows beyond the limit
//! are not cached.

use std::collections::HashMap;
use std::sync::{Mutex, PoisonError};

use crate::state::base::rows::Unreadable;

/// Maximum number of cached rows.
const ROWS_MAX: usize = 8 * 1024;
/// Maximum size of a cached value.
const VALUE_BYTES_MAX: usize = 512;

/// Cached rows of the state's database.
#[derive(Default)]
pub(super) struct ReadCache {
    rows: Mutex<HashMap<Vec<u8>, Option<Vec<u8>>>>,
}

impl ReadCache {
    /// Passes a row's value to a closure, reading it from the database on a cache miss.
    pub(super) fn with_value<T>(
        &self,
        key: &[u8],
        read: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, Unreadable>,
        visit: impl FnOnce(Option<&[u8]>) -> T,
    ) -> Result<T, Unreadable> {
        let mut rows = self.rows.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(value) = rows.get(key) {
            return Ok(visit(value.as_deref()));
        }
        let value = read(key)?;
        let seen = visit(value.as_deref());
        if rows.len() < ROWS_MAX && value.as_ref().is_none_or(|value| value.len() <= VALUE_BYTES_MAX) {
            rows.insert(key.to_vec(), value);
        }
        Ok(seen)
    }

    /// Clears the cache, because the database has changed.
    pub(super) fn discard(&mut self) {
        self.rows.get_mut().unwrap_or_else(PoisonError::into_inner).clear();
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn the_cache_is_bounded_and_can_be_cleared() {
        let reads = Cell::new(0);
        let mut cache = ReadCache::default();
        let cached_len = |cache: &ReadCache, number: usize, bytes: usize| {
            let read = |_: &[u8]| {
                reads.set(reads.get() + 1);
                Ok(Some(vec![7; bytes]))
            };
            cache.with_value(&number.to_be_bytes(), read, |value| value.map(<[u8]>::len)).unwrap()
        };
        assert_eq!(
            (cached_len(&cache, 0, VALUE_BYTES_MAX + 1), cached_len(&cache, 0, 1)),
            (Some(VALUE_BYTES_MAX + 1), Some(1))
        );
        assert_eq!((cached_len(&cache, 0, 2), reads.get()), (Some(1), 2));
        for number in 1..=ROWS_MAX {
            cached_len(&cache, number, 1);
        }
        assert_eq!((cached_len(&cache, ROWS_MAX, 2), cached_len(&cache, ROWS_MAX - 1, 2)), (Some(2), Some(1)));
        cache.discard();
        assert_eq!(cached_len(&cache, 0, 2), Some(2));
    }
}
