//! The `ConsistentView` of a MySQL or MariaDB database: connections whose transactions see the same snapshot.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_connector::source::{
    ConsistentView, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::error::Code;

use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::session::Session;
use crate::{quote, rows};

/// An open view. Dropping it ends the transactions.
pub(crate) struct MysqlView {
    pub(crate) endpoint: Endpoint,
    pub(crate) others_wait_max: Duration,
    /// There may be fewer than the capture has workers.
    pub(crate) readers: Vec<Mutex<Session>>,
    /// Watches for waiting DDL. It is opened at the first check, and is empty if that failed.
    pub(crate) monitor: Mutex<Option<Vec<Session>>>,
    pub(crate) facts: SourceMetadata,
    pub(crate) classes: Vec<SourceClass>,
    /// The `WHERE` clause of each part, by class.
    pub(crate) parts: Vec<Vec<String>>,
    pub(crate) blobs: Vec<NativeBlob>,
}

impl ConsistentView for MysqlView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let reader = self.readers.get(lane % self.readers.len().max(1));
        let clause = self.parts.get(class).and_then(|parts| parts.get(part));
        let (Some(reader), Some(class), Some(clause)) = (reader, self.classes.get(class), clause) else {
            let message = "the consistent view has no such class or part";
            return Err(SourceError::engine(Code::Internal, self.endpoint.to_string(), message));
        };
        let mut session = reader.lock().unwrap_or_else(PoisonError::into_inner);
        let before = rows.rows();
        let bytes = rows::read(&mut session, &class.schema, clause.as_bytes(), rows)?;
        Ok(PartRead { captured: rows.rows() - before, expected: None, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(self.blobs.clone())
    }

    fn check(&self) -> Result<(), SourceError> {
        let mut monitor = self.monitor.lock().unwrap_or_else(PoisonError::into_inner);
        let open = || Session::open_more(&self.endpoint, Side::Source, 1).unwrap_or_default();
        let Some(session) = monitor.get_or_insert_with(open).first_mut() else { return Ok(()) };
        // Without the PROCESS privilege this shows only the login's own sessions.
        let sql = format!(
            "SELECT user, id FROM information_schema.processlist \
             WHERE state = 'Waiting for table metadata lock' AND db = {} AND time >= {} ORDER BY time DESC LIMIT 1",
            quote::text(&self.endpoint.database),
            self.others_wait_max.as_secs()
        );
        // The capture itself does not depend on the monitor.
        let Some(row) = session.rows(&sql).unwrap_or_default().pop() else { return Ok(()) };
        let message = format!(
            "aborted, because {} (connection {}) is waiting to alter a table and blocks all later queries on it",
            row.text(0),
            row.text(1)
        );
        Err(SourceError::engine(Code::SourceLocked, self.endpoint.to_string(), message))
    }
}
