//! Marks a database that is being restored, so that it is not mistaken for a complete one.
//!
//! The marker is a table with a reserved name, created first and dropped last. Captures and partial restores refuse a
//! marked database.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::quote;
use crate::session::Session;

pub(crate) const TABLE: &str = "strongroom_restore_in_progress";

/// Why a database is marked. It is the table's comment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The database held nothing before, so the next restore may clear it.
    Loading,
    /// Its previous contents are being replaced.
    Replacing,
}

impl Stage {
    const fn comment(self) -> &'static str {
        match self {
            Self::Loading => "Strongroom is loading this database",
            Self::Replacing => "Strongroom is replacing this database",
        }
    }
}

pub(crate) fn create(session: &mut Session, database: &str, stage: Stage) -> Result<(), Failure> {
    let (table, comment) = (quote::qualified(database, TABLE), quote::text(stage.comment()));
    session.execute(format!("CREATE TABLE IF NOT EXISTS {table} (id int PRIMARY KEY) COMMENT {comment}"))
}

pub(crate) fn remove(session: &mut Session, database: &str) -> Result<(), Failure> {
    session.execute(format!("DROP TABLE IF EXISTS {}", quote::qualified(database, TABLE)))
}

pub(crate) fn read(session: &mut Session, database: &str) -> Result<Option<Stage>, Failure> {
    let sql = format!(
        "SELECT table_comment FROM information_schema.tables WHERE table_schema = {} AND table_name = '{TABLE}'",
        quote::text(database)
    );
    let is_loading = session.rows(&sql)?.first().map(|row| row.text(0) == Stage::Loading.comment());
    Ok(is_loading.map(|is_loading| if is_loading { Stage::Loading } else { Stage::Replacing }))
}

/// Fails if the database is marked.
pub(crate) fn refuse(session: &mut Session, endpoint: &Endpoint) -> Result<(), SourceError> {
    if read(session, &endpoint.database)?.is_none() {
        return Ok(());
    }
    let message = "the database is incomplete: it is being restored, or its restore was interrupted";
    Err(SourceError::engine(Code::Busy, endpoint.to_string(), message).advise(format!(
        "If no restore is running, restore it again, or drop the table {TABLE} to accept it as it is."
    )))
}
