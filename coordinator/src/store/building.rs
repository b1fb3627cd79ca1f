//! Builds a new state file under a temporary name that no member opens.
//!
//! The rows, wherever they come from, are written page by page in a single transaction, which spills to disk when it
//! exceeds the cache. A crash leaves only an unreferenced file.

use std::sync::Arc;

use redb::Durability;
use strongroom_platform::disk::{Disk, DurableFile};

use super::{DIR, ROWS, Store, StoreError, checksummed, discard, engine};
use crate::state::{Layer, RawRows};

/// A state file that is being built.
pub struct StateBuilder {
    disk: Arc<dyn Disk>,
    path: String,
    store: Arc<Store>,
}

impl StateBuilder {
    /// Starts building a state file with these rows at `path`. Any file left by an earlier attempt is removed.
    pub fn begin(disk: &Arc<dyn Disk>, path: String, rows: &Layer) -> Result<Self, StoreError> {
        discard(disk, &path)?;
        DurableFile::create(disk, &path)?.commit()?;
        let store = Arc::new(Store::open_with(disk.as_ref(), &path, Some(rows))?);
        Ok(Self { disk: Arc::clone(disk), path, store })
    }

    /// Adds rows atomically.
    pub fn fill<E: From<StoreError>>(&self, pages: impl Iterator<Item = Result<RawRows, E>>) -> Result<(), E> {
        self.store.fill(pages)
    }

    /// The store with the rows that were added so far.
    pub const fn store(&self) -> &Arc<Store> {
        &self.store
    }

    /// Durably renames the state file to `path`, which must not exist. All other references to the store must have been
    /// dropped.
    pub fn finish(self, path: &str) -> Result<(), StoreError> {
        let Self { disk, path: building, store } = self;
        drop(store);
        disk.rename_no_replace(&building, path)?;
        Ok(disk.sync_dir(DIR)?)
    }
}

impl Store {
    fn fill<E: From<StoreError>>(&self, pages: impl Iterator<Item = Result<RawRows, E>>) -> Result<(), E> {
        let _alone = self.lock_changes();
        let open = self.current().clone();
        let mut transaction = engine(open.database.begin_write())?;
        engine(transaction.set_durability(Durability::Immediate))?;
        transaction.set_two_phase_commit(true);
        transaction.set_quick_repair(true);
        {
            let mut table = engine(transaction.open_table(ROWS))?;
            for page in pages {
                for (key, value) in page? {
                    engine(table.insert(key.as_slice(), checksummed(&key, &value).as_slice()))?;
                }
            }
        }
        engine(transaction.commit())?;
        self.renew(open.renewed()?);
        Ok(())
    }
}
