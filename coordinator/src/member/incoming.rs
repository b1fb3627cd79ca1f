//! Receives and verifies a Raft snapshot, which is a full copy of another member's state.
//!
//! Received data is never opened as a database. It passes through these steps instead:
//!
//! 1. `begin` takes the *envelope*, the message that announces the snapshot and its digest.
//! 2. The snapshot's bytes are stored and hashed as they arrive.
//! 3. `stage` decodes them into rows (see the `portable` module), and checks the rows' sizes and order. It writes the
//!    rows to a new local database, and computes their digest.
//! 4. The result, `Staged`, reaches Raft only if that digest matches the one in the envelope.
//!
//! The files are removed when their handles are dropped, so a rejected snapshot leaves nothing behind.

use std::io::{self, Read};
use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskError, DiskFile, Pieces};
use strongroom_platform::mutant::{self, Mutant};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage, SnapshotFacts};

use super::lock::FolderLock;
use super::packing::{MAGIC, VERSION};
use super::temporary_file::TemporaryFile;
use crate::id::{LogIndex, Position, Term};
use crate::portable::{PortableError, RowsReader};
use crate::state::base::transfer::TransferDigests;
use crate::state::{Base, Layer, Machine, Unreadable};
use crate::store::{self, StateBuilder, Store, StoreError};

/// Size of each read from a received file.
const PIECE_BYTES: usize = 256 * 1024;
/// The disk space that must stay free while a received Raft snapshot is unpacked. The snapshot's rows may decompress to
/// any size, and the Raft log needs space meanwhile.
pub(crate) const SPARE_BYTES: u64 = 64 * 1024 * 1024;

