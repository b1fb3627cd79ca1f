//! Receives packs for an object store through local files.
//!
//! A pack is written to `incoming/` on local disk as it arrives, and is uploaded only after the server has verified it.
//! An interrupted transfer can therefore be resumed, and a slow agent holds no upload buffers. The pack is durable only
//! when the store has acknowledged it.

use std::sync::Arc;

use strongroom_core::id::PackId;

use super::remote::Remote;
use super::upload::ObjectSink;
use crate::backend::directory::PartFile;
use crate::backend::layout::pack_path;
use crate::backend::{BackendError, PackSink, Put};

/// Bytes that are read from the local file at a time.
const READ_BYTES: usize = 1 << 20;

/// A pack that is being received. Its local file is kept unless the upload succeeds.
pub(super) struct StagedSink {
    pub(super) remote: Arc<Remote>,
    pub(super) pack: PackId,
    pub(super) part: PartFile,
}

impl StagedSink {
    fn for_each_chunk(&self, mut consume: impl FnMut(&[u8]) -> Result<(), BackendError>) -> Result<(), BackendError> {
        let mut chunk = Vec::new();
        for offset in (0..self.part.len).step_by(READ_BYTES) {
            chunk.resize(usize::try_from(self.part.len - offset).map_or(READ_BYTES, |left| left.min(READ_BYTES)), 0);
            self.part.file.read_at(offset, &mut chunk)?;
            consume(&chunk)?;
        }
        Ok(())
    }

    fn create(&self) -> Result<(), BackendError> {
        let mut sink =
            Box::new(ObjectSink::begin(Arc::clone(&self.remote), Put::Pack(self.pack), pack_path(self.pack))?);
        self.for_each_chunk(|chunk| sink.write(chunk))?;
        sink.commit()
    }

    /// Sends the pack in one request, because multipart uploads to S3 are always completed with `If-None-Match`.
    fn overwrite(&self) -> Result<(), BackendError> {
        let mut bytes = Vec::with_capacity(usize::try_from(self.part.len).unwrap_or_default());
        self.for_each_chunk(|chunk| {
            bytes.extend_from_slice(chunk);
            Ok(())
        })?;
        Ok(self.remote.overwrite(&pack_path(self.pack), bytes)?)
    }

    fn remove_part(&self) {
        if let Err(error) = self.part.disk.remove(&self.part.path) {
            tracing::warn!(pack = %self.pack, %error, "failed to remove the local copy of an uploaded pack");
        }
    }
}

impl PackSink for StagedSink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), BackendError> {
        self.part.append(bytes)
    }

    fn commit(self: Box<Self>) -> Result<(), BackendError> {
        self.create().map(|()| self.remove_part())
    }

    fn commit_replacing(self: Box<Self>) -> Result<(), BackendError> {
        let stored = match self.create() {
            Err(BackendError::PackExists { .. }) => self.overwrite(),
            created => created,
        };
        stored.map(|()| self.remove_part())
    }
}
