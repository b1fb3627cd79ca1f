//! Maps server and connection failures to error codes.
//!
//! Errors include the server's message, SQLSTATE and hint. The detail, which may quote rows, is included only where it
//! is needed to understand a failed restore. This module never sees a password.

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio_postgres::Error;
use tokio_postgres::error::{DbError, SqlState};

use super::tls::TlsError;

/// The next step when the server has no free connection.
pub(crate) const MORE_CONNECTIONS: &str =
    "Allow the login at least 3 connections (ALTER ROLE … CONNECTION LIMIT 3), or close some of its other connections.";

/// The next step when a standby has cancelled a backup.
pub(crate) const RECOVERY_CONFLICT: &str = "On the standby, set hot_standby_feedback = on, and raise max_standby_streaming_delay \
    above the duration of a backup. Or back up the primary.";

/// Whether an error while reading a table means that its files are corrupt or missing.
pub(crate) fn is_damage(state: &SqlState) -> bool {
    state.code().starts_with("XX") || matches!(*state, SqlState::UNDEFINED_FILE | SqlState::IO_ERROR)
}

/// On which side a failure happened, for those that have no code of their own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    /// While connecting.
    Connect,
    /// While reading a source.
    Source,
    /// While writing a target.
    Target,
    /// While changing single records of a database in use.
    Live,
}

/// The failure of a statement or connection as the caller's error.
pub(crate) fn failed(side: Side, subject: &str, error: Error) -> SourceError {
    if let Some(db) = error.as_db_error() {
        let error = SourceError::engine(code_of(side, db), subject, sentence(side, db));
        return match next_step(side, db) {
            Some(next) => error.advise(next),
            None => error,
        };
    }
    if side == Side::Connect && std::error::Error::source(&error).is_some_and(|it| it.to_string() == "password missing")
    {
        let next = "Give it with --password-file (for a source: strongroom source set NAME --password-file FILE), PGPASSWORD or ~/.pgpass; that file is ignored unless its mode is 0600.";
        return SourceError::engine(Code::SourceLogin, subject, "the server requires a password, and none was found")
            .advise(next);
    }
    let (code, message) = match side {
        Side::Connect if is_configuration(&error) => (Code::SourceLogin, "the login could not be completed"),
        Side::Connect => (Code::SourceUnreachable, "the server can't be reached"),
        _ if is_conversion(&error) => (Code::SourceUnsupported, "the server's answer could not be read as text"),
        _ => (Code::SourceLost, "the connection to the server was lost"),
    };
    SourceError::Engine { code, subject: subject.into(), message: message.into(), source: Some(Box::new(error)) }
}

/// A connection that could not be secured as its URL asks.
pub(crate) fn insecure(subject: &str, error: TlsError) -> SourceError {
    SourceError::Engine {
        code: Code::SourceTls,
        subject: subject.into(),
        message: "failed to establish the TLS connection that the URL requires".into(),
        source: Some(Box::new(error)),
    }
}

fn code_of(side: Side, db: &DbError) -> Code {
    match db.code() {
        state if state.code().starts_with("28") => Code::SourceLogin,
        &SqlState::LOCK_NOT_AVAILABLE | &SqlState::T_R_DEADLOCK_DETECTED if side != Side::Target => Code::SourceLocked,
        &SqlState::ADMIN_SHUTDOWN
        | &SqlState::CRASH_SHUTDOWN
        | &SqlState::IDLE_IN_TRANSACTION_SESSION_TIMEOUT
        | &SqlState::CONNECTION_FAILURE => Code::SourceLost,
        state if state.code() == "57P05" => Code::SourceLost,
        &SqlState::CANNOT_CONNECT_NOW | &SqlState::TOO_MANY_CONNECTIONS | &SqlState::INVALID_CATALOG_NAME => {
            Code::SourceUnreachable
        }
        _ if side == Side::Target => Code::TargetFailed,
        &SqlState::INSUFFICIENT_PRIVILEGE => Code::SourcePrivilege,
        &SqlState::UNDEFINED_TABLE | &SqlState::UNDEFINED_COLUMN => Code::SourceChanged,
        _ if side == Side::Live => Code::TargetFailed,
        _ => Code::SourceFailed,
    }
}

/// The next step for the failures whose cause the SQLSTATE identifies.
fn next_step(side: Side, db: &DbError) -> Option<&'static str> {
    let is_written = matches!(side, Side::Target | Side::Live);
    Some(match *db.code() {
        SqlState::TOO_MANY_CONNECTIONS => MORE_CONNECTIONS,
        // A read-only transaction gets this only from the replay on a standby.
        SqlState::T_R_SERIALIZATION_FAILURE if side == Side::Source => RECOVERY_CONFLICT,
        SqlState::INVALID_PASSWORD => {
            "Check the password. It comes from the URL, --password-file, PGPASSWORD or ~/.pgpass. A source stores a copy \
             of the file's password; after a change, run: strongroom source set NAME --password-file FILE"
        }
        SqlState::PROTOCOL_VIOLATION if side == Side::Connect => {
            "If a connection pooler answers here, connect to the server itself, or create the database first."
        }
        SqlState::INVALID_CATALOG_NAME => "Check the database's name in the URL; `psql -l` lists the databases.",
        SqlState::DISK_FULL if is_written => "Free space on the server's volume, then restore again.",
        SqlState::UNTRANSLATABLE_CHARACTER | SqlState::CHARACTER_NOT_IN_REPERTOIRE if is_written => {
            "Restore into a database with the source's encoding; if the target does not exist, it is created with it."
        }
        SqlState::READ_ONLY_SQL_TRANSACTION if is_written => "Restore into the primary server, not into a standby.",
        SqlState::INSUFFICIENT_PRIVILEGE if side == Side::Target => {
            "Grant the login that privilege, or restore as the database's owner (--role NAME)."
        }
        _ => return None,
    })
}

fn sentence(side: Side, db: &DbError) -> String {
    let mut text = format!("{} (SQLSTATE {})", db.message(), db.code().code());
    // These two details quote the whole row, with its secrets.
    let quotes_row = [SqlState::CHECK_VIOLATION, SqlState::NOT_NULL_VIOLATION].contains(db.code());
    if let Some(detail) = db.detail().filter(|_| matches!(side, Side::Target | Side::Live) && !quotes_row) {
        text.push_str(". ");
        text.push_str(detail);
    }
    if let Some(hint) = db.hint() {
        text.push_str(". ");
        text.push_str(hint);
    }
    text
}

fn is_configuration(error: &Error) -> bool {
    let text = error.to_string();
    text.starts_with("invalid configuration") || text.starts_with("authentication error")
}

fn is_conversion(error: &Error) -> bool {
    let text = error.to_string();
    text.starts_with("error deserializing") || text.starts_with("error parsing response")
}

/// The server's message, without the connection's address.
pub(crate) fn reason(error: SourceError) -> String {
    match error {
        SourceError::Engine { message, .. } => message,
        other => other.to_string(),
    }
}