/// Why a received Raft snapshot can't be installed.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// The envelope contains no snapshot metadata.
    #[error("the envelope does not describe a snapshot")]
    NoFacts,
    /// More bytes arrived than the Raft snapshot's envelope declared.
    #[error("the snapshot is longer than its envelope declares")]
    TooLong,
    /// The length or hash of the received bytes does not match the envelope.
    #[error("the snapshot was corrupted in transit")]
    OtherBytes,
    /// The data does not start with a snapshot header.
    #[error("the data is not a snapshot")]
    Foreign,
    /// The snapshot's format version is not supported.
    #[error("the snapshot has unsupported version {version}")]
    Version {
        /// The snapshot's version.
        version: u8,
    },
    /// The state rows in the Raft snapshot can't be read.
    #[error(transparent)]
    Rows(#[from] PortableError),
    /// The state in the Raft snapshot does not match the metadata in the snapshot's envelope.
    #[error("the snapshot's state does not match its envelope")]
    OtherState,
    /// The Raft snapshot's rows can't be written to the new state store.
    #[error("the snapshot's rows can't be written")]
    Store(#[source] StoreError),
    /// The state machine's metadata rows can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// A disk operation failed.
    #[error("the snapshot's file can't be written or read")]
    Disk(#[source] DiskError),
}

impl From<StoreError> for StageError {
    fn from(error: StoreError) -> Self {
        Self::Store(error)
    }
}

impl From<DiskError> for StageError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

/// A Raft snapshot that is being received.
pub struct Incoming {
    envelope: Envelope,
    facts: SnapshotFacts,
    file: TemporaryFile,
    to: Box<dyn DiskFile>,
    bytes: u64,
    hasher: blake3::Hasher,
    name: String,
}

/// A received Raft snapshot that was verified against its metadata.
pub struct Staged {
    pub(super) envelope: Envelope,
    pub(super) store: Arc<Store>,
    pub(super) machine: Machine,
    pub(super) file: TemporaryFile,
}

impl Incoming {
    /// Starts receiving a Raft snapshot into the member directory that `lock` protects. `number` must be unique to this
    /// transfer.
    pub fn begin(disk: &Arc<dyn Disk>, lock: FolderLock, envelope: Envelope, number: u64) -> Result<Self, StageError> {
        let Some(Content::Log(LogMessage { snapshot: Some(facts), .. })) = &envelope.content else {
            return Err(StageError::NoFacts);
        };
        let (facts, name) = (facts.clone(), format!("incoming-{number}"));
        let path = store::staged_path(&name);
        store::discard(disk, &path)?;
        let file = TemporaryFile::new(disk, path, lock);
        let to = disk.create_new(file.path())?;
        Ok(Self { envelope, facts, file, to, bytes: 0, hasher: blake3::Hasher::new(), name })
    }

    /// Appends the next received bytes.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), StageError> {
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        if self.bytes > self.facts.file_bytes {
            return Err(StageError::TooLong);
        }
        self.hasher.update(bytes);
        Ok(self.to.write_all(bytes)?)
    }

    /// Verifies the received Raft snapshot and builds a state store from it. The caller passes the result to the member
    /// as `Event::Staged`. May run outside the member's thread.
    pub fn stage(self) -> Result<Staged, StageError> {
        let Self { envelope, facts, file, to, bytes, hasher, name } = self;
        drop(to);
        let is_trusted = mutant::is_active(Mutant::SnapshotUnverified);
        let is_sent =
            bytes == facts.file_bytes && hasher.finalize().as_bytes().as_slice() == facts.file_digest.as_ref();
        if !is_sent && !is_trusted {
            return Err(StageError::OtherBytes);
        }
        let own = file.beside(store::staged_path(&format!("{name}-rows")));
        let (building, counted) = build(&file, &own)?;
        drop(file);
        let store = Arc::clone(building.store());
        let machine = Machine::open(Arc::clone(&store) as Arc<dyn Base>)?;
        if !is_announced(&facts, &machine, &counted) && !is_trusted {
            return Err(StageError::OtherState);
        }
        Ok(Staged { envelope, store, machine, file: own })
    }
}

/// Writes the state rows from a received Raft snapshot file into a new local database.
fn build(file: &TemporaryFile, own: &TemporaryFile) -> Result<(StateBuilder, TransferDigests), StageError> {
    let source = file.disk().open_read(file.path())?;
    let mut from = ChunkReader { pieces: Pieces::of(source.as_ref(), PIECE_BYTES)?, piece: Vec::new(), at: 0 };
    let mut start = [0; MAGIC.len() + 1];
    from.read_exact(&mut start).map_err(|_| StageError::Foreign)?;
    match start.split_last() {
        Some((&VERSION, magic)) if magic == MAGIC => {}
        Some((&version, magic)) if magic == MAGIC => return Err(StageError::Version { version }),
        _ => return Err(StageError::Foreign),
    }
    let mut rows = RowsReader::new(from)?;
    let building = StateBuilder::begin(own.shared_disk(), own.path().to_owned(), &Layer::default())?;
    let mut next = || -> Result<_, StageError> {
        if rows.is_over() {
            return Ok(None);
        }
        if own.disk().free_space()? < SPARE_BYTES {
            return Err(DiskError::NoSpace { path: own.path().into() }.into());
        }
        Ok(Some(rows.page()?))
    };
    building.fill(std::iter::from_fn(|| next().transpose()))?;
    let counted = rows.counted().clone();
    Ok((building, counted))
}

/// Whether a received state has the log position, Raft configuration and digest that the sender declared in `facts`,
/// and the received rows hash to that digest.
fn is_announced(facts: &SnapshotFacts, machine: &Machine, counted: &TransferDigests) -> bool {
    let position = Position { index: LogIndex(facts.index), term: Term(facts.term) };
    let configuration = facts.configuration.as_ref().and_then(|it| crate::raft::configuration_from_wire(it).ok());
    machine.position() == position
        && configuration.as_ref() == Some(machine.configuration())
        && machine.digest() == counted.digest()
        && machine.digest().to_bytes().as_slice() == facts.state_digest.as_ref()
}

/// A `Read` adapter over a file that is read in chunks.
struct ChunkReader<'a> {
    pieces: Pieces<'a>,
    piece: Vec<u8>,
    at: usize,
}

impl Read for ChunkReader<'_> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        if self.at >= self.piece.len() {
            let Some(piece) = self.pieces.next() else { return Ok(0) };
            (self.piece, self.at) = (piece.map_err(io::Error::other)?, 0);
        }
        let mut left = self.piece.get(self.at..).unwrap_or_default();
        let read = left.read(bytes)?;
        self.at += read;
        Ok(read)
    }
}
