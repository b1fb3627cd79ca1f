//! Builds a directory tree from its records.
//!
//! Records arrive in key order: a directory before its contents, a file before its pieces, and a file's first hard link
//! before the others. Everything is created under new names below an initially empty root, without following symbolic
//! links. A directory is accessible only to its owner until its contents are complete.

use std::collections::{BTreeMap, HashMap};
use std::ffi::OsStr;
use std::fs::File;
use std::os::fd::OwnedFd;
use std::os::unix::fs::FileExt;

use rustix::fs::{
    AtFlags, Gid, Mode, OFlags, Timespec, Timestamps, UTIME_OMIT, Uid, chownat, fchmod, fchown, futimens, linkat,
    mkdirat, mknodat, openat, symlinkat, utimensat,
};
use rustix::io::Errno;
use strongroom_core::codec::Malformed;

use super::directories::open_folder;
use super::entry::{Attributes, Entry, Kind};
use super::path::TreePath;
use super::pieces::{self, Digest};
use super::record::{Body, FileRecord};
use super::xattrs;

/// Blocks of zeros that are left out of a file.
const HOLE_BYTES: usize = 4096;

/// How a file system rejects one entry because of its name, size or type.
const UNSUPPORTED: [Errno; 7] =
    [Errno::NAMETOOLONG, Errno::ILSEQ, Errno::INVAL, Errno::FBIG, Errno::MLINK, Errno::PERM, Errno::OPNOTSUPP];

/// A record that can't become part of the tree.
#[derive(Debug, thiserror::Error)]
pub(super) enum BuildError {
    /// It does not follow its format, or would lead out of the tree.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The file system refused it.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

impl From<Errno> for BuildError {
    fn from(error: Errno) -> Self {
        Self::Io(error.into())
    }
}

/// Bits of a mode by which an entry runs as its owner or group.
const RUN_AS_BITS: u32 = 0o6000;

/// What an entry should have and could not be given.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Withheld {
    /// Its user and group.
    pub(super) owner: Option<(u32, u32)>,
    /// All its extended attributes, if one was refused.
    pub(super) xattrs: Option<Vec<u8>>,
    /// Bits of its mode that went with the owner.
    pub(super) bits: u32,
}

/// A file whose pieces are still coming.
struct Unfinished {
    entry: Entry,
    file: OwnedFd,
    places: HashMap<Digest, Vec<u64>>,
    lengths: HashMap<Digest, u64>,
}

/// Builds a tree.
pub(super) struct Builder {
    root: OwnedFd,
    /// The folder of the last entry.
    folder: Option<(TreePath, OwnedFd)>,
    folders: Vec<(TreePath, Attributes)>,
    unfinished: Option<Unfinished>,
    root_attributes: Option<Attributes>,
    /// What could not be given, since this user may not.
    pub(super) withheld: BTreeMap<TreePath, Withheld>,
    /// The entries that the file system can't store, each with the reason.
    pub(super) rejected: BTreeMap<TreePath, String>,
}

impl Builder {
    /// Builds below an empty folder.
    pub(super) fn new(root: OwnedFd) -> Self {
        Self {
            root,
            folder: None,
            folders: Vec::new(),
            unfinished: None,
            root_attributes: None,
            withheld: BTreeMap::new(),
            rejected: BTreeMap::new(),
        }
    }

    /// Takes the next record.
    pub(super) fn take(&mut self, record: FileRecord<'_>) -> Result<(), BuildError> {
        match record {
            FileRecord::Piece(path, ..) if self.rejected.contains_key(&path) => Ok(()),
            FileRecord::Piece(path, digest, content) => self.piece(&path, &digest, content),
            FileRecord::Entry(entry, body) => {
                self.finish_file()?;
                self.entry_unless_rejected(entry, body)
            }
        }
    }

    /// Gives the folders their attributes, the deepest first.
    pub(super) fn finish(&mut self) -> Result<(), BuildError> {
        self.finish_file()?;
        self.folder = None;
        while let Some((path, attributes)) = self.folders.pop() {
            let folder = open_folder(&self.root, &path)?;
            self.settle(&path, &folder, &attributes)?;
        }
        Ok(())
    }

    /// Gives another directory the attributes of the tree's root.
    pub(super) fn settle_as_root(&mut self, directory: &OwnedFd) -> Result<(), BuildError> {
        self.root_attributes.clone().map_or(Ok(()), |attributes| self.settle(&TreePath::root(), directory, &attributes))
    }

