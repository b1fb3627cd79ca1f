//! The dumps that were imported into a source, and the one that waits in a sandbox for its capture.

use serde::{Deserialize, Serialize};
use strongroom_connector::dump::PLACEHOLDER_DATABASE;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::time::WallTime;

use crate::folder::{AgentFolder, FolderError};
use crate::registered::RegisteredSource;

const IMPORTS: &str = "imports";

/// The key under which an imported snapshot's position has the name of its file.
pub const FILE_KEY: &str = strongroom_connector::dump::FILE_KEY;

/// What `import` and the agent share about one source.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Imports {
    /// The dumps, oldest first. An entry is written before its capture, and counts once its snapshot is committed.
    pub dumps: Vec<DumpEntry>,
    /// The dump that the next run captures.
    pub staged: Option<StagedDump>,
}

/// An imported dump.
#[derive(Debug, Serialize, Deserialize)]
pub struct DumpEntry {
    /// The sequence number of its snapshot.
    pub sequence: u64,
    /// The hash of its contents.
    pub digest: String,
    /// Its date.
    pub taken: WallTime,
}

/// A dump in a running sandbox.
#[derive(Debug, Serialize, Deserialize)]
pub struct StagedDump {
    /// The sandbox's URL.
    pub url: String,
    /// The name of the file.
    pub file: String,
    /// Its date.
    pub taken: WallTime,
    /// What its load skipped.
    pub findings: Vec<Finding>,
}

impl AgentFolder {
    /// The imports of a source.
    pub fn imports(&self, source: SourceId) -> Result<Imports, FolderError> {
        Ok(self.source_setting(IMPORTS, &source.to_string())?.unwrap_or_default())
    }

    /// Replaces or removes them.
    pub fn set_imports(&self, source: SourceId, imports: Option<&Imports>) -> Result<(), FolderError> {
        self.set_source_setting(IMPORTS, &source.to_string(), imports)
    }
}

impl RegisteredSource {
    /// Whether it holds imported dumps, and so has no database.
    pub fn is_imported(&self) -> bool {
        self.secrets.url.split(['/', '?']).any(|part| part == PLACEHOLDER_DATABASE)
    }

    /// Fails if it has no database.
    pub fn require_database(&self) -> Result<(), SourceError> {
        if self.is_imported() { Err(no_database(&self.name)) } else { Ok(()) }
    }
}

/// The error for a source of imported dumps where a live one is needed.
pub fn no_database(name: &str) -> SourceError {
    SourceError::engine(Code::Usage, name, "it holds imported dumps, and has no database or schedule")
        .advise(format!("Name the live source instead, or add a dump: strongroom import FILE --source {name}"))
}
