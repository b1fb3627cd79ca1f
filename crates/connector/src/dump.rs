//! Loads dump files into a sandbox, so that they can be captured as snapshots.

mod cursor;
mod file;
mod lines;
mod omissions;
#[doc(hidden)]
pub mod survey;
mod unpack;

#[doc(hidden)]
pub use cursor::Cursor;
pub use file::DumpFile;
pub use lines::Lines;
pub use omissions::{Omissions, excerpt};
use strongroom_core::error::Code;

use crate::source::{Finding, SourceError, SourceMetadata};

/// The database in the URL of a source of imported dumps. No server has it.
pub const PLACEHOLDER_DATABASE: &str = "strongroom-imported-dumps";

/// The key under which an imported snapshot's position has the name of its file.
#[doc(hidden)]
pub const FILE_KEY: &str = "imported_from";

/// The login that loads a dump, and so owns its objects.
pub const LOGIN: &str = "strongroom_import";

/// What a dump says about itself.
#[derive(Clone, Debug, Default)]
pub struct DumpHeader {
    /// The server's version, the database to create, and findings about the file.
    pub metadata: SourceMetadata,
    /// The time that the tool wrote into it.
    pub written: Option<String>,
}

/// A dump in a sandbox.
#[derive(Clone, Debug)]
pub struct LoadedDump {
    /// The URL from which it is captured.
    pub url: String,
    /// What was skipped or adapted.
    pub findings: Vec<Finding>,
}

/// Reads the dumps of one engine.
pub trait DumpLoader: Send + Sync {
    /// Whether the first bytes of a file point to this engine.
    fn recognises(&self, file: &DumpFile) -> bool;

    /// The number of the first line that does. The earliest engine gets the file; among equals, each server tries it.
    #[doc(hidden)]
    fn first_sign(&self, file: &DumpFile) -> Option<usize> {
        self.recognises(file).then_some(0)
    }

    /// The URL under which a source of such dumps is registered. It names [`PLACEHOLDER_DATABASE`].
    fn placeholder_url(&self) -> String;

    /// Reads a dump to its end without a server. Fails if it is truncated, or if no single database is selected.
    fn inspect(&self, file: &DumpFile) -> Result<DumpHeader, SourceError>;

    /// Loads a dump into a started sandbox. Its statements run as [`LOGIN`], and its client commands don't run.
    fn load(&self, file: &DumpFile, header: &DumpHeader, admin_url: &str) -> Result<LoadedDump, SourceError>;
}

/// The error for a dump that can't be imported.
pub fn unusable(reason: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::DumpUnusable, "the dump", reason.to_string())
}

/// The error for a dump without its tool's last line.
pub fn truncated(last_line: &str) -> SourceError {
    unusable(format!("it is truncated: the line {last_line:?} is missing at its end"))
}

/// The error for the dump of a whole server, or for concatenated dumps.
pub fn several_databases() -> SourceError {
    unusable("it holds more than one database, and a source holds one")
        .advise("Select one with --database NAME, and give each database its own --source.")
}
