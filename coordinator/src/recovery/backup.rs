//! Backs up the cluster's state to one file, which depots store in case all members are lost.
//!
//! The file does not depend on the database engine. It starts with the header defined in `strongroom_core::kept_state`.
//! The state's key-value rows follow, encoded by the `portable` module.
//!
//! The header has one digest of the rows, and another of the state machine's own metadata (log position, time and
//! membership). Both are computed on writing and again on reading, so any change to a row is detected. The header is
//! not signed, because the signed audit checkpoints inside the backup prove where it came from.
//!
//! The file is not encrypted, because the state contains no record content, no names of anything inside a source, and
//! no secrets. Like the Raft log, the file may therefore be stored in any jurisdiction.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_core::kept_state::{KeptStateError, read_header, write_header};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::Disk;

use crate::id::{ClusterEpoch, ClusterId, MemberId, Position};
use crate::member::{MemberIdentity, RecoveredState};
use crate::portable::{PortableError, RowsReader, RowsWriter};
use crate::state::base::rows::{RawRows, Rows};
use crate::state::base::transfer::{MetadataDigest, TransferDigests};
use crate::state::cluster::forced_bootstrap;
use crate::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;
use crate::state::{Base, Layer, Machine, MemoryBase, StateDigest, Unreadable};
use crate::store::{Store, StoreError};

/// Describes the state in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Header {
    /// The cluster's id, in hexadecimal.
    pub cluster: String,
    /// The cluster epoch, which increases each time a new cluster is forced.
    pub epoch: ClusterEpoch,
    /// The member that bootstrapped the cluster in this cluster epoch.
    pub founder: MemberId,
    /// The member that wrote the backup.
    pub member: MemberId,
    /// The state's log position.
    pub position: Position,
    /// The state's digest, in hexadecimal.
    pub digest: String,
    /// The digest of the state machine's metadata (position, time and configuration), in hexadecimal.
    pub notes: String,
    /// When the backup was written, by the wall clock of the member that wrote it. Informational only.
    pub taken: WallTime,
}

impl Header {
    /// Describes the state from which a cluster starts if it is recovered from this backup.
    pub fn heritage(&self) -> Result<RecoveredState, BackupError> {
        let damaged = || BackupError::Damaged { what: "its header" };
        let (mut cluster, mut digest) = ([0; 16], [0; 32]);
        hex::decode_to_slice(&self.cluster, &mut cluster).map_err(|_| damaged())?;
        hex::decode_to_slice(&self.digest, &mut digest).map_err(|_| damaged())?;
        let notes = MetadataDigest::from_text(&self.notes).ok_or_else(damaged)?;
        let position = self.position;
        Ok(RecoveredState {
            cluster: ClusterId(cluster),
            epoch: self.epoch,
            from: ForcedBootstrapOrigin::Backup(self.member),
            last: position,
            committed: position,
            term: position.term,
            digest: StateDigest::from_bytes(digest),
            notes,
            forsaken: BTreeSet::new(),
        })
    }

    /// Whether the rows' digests match the header.
    fn is_of(&self, counted: &TransferDigests) -> bool {
        counted.digest().to_string() == self.digest && counted.notes().to_string() == self.notes
    }
}

/// Why a backup can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum BackupError {
    /// The file can't be read or written.
    #[error("the backup can't be read or written")]
    Io(#[source] io::Error),
    /// The file is not a state backup.
    #[error("this is not a backup of a coordinator's state")]
    Foreign,
    /// The file's format version is not supported.
    #[error("the backup has unsupported version {version}")]
    Version {
        /// The file's version.
        version: u8,
    },
    /// The file is corrupt or truncated.
    #[error("the backup is damaged: {what}")]
    Damaged {
        /// What is wrong.
        what: &'static str,
    },
    /// The rows do not match the expected digests, so the state being backed up is corrupt.
    #[error("the rows of the state do not match its digests")]
    OtherRows,
    /// A row of the state can't be read, or exceeds the size limit.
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

/// Writes a backup. `pages` must yield all rows in key order, including the state machine's metadata.
pub fn write(
    out: &mut dyn Write,
    header: &Header,
    pages: impl Iterator<Item = Result<RawRows, Unreadable>>,
) -> Result<(), BackupError> {
    // Serialising a header of ids and numbers can't fail.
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

/// Reads a whole state backup. Returns its header, and only the few state rows that are consulted when a new cluster is
/// forced.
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

/// Writes a backup from a copy of the state's database file.
pub fn write_copy(
    out: &mut dyn Write,
    disk: &dyn Disk,
    path: &str,
    identity: &MemberIdentity,
    taken: WallTime,
) -> Result<Header, BackupError> {
    let unreadable = |error: StoreError| BackupError::Io(io::Error::other(error));
    let store = Arc::new(Store::open(disk, path).map_err(unreadable)?);
    let opened = Machine::open(Arc::clone(&store) as Arc<dyn Base>).and_then(Machine::without_secrets);
    let machine = opened.map_err(|error| BackupError::State(Some(error)))?;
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
    write(out, &header, machine.rows().pages(crate::portable::ROWS_AT_ONCE))?;
    Ok(header)
}

/// Reads a backup.
pub struct Reader<R: Read> {
    header: Header,
    rows: RowsReader<R>,
}

impl<R: Read> Reader<R> {
    /// Reads the header.
    pub fn open(mut from: R) -> Result<Self, BackupError> {
        let json = read_header(&mut from)?;
        let header = serde_json::from_slice(&json).map_err(|_| BackupError::Damaged { what: "its header" })?;
        Ok(Self { header, rows: RowsReader::new(from)? })
    }

    /// The backup's header.
    pub const fn header(&self) -> &Header {
        &self.header
    }

    /// Returns the backup's state rows, page by page. Their digests are checked against the header on the last page, so
    /// no row can be trusted until that page is returned without an error.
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
