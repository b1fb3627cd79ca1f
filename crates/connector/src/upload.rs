//! Tables for a product that has no write API, and takes records only through its upload wizard.

use crate::export::{ExportError, SqlDump};

/// Converts the chosen records of the dump's one class.
pub type UploadWriter = fn(&SqlDump<'_>, &UploadChoice<'_>) -> Result<UploadTable, ExportError>;

/// What an upload does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Template {
    /// Overwrites objects that exist.
    #[default]
    Update,
    /// Creates objects, which get new ids.
    Create,
}

/// The records to convert, and their purpose.
pub struct UploadChoice<'a> {
    /// What the upload does.
    pub template: Template,
    /// Whether an encoded record is wanted.
    pub includes: &'a dyn Fn(&[u8]) -> bool,
}

/// The content of one upload.
#[derive(Clone, Debug, Default)]
pub struct UploadTable {
    /// The names of the columns.
    pub headings: Vec<String>,
    /// The records, in the order in which they must be uploaded.
    pub rows: Vec<Vec<String>>,
    /// What the upload will not restore.
    pub warnings: Vec<String>,
    /// How to upload it.
    pub next: String,
}
