//! Typed tables on top of the state's key-value rows. A read searches these layers, in order:
//!
//! 1. The writes of the current command.
//! 2. The *overlay*: earlier commands' writes that have not been flushed yet.
//! 3. The *frozen layer*: a previous overlay that is being flushed.
//! 4. The *base*: the database, behind a cache.
//!
//! Each table is identified by a one-byte tag that is never reused. A row's key is that tag followed by the encoded
//! typed key. Its value is encoded with postcard. Each change to a row also updates the digest of all rows.

mod read_cache;

use std::collections::BTreeMap;
use std::sync::Arc;

use read_cache::ReadCache;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::state::base::digest::StateDigest;
use crate::state::base::layer::Layer;
use crate::state::base::tables;

/// Maximum number of rows on one page.
pub const PAGE_ROWS_MAX: usize = 1_000;

/// A table: one type of row.
pub trait Table {
    /// The first byte of each key. It is unique, and is not reused after a table is removed.
    const TAG: u8;
    /// The type of a row's key.
    type Key: Key;
    /// The type of a row's value.
    type Value: Serialize + DeserializeOwned;
}

/// A typed key whose encoding sorts in listing order.
pub trait Key: Sized {
    /// Appends the key's bytes.
    fn encode(&self, out: &mut Vec<u8>);

    /// Decodes a key; `None` if the bytes are not a valid key.
    fn decode(bytes: &[u8]) -> Option<Self>;
}

/// Encoded rows as (key, value), in key order.
pub type RawRows = Vec<(Vec<u8>, Vec<u8>)>;

/// The store of flushed rows, beneath the in-memory layers.
pub trait Base: Send + Sync {
    /// The value of a row.
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Unreadable>;

    /// Returns at most `limit` rows whose keys start with `prefix` and are at or after `from`, in key order.
    fn scan(&self, prefix: &[u8], from: &[u8], limit: usize) -> Result<RawRows, Unreadable>;
}

/// Failure to read a row. The member must stop, because it can no longer determine the state.
#[derive(Debug, thiserror::Error)]
pub enum Unreadable {
    /// Reading from the database of flushed rows failed.
    #[error("the state's database can't be read")]
    Base(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A row can't be decoded as its table's type.
    #[error("a row of table {table} is malformed")]
    Malformed {
        /// The table's tag.
        table: u8,
    },
}

/// All rows of the state.
pub struct Rows {
    base: Arc<dyn Base>,
    cache: ReadCache,
    frozen: Option<Arc<Layer>>,
    overlay: Layer,
    digest: StateDigest,
    group_changes: u64,
}

impl Rows {
    /// Opens the state that is stored in `base`. `digest` must be the digest of the stored rows.
    pub fn over(base: Arc<dyn Base>, digest: StateDigest) -> Self {
        Self { base, cache: ReadCache::default(), frozen: None, overlay: Layer::default(), digest, group_changes: 0 }
    }

    /// A scratch copy of the state, for trying out changes. The copy shares the database with the original, so it is
    /// valid only until the next flush.
    pub(in crate::state) fn fork(&self) -> Self {
        let (frozen, overlay) = (self.frozen.clone(), self.overlay.clone());
        Self { frozen, overlay, ..Self::over(Arc::clone(&self.base), self.digest) }
    }

    /// The digest over all rows.
    pub const fn digest(&self) -> StateDigest {
        self.digest
    }

    /// Number of rows that have changed since `freeze` last set rows aside for flushing.
    pub fn changed(&self) -> usize {
        self.overlay.len()
    }

    /// Counts the changes to the member registry and the cluster's rules since the state was opened. Callers reread
    /// those tables only when this count has changed.
    pub const fn group_changes(&self) -> u64 {
        self.group_changes
    }

    /// Freezes the changed rows for flushing. Returns `None` while an earlier layer is still being flushed.
    pub fn freeze(&mut self) -> Option<Arc<Layer>> {
        if self.frozen.is_some() {
            return None;
        }
        let layer = Arc::new(std::mem::take(&mut self.overlay));
        self.frozen = Some(Arc::clone(&layer));
        Some(layer)
    }

    /// Drops the layer of changed rows that `freeze` returned, once that layer has been flushed to the database.
    pub fn thaw(&mut self) {
        self.frozen = None;
        self.cache.discard();
    }

    /// The value of a row.
    pub fn get<T: Table>(&self, key: &T::Key) -> Result<Option<T::Value>, Unreadable> {
        self.with_value(&row_key::<T>(key), |value| value.map(decode::<T>).transpose())?
    }

