//! What a delta restore needs of a target, besides writing single records.

use strongroom_core::record::ClassSchema;

use crate::comparison::Comparison;
use crate::fingerprint::Fingerprint;
use crate::source::{Finding, NativeBlob, Source, SourceError, SourceMetadata};
use crate::target::RestoreOptions;

/// A snapshot without its records.
pub struct Outline {
    /// What it records of its server and database.
    pub facts: SourceMetadata,
    /// The schemas of its classes.
    pub classes: Vec<ClassSchema>,
    /// Its native blobs.
    pub blobs: Vec<NativeBlob>,
    /// Whether owners and grants are left out.
    pub options: RestoreOptions,
}

/// An existing database that can be made equal to a snapshot by writing only the records that differ.
pub trait DeltaTarget: Send + Sync {
    /// Compares the definitions. Anybody may have changed them, so only a different notation is tolerated. The notes also
    /// announce what [`Self::catch_up`] does.
    fn compare(&self, snapshot: &Outline) -> Result<Comparison, SourceError>;

    /// Its own definitions. They stay the same while only its rows and sequences change.
    fn definitions(&self, snapshot: &Outline) -> Result<Fingerprint, SourceError>;

    /// The database as a source that reads by the snapshot's schemas. It must work while another connection has locked
    /// the tables against writes.
    fn as_source(&self, snapshot: &Outline) -> Result<Box<dyn Source>, SourceError>;

    /// After the commit: advances sequences to the snapshot's positions, and recomputes what the server derives from
    /// rows. It can be repeated. The findings name what failed.
    fn catch_up(&self, snapshot: &Outline) -> Result<Vec<Finding>, SourceError>;

    /// The statements of [`Self::catch_up`] that must be repeated after an undo.
    fn refreshes(&self, _snapshot: &Outline) -> Result<Vec<String>, SourceError> {
        Ok(Vec::new())
    }
}

/// The finding for a statement of [`DeltaTarget::catch_up`] that the server refused.
pub fn unfinished(subject: &str, reason: &str, sql: &str) -> Finding {
    Finding::incomplete(subject, format!("{}. To finish, run: {sql}", reason.trim_end_matches('.')))
}