    /// The root, for whoever makes it durable.
    pub(super) fn root(&self) -> &OwnedFd {
        &self.root
    }

    fn entry_unless_rejected(&mut self, entry: Entry, body: Body<'_>) -> Result<(), BuildError> {
        let path = entry.path.clone();
        let Some((parent, name)) = path.split() else { return self.entry(entry, body) };
        let linked =
            entry.target.as_deref().filter(|_| entry.kind == Kind::HardLink).and_then(|it| TreePath::parse(it).ok());
        let reason = match linked.iter().chain([&parent]).find(|it| self.rejected.contains_key(it)) {
            Some(needed) => format!("{needed} is missing"),
            None => match self.entry(entry, body) {
                Err(BuildError::Io(error))
                    if Errno::from_io_error(&error).is_some_and(|it| UNSUPPORTED.contains(&it)) =>
                {
                    // Usually nothing was created. Verification notices an entry that stays.
                    let _ = rustix::fs::unlinkat(self.open(&parent)?, name, AtFlags::empty());
                    error.to_string()
                }
                built => return built,
            },
        };
        self.rejected.insert(path, reason);
        Ok(())
    }

    fn entry(&mut self, entry: Entry, body: Body<'_>) -> Result<(), BuildError> {
        let path = entry.path.clone();
        let Some((above, name)) = path.split() else {
            if entry.kind != Kind::Folder {
                return Err(Malformed::new("file: the root is not a directory").into());
            }
            self.root_attributes = Some(entry.attributes.clone());
            self.folders.push((path, entry.attributes));
            return Ok(());
        };
        let folder = self.open(&above)?;
        match entry.kind {
            Kind::Folder => {
                mkdirat(&folder, name, Mode::RWXU)?;
                self.folders.push((path, entry.attributes));
                Ok(())
            }
            Kind::File => self.file(entry, &folder, name, body),
            Kind::Symlink => {
                let target = entry.target.as_deref().ok_or(Malformed::new("file: link"))?;
                symlinkat(target, &folder, name)?;
                self.settle_unopened(&entry, &folder, name)
            }
            Kind::Pipe => {
                mknodat(&folder, name, rustix::fs::FileType::Fifo, Mode::RUSR | Mode::WUSR, 0)?;
                self.settle_unopened(&entry, &folder, name)
            }
            Kind::HardLink => {
                let target = entry.target.as_deref().ok_or(Malformed::new("file: hard link"))?;
                let first = TreePath::parse(target).map_err(|_| Malformed::new("file: hard link"))?;
                let (above, first) = first.split().ok_or(Malformed::new("file: hard link"))?;
                Ok(linkat(&open_folder(&self.root, &above)?, first, &folder, name, AtFlags::empty())?)
            }
        }
    }

    fn open(&mut self, path: &TreePath) -> Result<OwnedFd, BuildError> {
        if self.folder.as_ref().is_none_or(|(known, _)| known != path) {
            self.folder = Some((path.clone(), open_folder(&self.root, path)?));
        }
        let folder = self.folder.as_ref().map(|(_, folder)| folder.try_clone());
        Ok(folder.unwrap_or_else(|| self.root.try_clone())?)
    }

    fn file(&mut self, entry: Entry, folder: &OwnedFd, name: &OsStr, body: Body<'_>) -> Result<(), BuildError> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = openat(folder, name, flags, Mode::RUSR | Mode::WUSR)?;
        rustix::fs::ftruncate(&file, entry.size)?;
        let mut unfinished = Unfinished { file, places: HashMap::new(), lengths: HashMap::new(), entry };
        match body {
            Body::Inline(content) => write_data(&unfinished.file, 0, content)?,
            Body::Pieces(list) => {
                for piece in pieces::parse(list, unfinished.entry.size)? {
                    unfinished.places.entry(piece.digest).or_default().push(piece.offset);
                    unfinished.lengths.insert(piece.digest, piece.length);
                }
            }
            Body::Nothing => return Err(Malformed::new("file: content").into()),
        }
        self.unfinished = Some(unfinished);
        Ok(())
    }

