//! Read-only SQL on a sandbox.

use std::fmt::Write as _;

use strongroom_core::error::Code;

use crate::source::SourceError;

/// The result of one statement.
#[derive(Clone, Debug, Default, PartialEq, Eq, serde::Serialize, schemars::JsonSchema)]
pub struct ResultSet {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The rows. A value is the engine's text, or null.
    pub rows: Vec<Vec<Option<String>>>,
}

/// A connection that can read the whole database, and has no rights to files or programs.
pub trait QuerySession {
    /// Runs statements, and returns the results of those that have columns.
    fn run(&mut self, sql: &str) -> Result<Vec<ResultSet>, SourceError>;
}

/// The error for a statement that the engine rejects. The session stays usable.
pub fn rejected(engine: &str, message: impl std::fmt::Display) -> SourceError {
    SourceError::engine(Code::Usage, engine, message.to_string())
}

/// The warning for an imported dump that does not state the time zone of its database.
#[doc(hidden)]
pub const UNKNOWN_ZONE: &str = "times are shown and compared in UTC; the imported dump does not state its time zone";

/// The warning for a source whose sessions have another time zone than UTC. `statement` would set that zone.
#[doc(hidden)]
pub fn zone_warning(zone: &str, statement: &str) -> Option<String> {
    let is_utc = ["UTC", "GMT", "UCT", "Universal", "Zulu", "+00:00"].contains(&zone.trim_start_matches("Etc/"));
    (!is_utc).then(|| {
        format!("times are shown and compared in UTC, but the source uses {zone}. To change that: {statement}")
    })
}

/// A value as text. Binary data and invalid UTF-8 become hexadecimal digits after `\x`.
pub fn value_text(bytes: &[u8], is_binary: bool) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if !is_binary => text.to_owned(),
        _ => bytes.iter().fold("\\x".to_owned(), |mut text, byte| {
            // Writing to a string never fails.
            let _ = write!(text, "{byte:02x}");
            text
        }),
    }
}
