//! Makes a backup give way to the application's DDL.
//!
//! If two sessions wait for each other, the server aborts the one that began to wait last, after `deadlock_timeout`. That
//! would be the migration. So a backup takes its table locks without waiting, and waits only while it holds none. Later
//! it gives up as soon as it waits for a session that waits for it.

use std::time::Duration;

use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;

use crate::session::{Session, pause};

/// The lock timeout of a leader that holds its table locks. Its longer waits are a series of attempts.
pub(crate) const BRIEFLY: &str = "SET LOCAL lock_timeout TO 50";

/// Well below the default `deadlock_timeout` of one second.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A session's name in messages, given `pg_stat_activity a` and `pg_locks l`. A prepared transaction has no process.
const WHO: &str = "coalesce(format('%s (process %s)', coalesce(nullif(a.application_name, ''), a.usename, 'a session'),
    l.pid), 'a prepared transaction')";

/// The strongest claim to a relation that keeps a backup from reading it.
const EXCLUSIVE: &str = "SELECT l.relation::regclass::text, {who}, c.relkind = 'r'
    FROM pg_locks l JOIN pg_class c ON c.oid = l.relation LEFT JOIN pg_stat_activity a ON a.pid = l.pid
    WHERE l.mode = 'AccessExclusiveLock' AND c.relpersistence <> 't'
        AND l.database = (SELECT oid FROM pg_database WHERE datname = current_database())
    ORDER BY c.oid = ANY ($1) DESC, l.granted DESC LIMIT 1";

/// The sessions that wait for one of the backup's connections, for how long, and for what. The last column lists the
/// backup's connections that wait for them in turn, including those of `pg_dump`.
const WAITING: &str = "SELECT {who}, coalesce(extract(epoch FROM clock_timestamp() - {since})::float8, 0),
        coalesce(l.relation::regclass::text, 'an object'),
        ARRAY(SELECT own.pid FROM pg_stat_activity own WHERE own.wait_event_type = 'Lock'
            AND (own.pid = ANY ($1) OR own.usename = session_user AND own.application_name = 'strongroom'
                AND own.backend_xmin::text = (SELECT backend_xmin::text FROM pg_stat_activity WHERE pid = pg_backend_pid()))
            AND l.pid = ANY (pg_blocking_pids(own.pid)))
    FROM pg_locks l JOIN pg_stat_activity a ON a.pid = l.pid
    WHERE NOT l.granted AND pg_blocking_pids(l.pid) && $1::int4[] AND l.pid <> ALL ($1)
    ORDER BY 2 DESC";

/// A session that has locked a relation exclusively, or waits to.
pub(crate) struct Blocker {
    /// Quoted and qualified.
    relation: String,
    who: String,
    is_table: bool,
}

impl Blocker {
    /// Prefers one that has locked any of these tables.
    pub(crate) fn find(session: &mut Session, tables: &[u32]) -> Result<Option<Self>, SourceError> {
        let row = session.rows(&EXCLUSIVE.replace("{who}", WHO), &[(&tables, Type::OID_ARRAY)])?.pop();
        let Some(row) = row else { return Ok(None) };
        let (relation, who) = (session.text(&row, 0)?, session.text(&row, 1)?);
        Ok(Some(Self { relation, who, is_table: session.cell(&row, 2)? }))
    }

    /// Waits for its table, up to the session's lock timeout. The session must hold no lock.
    pub(crate) fn wait(&self, session: &mut Session) -> Result<(), SourceError> {
        let lock = format!("BEGIN; LOCK TABLE ONLY {} IN ACCESS SHARE MODE", self.relation);
        if !self.is_table || session.try_batch(&lock).is_err() {
            pause(POLL_INTERVAL);
        }
        session.batch("ROLLBACK")
    }

    /// For example `manage.py (process 812), which locked public.site`.
    pub(crate) fn describe(blocker: Option<&Self>) -> String {
        blocker.map_or_else(|| "another session".to_owned(), |it| format!("{}, which locked {}", it.who, it.relation))
    }
}

/// Watches for sessions that wait for a backup's locks.
#[derive(Clone, Copy)]
pub(crate) struct Watch<'a> {
    /// The process ids of the backup's connections.
    pub(crate) pids: &'a [i32],
    pub(crate) subject: &'a str,
}

impl Watch<'_> {
    /// Fails if a session has waited for so long, or if the backup waits for that session too.
    pub(crate) fn check(self, leader: &mut Session, wait_max: Duration) -> Result<(), SourceError> {
        // The list of sessions is cached for the length of a transaction, and the leader's is long.
        leader.batch("SELECT pg_stat_clear_snapshot()")?;
        let since = if leader.version() >= 14 { "l.waitstart" } else { "a.query_start" };
        let sql = WAITING.replace("{who}", WHO).replace("{since}", since);
        for row in leader.rows(&sql, &[(&self.pids, Type::INT4_ARRAY)])? {
            let blocked: Vec<i32> = leader.cell(&row, 3)?;
            if blocked.is_empty() && leader.cell::<f64>(&row, 1)? < wait_max.as_secs_f64() {
                continue;
            }
            leader.rows("SELECT pg_cancel_backend(pid) FROM unnest($1) AS pid", &[(&blocked, Type::INT4_ARRAY)])?;
            let (who, object) = (leader.text(&row, 0)?, leader.text(&row, 2)?);
            let message = format!("aborted, because {who} is waiting for {object} and blocks all later queries on it");
            return Err(SourceError::engine(Code::SourceLocked, self.subject, message));
        }
        Ok(())
    }

    /// Reads sequences or views, which the leader has not locked. While one of them is locked, it tries again for
    /// `lock_wait`, unless a session waits for the backup.
    pub(crate) fn read_unlocked<T>(
        self,
        leader: &mut Session,
        lock_wait: Duration,
        mut read: impl FnMut(&mut Session) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let started = SystemClock.monotonic();
        loop {
            leader.batch("SAVEPOINT unlocked")?;
            let result = read(leader);
            if result.is_err() && leader.take_last_error() != Some(SqlState::LOCK_NOT_AVAILABLE) {
                return result;
            }
            leader.batch("ROLLBACK TO unlocked; RELEASE unlocked")?;
            if result.is_ok() {
                return result;
            }
            self.check(leader, Duration::ZERO)?;
            if SystemClock.monotonic().since(started) >= lock_wait {
                return Err(timed_out(self.subject, Blocker::find(leader, &[])?.as_ref()));
            }
            pause(POLL_INTERVAL);
        }
    }
}

pub(crate) fn timed_out(subject: &str, blocker: Option<&Blocker>) -> SourceError {
    SourceError::engine(Code::SourceLocked, subject, format!("timed out waiting for {}", Blocker::describe(blocker)))
}
