//! The parts and blobs that a replay adds to those of its base snapshot.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use strongroom_core::blob::BlobLength;
use strongroom_core::codec::{Malformed, put_bytes};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::frame::{Frame, ObjectKind};
use strongroom_core::id::{BlobId, Hint};
use strongroom_core::tree::params::PartId;
use strongroom_core::tree::reader::{Body, Form, PartSource, ReadError};

use super::error::ReplayError;
use crate::snapshot::spill::{Extent, ScratchFile, SpillArea, SpillError};
use crate::snapshot::view::{ObjectStore, ViewError};

/// The new objects of a recovery point. They are kept in an encrypted file, which is removed with this value.
/// The default overlay keeps them in memory.
#[derive(Default)]
pub struct Overlay {
    file: Option<ScratchFile>,
    directory: Mutex<Directory>,
}

#[derive(Default)]
struct Directory {
    /// By hint, and by whether they are inner nodes.
    parts: HashMap<(Hint, bool), Vec<Stored>>,
    blobs: HashMap<BlobId, Stored>,
}

#[derive(Clone)]
enum Stored {
    File(Extent),
    Memory(Vec<u8>),
}

impl Overlay {
    pub(super) fn new(area: &Arc<SpillArea>) -> Result<Self, SpillError> {
        Ok(Self { file: Some(ScratchFile::new(area)?), directory: Mutex::default() })
    }

    fn directory(&self) -> MutexGuard<'_, Directory> {
        self.directory.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn append(&self, bytes: &[u8]) -> Result<Stored, SpillError> {
        Ok(match &self.file {
            Some(file) => Stored::File(file.append(bytes)?),
            None => Stored::Memory(bytes.to_vec()),
        })
    }

    fn read(&self, stored: Stored) -> Result<Vec<u8>, SpillError> {
        match stored {
            Stored::File(extent) => self.file.as_ref().ok_or(Malformed::new("overlay"))?.read(extent),
            Stored::Memory(bytes) => Ok(bytes),
        }
    }

    /// Stores a part as a frame of its own.
    pub(super) fn put_part(&self, id: PartId, kind: ObjectKind, body: &[u8]) -> Result<(), SpillError> {
        let mut frame = vec![kind.byte()];
        put_bytes(&mut frame, body);
        let extent = self.append(&frame)?;
        self.directory().parts.entry((id.hint(), kind == ObjectKind::FullNode)).or_default().push(extent);
        Ok(())
    }

    pub(super) fn put_blob(&self, id: BlobId, content: &[u8]) -> Result<(), SpillError> {
        if !self.directory().blobs.contains_key(&id) {
            let extent = self.append(content)?;
            self.directory().blobs.insert(id, extent);
        }
        Ok(())
    }

    /// The number of [`Self::forms`], without reading them.
    pub fn count(&self, hint: Hint, inner: bool) -> usize {
        self.directory().parts.get(&(hint, inner)).map_or(0, Vec::len)
    }

    /// Its inner nodes or leaves with this hint.
    pub fn forms(&self, hint: Hint, inner: bool) -> Result<Vec<Form>, SpillError> {
        let extents = self.directory().parts.get(&(hint, inner)).cloned().unwrap_or_default();
        let form = |extent| Ok(Form { delta: false, body: Body::new(Arc::new(Frame::parse(self.read(extent)?)?), 0) });
        extents.into_iter().map(form).collect()
    }

    /// The content of a blob, if it has it.
    pub fn blob(&self, id: BlobId) -> Result<Option<Vec<u8>>, SpillError> {
        let extent = self.directory().blobs.get(&id).cloned();
        extent.map(|extent| self.read(extent)).transpose()
    }
}

/// An overlay on top of the base snapshot's store.
pub struct Layered<'a, S> {
    pub(super) overlay: &'a Overlay,
    pub(super) base: &'a S,
}

/// Where a part is.
pub enum Layer<P> {
    /// In the overlay.
    Overlay(Form),
    /// In the base store.
    Base(P),
}

impl<S: ObjectStore> Layered<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn unreadable(error: S::Error) -> ReplayError {
        ViewError::read::<S>("the base snapshot", ReadError::Source(error)).into()
    }
}

impl<S: ObjectStore> PartSource for Layered<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    type Error = ReplayError;
    type Place = Layer<S::Place>;

    fn places(&self, hint: Hint, inner: bool) -> Result<Vec<Self::Place>, ReplayError> {
        let own = self.overlay.forms(hint, inner)?;
        // A store may fail for a part that it does not have.
        let base =
            self.base.places(hint, inner).or_else(|error| if own.is_empty() { Err(error) } else { Ok(Vec::new()) });
        let base = base.map_err(Self::unreadable)?.into_iter().map(Layer::Base);
        Ok(own.into_iter().map(Layer::Overlay).chain(base).collect())
    }

    fn form(&self, place: &Self::Place, inner: bool) -> Result<Option<Form>, ReplayError> {
        match place {
            Layer::Overlay(form) => Ok(Some(form.clone())),
            Layer::Base(place) => self.base.form(place, inner).map_err(Self::unreadable),
        }
    }
}

impl<S: ObjectStore> ObjectStore for Layered<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn blob(&self, ids: &IdFunctions, blob: BlobId, expected: BlobLength) -> Result<Vec<u8>, ReplayError> {
        self.overlay.blob(blob)?.map_or_else(|| self.base.blob(ids, blob, expected).map_err(Self::unreadable), Ok)
    }

    fn code(error: &ReplayError) -> Code {
        error.code()
    }
}
