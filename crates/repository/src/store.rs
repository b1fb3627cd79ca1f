//! The objects of one snapshot, read from the depot.
//!
//! Only packs that the snapshot's manifest chain names are searched, so leftovers of a failed run are never read. Hints
//! are untrusted: callers recompute ids, and blobs are verified here. Lengths are untrusted too: candidates are
//! decrypted one at a time, and a blob may use no more memory than its reference declares.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use strongroom_backup::snapshot::replay::Overlay;
use strongroom_backup::snapshot::spill::SpillError;
use strongroom_core::blob::{BlobError, BlobForm, BlobLength, BlobVerifier, ChunkList};
use strongroom_core::codec::Malformed;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::frame::ObjectKind;
use strongroom_core::id::{BlobId, Hint, LeafId, NodeId, ObjectId, PackId};
use strongroom_core::manifest::NeededPacks;
use strongroom_core::objects::ObjectStore;
use strongroom_core::tree::reader::{Body, Form, PartSource};

use crate::index::Location;
use crate::reader::{ReadError, Reader, StoredObject};

/// The frame number that marks a location in the overlay. Its pack id begins with the hint.
const OVERLAY_FRAME: u32 = u32::MAX;

/// An object can't be read.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    /// Reading from the depot failed.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// A blob does not match its id.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// There is no memory for a blob.
    #[error("not enough memory for the {bytes} bytes of blob {blob}")]
    NoMemory {
        /// The blob.
        blob: BlobId,
        /// Its length.
        bytes: u64,
    },
    /// The user stopped the run.
    #[error("the run was stopped")]
    Stopped,
}

impl StoreError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Read(error) => error.code(),
            Self::Blob(_) => Code::Damaged,
            Self::NoMemory { .. } => Code::NoMemory,
            Self::Stopped => Code::Interrupted,
        }
    }
}

/// Returns whether the run was cancelled.
pub type IsStopped = Arc<dyn Fn() -> bool + Send + Sync>;

/// The objects of one snapshot. Usable from several threads.
pub struct DepotStore {
    reader: Arc<Reader>,
    packs: Option<NeededPacks>,
    is_stopped: Option<IsStopped>,
    overlays: Vec<Overlay>,
    /// The number of records that erasures have masked.
    pub(crate) erased_records: u64,
}

impl DepotStore {
    /// The objects in the packs that a snapshot needs, or in all of them where the list is not known.
    pub const fn new(reader: Arc<Reader>, packs: Option<NeededPacks>) -> Self {
        Self { reader, packs, is_stopped: None, overlays: Vec::new(), erased_records: 0 }
    }

    /// Adds the objects that a replay of the journal, or an erasure, has built.
    pub(crate) fn add_overlay(&mut self, overlay: Overlay) {
        self.overlays.push(overlay);
    }

    /// Makes reads fail once the run is cancelled.
    pub fn heed(&mut self, is_stopped: IsStopped) {
        self.is_stopped = Some(is_stopped);
    }

    /// Discards the cached data.
    pub fn read_anew(&mut self, reader: Arc<Reader>) {
        self.reader = reader;
    }

    /// The candidate locations of an object, full forms first.
    fn locate(&self, id: &ObjectId) -> Result<Vec<Location>, StoreError> {
        if self.is_stopped.as_ref().is_some_and(|is_stopped| is_stopped()) {
            return Err(StoreError::Stopped);
        }
        Ok(self.reader.locate(id, &|pack| self.packs.as_ref().is_none_or(|packs| packs.contains(pack)))?)
    }

    /// The result of `take` for the first candidate that it accepts. Only one candidate is held at a time.
    fn first<T>(
        &self,
        id: &ObjectId,
        mut take: impl FnMut(StoredObject) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        let (mut unread, mut refused) = (None, None);
        for location in self.locate(id)? {
            match self.reader.load(&location).map(&mut take) {
                Ok(Ok(taken)) => return Ok(taken),
                Ok(Err(StoreError::Stopped)) => return Err(StoreError::Stopped),
                Ok(Err(error)) => refused = Some(error),
                Err(error) => unread = Some(error),
            }
        }
        Err(match (refused, unread) {
            (Some(refused), _) => refused,
            (None, Some(unread)) => unread.into(),
            (None, None) => ReadError::NotFound { id: *id }.into(),
        })
    }

