//! Synchronises the index with the depot's packs.

use std::collections::BTreeSet;

use redb::ReadableDatabase;
use strongroom_core::frame::Decompressor;
use strongroom_core::id::PackId;
use strongroom_core::pack::PackError;
use strongroom_core::seal::OpensDataKeys;

use super::{Index, IndexError, tables};
use crate::backend::{RepositoryReader, StoredPack};
use crate::reader::{PackFile, PackFileError};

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
    /// Unreadable packs are skipped. Each pack is one transaction, so progress survives a crash.
    pub fn catch_up(&self, backend: &dyn RepositoryReader, keys: &dyn OpensDataKeys) -> Result<CaughtUp, IndexError> {
        let PackDifference { gone, missing } = self.difference(backend.list_packs()?.items)?;
        let mut caught_up = CaughtUp::default();
        if !gone.is_empty() {
            let write = self.database.begin_write().map_err(IndexError::database)?;
            tables::remove(&write, &gone)?;
            write.commit().map_err(IndexError::database)?;
            caught_up.removed = gone.len();
        }
        if missing.is_empty() {
            return Ok(caught_up);
        }
        let mut decompressor =
            Decompressor::new().map_err(|source| IndexError::Pack(PackError::Compression(source)))?;
        for pack in missing {
            match PackFile::open(backend, pack.pack, keys).and_then(|file| {
                let directory = file.directory(&mut decompressor)?;
                Ok((file, directory))
            }) {
                Ok((file, directory)) => {
                    self.add_directory(file.header(), file.bytes(), &directory)?;
                    caught_up.added += 1;
                }
                Err(error) => caught_up.unreadable.push((pack.pack, error)),
            }
        }
        Ok(caught_up)
    }
}
