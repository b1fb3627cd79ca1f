//! Converts (packs) a copy of the state file into a Raft snapshot that can be sent to other members.
//!
//! The layout of a Raft snapshot:
//!
//! ```text
//! field     bytes      content
//! magic     16         "strongroom-moved"
//! version   1          the number 1
//! rows      the rest   the state's rows, encoded by the `portable` module
//! ```
//!
//! The rows' digest is computed as they are written, and compared with the digest stored with the state. If the two
//! differ, the snapshot is never sent. The resulting error means that this member's state may be corrupt.

use std::io::{self, Write};
use std::sync::Weak;

use strongroom_platform::disk::{DiskError, DiskFile};

use super::event::Event;
use super::open_error::is_environment_error;
use super::temporary_file::TemporaryFile;
use crate::portable::{PortableError, RowsWriter};
use crate::state::{StateDigest, Unreadable};
use crate::store::{Store, StoreError};

pub(super) const MAGIC: &[u8; 16] = b"strongroom-moved";
pub(super) const VERSION: u8 = 1;

/// A job that converts a copy of the state file into a Raft snapshot file. The job is cancelled when the member is
/// dropped.
pub struct PackJob {
    pub(super) copy: TemporaryFile,
    pub(super) to: TemporaryFile,
    pub(super) generation: u64,
    pub(super) digest: StateDigest,
    pub(super) wanted: Weak<()>,
}

/// A Raft snapshot file that is ready to send to another member.
pub struct Packed {
    pub(super) file: TemporaryFile,
    pub(super) bytes: u64,
    pub(super) digest: [u8; 32],
}

/// Why a copy of the state file could not be converted into a Raft snapshot.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// The copy of the state file can't be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A row in the copy of the state file can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The state rows can't be written to the Raft snapshot file.
    #[error(transparent)]
    Rows(#[from] PortableError),
    /// A disk operation on the Raft snapshot file failed.
    #[error("the packed copy can't be written")]
    Disk(#[source] DiskError),
    /// The rows in the copy of the state file do not match the state's digest.
    #[error("the rows of the state do not match its digest")]
    OtherRows,
    /// The job was cancelled because the member was dropped.
    #[error("the copy was cancelled")]
    Unwanted,
}

impl From<DiskError> for PackError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl PackError {
    /// Whether the error means that the state file or its copy is corrupt.
    pub(super) fn is_damage(&self) -> bool {
        match self {
            Self::OtherRows => true,
            Self::Store(_) | Self::Unreadable(Unreadable::Base(_)) => !is_environment_error(self),
            Self::Unreadable(_) | Self::Rows(_) | Self::Disk(_) | Self::Unwanted => false,
        }
    }
}

impl PackJob {
    /// Runs the job.
    pub fn run(self) -> Event {
        Event::Packed { generation: self.generation, result: self.pack() }
    }

    fn pack(self) -> Result<Packed, PackError> {
        let Self { copy, to, digest, wanted, .. } = self;
        let store = Store::open(copy.disk(), copy.path())?;
        let mut out = HashingWriter { file: to.disk().create_new(to.path())?, bytes: 0, hasher: blake3::Hasher::new() };
        out.write_all(MAGIC).and_then(|()| out.write_all(&[VERSION])).map_err(PortableError::from)?;
        let mut rows = RowsWriter::new(&mut out)?;
        for page in store.pages() {
            if wanted.strong_count() == 0 {
                return Err(PackError::Unwanted);
            }
            rows.write(&page?)?;
        }
        if rows.counted().digest() != digest {
            return Err(PackError::OtherRows);
        }
        rows.finish()?;
        let HashingWriter { bytes, hasher, .. } = out;
        Ok(Packed { file: to, bytes, digest: *hasher.finalize().as_bytes() })
    }
}

/// A file whose bytes are counted and hashed as they are written. It need not outlive the process, so it is not synced.
struct HashingWriter {
    file: Box<dyn DiskFile>,
    bytes: u64,
    hasher: blake3::Hasher,
}

impl Write for HashingWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write_all(bytes).map_err(io::Error::other)?;
        self.hasher.update(bytes);
        self.bytes += bytes.len() as u64;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
