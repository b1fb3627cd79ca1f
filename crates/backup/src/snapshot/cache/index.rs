//! The index of the leaves and inner nodes of the newest committed trees.
//!
//! Each class has a file, `trees/<class>.tree`. A capture reads it sequentially and writes `<class>.next`, which
//! replaces it once the snapshot is committed; after a crash in between, the next snapshot is stored in full. A class
//! that the source no longer has keeps its file in case it returns. A database next to the files records which snapshot
//! they describe, and the locations of the forms in the local snapshot cache.
//!
//! Each leaf's first key is stored here unencrypted, unlike all other record data that a host keeps between runs; see
//! `docs/design/decisions/backup.md#record-keys`.
//!
//! The index is never trusted: readers recompute the class root first. The root does not cover the delta bases that a
//! file names, which exist only in the snapshot history that the file came from, so a cache from another history is
//! cleared before use. Only that clearing and the snapshot's identity are synced to disk.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use strongroom_core::codec::Malformed;
use strongroom_core::id::{ClassId, HeadHash};
use strongroom_platform::disk::{Disk, DiskError};

use super::entry::{LeafEntry, NodeEntry};
use super::tree_file::{Leaves, Span, TreeWriter, nodes};

/// Memory that sled may use for its pages.
const CACHE_BYTES: u64 = 4 << 20;

/// How often a lock that is on its way back is asked for, and how long each time is waited.
const LOCK_TRIES: u32 = 1000;
const LOCK_WAIT: Duration = Duration::from_millis(10);

/// The folder of the database.
const PLACES: &str = "places";

/// What earlier releases kept here: the whole index in a database, and changes of it that waited, with keys in clear.
const EARLIER: [&str; 2] = ["index", "staged"];

const META: &[u8] = b"meta";
/// Caches of releases whose image left long values out said it under another name.
const DESCRIBES: &[u8] = b"describes with values";

/// The index can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum IndexError {
    /// The database failed.
    #[error("the index can't be read or written")]
    Store(#[source] sled::Error),
    /// A file failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// An entry does not follow its form.
    #[error(transparent)]
    Malformed(#[from] Malformed),
}

impl From<sled::Error> for IndexError {
    fn from(error: sled::Error) -> Self {
        Self::Store(error)
    }
}

/// The index of one source.
pub struct Index {
    db: sled::Db,
    disk: Arc<dyn Disk>,
    trees: String,
}

impl Index {
    /// Opens the index in a folder of the disk, which the operating system knows as `path`. One that is damaged or of
    /// an earlier release is removed and made anew.
    pub fn open(disk: Arc<dyn Disk>, dir: &str, path: &Path) -> Result<Self, IndexError> {
        EARLIER.iter().try_for_each(|name| remove(&path.join(name))).map_err(sled::Error::from)?;
        let path = path.join(PLACES);
        let db = match open_db(&path) {
            Ok(db) => db,
            Err(sled::Error::Corruption { .. } | sled::Error::Unsupported(_) | sled::Error::ReportableBug(_)) => {
                std::fs::remove_dir_all(&path).map_err(sled::Error::from)?;
                open_db(&path)?
            }
            Err(error) => return Err(error.into()),
        };
        let trees = format!("{dir}/trees");
        disk.create_dir_all(&trees)?;
        Ok(Self { db, disk, trees })
    }

    /// Removes the database of an index that is closed, where it says that it can't be read any more: it reads some of its
    /// pages only when they are asked for.
    pub fn discard(path: &Path) -> Result<(), IndexError> {
        Ok(remove(&path.join(PLACES)).map_err(sled::Error::from)?)
    }

    /// A tree of the same database, for what belongs to the index.
    pub(super) fn tree(&self, name: &[u8]) -> Result<sled::Tree, sled::Error> {
        self.db.open_tree(name)
    }

    /// The head of the snapshot that the index says it describes. A root would not do: a source may come back to the same
    /// records by another way, and the bases that the index names for deltas are those of one way alone.
    pub fn describes(&self) -> Result<Option<HeadHash>, IndexError> {
        let Some(bytes) = self.db.open_tree(META)?.get(DESCRIBES)? else { return Ok(None) };
        Ok(bytes.as_ref().try_into().ok().map(HeadHash))
    }

    /// Says which snapshot the index describes from now on.
    pub fn describe(&self, head: &HeadHash) -> Result<(), IndexError> {
        self.db.open_tree(META)?.insert(DESCRIBES, head.as_bytes())?;
        self.db.flush()?;
        Ok(())
    }

    /// Says that the index describes nothing until further notice.
    pub fn describe_nothing(&self) -> Result<(), IndexError> {
        self.db.open_tree(META)?.remove(DESCRIBES)?;
        self.db.flush()?;
        Ok(())
    }

    /// Makes the database durable.
    pub(crate) fn flush(&self) -> Result<(), IndexError> {
        self.db.flush()?;
        Ok(())
    }

    /// The part of one class.
    pub const fn class(&self, class: ClassId) -> ClassIndex<'_> {
        ClassIndex { index: self, class }
    }

    /// The classes that are remembered.
    pub fn classes(&self) -> Result<Vec<ClassId>, IndexError> {
        let files = self.disk.list(&self.trees)?;
        Ok(files.iter().filter_map(|file| file.name.strip_suffix(".tree")?.parse().ok()).collect())
    }

    /// Removes what runs wrote whose snapshots were never committed.
    pub fn remove_strays(&self) -> Result<(), IndexError> {
        self.remove_files(".next")
    }

    /// Forgets all classes, and which snapshot was described. What is gone must not come back with a crash: another
    /// snapshot will be described by then.
    pub fn clear(&self) -> Result<(), IndexError> {
        self.describe_nothing()?;
        self.remove_files("")?;
        Ok(self.disk.sync_dir(&self.trees)?)
    }

    /// Durably forgets the committed trees, and keeps those that wait to replace them.
    pub(crate) fn clear_committed(&self) -> Result<(), IndexError> {
        self.remove_files(".tree")?;
        Ok(self.disk.sync_dir(&self.trees)?)
    }

    fn remove_files(&self, suffix: &str) -> Result<(), IndexError> {
        for entry in self.disk.list(&self.trees)? {
            if !entry.is_dir && entry.name.ends_with(suffix) {
                self.disk.remove(&format!("{}/{}", self.trees, entry.name))?;
            }
        }
        Ok(())
    }
}

