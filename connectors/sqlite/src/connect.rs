//! Opens connections to a source, and classifies SQLite's errors.
//!
//! A source connection is read-only: no statement can change the file. In WAL mode every reader must be able to open or
//! create the shared-memory file next to the database; if it can't, the error says so.

use std::path::{Path, PathBuf};
use std::time::Duration;

use rusqlite::{Connection, ErrorCode, OpenFlags};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use super::location::SqliteLocation;
use super::{math, quote};

pub(super) fn missing_file(location: &SqliteLocation) -> SourceError {
    SourceError::engine(Code::SourceUnreachable, location.shown(), "the file does not exist")
        .advise("Check the path in the URL, and that its volume is mounted.")
}

/// Opens a database that must be there, read-only, and says where it really lies.
pub(super) fn open_read_only(
    location: &SqliteLocation,
    busy_wait: Duration,
) -> Result<(Connection, PathBuf), SourceError> {
    let subject = location.shown();
    let path = location.resolve()?.ok_or_else(|| missing_file(location))?;
    if !path.is_file() {
        return Err(SourceError::engine(Code::SourceUnreachable, subject, "this is not a file"));
    }
    // Asked, and not tried: closing a file of our own would free every lock that this process has on the database.
    rustix::fs::access(&path, rustix::fs::Access::READ_OK).map_err(|error| SourceError::Engine {
        code: Code::SourcePrivilege,
        subject: subject.clone(),
        message: "the file can't be read".into(),
        source: Some(Box::new(error)),
    })?;
    let connection = open(&path, OpenFlags::SQLITE_OPEN_READ_ONLY).map_err(|error| failed(&subject, error))?;
    connection.busy_timeout(busy_wait).map_err(|error| failed(&subject, error))?;
    Ok((connection, path))
}

/// Opens a file by its absolute path; SQLite's own URIs are off, and so is its mutex: a connection is never shared
/// without a lock of ours.
pub(super) fn open(path: &Path, flags: OpenFlags) -> rusqlite::Result<Connection> {
    let connection = Connection::open_with_flags(path, flags | OpenFlags::SQLITE_OPEN_NO_MUTEX)?;
    math::register(&connection)?;
    Ok(connection)
}

/// Opens an empty database in memory, with the same functions as any other connection.
pub(super) fn open_in_memory() -> rusqlite::Result<Connection> {
    open(Path::new(":memory:"), OpenFlags::default())
}

/// A pragma of the main database that gives a number.
pub(super) fn pragma_number(connection: &Connection, pragma: &str) -> rusqlite::Result<i64> {
    connection.query_row(&format!("PRAGMA main.{pragma}"), [], |row| row.get(0))
}

/// A pragma of the main database that gives a word.
pub(super) fn pragma_word(connection: &Connection, pragma: &str) -> rusqlite::Result<String> {
    connection.query_row(&format!("PRAGMA main.{pragma}"), [], |row| row.get(0))
}

/// The rows that a pragma gives for a table or an index.
pub(super) fn pragma_rows<T>(
    connection: &Connection,
    pragma: &str,
    of: &str,
    read: impl FnMut(&rusqlite::Row<'_>) -> rusqlite::Result<T>,
) -> rusqlite::Result<Vec<T>> {
    let mut statement = connection.prepare(&format!("PRAGMA main.{pragma}({})", quote::name(of)))?;
    let rows = statement.query_map([], read)?;
    rows.collect()
}

/// Replaces the result of a query that met a corrupt page. Reading the table's rows reports the damage later.
pub(super) fn unless_corrupt<T>(result: rusqlite::Result<T>, instead: T) -> rusqlite::Result<T> {
    match result {
        Err(error) if error.sqlite_error_code() == Some(ErrorCode::DatabaseCorrupt) => Ok(instead),
        result => result,
    }
}

/// The error of SQLite that caused a failure.
pub(super) fn cause(error: &SourceError) -> Option<&rusqlite::Error> {
    std::iter::successors(std::error::Error::source(error), |it| it.source()).find_map(|it| it.downcast_ref())
}

/// The error of a source for an error of SQLite.
pub(super) fn failed(subject: &str, error: rusqlite::Error) -> SourceError {
    let (code, message) = meaning(&error);
    let next = match error.sqlite_error_code() {
        Some(ErrorCode::NotADatabase) => Some("Check the path. To back up files as they are, use file:DIRECTORY."),
        Some(ErrorCode::DatabaseCorrupt) => Some("Save what can be read with the sqlite3 shell's .recover command."),
        _ => None,
    };
    let error =
        SourceError::Engine { code, subject: subject.into(), message: message.into(), source: Some(Box::new(error)) };
    match next {
        Some(next) => error.advise(next),
        None => error,
    }
}

/// What an error says to the person who runs the backup.
fn meaning(error: &rusqlite::Error) -> (Code, &'static str) {
    const WITHOUT_SHM: &str = "the database is in WAL mode or has an interrupted write, and its -shm file can't be \
                               opened or created: give this user write access to the directory, or back it up from \
                               writable storage";
    match error.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => {
            (Code::SourceLocked, "another connection holds a lock that blocks readers")
        }
        Some(ErrorCode::CannotOpen | ErrorCode::ReadOnly) => (Code::SourcePrivilege, WITHOUT_SHM),
        Some(ErrorCode::PermissionDenied | ErrorCode::AuthorizationForStatementDenied) => {
            (Code::SourcePrivilege, "the file can't be read")
        }
        Some(ErrorCode::NotADatabase) => (Code::SourceFailed, "the file is not a SQLite database, or it is encrypted"),
        Some(ErrorCode::DatabaseCorrupt) => {
            (Code::SourceFailed, "the database is corrupt; run `PRAGMA integrity_check` for details")
        }
        Some(ErrorCode::SystemIoFailure) => (Code::SourceLost, "the file could not be read completely"),
        Some(ErrorCode::SchemaChanged) => (Code::SourceChanged, "the schema changed while it was read"),
        _ => (Code::SourceFailed, "SQLite returned an error"),
    }
}
