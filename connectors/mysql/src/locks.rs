//! Makes a backup give way to the application's DDL: it waits for a table only while it holds no lock.

use std::time::Duration;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_platform::clock::{Clock as _, SystemClock};

use crate::catalog::{self, Table};
use crate::endpoint::Endpoint;
use crate::failure::{Failure, number};
use crate::quote;
use crate::session::Session;

/// MySQL raises this to its minimum of one second.
pub(crate) const WITHOUT_WAITING: &str = "SET SESSION lock_wait_timeout = 0";

/// Waits outside a transaction until each table can be read. Returns a note if it had to wait.
pub(crate) fn await_tables(
    session: &mut Session,
    endpoint: &Endpoint,
    tables: &[Table],
    lock_wait: Duration,
) -> Result<Option<Finding>, SourceError> {
    let started = SystemClock.monotonic();
    session.execute(WITHOUT_WAITING)?;
    if is_readable(session, tables)? {
        return Ok(None);
    }
    let mut locked = None;
    for table in tables {
        if !is_readable(session, std::slice::from_ref(table))? {
            locked = Some(table);
            break;
        }
    }
    let Some(table) = locked else { return Ok(None) };
    let blocker = format!("{}, which locked {}", blocker(session, endpoint)?, table.name);
    session.set_lock_wait(lock_wait)?;
    if !is_readable(session, tables)? {
        let message = format!("timed out waiting for {blocker}");
        return Err(SourceError::engine(Code::SourceLocked, endpoint.to_string(), message));
    }
    let waited = SystemClock.monotonic().since(started).as_secs_f64();
    Ok(Some(Finding::note("locks", format!("waited {waited:.1} s for {blocker}"))))
}

fn is_readable(session: &mut Session, tables: &[Table]) -> Result<bool, Failure> {
    match catalog::probe(session, &mut tables.to_vec()) {
        Err(failure) if failure.is(&number::LOCK) => Ok(false),
        probed => probed.map(|()| true),
    }
}

/// The session that has run DDL for longest. Without `PROCESS`, the login sees only its own.
fn blocker(session: &mut Session, endpoint: &Endpoint) -> Result<String, Failure> {
    let sql = format!(
        "SELECT user, id FROM information_schema.processlist WHERE db = {} AND id <> CONNECTION_ID() \
         AND LOWER(info) RLIKE '^[[:space:]]*(alter|create|drop|lock|optimize|rename|repair|truncate)' \
         ORDER BY time DESC LIMIT 1",
        quote::text(&endpoint.database)
    );
    let row = session.rows(&sql)?.pop();
    Ok(row.map_or_else(|| "another session".to_owned(), |row| format!("{} (connection {})", row.text(0), row.text(1))))
}
