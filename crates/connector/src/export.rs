//! The input and the errors of an export in the format of the source: a SQL script or an archive.

use std::collections::BTreeMap;
use std::io::{self, Write};

use strongroom_core::codec::Malformed;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::source::FeedRecord;
use crate::source::{NativeBlob, SourceError};

/// Writes a snapshot as a SQL script.
pub type SqlWriter = fn(&SqlDump<'_>, &mut dyn Write) -> Result<(), ExportError>;

/// Receives the records of a class, in key order.
pub type RecordVisitor<'a> = dyn FnMut(&FeedRecord<'_>) -> Result<(), ExportError> + 'a;

/// Passes all records of a class to a visitor.
pub type RecordReader<'a> = dyn Fn(&ClassSchema, &mut RecordVisitor<'_>) -> Result<(), ExportError> + 'a;

/// The part of a snapshot that is exported.
pub struct SqlDump<'a> {
    /// The settings that the source reported, such as its encoding.
    pub settings: &'a BTreeMap<String, String>,
    /// The classes to write.
    pub classes: &'a [&'a ClassSchema],
    /// All classes of the snapshot; `records` reads these too.
    pub all_classes: &'a [&'a ClassSchema],
    /// The native blobs; absent if only the rows of one class are exported.
    pub blobs: Option<&'a [NativeBlob]>,
    /// Reads records.
    pub records: &'a RecordReader<'a>,
}

/// Why an export failed.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The snapshot can't be read, or its definitions can't be converted.
    #[error(transparent)]
    Source(#[from] SourceError),
    /// A record can't be decoded.
    #[error(transparent)]
    Record(#[from] Malformed),
    /// A native blob can't be parsed.
    #[error("the snapshot's {role} can't be used")]
    Blob {
        /// The blob's role.
        role: &'static str,
        /// The cause.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A required native blob is missing.
    #[error("the snapshot has no {role}")]
    NoBlob {
        /// The blob's role.
        role: &'static str,
    },
    /// The output can't be written.
    #[error("can't write the export")]
    Write(#[source] io::Error),
}

impl From<io::Error> for ExportError {
    fn from(error: io::Error) -> Self {
        Self::Write(error)
    }
}

impl ExportError {
    /// The stable code.
    pub fn code(&self) -> Code {
        match self {
            Self::Source(error) => error.code(),
            Self::Record(_) | Self::Blob { .. } | Self::NoBlob { .. } => Code::Damaged,
            Self::Write(error) => match error.kind() {
                io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Code::NoSpace,
                _ => Code::VolumeFailed,
            },
        }
    }
}

/// The content of the native blob with a role.
pub fn blob<'b>(blobs: &'b [NativeBlob], role: &'static str) -> Result<&'b [u8], ExportError> {
    let found = blobs.iter().find(|blob| blob.role == role);
    found.map(|blob| blob.content.as_slice()).ok_or(ExportError::NoBlob { role })
}
