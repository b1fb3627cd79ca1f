//! The state of a group as one file, apart from any engine: what is kept in depots for the day when all members are gone.
//!
//! It begins as `strongroom_core::kept_state` says, and goes on with the rows in their portable form.
//!
//! Owns what the header says and what it proves: it has the digest of the rows, and that of the machine's
//! own notes among them, which say where the state stands, at what time, and who belongs to the group. Both are counted
//! when the rows are written and anew when they are read, so that no byte of a row can change. The header itself is not
//! signed: a backup proves that it is whole, and the audit log in it, by its checkpoints, whose it is. It is not
//! sealed either: the state holds no content of records, no names below sources and no secret, and may cross borders as
//! the log does.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::kept_state::{KeptStateError, read_header, write_header};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::Disk;

use crate::id::{ClusterEpoch, ClusterId, MemberId, Position};
use crate::member::{Heritage, MemberIdentity};
use crate::portable::{PortableError, RowsReader, RowsWriter};
use crate::state::base::rows::{RawRows, Rows};
use crate::state::base::transfer::{Carried, NotesDigest};
use crate::state::cluster::forced_bootstrap;
use crate::state::cluster::forced_bootstrap::RefoundedFrom;
use crate::state::{Base, Layer, Machine, MemoryBase, StateDigest, Unreadable};
use crate::store::{Store, StoreError};

/// What the state in a backup is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The group, in hexadecimal digits.
    pub cluster: String,
    /// The epoch.
    pub epoch: ClusterEpoch,
    /// The member that founded the group the last time.
    pub founder: MemberId,
    /// The member that wrote it.
    pub member: MemberId,
    /// Where the state stands.
    pub position: Position,
    /// Its digest, in hexadecimal digits.
    pub digest: String,
    /// The digest of the machine's own notes in it: place, time and configuration; in hexadecimal digits.
    pub notes: String,
    /// When it was written, by that member's wall clock, for people.
    pub taken: WallTime,
}

impl Header {
    /// What a new epoch takes from this backup.
    pub fn heritage(&self) -> Result<Heritage, BackupError> {
        let damaged = || BackupError::Damaged { what: "its header" };
        let (mut cluster, mut digest) = ([0; 16], [0; 32]);
        hex::decode_to_slice(&self.cluster, &mut cluster).map_err(|_| damaged())?;
        hex::decode_to_slice(&self.digest, &mut digest).map_err(|_| damaged())?;
        let notes = NotesDigest::from_text(&self.notes).ok_or_else(damaged)?;
        let position = self.position;
        Ok(Heritage {
            cluster: ClusterId(cluster),
            epoch: self.epoch,
            from: RefoundedFrom::Backup(self.member),
            last: position,
            committed: position,
            term: position.term,
            digest: StateDigest::from_bytes(digest),
            notes,
            forsaken: BTreeSet::new(),
        })
    }

    /// Whether these are all rows of the state, and no others.
    fn is_of(&self, counted: &Carried) -> bool {
        counted.digest().to_string() == self.digest && counted.notes().to_string() == self.notes
    }
}

/// Why a backup can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file can't be read or written.
    #[error("the backup can't be read or written")]
    Io(#[source] io::Error),
    /// The file is no backup of a state.
    #[error("this is not a backup of a coordinator's state")]
    Foreign,
    /// The file is of another version.
    #[error("the backup has unsupported version {version}")]
    Version {
        /// Its version.
        version: u8,
    },
    /// The file is damaged, or not all of it is there.
    #[error("the backup is damaged: {what}")]
    Damaged {
        /// What is wrong.
        what: &'static str,
    },
    /// The rows are not those of the digests that were promised: the state is damaged where it was read from.
    #[error("the rows of the state do not match its digests")]
    OtherRows,
    /// A row of the state can't be read, or is longer than a backup takes.
    #[error("the state can't be read")]
    State(#[source] Option<Unreadable>),
}

impl From<io::Error> for BackupError {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            io::ErrorKind::UnexpectedEof => Self::Damaged { what: "it is truncated" },
            _ => Self::Io(error),
        }
    }
}

