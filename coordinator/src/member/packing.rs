//! A copy of the state in the form in which other members get it.
//!
//! ```text
//!   magic      16   "strongroom-moved"
//!   version    1    1
//!   rows            to the end, in their portable form
//! ```
//!
//! Owns the form, and the proof that goes before it: the rows of the copy are counted as they are written, and one whose
//! count is not the digest that was kept is never offered. Whoever is told so may have a damaged state.

use std::io::{self, Write};
use std::sync::Weak;

use strongroom_platform::disk::{DiskError, DiskFile};

use super::event::Event;
use super::hindrance::is_hindrance;
use super::passing::PassingFile;
use crate::portable::{PortableError, RowsWriter};
use crate::state::{StateDigest, Unreadable};
use crate::store::{Store, StoreError};

pub(super) const MAGIC: &[u8; 16] = b"strongroom-moved";
pub(super) const VERSION: u8 = 1;

/// The packing of a copy. It ends early when the member is gone.
pub struct PackJob {
    pub(super) copy: PassingFile,
    pub(super) to: PassingFile,
    pub(super) generation: u64,
    pub(super) digest: StateDigest,
    pub(super) wanted: Weak<()>,
}

/// A copy that can be sent.
pub struct Packed {
    pub(super) file: PassingFile,
    pub(super) bytes: u64,
    pub(super) digest: [u8; 32],
}

/// Why a copy was not packed.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// The copy can't be opened.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// A row of the copy can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The rows can't be written.
    #[error(transparent)]
    Rows(#[from] PortableError),
    /// The disk refused the file.
    #[error("the packed copy can't be written")]
    Disk(#[source] DiskError),
    /// The rows are not those that were written.
    #[error("the rows of the state do not match its digest")]
    OtherRows,
    /// The member is gone.
    #[error("the copy was cancelled")]
    Unwanted,
}

impl From<DiskError> for PackError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl PackError {
    /// Whether the copy is damaged, or the state that it was made of.
    pub(super) fn is_damage(&self) -> bool {
        match self {
            Self::OtherRows => true,
            Self::Store(_) | Self::Unreadable(Unreadable::Base(_)) => !is_hindrance(self),
            Self::Unreadable(_) | Self::Rows(_) | Self::Disk(_) | Self::Unwanted => false,
        }
    }
}

impl PackJob {
    /// Does the work.
    pub fn run(self) -> Event {
        Event::Packed { generation: self.generation, result: self.pack() }
    }

    fn pack(self) -> Result<Packed, PackError> {
        let Self { copy, to, digest, wanted, .. } = self;
        let store = Store::open(copy.disk(), copy.path())?;
        let mut out = Measured { file: to.disk().create_new(to.path())?, bytes: 0, hasher: blake3::Hasher::new() };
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
        let Measured { bytes, hasher, .. } = out;
        Ok(Packed { file: to, bytes, digest: *hasher.finalize().as_bytes() })
    }
}

/// A file whose bytes are counted as they are written. It need not outlive the process, so it is not synced.
struct Measured {
    file: Box<dyn DiskFile>,
    bytes: u64,
    hasher: blake3::Hasher,
}

impl Write for Measured {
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
