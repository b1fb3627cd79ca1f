//! Identifies a transaction, and later looks up its outcome.
//!
//! A transaction id alone is ambiguous: physical standbys and clones continue from the same id, and may have the same
//! host name after a failover. The server, the timeline and the database are therefore recorded with it.
//!
//! Only an id that this same server assigned is conclusive. A transaction that may still be running is never reported
//! as aborted.

use strongroom_connector::live::{Fate, TransactionMark};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::place::Place;
use crate::session::Session;

/// The place of a session, with its timeline.
fn primary(session: &mut Session) -> Result<(Place, String), SourceError> {
    let place = Place::read(session)?;
    let message = "the server is a standby, which may not have received the transaction yet";
    let timeline =
        place.timeline.clone().ok_or_else(|| SourceError::engine(Code::TargetFailed, "PostgreSQL", message))?;
    Ok((place, timeline))
}

/// The mark of a session's transaction.
pub(super) fn mark(session: &mut Session) -> Result<TransactionMark, SourceError> {
    let (place, timeline) = primary(session)?;
    let number = text(session, "SELECT pg_current_xact_id()::text")?;
    Ok(TransactionMark([place.system, timeline, place.database, number].join("/")))
}

/// What became of a transaction.
pub(super) fn fate(session: &mut Session, mark: &TransactionMark) -> Result<Fate, SourceError> {
    let [server, timeline, database, number] = mark.0.split('/').collect::<Vec<_>>()[..] else {
        return Ok(Fate::Unknown);
    };
    if number.is_empty() || !number.bytes().all(|byte| byte.is_ascii_digit()) {
        return Ok(Fate::Unknown);
    }
    let (here, current_timeline) = primary(session)?;
    let is_other_server = here.system != server && !here.system.is_empty() && !server.is_empty();
    if is_other_server || here.database != database {
        return Ok(Fate::Unknown);
    }
    let status = status(session, number)?;
    let is_same = here.system == server && current_timeline == timeline;
    Ok(match status.as_deref() {
        Some("in progress") => Fate::Running,
        Some("committed") if is_same => Fate::Committed,
        Some("aborted") if is_same => Fate::Gone,
        _ => Fate::Unknown,
    })
}

/// What the server says of a number; nothing if it has forgotten it, or never gave it to a transaction.
///
/// A number may be given and running although it is past the newest one that has ended, up to which snapshots reach.
/// One that was never given is refused, which alone tells it from those.
fn status(session: &mut Session, number: &str) -> Result<Option<String>, SourceError> {
    session.batch("SAVEPOINT fate")?;
    match session.try_batch(&format!("SELECT pg_xact_status('{number}'::xid8)")) {
        Ok(()) => session.batch("RELEASE fate")?,
        Err(refusal) if refusal.state == Some(SqlState::INVALID_PARAMETER_VALUE) => {
            session.batch("ROLLBACK TO fate")?;
            return Ok(None);
        }
        Err(refusal) => return Err(refusal.error),
    }
    let row = session.one("SELECT pg_xact_status($1::text::xid8)", &[(&number, Type::TEXT)])?;
    session.cell(&row, 0)
}

fn text(session: &mut Session, sql: &str) -> Result<String, SourceError> {
    let row = session.one(sql, &[])?;
    session.cell(&row, 0)
}
