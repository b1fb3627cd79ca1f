//! The directory tree of a simulated volume: what a process sees, and what is sure to survive a crash.
//!
//! Each directory has its durable entries, and a list of the changes since its last sync. Each change is atomic, and is
//! called a *step*. Applying the steps in order to the durable entries gives the entries that a process sees.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, Weak};

use rand_chacha::ChaCha12Rng;

use super::content::Content;
use super::lock;
use crate::disk::path;
use crate::disk::{DirEntry, DiskError, DiskOp};

/// A file's content, independent of its names. It lives as long as a name or an open file refers to it.
pub(super) type FileHandle = Arc<Mutex<Content>>;

/// The target of a directory entry.
#[derive(Debug, Clone)]
pub(super) enum Node {
    Dir,
    File(FileHandle),
}

/// An atomic change to one directory: the new target of each affected path, or `None` for a removal.
type Step = Vec<(String, Option<Node>)>;

/// A simulated volume.
#[derive(Debug)]
pub(super) struct Volume {
    pub(super) names: BTreeMap<String, Node>,
    pub(super) durable: BTreeMap<String, Node>,
    pub(super) pending: BTreeMap<String, Vec<Step>>,
    pub(super) stream: ChaCha12Rng,
    /// The number of crashes so far. A file opened when this count was lower belongs to a dead process.
    pub(super) generation: u64,
    capacity: u64,
    /// A weak reference to the guard of each lock, by path. A lock is free once its guard has been dropped.
    locks: BTreeMap<String, Weak<()>>,
    /// Until the next crash, syncs report success and do nothing.
    pub(super) ignores_syncs: bool,
}

impl Volume {
    pub(super) fn empty(stream: ChaCha12Rng) -> Self {
        let (names, durable, pending, locks) = Default::default();
        Self { names, durable, pending, stream, generation: 0, capacity: u64::MAX, locks, ignores_syncs: false }
    }

    pub(super) fn generation(&self) -> u64 {
        self.generation
    }

    pub(super) fn set_capacity(&mut self, bytes: u64) {
        self.capacity = bytes;
    }

    pub(super) fn free_space(&self) -> u64 {
        if self.capacity == u64::MAX {
            return u64::MAX;
        }
        let used = self.names.values().map(|node| match node {
            Node::Dir => 0,
            Node::File(file) => lock(file).len(),
        });
        self.capacity.saturating_sub(used.sum())
    }

    pub(super) fn create_new(&mut self, path: &str) -> Result<FileHandle, DiskError> {
        path::check_file(path)?;
        self.require_dir(DiskOp::CreateNew, path::parent(path))?;
        self.require_free(path)?;
        let file = FileHandle::default();
        self.change(vec![(path.to_owned(), Some(Node::File(Arc::clone(&file))))]);
        Ok(file)
    }

    /// Takes a lock, which is held until the returned value is dropped.
    pub(super) fn lock(&mut self, path: &str) -> Result<Arc<()>, DiskError> {
        path::check_file(path)?;
        if !self.names.contains_key(path) {
            self.create_new(path)?;
        }
        self.file(DiskOp::Lock, path)?;
        if self.locks.get(path).is_some_and(|holder| holder.strong_count() > 0) {
            return Err(DiskError::Locked { path: path.into() });
        }
        let holder = Arc::new(());
        self.locks.insert(path.to_owned(), Arc::downgrade(&holder));
        Ok(holder)
    }

    /// Releases all locks, because their holders have crashed.
    pub(super) fn unlock_all(&mut self) {
        self.locks.clear();
    }

    pub(super) fn find_file(&self, path: &str) -> Result<FileHandle, DiskError> {
        path::check_file(path)?;
        self.file(DiskOp::OpenRead, path)
    }

