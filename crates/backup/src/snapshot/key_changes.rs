//! Groups the keys between which a transaction moved records. A comparison of two states sees only unrelated changes.

use std::collections::{HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use strongroom_connector::row::{Row, key_columns};
use strongroom_core::limits::VALUE_INLINE_BYTES_MAX;
use strongroom_core::record::{Cells, ClassSchema};

/// A hash of a class and a key. A collision only joins two groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct KeyHash(u64);

impl KeyHash {
    /// In a keyless class it covers the values that rows and stored records both have inline.
    pub(crate) fn of(schema: &ClassSchema, row: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        schema.name.hash(&mut hasher);
        for cell in Cells::new(row).map_while(Result::ok) {
            let is_inline = || cell.bytes.len() <= VALUE_INLINE_BYTES_MAX && matches!(cell.blob(), Ok(None));
            if key_columns(schema).contains(&cell.column) || schema.is_keyless() && is_inline() {
                (cell.column.0, cell.bytes).hash(&mut hasher);
            }
        }
        Self(hasher.finish())
    }
}

/// The key changes of one transaction, as disjoint sets. A swap or a shift of keys forms one group.
#[derive(Clone, Debug, Default)]
pub struct KeyChanges {
    /// The parent and the size of each key's tree. A root is its own parent, and names the group.
    trees: HashMap<KeyHash, (KeyHash, usize)>,
    /// The keys that it deleted.
    pub(crate) deleted: HashSet<KeyHash>,
    /// The classes that it truncated.
    pub(crate) truncated: HashSet<String>,
}

impl KeyChanges {
    /// Notes that a record has moved from one key to another.
    pub(crate) fn add(&mut self, from: KeyHash, to: KeyHash) {
        let mut roots = [from, to].map(|key| self.root(key).unwrap_or((key, 1)));
        roots.sort_by_key(|(_, size)| *size);
        let [(small, added), (large, size)] = roots;
        if small != large {
            self.trees.extend([(small, (large, added)), (large, (large, size + added))]);
        }
    }

    /// Whether the transaction deleted a row's key, even if it then inserted the key again.
    pub(crate) fn was_deleted(&self, schema: &ClassSchema, row: &[u8]) -> bool {
        self.truncated.contains(&schema.name)
            || (!self.deleted.is_empty() && self.deleted.contains(&KeyHash::of(schema, row)))
    }

    fn root(&self, key: KeyHash) -> Option<(KeyHash, usize)> {
        let (parent, size) = *self.trees.get(&key)?;
        if parent == key { Some((key, size)) } else { self.root(parent) }
    }

    /// The groups of a change's rows.
    pub(crate) fn groups_of<'r>(
        &self,
        schema: &ClassSchema,
        rows: impl Iterator<Item = &'r Row>,
    ) -> impl Iterator<Item = KeyHash> {
        let rows = rows.filter(move |_| !self.trees.is_empty());
        rows.filter_map(move |row| Some(self.root(KeyHash::of(schema, row.as_bytes()))?.0))
    }
}