    /// Lists at most `limit` rows of a table, starting after the key `after`. Only keys that start with `prefix`, not
    /// counting the tag, are included.
    pub fn list<T: Table>(&self, prefix: &[u8], after: Option<&T::Key>, limit: usize) -> Listed<T> {
        let rows = self.scan(&tagged::<T>(prefix), after.map(row_key::<T>), limit)?;
        rows.iter().map(|(key, value)| Ok((decode_key::<T>(key)?, decode::<T>(value)?))).collect()
    }

    /// Sets a row of the state machine's metadata, which is excluded from the digest.
    pub(in crate::state) fn put_metadata<T: Table>(
        &mut self,
        key: &T::Key,
        value: &T::Value,
    ) -> Result<(), Unreadable> {
        debug_assert!(!is_digested::<T>(), "only the machine's own notes stay out of the digest");
        let bytes = postcard::to_vec(value).map_err(|_| Unreadable::Malformed { table: T::TAG })?;
        self.overlay.set(row_key::<T>(key), Some(bytes));
        Ok(())
    }

    /// Whether changed rows are currently being flushed to the database.
    pub(in crate::state) const fn is_frozen(&self) -> bool {
        self.frozen.is_some()
    }

    /// Recomputes the digest of all rows, to verify a transferred state. Reads `rows_at_once` rows at a time.
    pub fn count_digest(&self, rows_at_once: usize) -> Result<StateDigest, Unreadable> {
        let mut digest = StateDigest::default();
        for rows in self.pages(rows_at_once) {
            count_rows(&mut digest, &rows?);
        }
        Ok(digest)
    }

    /// All rows in key order, including the state machine's metadata, in pages of `rows_at_once`.
    pub fn pages(&self, rows_at_once: usize) -> impl Iterator<Item = Result<RawRows, Unreadable>> {
        let mut after = Some(None);
        std::iter::from_fn(move || {
            let rows = match self.scan(&[], after.take()?, rows_at_once) {
                Ok(rows) => rows,
                Err(error) => return Some(Err(error)),
            };
            after = Some(Some(rows.last()?.0.clone()));
            Some(Ok(rows))
        })
    }

    /// Begins the transaction in which one command reads and writes rows.
    pub fn change(&mut self) -> Change<'_> {
        Change { rows: self, writes: BTreeMap::new() }
    }

    /// Passes a row's bytes to a closure without copying them.
    fn with_value<R>(&self, key: &[u8], visit: impl FnOnce(Option<&[u8]>) -> R) -> Result<R, Unreadable> {
        let layers = [Some(&self.overlay), self.frozen.as_deref()];
        match layers.into_iter().flatten().find_map(|layer| layer.get(key)) {
            Some(value) => Ok(visit(value)),
            None => self.cache.with_value(key, |key| self.base.get(key), visit),
        }
    }

    fn scan(&self, prefix: &[u8], after: Option<Vec<u8>>, limit: usize) -> Result<RawRows, Unreadable> {
        let mut from = after.map_or_else(|| prefix.to_vec(), successor);
        let mut found = Vec::new();
        while found.len() < limit {
            // Unflushed changes may delete rows that the database still returns, so scan until there are enough rows or
            // none remain.
            let wanted = limit - found.len();
            let base = self.base.scan(prefix, &from, wanted)?;
            let until = if base.len() < wanted { None } else { base.last().map(|(key, _)| successor(key.clone())) };
            let mut merged: BTreeMap<Vec<u8>, Option<Vec<u8>>> =
                base.into_iter().map(|(key, value)| (key, Some(value))).collect();
            for layer in [self.frozen.as_deref(), Some(&self.overlay)].into_iter().flatten() {
                let rows = layer.range(&from).take_while(|(key, _)| key.starts_with(prefix));
                let rows = rows.take_while(|(key, _)| until.as_ref().is_none_or(|until| *key < until));
                merged.extend(rows.map(|(key, value)| (key.clone(), value.clone())));
            }
            found.extend(merged.into_iter().filter_map(|(key, value)| Some((key, value?))));
            match until {
                Some(until) => from = until,
                None => break,
            }
        }
        found.truncate(limit);
        Ok(found)
    }

    fn commit(&mut self, writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>) -> Result<(), Unreadable> {
        for (key, value) in writes {
            let new = value.as_deref();
            let digest = self.with_value(&key, |old| {
                (old != new).then(|| {
                    let mut digest = self.digest;
                    count_change(&mut digest, &key, old, new);
                    digest
                })
            })?;
            let Some(digest) = digest else { continue };
            self.digest = digest;
            self.group_changes += u64::from(matches!(key.first(), Some(&(tables::MEMBERS | tables::GROUP_RULES))));
            self.overlay.set(key, value);
        }
        Ok(())
    }
}

/// Rows of one table, in key order.
pub type Listed<T> = Result<Vec<(<T as Table>::Key, <T as Table>::Value)>, Unreadable>;

