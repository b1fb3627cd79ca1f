//! Append-only tables with typed keys.
//!
//! Only a table makes keys, and tables of the same key type are mapped from each other, so a lookup can't fail.

use std::marker::PhantomData;
use std::ops::{Index, IndexMut};

/// The position of a row.
pub(crate) trait Key: Copy {
    fn at(position: usize) -> Self;
    fn position(self) -> usize;
}

macro_rules! keys {
    ($($name:ident),*) => {$(
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) struct $name(u32);

        impl Key for $name {
            fn at(position: usize) -> Self {
                Self(u32::try_from(position).unwrap_or(u32::MAX))
            }

            fn position(self) -> usize {
                self.0 as usize
            }
        }
    )*};
}

keys!(RegionKey, SiteKey, HostKey, LinkKey, SourceKey, FaultKey);

#[derive(Clone, Debug)]
pub(crate) struct Table<K, T>(Vec<T>, PhantomData<K>);

impl<K, T> Default for Table<K, T> {
    fn default() -> Self {
        Self(Vec::new(), PhantomData)
    }
}

impl<K: Key, T> Table<K, T> {
    pub(crate) fn push(&mut self, row: T) -> K {
        self.0.push(row);
        K::at(self.0.len() - 1)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn keys(&self) -> impl Iterator<Item = K> + use<K, T> {
        (0..self.0.len()).map(K::at)
    }

    pub(crate) fn rows(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }

    pub(crate) fn entries(&self) -> impl Iterator<Item = (K, &T)> {
        self.keys().zip(&self.0)
    }

    /// A table with the same keys.
    pub(crate) fn map<U>(&self, row: impl FnMut(&T) -> U) -> Table<K, U> {
        Table(self.0.iter().map(row).collect(), PhantomData)
    }
}

#[expect(clippy::indexing_slicing, reason = "every key was made by this table, or by the one that it is mapped from")]
impl<K: Key, T> Index<K> for Table<K, T> {
    type Output = T;

    fn index(&self, key: K) -> &T {
        &self.0[key.position()]
    }
}

#[expect(clippy::indexing_slicing, reason = "every key was made by this table, or by the one that it is mapped from")]
impl<K: Key, T> IndexMut<K> for Table<K, T> {
    fn index_mut(&mut self, key: K) -> &mut T {
        &mut self.0[key.position()]
    }
}
