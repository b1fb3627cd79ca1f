//! A state that arrives from another member.
//!
//! ```text
//!   envelope ─ begin ─► bytes, counted as they come ─ stage ─► rows, one by one ─► a file of this member's own ─► Staged
//! ```
//!
//! Owns the way from bytes that somebody sent to a state that can be installed. Nothing of the sender's is opened as a
//! database: its rows are read in their portable form, bounded and in order, and written into a file that this member makes
//! itself. They are counted on the way, and Raft hears of the state only when they come to what was announced. Whatever
//! becomes of it, the files are removed with the values that name them; a refused state leaves nothing.

use std::io::{self, Read};
use std::sync::Arc;

use strongroom_platform::disk::{Disk, DiskError, DiskFile, Pieces};
use strongroom_platform::mutant::{self, Mutant};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::{Envelope, LogMessage, SnapshotFacts};

use super::lock::FolderLock;
use super::packing::{MAGIC, VERSION};
use super::passing::PassingFile;
use crate::id::{LogIndex, Position, Term};
use crate::portable::{PortableError, RowsReader};
use crate::state::base::transfer::Carried;
use crate::state::{Base, Layer, Machine, Unreadable};
use crate::store::{self, Building, Store, StoreError};

/// Bytes of a received file that are read at once.
const PIECE_BYTES: usize = 256 * 1024;
/// Bytes that stay free on the disk while rows are written: rows may unpack to any length, and the log needs space
/// meanwhile.
pub(crate) const SPARE_BYTES: u64 = 64 * 1024 * 1024;

/// Why received bytes are no state that can be installed.
#[derive(Debug, thiserror::Error)]
pub enum StageError {
    /// The envelope holds no facts of a snapshot.
    #[error("the envelope does not describe a snapshot")]
    NoFacts,
    /// More bytes came than were announced.
    #[error("the snapshot is longer than its envelope declares")]
    TooLong,
    /// The bytes are not those that were sent.
    #[error("the snapshot was corrupted in transit")]
    OtherBytes,
    /// The bytes begin as no snapshot does.
    #[error("the data is not a snapshot")]
    Foreign,
    /// The snapshot is of another version.
    #[error("the snapshot has unsupported version {version}")]
    Version {
        /// Its version.
        version: u8,
    },
    /// The rows can't be read.
    #[error(transparent)]
    Rows(#[from] PortableError),
    /// The state is not the one that was announced.
    #[error("the snapshot's state does not match its envelope")]
    OtherState,
    /// The member's own file can't be written.
    #[error("the snapshot's rows can't be written")]
    Store(#[source] StoreError),
    /// The machine's notes among the rows can't be read.
    #[error(transparent)]
    Unreadable(#[from] Unreadable),
    /// The disk refused.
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

/// A state whose bytes are arriving.
pub struct Incoming {
    envelope: Envelope,
    facts: SnapshotFacts,
    file: PassingFile,
    to: Box<dyn DiskFile>,
    bytes: u64,
    hasher: blake3::Hasher,
    name: String,
}

/// A received state that was found to be what its facts say.
pub struct Staged {
    pub(super) envelope: Envelope,
    pub(super) store: Arc<Store>,
    pub(super) machine: Machine,
    pub(super) file: PassingFile,
}

impl Incoming {
    /// Begins to receive into the folder whose lock is shared. Each receipt has a number of its own.
    pub fn begin(disk: &Arc<dyn Disk>, lock: FolderLock, envelope: Envelope, number: u64) -> Result<Self, StageError> {
        let Some(Content::Log(LogMessage { snapshot: Some(facts), .. })) = &envelope.content else {
            return Err(StageError::NoFacts);
        };
        let (facts, name) = (facts.clone(), format!("incoming-{number}"));
        let path = store::staged_path(&name);
        store::discard(disk, &path)?;
        let file = PassingFile::new(disk, path, lock);
        let to = disk.create_new(file.path())?;
        Ok(Self { envelope, facts, file, to, bytes: 0, hasher: blake3::Hasher::new(), name })
    }

    /// Takes the next bytes.
    pub fn take(&mut self, bytes: &[u8]) -> Result<(), StageError> {
        self.bytes = self.bytes.saturating_add(bytes.len() as u64);
        if self.bytes > self.facts.file_bytes {
            return Err(StageError::TooLong);
        }
        self.hasher.update(bytes);
        Ok(self.to.write_all(bytes)?)
    }

    /// Verifies what has come, and makes a state of it; that goes to the member as an event. Another thread may do it.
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

/// Writes the rows of a received file into one of this member's own.
fn build(file: &PassingFile, own: &PassingFile) -> Result<(Building, Carried), StageError> {
    let source = file.disk().open_read(file.path())?;
    let mut from = Unread { pieces: Pieces::of(source.as_ref(), PIECE_BYTES)?, piece: Vec::new(), at: 0 };
    let mut start = [0; MAGIC.len() + 1];
    from.read_exact(&mut start).map_err(|_| StageError::Foreign)?;
    match start.split_last() {
        Some((&VERSION, magic)) if magic == MAGIC => {}
        Some((&version, magic)) if magic == MAGIC => return Err(StageError::Version { version }),
        _ => return Err(StageError::Foreign),
    }
    let mut rows = RowsReader::new(from)?;
    let building = Building::begin(own.shared_disk(), own.path().to_owned(), &Layer::default())?;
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

/// Whether the state stands where it was said to, and its rows are all of that state's and no others.
fn is_announced(facts: &SnapshotFacts, machine: &Machine, counted: &Carried) -> bool {
    let position = Position { index: LogIndex(facts.index), term: Term(facts.term) };
    let configuration = facts.configuration.as_ref().and_then(|it| crate::raft::configuration_from_wire(it).ok());
    machine.position() == position
        && configuration.as_ref() == Some(machine.configuration())
        && machine.digest() == counted.digest()
        && machine.digest().to_bytes().as_slice() == facts.state_digest.as_ref()
}

/// A file that is read piece by piece.
struct Unread<'a> {
    pieces: Pieces<'a>,
    piece: Vec<u8>,
    at: usize,
}

impl Read for Unread<'_> {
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
