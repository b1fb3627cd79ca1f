//! Advances the cache to a snapshot once that snapshot is committed, and recovers the cache after a crash.

use std::sync::Arc;

use strongroom_core::id::HeadHash;

use super::job::{BackupError, BackupJob, OpenCache};
use crate::capture::checkpoint::{Checkpoint, CheckpointStore};
use crate::capture::upload::identity;
use crate::snapshot::cache::{
    Index, Living, SnapshotCache, SnapshotCacheUpdate, SnapshotCacheWriter, compact_if_grown,
};
use crate::snapshot::tree_builder::ClassOutcome;

/// The cache of one source during one backup.
pub(super) struct Advance<'a> {
    job: &'a BackupJob<'a>,
    cache: OpenCache,
    /// Whether a full snapshot replaces the cached one, which is kept until the commit for comparison.
    is_replaced: bool,
}

impl<'a> Advance<'a> {
    /// Opens the cache, after settling what an earlier run left undecided.
    pub(super) fn open(job: &'a BackupJob<'a>, store: &CheckpointStore) -> Result<Self, BackupError> {
        settle(job, store)?;
        Self::open_cache(job)
    }

    fn open_cache(job: &'a BackupJob<'a>) -> Result<Self, BackupError> {
        job.disk.create_dir_all(job.cache_dir)?;
        let index = Index::open(Arc::clone(job.disk), job.cache_dir, job.cache_path)?;
        let image_dir = format!("{}/image", job.cache_dir);
        let image = SnapshotCache::open(Arc::clone(job.disk), &image_dir, job.host.clone(), &index)?;
        Ok(Self { job, cache: OpenCache { index, image }, is_replaced: false })
    }

    /// The index.
    pub(super) const fn index(&self) -> &Index {
        &self.cache.index
    }

    /// The image.
    pub(super) const fn image(&self) -> &SnapshotCache {
        &self.cache.image
    }

    /// Whether the cache says that it describes the ledger's snapshot.
    pub(super) fn describes(&self, ledger: Option<&Checkpoint>) -> Result<bool, BackupError> {
        let described = self.cache.index.describes()?;
        Ok(ledger.is_some_and(|ledger| described == Some(ledger.head_hash)))
    }

    /// A writer for the new snapshot's frames.
    pub(super) fn writer(&self) -> SnapshotCacheWriter<'_> {
        if self.is_replaced { self.cache.image.replacing_writer() } else { self.cache.image.writer() }
    }

    /// Prepares the cache for a backup, and returns whether it holds the checkpoint's snapshot. A cache that can't be
    /// prepared is reset, because it would fail every backup.
    pub(super) fn prepare(self, ledger: Option<&Checkpoint>, is_full: bool) -> Result<(Self, bool), BackupError> {
        if let Ok(usable) = self.try_prepare(ledger) {
            return Ok((Self { is_replaced: usable && is_full, ..self }, usable));
        }
        let job = self.job;
        drop(self);
        Index::discard(job.cache_path)?;
        let anew = Self::open_cache(job)?;
        anew.forget()?;
        Ok((anew, false))
    }

    fn try_prepare(&self, ledger: Option<&Checkpoint>) -> Result<bool, BackupError> {
        let usable = self.describes(ledger)?;
        if usable {
            self.cache.index.remove_strays()?;
            self.cache.image.remove_strays()?;
        } else {
            self.forget()?;
        }
        Ok(usable)
    }

    /// Lets the cache describe a snapshot with these classes. Called once that is committed.
    pub(super) fn follow(
        &self,
        head: &HeadHash,
        classes: &[(String, ClassOutcome)],
        image: &SnapshotCacheUpdate,
    ) -> Result<(), BackupError> {
        self.cache.index.describe_nothing()?;
        if self.is_replaced {
            self.cache.index.clear_committed()?;
        }
        for (_, outcome) in classes {
            let class = self.cache.index.class(outcome.class);
            if outcome.uncached.is_none() { class.advance()? } else { class.forget()? }
        }
        if self.is_replaced {
            self.cache.image.replace_all(image)?;
        } else {
            image.apply(&self.cache.image)?;
        }
        Ok(self.cache.index.describe(head)?)
    }

    /// Begins the cache anew.
    pub(super) fn forget(&self) -> Result<(), BackupError> {
        self.cache.index.clear()?;
        Ok(self.cache.image.clear()?)
    }

    /// Leaves behind what the newest snapshot does not need of the image, once there is much of it.
    pub(super) fn compact(&self, newest: &Checkpoint) -> Result<(), BackupError> {
        let sealing = self.job.sealing;
        let living = Living {
            ids: self.job.ids,
            classes: newest.classes.values().map(|class| (class.id, &class.schema)).collect(),
            blobs: newest.blobs.iter().map(|blob| blob.id).collect(),
        };
        compact_if_grown(&self.cache.image, &self.cache.index, &living, &|| identity(&sealing), sealing.entropy)?;
        Ok(())
    }
}

/// Adopts the pending ledger if its snapshot was committed, else drops it.
fn settle(job: &BackupJob<'_>, store: &CheckpointStore) -> Result<(), BackupError> {
    let Some(pending) = store.load_pending()? else { return Ok(()) };
    if store.is_committed(&pending, job.repository)? {
        // The image of that run can't be trusted to be whole, so the cache starts anew with the next snapshot.
        store.adopt()?;
    } else {
        store.drop_pending()?;
    }
    Ok(())
}