/// The reads and writes of one command. Its writes are not visible elsewhere until it is committed.
pub struct Change<'a> {
    rows: &'a mut Rows,
    writes: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

impl Change<'_> {
    /// The value of a row, including this command's own writes.
    pub fn get<T: Table>(&self, key: &T::Key) -> Result<Option<T::Value>, Unreadable> {
        let key = row_key::<T>(key);
        let read = |value: Option<&[u8]>| value.map(decode::<T>).transpose();
        match self.writes.get(&key) {
            Some(value) => read(value.as_deref()),
            None => self.rows.with_value(&key, read)?,
        }
    }

    /// At most `limit` rows as they were before this command; see [`Rows::list`].
    pub fn list_before<T: Table>(&self, prefix: &[u8], after: Option<&T::Key>, limit: usize) -> Listed<T> {
        self.rows.list::<T>(prefix, after, limit)
    }

    /// Number of rows written so far.
    pub(in crate::state) fn written(&self) -> usize {
        self.writes.len()
    }

    /// Discards all writes, because the command was rejected.
    pub(in crate::state) fn discard(&mut self) {
        self.writes.clear();
    }

    /// Sets a row.
    pub fn put<T: Table>(&mut self, key: &T::Key, value: &T::Value) -> Result<(), Unreadable> {
        let bytes = postcard::to_vec(value).map_err(|_| Unreadable::Malformed { table: T::TAG })?;
        self.writes.insert(row_key::<T>(key), Some(bytes));
        Ok(())
    }

    /// Deletes a row.
    pub fn remove<T: Table>(&mut self, key: &T::Key) {
        self.writes.insert(row_key::<T>(key), None);
    }

    /// Applies the writes to the state. Dropping the change instead discards them.
    pub fn commit(self) -> Result<(), Unreadable> {
        self.rows.commit(self.writes)
    }
}

/// Adds rows to a digest, except for the state machine's metadata.
pub fn count_rows(digest: &mut StateDigest, rows: &RawRows) {
    for (key, value) in rows.iter().filter(|(key, _)| key.first() != Some(&tables::META)) {
        digest.add(key, value);
    }
}

/// Updates `digest` for a changed row: removes the row's `old` value and adds its `new` value.
pub fn count_change(digest: &mut StateDigest, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
    if key.first() == Some(&tables::META) {
        return;
    }
    if let Some(old) = old {
        digest.remove(key, old);
    }
    if let Some(new) = new {
        digest.add(key, new);
    }
}

/// Reads and decodes a row through a function that fetches its bytes.
pub(crate) fn read_row<T: Table>(
    key: &T::Key,
    get: impl FnOnce(&[u8]) -> Result<Option<Vec<u8>>, Unreadable>,
) -> Result<Option<T::Value>, Unreadable> {
    get(&row_key::<T>(key))?.map(|bytes| decode::<T>(&bytes)).transpose()
}

fn tagged<T: Table>(prefix: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(1 + prefix.len());
    bytes.push(T::TAG);
    bytes.extend_from_slice(prefix);
    bytes
}

fn row_key<T: Table>(key: &T::Key) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(33);
    bytes.push(T::TAG);
    key.encode(&mut bytes);
    bytes
}

fn decode_key<T: Table>(key: &[u8]) -> Result<T::Key, Unreadable> {
    let malformed = Unreadable::Malformed { table: T::TAG };
    key.split_first().and_then(|(_, key)| T::Key::decode(key)).ok_or(malformed)
}

fn decode<T: Table>(bytes: &[u8]) -> Result<T::Value, Unreadable> {
    let malformed = || Unreadable::Malformed { table: T::TAG };
    let (value, rest) = postcard::take_from_bytes(bytes).map_err(|_| malformed())?;
    if rest.is_empty() { Ok(value) } else { Err(malformed()) }
}

/// The smallest key that sorts after `key`.
fn successor(mut key: Vec<u8>) -> Vec<u8> {
    key.push(0);
    key
}

/// Whether rows of this table are part of the digest.
pub(in crate::state) const fn is_digested<T: Table>() -> bool {
    T::TAG != tables::META
}

/// Lookups of single rows, either in the applied state or in a command's uncommitted change.
pub(crate) trait Lookup {
    /// The value of a row.
    fn row<T: Table>(&self, key: &T::Key) -> Result<Option<T::Value>, Unreadable>;
}

impl Lookup for Rows {
    fn row<T: Table>(&self, key: &T::Key) -> Result<Option<T::Value>, Unreadable> {
        self.get::<T>(key)
    }
}

impl Lookup for Change<'_> {
    fn row<T: Table>(&self, key: &T::Key) -> Result<Option<T::Value>, Unreadable> {
        self.get::<T>(key)
    }
}

#[cfg(test)]
mod tests;
