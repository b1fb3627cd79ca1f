//! An existing SQLite database as the target of a delta restore.

use std::sync::Arc;

use rusqlite::OpenFlags;
use strongroom_connector::comparison::Comparison;
use strongroom_connector::delta::{DeltaTarget, Outline};
use strongroom_connector::fingerprint::Fingerprint;
use strongroom_connector::source::{CaptureOptions, Finding, NativeBlob, Source, SourceError};
use strongroom_core::error::Code;

use crate::connect::{failed, open, open_in_memory};
use crate::counters;
use crate::load::restore_sequences;
use crate::source::SqliteSource;
use crate::target::SqliteTarget;

impl SqliteTarget {
    fn blobs(&self, snapshot: &Outline) -> Result<Vec<NativeBlob>, SourceError> {
        let options = CaptureOptions { readers: 1, records_only: true, ..CaptureOptions::default() };
        let view = self.as_source(snapshot)?.open(&options)?;
        let blobs = view.blobs()?;
        view.close().map(|_| blobs)
    }
}

impl DeltaTarget for SqliteTarget {
    fn compare(&self, snapshot: &Outline) -> Result<Comparison, SourceError> {
        self.refuse_access_options(snapshot.options)?;
        let differences = Comparison::exact(&snapshot.blobs, &self.blobs(snapshot)?).differences;
        Ok(Comparison { differences, ..Comparison::default() })
    }

    fn definitions(&self, snapshot: &Outline) -> Result<Fingerprint, SourceError> {
        let blob = self.blobs(snapshot)?.into_iter().find(|blob| blob.role == "fingerprint");
        Fingerprint::from_blob(&blob.map_or_default(|it| it.content))
            .map_err(|error| SourceError::engine(Code::Internal, "sqlite_schema", error.to_string()))
    }

    fn as_source(&self, _: &Outline) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(SqliteSource::new(self.location.clone(), Arc::clone(&self.clock)).restored()))
    }

    fn catch_up(&self, snapshot: &Outline) -> Result<Vec<Finding>, SourceError> {
        let Some(blob) = snapshot.blobs.iter().find(|blob| blob.role == "sequences") else { return Ok(Vec::new()) };
        let path = self.location.resolve()?.unwrap_or_else(|| self.location.path().to_owned());
        let advance = || {
            let stored = open_in_memory()?;
            restore_sequences(&stored, &String::from_utf8_lossy(&blob.content))?;
            counters::catch_up(&open(&path, OpenFlags::SQLITE_OPEN_READ_WRITE)?, &stored)
        };
        advance().map(|()| Vec::new()).map_err(|error| failed("sqlite_sequence", error))
    }
}