    fn chunks(&self, ids: &IdFunctions, blob: BlobId, list: &ChunkList) -> Result<Vec<u8>, StoreError> {
        let mut verifier = BlobVerifier::new(ids, blob, list);
        let mut content = Vec::new();
        let no_memory = || StoreError::NoMemory { blob, bytes: list.bytes };
        content.try_reserve_exact(usize::try_from(list.bytes).map_err(|_| no_memory())?).map_err(|_| no_memory())?;
        for chunk in &list.chunks {
            self.first(&ObjectId::Chunk(chunk.id), |stored| {
                let body = stored.object().map_or_default(|object| object.body);
                verifier.push(body)?;
                content.extend_from_slice(body);
                Ok(())
            })?;
        }
        verifier.finish()?;
        Ok(content)
    }
}

impl PartSource for DepotStore {
    type Error = StoreError;
    type Place = Location;

    fn places(&self, hint: Hint, inner: bool) -> Result<Vec<Location>, StoreError> {
        let bytes = resized(&hint.0);
        let stored = self.locate(&if inner { ObjectId::Node(NodeId(bytes)) } else { ObjectId::Leaf(LeafId(bytes)) })?;
        let count: usize = self.overlays.iter().map(|overlay| overlay.count(hint, inner)).sum();
        if count == 0 {
            return Ok(stored);
        }
        let (pack, kind) = (PackId(resized(&hint.0)), if inner { ObjectKind::FullNode } else { ObjectKind::FullLeaf });
        let location = |slot| Location { pack, frame: OVERLAY_FRAME, slot, kind, offset: 0, sealed_len: 0 };
        Ok((0..).take(count).map(location).chain(stored).collect())
    }

    fn form(&self, place: &Location, inner: bool) -> Result<Option<Form>, StoreError> {
        if place.frame == OVERLAY_FRAME {
            let forms = self.overlays.iter().map(|overlay| overlay.forms(Hint(resized(&place.pack.0)), inner));
            let forms = forms.collect::<Result<Vec<_>, _>>().map_err(overlay_error)?;
            return Ok(forms.into_iter().flatten().nth(place.slot as usize));
        }
        let stored = self.reader.load(place)?;
        let delta = matches!(place.kind, ObjectKind::DeltaLeaf | ObjectKind::DeltaNode);
        Ok(Some(Form { delta, body: Body::new(Arc::clone(stored.frame()), place.slot) }))
    }
}

impl ObjectStore for DepotStore {
    fn blob(&self, ids: &IdFunctions, blob: BlobId, expected: BlobLength) -> Result<Vec<u8>, StoreError> {
        if let Some(content) = self.overlays.iter().find_map(|overlay| overlay.blob(blob).transpose()) {
            return content.map_err(overlay_error);
        }
        self.first(&ObjectId::Blob(blob), |stored| {
            let object = stored.object().ok_or(Malformed::new("object")).map_err(BlobError::from)?;
            let list = match BlobForm::decode(ids, blob, expected, object)? {
                BlobForm::Whole(content) => return Ok(content.into_owned()),
                BlobForm::List(list) => list,
            };
            drop(stored);
            self.chunks(ids, blob, &list)
        })
    }

    fn code(error: &StoreError) -> Code {
        error.code()
    }
}

/// Truncates, or pads with zeros.
fn resized<const N: usize>(bytes: &[u8]) -> [u8; N] {
    std::array::from_fn(|at| bytes.get(at).copied().unwrap_or(0))
}

fn overlay_error(error: SpillError) -> StoreError {
    match error {
        SpillError::Disk(error) => ReadError::Backend(error.into()).into(),
        _ => BlobError::from(Malformed::new("scratch file of the replay")).into(),
    }
}