fn remove(path: &Path) -> std::io::Result<()> {
    let removed = if path.is_dir() { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    removed.or_else(|error| if error.kind() == std::io::ErrorKind::NotFound { Ok(()) } else { Err(error) })
}

/// Opens the database. sled gives its file lock back on a thread of its own some time after it was dropped, so an index
/// that this process used a moment ago is waited for. Another process can't have it: the caller holds the source's lock.
fn open_db(path: &Path) -> Result<sled::Db, sled::Error> {
    for _ in 0..LOCK_TRIES {
        match sled::Config::new().path(path).cache_capacity(CACHE_BYTES).flush_every_ms(None).open() {
            Err(sled::Error::Io(error)) if error.to_string().contains("could not acquire lock") => {
                let _ = crossbeam_channel::never::<()>().recv_timeout(LOCK_WAIT);
            }
            opened => return opened,
        }
    }
    sled::Config::new().path(path).cache_capacity(CACHE_BYTES).flush_every_ms(None).open()
}

/// One class of the index.
#[derive(Clone, Copy)]
pub struct ClassIndex<'a> {
    index: &'a Index,
    class: ClassId,
}

impl<'a> ClassIndex<'a> {
    /// The leaves that [`ClassWriter::put`] wrote, in key order and with their places.
    pub fn leaves(&self) -> Result<Leaves, IndexError> {
        Leaves::open(self.index.disk.as_ref(), &self.present())
    }

    /// The inner nodes with their levels and first keys.
    pub fn nodes(&self) -> Result<Vec<(u8, Vec<u8>, NodeEntry)>, IndexError> {
        nodes(self.index.disk.as_ref(), &self.present())
    }

    /// Begins what the class is to be once the snapshot is committed.
    pub fn write(&self) -> ClassWriter<'a> {
        let writer = TreeWriter::new(self.index.disk.as_ref(), self.present(), self.next());
        writer.map_or_else(
            |error| ClassWriter { to: None, failed: Some(error) },
            |to| ClassWriter { to: Some(to), failed: None },
        )
    }

    /// Puts what was written in the place of what was there. Where nothing changed, nothing was written.
    pub fn advance(&self) -> Result<(), IndexError> {
        if self.index.disk.exists(&self.next())? {
            self.index.disk.rename_replace(&self.next(), &self.present())?;
        }
        Ok(())
    }

    /// Forgets the class, so that it is stored whole next time.
    pub fn forget(&self) -> Result<(), IndexError> {
        if self.index.disk.exists(&self.present())? {
            self.index.disk.remove(&self.present())?;
        }
        Ok(())
    }

    fn present(&self) -> String {
        format!("{}/{}.tree", self.index.trees, self.class)
    }

    fn next(&self) -> String {
        format!("{}/{}.next", self.index.trees, self.class)
    }
}

/// Writes one class, leaf by leaf in key order. The first failure ends the writing and nothing else: a snapshot does
/// not need the cache, and the end tells of it.
pub struct ClassWriter<'a> {
    to: Option<TreeWriter<'a>>,
    failed: Option<IndexError>,
}

impl<'a> ClassWriter<'a> {
    /// Writes nothing: for captures that are compared only.
    pub const fn nowhere() -> Self {
        Self { to: None, failed: None }
    }

    /// The next leaf is one that the class has already.
    pub fn keep(&mut self, leaf: &Span) {
        self.attempt(|writer| writer.keep(leaf));
    }

    /// The next leaf is another one.
    pub fn put(&mut self, leaf: &LeafEntry) {
        self.attempt(|writer| writer.put(leaf));
    }

    pub(super) fn put_encoded(&mut self, entry: &[u8]) {
        self.attempt(|writer| writer.put_encoded(entry));
    }

    /// Remembers an inner node, whenever it comes.
    pub fn node(&mut self, level: u8, first_key: &[u8], node: &NodeEntry) {
        if let Some(writer) = &mut self.to {
            writer.node(level, first_key, node);
        }
    }

    /// Ends the writing. After an error there is nothing that the class could advance to.
    pub fn finish(mut self) -> Result<(), IndexError> {
        self.attempt(TreeWriter::finish);
        self.failed.map_or(Ok(()), Err)
    }

    fn attempt(&mut self, step: impl FnOnce(&mut TreeWriter<'a>) -> Result<(), IndexError>) {
        if let Some(mut writer) = self.to.take() {
            match step(&mut writer) {
                Ok(()) => self.to = Some(writer),
                Err(error) => {
                    writer.give_up();
                    self.failed = Some(error);
                }
            }
        }
    }
}