    pub(super) fn rename(&mut self, from: &str, to: &str, replaces: bool) -> Result<(), DiskError> {
        path::check_file(from)?;
        path::check_file(to)?;
        let op = if replaces { DiskOp::RenameReplace } else { DiskOp::RenameNoReplace };
        let file = self.file(op, from)?;
        self.require_dir(op, path::parent(to))?;
        if !replaces {
            self.require_free(to)?;
        } else if matches!(self.names.get(to), Some(Node::Dir)) {
            return Err(refused(op, to, io::ErrorKind::IsADirectory));
        }
        if from == to {
            return Ok(());
        }
        let (gone, new) = ((from.to_owned(), None), (to.to_owned(), Some(Node::File(file))));
        if path::parent(from) == path::parent(to) {
            self.change(vec![gone, new]);
        } else {
            self.change(vec![gone]);
            self.change(vec![new]);
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, path: &str) -> Result<(), DiskError> {
        path::check_file(path)?;
        self.file(DiskOp::Remove, path)?;
        self.change(vec![(path.to_owned(), None)]);
        Ok(())
    }

    pub(super) fn exists(&self, path: &str) -> Result<bool, DiskError> {
        path::check_dir(path)?;
        Ok(path.is_empty() || self.names.contains_key(path))
    }

    pub(super) fn list(&self, dir: &str) -> Result<Vec<DirEntry>, DiskError> {
        path::check_dir(dir)?;
        self.require_dir(DiskOp::List, dir)?;
        let prefix = path::join(dir, "");
        let below =
            self.names.range(prefix.clone()..).map_while(|(path, node)| Some((path.strip_prefix(&prefix)?, node)));
        Ok(below.filter(|(name, _)| !name.contains('/')).map(|(name, node)| entry(name, node)).collect())
    }

    pub(super) fn create_dir_all(&mut self, dir: &str) -> Result<(), DiskError> {
        path::check_dir(dir)?;
        for dir in path::ancestors(dir) {
            match self.names.get(dir) {
                Some(Node::Dir) => {}
                Some(Node::File(_)) => return Err(DiskError::AlreadyExists { path: dir.into() }),
                None => self.change(vec![(dir.to_owned(), Some(Node::Dir))]),
            }
            self.persist_dir(path::parent(dir));
        }
        Ok(())
    }

    pub(super) fn sync_dir(&mut self, dir: &str) -> Result<(), DiskError> {
        path::check_dir(dir)?;
        self.require_dir(DiskOp::SyncDir, dir)?;
        if !self.ignores_syncs {
            self.persist_dir(dir);
        }
        Ok(())
    }

    pub(super) fn flip_bit(&mut self, path: &str, bit: u64) -> Result<(), DiskError> {
        let file = self.find_file(path)?;
        if lock(&file).flip_bit(bit) {
            Ok(())
        } else {
            Err(DiskError::UnexpectedEnd { path: path.into(), end: bit / 8 + 1 })
        }
    }

    /// Overwrites sector `to` with sector `from`, or with zeros if `from` is `None`.
    pub(super) fn put_sector(&mut self, path: &str, from: Option<u64>, to: u64) -> Result<(), DiskError> {
        let file = self.find_file(path)?;
        if lock(&file).put_sector(from, to) {
            Ok(())
        } else {
            Err(DiskError::UnexpectedEnd { path: path.into(), end: to })
        }
    }

    /// Applies a directory change to the state that processes see. The change becomes durable when the directory is
    /// synced.
    fn change(&mut self, step: Step) {
        let dir = step.first().map_or("", |(path, _)| path::parent(path)).to_owned();
        apply(&mut self.names, &step);
        self.pending.entry(dir).or_default().push(step);
    }

    /// Makes all unsynced changes to a directory durable.
    fn persist_dir(&mut self, dir: &str) {
        for step in self.pending.remove(dir).unwrap_or_default() {
            apply(&mut self.durable, &step);
        }
    }

    fn file(&self, op: DiskOp, path: &str) -> Result<FileHandle, DiskError> {
        match self.names.get(path) {
            Some(Node::File(file)) => Ok(Arc::clone(file)),
            Some(Node::Dir) => Err(refused(op, path, io::ErrorKind::IsADirectory)),
            None => Err(DiskError::NotFound { path: path.into() }),
        }
    }

    fn require_dir(&self, op: DiskOp, dir: &str) -> Result<(), DiskError> {
        match self.names.get(dir) {
            Some(Node::Dir) => Ok(()),
            Some(Node::File(_)) => Err(refused(op, dir, io::ErrorKind::NotADirectory)),
            None if dir.is_empty() => Ok(()),
            None => Err(DiskError::NotFound { path: dir.into() }),
        }
    }

    fn require_free(&self, path: &str) -> Result<(), DiskError> {
        if self.names.contains_key(path) { Err(DiskError::AlreadyExists { path: path.into() }) } else { Ok(()) }
    }
}

/// Applies an atomic directory change to a table of paths.
pub(super) fn apply(names: &mut BTreeMap<String, Node>, step: &Step) {
    for (path, node) in step {
        match node {
            Some(node) => drop(names.insert(path.clone(), node.clone())),
            None => drop(names.remove(path)),
        }
    }
}

fn entry(name: &str, node: &Node) -> DirEntry {
    let (len, is_dir) = match node {
        Node::Dir => (0, true),
        Node::File(file) => (lock(file).len(), false),
    };
    DirEntry { name: name.to_owned(), len, is_dir }
}

fn refused(op: DiskOp, path: &str, kind: io::ErrorKind) -> DiskError {
    DiskError::Io { op, path: path.into(), source: kind.into() }
}
