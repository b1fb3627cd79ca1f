//! Checks the server's health before any row is read: obstacles to a restore, and reasons why this is a bad time.
//!
//! Only the catalog and the statistics views are queried, which takes milliseconds and no locks. Other users' activity
//! is visible only as far as the login's privileges allow.

use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_core::error::Code;
use tokio_postgres::types::Type;

use super::endpoint::Endpoint;
use super::session::Session;

/// Findings of a kind that are told one by one.
const TOLD_MAX: i64 = 20;

/// Subject and sentence of what is worth a warning. The parameter is the age in seconds from which a transaction is
/// told; it counts back from the beginning of the leader's own, which is older than those of its lanes.
const WARNINGS: &str = "
    SELECT * FROM (
        SELECT quote_ident(n.nspname) || '.' || quote_ident(c.relname),
            CASE WHEN i.indisunique
                THEN 'is an invalid unique index, which a restore leaves out: remove duplicate values and build it '
                    || 'again'
                ELSE 'is an invalid index, left by an interrupted build: rebuild or drop it' END
        FROM pg_index i JOIN pg_class c ON c.oid = i.indexrelid JOIN pg_namespace n ON n.oid = c.relnamespace
        WHERE NOT i.indisvalid AND c.relkind = 'i'
        ORDER BY 1 LIMIT $2) AS indexes
    UNION ALL SELECT * FROM (
        SELECT coalesce(nullif(r.conrelid, 0)::regclass::text, r.contypid::regtype::text) || ', ' || quote_ident(r.conname),
            'is a constraint that is NOT VALID: rows may break it; check them with VALIDATE CONSTRAINT'
        FROM pg_constraint r WHERE NOT r.convalidated
        ORDER BY 1 LIMIT $2) AS constraints
    UNION ALL SELECT * FROM (
        SELECT 'server process ' || a.pid,
            'has a transaction open since ' || date_trunc('second', a.xact_start)
                || ': what it has written is not in the snapshot, and vacuum waits for it'
        FROM pg_stat_activity a
        WHERE a.backend_type = 'client backend' AND a.datname = current_database() AND a.pid <> pg_backend_pid()
            AND a.xact_start < now() - make_interval(secs => $1)
        ORDER BY a.xact_start LIMIT $2) AS transactions
    UNION ALL SELECT * FROM (
        SELECT 'prepared transaction ' || p.gid,
            'is open since ' || date_trunc('second', p.prepared)
                || ': what it has written is not in the snapshot, and its locks stay until it is ended'
        FROM pg_prepared_xacts p
        WHERE p.database = current_database() AND p.prepared < now() - make_interval(secs => $1)
        ORDER BY p.prepared LIMIT $2) AS prepared";

/// Has a row if the server is a standby whose replay is paused.
const PAUSED: &str = "SELECT WHERE CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() END";

/// Subject and sentence of what is worth knowing.
const NOTES: &str = "
    SELECT 'the server', 'is a standby: the snapshot contains the changes replayed up to '
            || coalesce(date_trunc('second', pg_last_xact_replay_timestamp())::text, 'an unknown time')
            || ', and a conflict with replay can end the capture'
            || CASE current_setting('hot_standby_feedback') WHEN 'off' THEN ': set hot_standby_feedback = on' ELSE '' END
    WHERE pg_is_in_recovery()";

/// By how many seconds a standby's data may be older than now; nothing if it is none. One that has replayed all that came, and
/// hears its primary, has everything. Of any other only the last transaction is known, or that there was none since its start: a
/// quiet primary looks like one that is far away.
const BEHIND: &str = "
    SELECT CASE
        WHEN NOT pg_is_in_recovery() THEN NULL
        WHEN pg_last_wal_receive_lsn() = pg_last_wal_replay_lsn()
            AND EXISTS (SELECT FROM pg_stat_wal_receiver WHERE pid IS NOT NULL) THEN 0
        ELSE extract(epoch FROM clock_timestamp()
            - coalesce(pg_last_xact_replay_timestamp(), pg_postmaster_start_time())) END::float8";

/// By how much a standby may be behind without a word.
const BEHIND_UNTOLD: f64 = 60.0;

/// How often it is looked whether a standby has caught up, and the wait in between. One that has lost its primary asks for it
/// again after five seconds.
const LOOKS: u32 = 30;
const BETWEEN_LOOKS: &str = "SELECT pg_sleep(0.25)";

fn seconds_behind(leader: &mut Session) -> Result<Option<f64>, SourceError> {
    let row = leader.one(BEHIND, &[])?;
    leader.cell(&row, 0)
}

/// Refuses a standby whose data may be older than is allowed: its snapshot would count as one of now.
pub(super) fn require_current(leader: &mut Session, endpoint: &Endpoint, most: Duration) -> Result<(), SourceError> {
    let mut looks = 1;
    while let Some(behind) = seconds_behind(leader)?.filter(|behind| *behind > most.as_secs_f64()) {
        if looks == LOOKS {
            let most = most.as_secs();
            let message =
                format!("is a standby that lags up to {behind:.0} s behind its primary: the limit is {most} s");
            return Err(SourceError::engine(Code::SourceBehind, endpoint.to_string(), message));
        }
        looks += 1;
        leader.batch(BETWEEN_LOOKS)?;
    }
    Ok(())
}

/// What there is to say.
pub(super) fn findings(leader: &mut Session, long_transaction: Duration) -> Result<Vec<Finding>, SourceError> {
    let seconds = long_transaction.as_secs_f64();
    let mut findings = Vec::new();
    for row in leader.rows(WARNINGS, &[(&seconds, Type::FLOAT8), (&TOLD_MAX, Type::INT8)])? {
        let (subject, message) = (leader.text(&row, 0)?, leader.text(&row, 1)?);
        findings.push(Finding { severity: Severity::Warning, subject, message });
    }
    let stale = |why: &str| Caveat::NotConfirmed.finding("the server", format!("that its data is current. It {why}"));
    if !leader.rows(PAUSED, &[])?.is_empty() {
        findings.push(stale("is a standby whose replay is paused. Run: SELECT pg_wal_replay_resume()"));
    }
    if let Some(behind) = seconds_behind(leader)?.filter(|behind| *behind > BEHIND_UNTOLD) {
        findings.push(stale(&format!("is a standby that lags up to {behind:.0} s behind its primary")));
    }
    for row in leader.rows(NOTES, &[])? {
        let (subject, message) = (leader.text(&row, 0)?, leader.text(&row, 1)?);
        findings.push(Finding { severity: Severity::Info, subject, message });
    }
    Ok(findings)
}
