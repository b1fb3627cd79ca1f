//! Stores a snapshot's blobs: the source's native blobs, the schemas and the metadata.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_connector::source::{ConsistentView, NativeBlob};
use strongroom_core::blob::{BlobError, Splitter, encode_blob};
use strongroom_core::digest::IdFunctions;
use strongroom_core::frame::{CompressedFrame, Compressor, FrameBuilder, ObjectKind};
use strongroom_core::id::BlobId;
use strongroom_core::limits::{BLOB_VALUE_BYTES_MAX, SCHEMAS_BYTES_MAX};
use strongroom_core::manifest::BlobEntry;
use strongroom_core::record::ClassSchema;

use super::job::BackupError;
use crate::capture::upload::PackUpload;
use crate::snapshot::profile::{FULL_PROFILE, PROFILE, REBUILD_STEPS, RECORD_RULES, custom_record_rules};
use crate::snapshot::tree_builder::{CaptureError, Output, OutputError};

/// The role of the blob that holds all class schemas.
pub(super) const SCHEMAS: &str = "schemas";

/// The role of the blob that holds the facts that a restore must meet.
pub(super) const FACTS: &str = "facts";

const BLOB_LEVEL: i32 = 12;

/// Facts of a cut that stay equal while the source does.
#[derive(Serialize)]
struct SteadyFacts<'a> {
    engine: &'a str,
    engine_version: &'a str,
    database: &'a str,
    settings: &'a BTreeMap<String, String>,
}

/// The output for a snapshot's own blobs, which the local snapshot cache keeps however large it is.
pub(super) struct OwnBlobs<'a, 'b>(pub(super) &'a mut PackUpload<'b>);

impl Output for OwnBlobs<'_, '_> {
    fn put(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        self.0.put(frame)
    }

    fn put_chunks(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        self.0.put_own_chunks(frame)
    }
}

/// The output for an absorbed journal, which the local snapshot cache does not need.
pub(super) struct JournalBlobs<'a, 'b>(pub(super) &'a mut PackUpload<'b>);

impl Output for JournalBlobs<'_, '_> {
    fn put(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        self.0.put_uncached(frame)
    }

    fn put_chunks(&mut self, frame: &CompressedFrame) -> Result<(), OutputError> {
        self.0.spread(frame)
    }
}

/// Stores blobs, unless the preceding snapshot's packs hold them.
pub(super) struct BlobStore<'a> {
    ids: &'a IdFunctions,
    held: &'a [BlobEntry],
    output: &'a mut dyn Output,
    splitter: Splitter,
    whole: FrameBuilder,
    chunks: FrameBuilder,
    compressor: Compressor,
    level: i32,
    entries: Vec<BlobEntry>,
}

impl<'a> BlobStore<'a> {
    pub(super) fn new(
        ids: &'a IdFunctions,
        held: &'a [BlobEntry],
        output: &'a mut dyn Output,
    ) -> Result<Self, BackupError> {
        Ok(Self {
            ids,
            held,
            output,
            splitter: Splitter::new(ids),
            whole: FrameBuilder::new(),
            chunks: FrameBuilder::new(),
            compressor: Compressor::new().map_err(CaptureError::Compression)?,
            level: BLOB_LEVEL,
            entries: Vec::new(),
        })
    }

    pub(super) fn at_level(self, level: i32) -> Self {
        Self { level, ..self }
    }

    /// Stores one blob.
    pub(super) fn put(&mut self, role: &str, content: &[u8]) -> Result<BlobId, BackupError> {
        let failed = |error| OutputError(Box::new(error));
        let (bytes, bytes_max) =
            (content.len() as u64, if role == SCHEMAS { SCHEMAS_BYTES_MAX } else { BLOB_VALUE_BYTES_MAX });
        if bytes > bytes_max {
            return Err(OutputError(Box::new(BlobError::TooLong { bytes })).into());
        }
        let id = self.ids.blob(content);
        let known = self.held.iter().chain(&self.entries).any(|held| held.id == id);
        self.entries.push(BlobEntry { role: role.to_owned(), id, bytes });
        if known {
            return Ok(id);
        }
        let (_, objects) =
            encode_blob(self.ids, &self.splitter, content).map_err(|error| OutputError(Box::new(error)))?;
        for object in objects {
            let chunk = object.kind == ObjectKind::Chunk;
            let builder = if chunk { &mut self.chunks } else { &mut self.whole };
            let full = builder.push(object.id, object.kind, &object.body).map_err(failed)?;
            if let Some(frame) = full {
                let frame = self.compressor.compress(frame, self.level).map_err(CaptureError::Compression)?;
                if chunk { self.output.put_chunks(&frame)? } else { self.output.put(&frame)? }
            }
        }
        Ok(id)
    }

    /// Stores what is left and gives the list.
    pub(super) fn finish(mut self) -> Result<Vec<BlobEntry>, BackupError> {
        if let Some(frame) = self.whole.flush() {
            let frame = self.compressor.compress(frame, self.level).map_err(CaptureError::Compression)?;
            self.output.put(&frame)?;
        }
        if let Some(frame) = self.chunks.flush() {
            let frame = self.compressor.compress(frame, self.level).map_err(CaptureError::Compression)?;
            self.output.put_chunks(&frame)?;
        }
        Ok(self.entries)
    }
}

/// Stores the native blobs, the schemas and the facts of a cut.
pub(super) fn store_blobs(
    store: &mut BlobStore<'_>,
    cut: &dyn ConsistentView,
    native: &[NativeBlob],
) -> Result<(), BackupError> {
    for blob in native {
        store.put(&blob.role, &blob.content)?;
    }
    let schemas: Vec<&ClassSchema> = cut.classes().iter().map(|class| &class.schema).collect();
    store.put(SCHEMAS, &serde_json::to_vec(&schemas).map_err(BackupError::Json)?)?;
    if let Some(applied) = cut.profile() {
        let (full, compatible) = (applied.profile(), applied.profile().for_first_release());
        store.put(PROFILE, &serde_json::to_vec(&compatible).map_err(BackupError::Json)?)?;
        if *full != compatible {
            store.put(FULL_PROFILE, &serde_json::to_vec(full).map_err(BackupError::Json)?)?;
        }
        let steps = &applied.profile().after_partial_restore;
        store.put(REBUILD_STEPS, &serde_json::to_vec(steps).map_err(BackupError::Json)?)?;
        if let Some(rules) = custom_record_rules(full) {
            store.put(RECORD_RULES, &serde_json::to_vec(rules).map_err(BackupError::Json)?)?;
        }
    }
    let facts = cut.facts();
    let steady = SteadyFacts {
        engine: &facts.engine,
        engine_version: &facts.engine_version,
        database: &facts.database,
        settings: &facts.settings,
    };
    store.put(FACTS, &serde_json::to_vec(&steady).map_err(BackupError::Json)?)?;
    Ok(())
}
