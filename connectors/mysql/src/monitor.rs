//! Detects DDL that waits for a capture, because all later queries on its table wait behind it.

use std::time::Duration;

use crate::catalog::Table;
use crate::endpoint::Endpoint;
use crate::failure::{Failure, Side, number};
use crate::quote;
use crate::session::Session;

/// Seconds between two probes of all tables.
const PROBE_INTERVAL: u64 = 2;

pub(crate) struct Monitor {
    wait_max: Duration,
    /// Opened at the first check, and empty if that failed.
    session: Option<Vec<Session>>,
    /// Queries that need each table's metadata lock, and read nothing.
    probes: Vec<String>,
    /// In seconds of the server's clock.
    probed_at: Option<u64>,
    blocked_since: Option<u64>,
}

impl Monitor {
    pub(crate) fn new(tables: &[Table], wait_max: Duration) -> Self {
        let locked = tables.iter().filter(|table| table.has_rows() && table.is_transactional());
        let probes = locked.map(|table| format!("SELECT 1 FROM {} LIMIT 0", quote::name(&table.name))).collect();
        Self { wait_max, session: None, probes, probed_at: None, blocked_since: None }
    }

    /// Who has waited for too long, if anyone.
    pub(crate) fn waiter(&mut self, endpoint: &Endpoint) -> Result<Option<String>, Failure> {
        let open = || Session::open_more(endpoint, Side::Source, 1).unwrap_or_default();
        let Some(session) = self.session.get_or_insert_with(open).first_mut() else { return Ok(None) };
        let sql = format!(
            "SELECT user, id FROM information_schema.processlist \
             WHERE state = 'Waiting for table metadata lock' AND db = {} AND time >= {} ORDER BY time DESC LIMIT 1",
            quote::text(&endpoint.database),
            self.wait_max.as_secs()
        );
        if let Some(row) = session.rows(&sql)?.pop() {
            return Ok(Some(format!("{} (connection {})", row.text(0), row.text(1))));
        }
        // That list needs PROCESS, and misses sessions in another database. A query of our own waits as theirs do.
        let now = session.unix_time()?;
        if now.abs_diff(*self.probed_at.get_or_insert(now)) < PROBE_INTERVAL {
            return Ok(None);
        }
        self.probed_at = Some(now);
        session.execute("SET SESSION lock_wait_timeout = 0")?;
        let is_blocked = session.execute(self.probes.join(";")).is_err_and(|failure| failure.is(&number::LOCK));
        self.blocked_since = is_blocked.then_some(self.blocked_since.unwrap_or(now));
        let waited = self.blocked_since.map(|since| now.saturating_sub(since));
        Ok(waited.filter(|waited| *waited >= self.wait_max.as_secs()).map(|_| "another session".to_owned()))
    }
}