impl From<KeptStateError> for BackupError {
    fn from(error: KeptStateError) -> Self {
        match error {
            KeptStateError::Io(error) => error.into(),
            KeptStateError::Foreign => Self::Foreign,
            KeptStateError::Version { version } => Self::Version { version },
            KeptStateError::Damaged => Self::Damaged { what: "its header" },
        }
    }
}

impl From<PortableError> for BackupError {
    fn from(error: PortableError) -> Self {
        match error {
            PortableError::Io(error) => Self::Io(error),
            PortableError::Damaged { what } => Self::Damaged { what },
            PortableError::TooLong { .. } => Self::State(None),
        }
    }
}

/// Writes a state. The pages are all of its rows in key order, the machine's notes among them.
pub fn write(
    out: &mut dyn Write,
    header: &Header,
    pages: impl Iterator<Item = Result<RawRows, Unreadable>>,
) -> Result<(), BackupError> {
    // A header of ids and numbers can always be written.
    let json = serde_json::to_vec(header).map_err(|_| BackupError::State(None))?;
    write_header(out, &json)?;
    let mut rows = RowsWriter::new(out)?;
    for page in pages {
        rows.write(&page.map_err(|error| BackupError::State(Some(error)))?)?;
    }
    if !header.is_of(rows.counted()) {
        return Err(BackupError::OtherRows);
    }
    Ok(rows.finish()?)
}

/// Reads a backup to its end. Gives what it is, and of its rows those few that a recovery asks for.
pub fn look(from: impl Read) -> Result<(Header, Rows), BackupError> {
    let mut reader = Reader::open(from)?;
    let base = MemoryBase::default();
    for page in reader.pages() {
        let mut layer = Layer::default();
        for (key, value) in page?.into_iter().filter(|(key, _)| forced_bootstrap::is_asked_for(key)) {
            layer.set(key, Some(value));
        }
        base.flush(&layer);
    }
    let digest = reader.header.heritage()?.digest;
    Ok((reader.header, Rows::over(Arc::new(base), digest)))
}

/// Writes the state that lies in a copy of its file.
pub fn write_copy(
    out: &mut dyn Write,
    disk: &dyn Disk,
    path: &str,
    identity: &MemberIdentity,
    taken: WallTime,
) -> Result<Header, BackupError> {
    let unreadable = |error: StoreError| BackupError::Io(io::Error::other(error));
    let store = Arc::new(Store::open(disk, path).map_err(unreadable)?);
    let machine =
        Machine::open(Arc::clone(&store) as Arc<dyn Base>).map_err(|error| BackupError::State(Some(error)))?;
    let header = Header {
        cluster: identity.cluster.to_string(),
        epoch: identity.epoch,
        founder: identity.founder,
        member: identity.member,
        position: machine.position(),
        digest: machine.digest().to_string(),
        notes: machine.notes_digest().map_err(|error| BackupError::State(Some(error)))?.to_string(),
        taken,
    };
    write(out, &header, store.pages())?;
    Ok(header)
}

/// A backup that is being read.
pub struct Reader<R: Read> {
    header: Header,
    rows: RowsReader<R>,
}

impl<R: Read> Reader<R> {
    /// Reads what the state is.
    pub fn open(mut from: R) -> Result<Self, BackupError> {
        let json = read_header(&mut from)?;
        let header = serde_json::from_slice(&json).map_err(|_| BackupError::Damaged { what: "its header" })?;
        Ok(Self { header, rows: RowsReader::new(from)? })
    }

    /// What the state is.
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// The rows, page by page. That they are those of the header is known when the last page has come without an error.
    pub fn pages(&mut self) -> impl Iterator<Item = Result<RawRows, BackupError>> {
        std::iter::from_fn(move || if self.rows.is_over() { None } else { Some(self.page()) })
    }

    fn page(&mut self) -> Result<RawRows, BackupError> {
        let page = self.rows.page()?;
        if self.rows.is_over() && !self.header.is_of(self.rows.counted()) {
            return Err(BackupError::Damaged { what: "its rows do not match its digests" });
        }
        Ok(page)
    }
}