    fn piece(&mut self, path: &TreePath, digest: &Digest, content: &[u8]) -> Result<(), BuildError> {
        let wrong = || Malformed::new("file: a piece belongs to no file");
        let file = self.unfinished.as_mut().filter(|file| file.entry.path == *path).ok_or(wrong())?;
        let places = file.places.remove(digest).ok_or(wrong())?;
        if file.lengths.get(digest) != Some(&(content.len() as u64)) {
            return Err(wrong().into());
        }
        places.into_iter().try_for_each(|offset| write_data(&file.file, offset, content))
    }

    fn finish_file(&mut self) -> Result<(), BuildError> {
        let Some(Unfinished { entry, file, places, .. }) = self.unfinished.take() else { return Ok(()) };
        if !places.is_empty() {
            return Err(Malformed::new("file: pieces are missing").into());
        }
        self.settle(&entry.path, &file, &entry.attributes)
    }

    /// Gives an open file or folder what it has beside its content. A change of owner takes permissions away, and any
    /// change sets the time, so the order matters.
    fn settle(&mut self, path: &TreePath, file: &OwnedFd, attributes: &Attributes) -> Result<(), BuildError> {
        let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
        let now = rustix::fs::fstat(file)?;
        let mut mode = attributes.mode;
        if (now.st_uid, now.st_gid) != (attributes.uid, attributes.gid) {
            mode = self.note_owner(path, attributes, fchown(file, Some(uid), Some(gid)))?;
        }
        for (name, value) in xattrs::parse(&attributes.xattrs)? {
            match xattrs::set(file, name, value) {
                Err(Errno::OPNOTSUPP | Errno::PERM | Errno::ACCESS) => {
                    self.withheld.entry(path.clone()).or_default().xattrs = Some(attributes.xattrs.clone());
                }
                other => other?,
            }
        }
        fchmod(file, Mode::from_raw_mode(mode))?;
        Ok(futimens(file, &times(attributes))?)
    }

    /// The same for a link or a pipe, which can't be opened.
    fn settle_unopened(&mut self, entry: &Entry, folder: &OwnedFd, name: &OsStr) -> Result<(), BuildError> {
        let attributes = &entry.attributes;
        let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
        let now = super::directories::look(folder, name)?;
        let mut mode = attributes.mode;
        if (now.st_uid, now.st_gid) != (attributes.uid, attributes.gid) {
            let given = chownat(folder, name, Some(uid), Some(gid), AtFlags::SYMLINK_NOFOLLOW);
            mode = self.note_owner(&entry.path, attributes, given)?;
        }
        if entry.kind == Kind::Pipe {
            // Made by us a moment ago, in a folder that is ours alone.
            rustix::fs::chmodat(folder, name, Mode::from_raw_mode(mode), AtFlags::empty())?;
        }
        Ok(utimensat(folder, name, &times(attributes), AtFlags::SYMLINK_NOFOLLOW)?)
    }

    /// The mode that an entry gets after a change of its owner. What was refused an owner must not run as the one that
    /// it has: what ran as root would run as whoever restores.
    fn note_owner(
        &mut self,
        path: &TreePath,
        attributes: &Attributes,
        given: Result<(), Errno>,
    ) -> Result<u32, BuildError> {
        match given {
            Err(Errno::PERM) => {
                let withheld = self.withheld.entry(path.clone()).or_default();
                (withheld.owner, withheld.bits) =
                    (Some((attributes.uid, attributes.gid)), attributes.mode & RUN_AS_BITS);
                Ok(attributes.mode & !RUN_AS_BITS)
            }
            other => Ok(other.map(|()| attributes.mode)?),
        }
    }
}

fn times(attributes: &Attributes) -> Timestamps {
    const SECOND: i64 = 1_000_000_000;
    let (seconds, fraction) = (attributes.mtime_ns.div_euclid(SECOND), attributes.mtime_ns.rem_euclid(SECOND));
    Timestamps {
        last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
        last_modification: Timespec { tv_sec: seconds, tv_nsec: fraction },
    }
}

/// Writes what is not zero: the file has its length already, and a hole reads as zeros.
fn write_data(file: &OwnedFd, offset: u64, content: &[u8]) -> Result<(), BuildError> {
    let file = File::from(file.try_clone()?);
    let mut at = offset;
    for run in content.chunks(HOLE_BYTES) {
        if run.iter().any(|byte| *byte != 0) {
            file.write_all_at(run, at)?;
        }
        at += run.len() as u64;
    }
    Ok(())
}
