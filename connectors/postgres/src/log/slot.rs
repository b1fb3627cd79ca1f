//! Creates, inspects and drops a source's replication slot.

use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_journal::{Gap, Position};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{PgLsn, Type};

use super::Stop;
use crate::endpoint::Endpoint;
use crate::names::literal;
use crate::session::{SLOT_PAUSE, Session, pause};

/// Selects Strongroom's slots in `pg_replication_slots`.
pub(crate) const IS_OURS: &str = "(slot_name ~ '^strongroom_[0-9a-f]{32}$' AND plugin = 'test_decoding')";

/// A WAL sender keeps its slot for a moment after its client has left.
const RELEASE_ATTEMPTS: u32 = 50;

/// The oldest transaction that has written something, in any database.
const OLDEST_WRITER: &str = "SELECT writer FROM (
        SELECT format('server process %s (user %s, database %s)', pid, usename, datname), backend_xid
        FROM pg_stat_activity WHERE backend_xid IS NOT NULL
        UNION ALL SELECT format('prepared transaction %L', gid), transaction FROM pg_prepared_xacts
    ) AS writers (writer, id) ORDER BY age(id) DESC LIMIT 1";

const STATE: &str = "SELECT confirmed_flush_lsn, active, CASE
        WHEN database IS DISTINCT FROM current_database() THEN 'the database was replaced'
        WHEN plugin <> 'test_decoding' THEN 'the replication slot was recreated with another plugin'
        WHEN wal_status = 'lost' OR restart_lsn IS NULL OR confirmed_flush_lsn IS NULL
            THEN 'the server invalidated the replication slot: check max_slot_wal_keep_size' END
    FROM pg_replication_slots WHERE slot_name = $1";

/// The name of a source's slot. It never needs quoting.
pub(super) fn name(source: SourceId) -> String {
    format!("strongroom_{source}")
}

/// Creates a slot. The server first waits for all open writers, up to the session's timeouts.
pub(super) fn create(session: &mut Session, endpoint: &Endpoint, name: &str) -> Result<(), SourceError> {
    match session.try_batch(&format!("SELECT pg_create_logical_replication_slot('{name}', 'test_decoding')")) {
        Err(refusal) if matches!(refusal.state, Some(SqlState::LOCK_NOT_AVAILABLE | SqlState::QUERY_CANCELED)) => {
            let writer = session.texts(OLDEST_WRITER)?.pop().unwrap_or_else(|| "an open transaction".into());
            let message = format!("timed out creating the replication slot, while waiting for {writer}");
            let next = "Commit or roll back that transaction. Snapshots continue, and the agent tries again.";
            Err(SourceError::engine(Code::SourceLocked, endpoint.to_string(), message).advise(next))
        }
        created => created.map_err(|refusal| refusal.error),
    }
}

/// The position up to which a usable slot has been acknowledged. Waits briefly for a previous reader to release it.
pub(super) fn confirmed(session: &mut Session, name: &str) -> Result<Position, Stop> {
    let mut attempts = 1;
    loop {
        let row = session.rows(STATE, &[(&name, Type::TEXT)])?.pop();
        let row = row.ok_or_else(|| Gap::log_lost("the replication slot does not exist"))?;
        if let Some(reason) = session.cell::<Option<String>>(&row, 2)? {
            return Err(Gap::log_lost(reason).into());
        }
        if !session.cell::<bool>(&row, 1)? || attempts == RELEASE_ATTEMPTS {
            return Ok(Position(session.cell::<PgLsn>(&row, 0)?.into()));
        }
        attempts += 1;
        pause(SLOT_PAUSE);
    }
}

/// Drops a slot of any database if it exists, and disconnects its reader.
pub(super) fn remove(session: &mut Session, name: &str) -> Result<(), SourceError> {
    let slot = format!("FROM pg_replication_slots WHERE slot_name = '{name}'");
    let mut attempts = 1;
    loop {
        match session.try_batch(&format!("SELECT pg_drop_replication_slot(slot_name) {slot}")) {
            Err(refusal) if refusal.state == Some(SqlState::OBJECT_IN_USE) && attempts < RELEASE_ATTEMPTS => {
                // Only the same login may do this. Another login's reader may still leave by itself.
                let _ = session.try_batch(&format!("SELECT pg_terminate_backend(active_pid) {slot}"));
            }
            Err(refusal) if refusal.state != Some(SqlState::UNDEFINED_OBJECT) => {
                return Err(refusal.error.advise(format!("As a superuser, run: {}", drop_statement(name))));
            }
            _ => return Ok(()),
        }
        attempts += 1;
        pause(SLOT_PAUSE);
    }
}

/// Drops Strongroom's slots of a database that a restore has replaced, and reports those that the login may not drop.
pub(crate) fn remove_replaced(session: &mut Session, database: &str) -> Vec<Finding> {
    let slots = format!("FROM pg_replication_slots WHERE {IS_OURS} AND database = {}", literal(database));
    let _ = session.try_batch(&format!("SELECT pg_drop_replication_slot(slot_name) {slots}"));
    let note = |name: String| {
        let statement = drop_statement(&name);
        Finding::note(database, format!("the agent will drop its replication slot. If no agent runs: {statement}"))
    };
    session.texts(&format!("SELECT slot_name {slots}")).unwrap_or_default().into_iter().map(note).collect()
}

fn drop_statement(name: &str) -> String {
    format!("SELECT pg_drop_replication_slot('{name}');")
}
