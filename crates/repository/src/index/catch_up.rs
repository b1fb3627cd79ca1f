//! Synchronises the index with the depot's packs.

use std::collections::BTreeSet;

use redb::ReadableDatabase;
use strongroom_core::id::PackId;
use strongroom_core::seal::OpensDataKeys;

use super::directories::{batches, read_batch};
use super::{Index, IndexError, tables};
use crate::backend::{RepositoryReader, StoredPack};
use crate::reader::PackFileError;

/// The result of a synchronisation.
#[derive(Debug, Default)]
pub struct CaughtUp {
    /// Packs that were added.
    pub added: usize,
    /// Packs that were removed, since the depot no longer has them.
    pub removed: usize,
    /// Stored packs that can't be opened. Objects that exist only in them can't be found.
    pub unreadable: Vec<(PackId, PackFileError)>,
}

/// The differences between an index and its depot.
pub(super) struct PackDifference {
    /// Indexed packs that are not stored.
    gone: Vec<PackId>,
    /// Stored packs that are not indexed.
    missing: Vec<StoredPack>,
}

impl PackDifference {
    pub(super) const fn is_empty(&self) -> bool {
        self.gone.is_empty() && self.missing.is_empty()
    }
}

impl<D: ReadableDatabase + ?Sized> Index<D> {
    /// Compares the stored packs with the indexed ones.
    pub(super) fn difference(&self, stored: Vec<StoredPack>) -> Result<PackDifference, IndexError> {
        let stored: BTreeSet<StoredPack> = stored.into_iter().collect();
        let known: BTreeSet<StoredPack> = self.packs()?.into_iter().collect();
        Ok(PackDifference {
            gone: known.difference(&stored).map(|pack| pack.pack).collect(),
            missing: stored.difference(&known).copied().collect(),
        })
    }
}

impl Index {
    /// Synchronises the index with the depot, decrypting new packs with `keys`.
    ///
    /// Unreadable packs are skipped. Each batch of packs is one transaction, so progress survives a crash.
    pub fn catch_up(&self, backend: &dyn RepositoryReader, keys: &dyn OpensDataKeys) -> Result<CaughtUp, IndexError> {
        let PackDifference { gone, missing } = self.difference(backend.list_packs()?.items)?;
        let mut caught_up = CaughtUp::default();
        if !gone.is_empty() {
            let write = self.database.begin_write().map_err(IndexError::database)?;
            tables::remove(&write, &gone)?;
            self.commit(write)?;
            caught_up.removed = gone.len();
        }
        caught_up.unreadable = self.add_stored(backend, keys, &missing)?;
        caught_up.added = missing.len() - caught_up.unreadable.len();
        Ok(caught_up)
    }

    /// Adds stored packs, and returns those that can't be opened.
    pub(super) fn add_stored(
        &self,
        backend: &dyn RepositoryReader,
        keys: &dyn OpensDataKeys,
        packs: &[StoredPack],
    ) -> Result<Vec<(PackId, PackFileError)>, IndexError> {
        let mut unreadable = Vec::new();
        for batch in batches(packs) {
            let write = self.database.begin_write().map_err(IndexError::database)?;
            for (stored, contents) in batch.iter().zip(read_batch(backend, keys, batch)) {
                match contents {
                    Ok(contents) => tables::insert(&write, &contents.header, contents.bytes, &contents.directory)?,
                    Err(error) => unreadable.push((stored.pack, error)),
                }
            }
            self.commit(write)?;
        }
        Ok(unreadable)
    }
}
