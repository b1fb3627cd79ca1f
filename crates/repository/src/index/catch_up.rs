//! Brings the index up to what the depot holds.

use std::collections::BTreeSet;

use redb::ReadableDatabase;
use strongroom_core::frame::Decompressor;
use strongroom_core::id::PackId;
use strongroom_core::pack::PackError;
use strongroom_core::seal::OpensDataKeys;

use super::{Index, IndexError, tables};
use crate::backend::{RepositoryReader, StoredPack};
use crate::reader::{PackFile, PackFileError};

/// What catching up came to.
#[derive(Debug, Default)]
pub struct CaughtUp {
    /// Packs that were entered.
    pub added: usize,
    /// Packs that were taken out, since the depot no longer has them.
    pub removed: usize,
    /// Packs that are there and can't be opened, whatever the reason. Objects that lie in them alone can't be found.
    pub unreadable: Vec<(PackId, PackFileError)>,
}

/// What keeps an index from being that of a depot.
pub(super) struct Behind {
    /// Packs that it knows, and that are not there.
    gone: Vec<PackId>,
    /// Packs that are there, and that it does not know.
    missing: Vec<StoredPack>,
}

impl Behind {
    pub(super) const fn is_nothing(&self) -> bool {
        self.gone.is_empty() && self.missing.is_empty()
    }
}

impl<D: ReadableDatabase + ?Sized> Index<D> {
    /// Compares the packs that are stored with those that it knows.
    pub(super) fn behind(&self, stored: Vec<StoredPack>) -> Result<Behind, IndexError> {
        let stored: BTreeSet<StoredPack> = stored.into_iter().collect();
        let known: BTreeSet<StoredPack> = self.packs()?.into_iter().collect();
        Ok(Behind {
            gone: known.difference(&stored).map(|pack| pack.pack).collect(),
            missing: stored.difference(&known).copied().collect(),
        })
    }
}

impl Index {
    /// Compares the lists of packs and enters what is missing, opening it with `keys`.
    ///
    /// A pack that can't be opened does not keep the others from being entered. Every pack is a transaction of its own,
    /// so what was done is kept if the process dies.
    pub fn catch_up(&self, backend: &dyn RepositoryReader, keys: &dyn OpensDataKeys) -> Result<CaughtUp, IndexError> {
        let Behind { gone, missing } = self.behind(backend.list_packs()?.items)?;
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
