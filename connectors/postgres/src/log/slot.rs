//! Creates, inspects and drops a source's replication slot.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::time::Duration;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_journal::{Gap, Position};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{PgLsn, Type};

use super::{RESPONSE_TIMEOUT, Stop};
use crate::endpoint::Endpoint;
use crate::names::literal;
use crate::session::{SLOT_PAUSE, Session, pause};

/// Selects Strongroom's slots in `pg_replication_slots`.
pub(crate) const IS_OURS: &str = "(slot_name ~ '^strongroom_[0-9a-f]{32}$' AND plugin = 'test_decoding')";

/// A WAL sender keeps its slot for a moment after its client has left.
const RELEASE_ATTEMPTS: u32 = 50;

/// Interval between two reports of the transaction for which a new slot waits.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Patroni passes these settings on the server's command line.
const IS_UNDER_PATRONI: &str = "SELECT FROM pg_settings WHERE name IN ('cluster_name', 'wal_level') AND source = 'command line' HAVING count(*) = 2";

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

/// Whether a slot's reader has another login, database or address. This host's own may outlive a broken connection.
const HAS_OTHER_READER: &str = "SELECT FROM pg_replication_slots JOIN pg_stat_activity ON pid = active_pid
    WHERE slot_name = $1
        AND (usename, datname, client_addr) IS DISTINCT FROM (session_user, current_database(), inet_client_addr())";

/// The name of a source's slot. It never needs quoting.
pub(super) fn name(source: SourceId) -> String {
    format!("strongroom_{source}")
}

/// Creates a slot on the connection `creator`. The server first waits for the open writers of all its databases, which
/// blocks nobody. After `quiet`, `waiting` receives the oldest of them each second, and returns whether to go on.
pub(super) fn create(
    session: &mut Session,
    mut creator: Session,
    request: &Creation<'_>,
    waiting: &mut dyn FnMut(SourceError) -> bool,
) -> Result<(), SourceError> {
    let Creation { endpoint, name, quiet } = *request;
    // Standbys can keep a copy of a failover slot. That needs the former primary's slot to be dropped, so its address.
    let failover = if session.version() >= 17 && endpoint.addresses().len() > 1 { ", failover => true" } else { "" };
    let sql = format!("SELECT pg_create_logical_replication_slot('{name}', 'test_decoding'{failover})");
    let (pid, (sender, result)) = (creator.pid(), sync_channel(1));
    let failed = |cause: String| SourceError::engine(Code::Internal, endpoint.to_string(), cause);
    std::thread::Builder::new()
        .spawn(move || sender.send(creator.batch(&sql)).ok())
        .map_err(|error| failed(format!("failed to start a thread: {error}")))?;
    let mut timeout = quiet;
    loop {
        match result.recv_timeout(std::mem::replace(&mut timeout, REPORT_INTERVAL)) {
            Ok(created) => return created,
            Err(RecvTimeoutError::Disconnected) => {
                return Err(failed("creating the replication slot was aborted".into()));
            }
            Err(RecvTimeoutError::Timeout) => {}
        }
        let writer = session.texts(OLDEST_WRITER)?.pop().unwrap_or_else(|| "an open transaction".into());
        let blocked = || {
            let message = format!("the new replication slot waits for {writer}");
            let next = "Wait for that transaction to end, or end it. Snapshots continue meanwhile.";
            SourceError::engine(Code::SourceLocked, endpoint.to_string(), message).advise(next)
        };
        if !waiting(blocked()) {
            session.batch(&format!("SELECT pg_cancel_backend({pid})"))?;
            return result.recv_timeout(RESPONSE_TIMEOUT).ok().and_then(Result::ok).ok_or_else(blocked);
        }
    }
}

/// A slot that is to be created.
pub(super) struct Creation<'a> {
    pub(super) endpoint: &'a Endpoint,
    pub(super) name: &'a str,
    /// How long it may take before the wait is reported.
    pub(super) quiet: Duration,
}

/// The setting that keeps Patroni from dropping the slot, if Patroni seems to have started the server.
pub(super) fn patroni_advice(session: &mut Session) -> Result<Option<&'static str>, SourceError> {
    let advice = "Unless its configuration has `ignore_slots: [{type: logical, plugin: test_decoding}]`, Patroni drops \
                  the slot at a restart. Add that with `patronictl edit-config`";
    Ok(session.rows(IS_UNDER_PATRONI, &[])?.first().map(|_| advice))
}

/// The position up to which a usable slot has been acknowledged. Waits briefly for a previous reader to release it.
pub(super) fn confirmed(session: &mut Session, name: &str) -> Result<Position, Stop> {
    let mut attempts = 1;
    loop {
        let Some(row) = session.rows(STATE, &[(&name, Type::TEXT)])?.pop() else {
            let advice = patroni_advice(session)?.map_or_default(|advice| format!(" ({advice})"));
            return Err(Gap::log_lost(format!("the replication slot does not exist{advice}")).into());
        };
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

/// Drops a slot of any database if it exists, and disconnects its reader. A standby's synchronised copy goes with the
/// primary's slot.
pub(super) fn remove(session: &mut Session, name: &str) -> Result<(), SourceError> {
    let slot = format!(
        "FROM pg_replication_slots s WHERE slot_name = '{name}'
            AND NOT (pg_is_in_recovery() AND to_jsonb(s) @> '{{\"synced\": true}}')"
    );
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

/// Drops a slot, unless another agent reads it. A source's slot has the same name for all agents.
pub(super) fn remove_unless_taken(session: &mut Session, name: &str) -> Result<(), SourceError> {
    let is_taken = !session.rows(HAS_OTHER_READER, &[(&name, Type::TEXT)])?.is_empty();
    if is_taken { Ok(()) } else { remove(session, name) }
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

pub(super) fn drop_statement(name: &str) -> String {
    format!("SELECT pg_drop_replication_slot('{name}');")
}
