//! The `ConsistentView` of a MySQL or MariaDB database: connections whose transactions see the same snapshot.

use std::sync::{Mutex, PoisonError};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::error::Code;

use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::monitor::Monitor;
use crate::rows;
use crate::session::Session;

/// How a class is read.
pub(crate) struct Reading {
    /// Its table, or a subquery.
    pub(crate) relation: String,
    /// The `WHERE` clause of each part.
    pub(crate) parts: Vec<String>,
    /// Whether the server counts the rows too. It uses another index for that, if there is one.
    pub(crate) is_counted: bool,
}

/// An open view. Dropping it ends the transactions.
pub(crate) struct MysqlView {
    pub(crate) endpoint: Endpoint,
    /// There may be fewer than the capture has workers.
    pub(crate) readers: Vec<Mutex<Session>>,
    pub(crate) monitor: Mutex<Monitor>,
    pub(crate) facts: SourceMetadata,
    pub(crate) classes: Vec<SourceClass>,
    /// By class.
    pub(crate) readings: Vec<Reading>,
    pub(crate) blobs: Vec<NativeBlob>,
    /// Made while reading.
    pub(crate) findings: Mutex<Vec<Finding>>,
}

impl MysqlView {
    fn count(&self, session: &mut Session, class: &str, relation: &str) -> Result<Option<u64>, Failure> {
        let reason = match session.value(&format!("SELECT COUNT(*) FROM {relation}")) {
            Ok(count) => return Ok(count.parse().ok()),
            Err(failure) => failure.object_fault()?,
        };
        let message =
            format!("its number of rows, because the server can't count them: {reason}. Run CHECK TABLE on it");
        self.findings.lock().unwrap_or_else(PoisonError::into_inner).push(Caveat::NotConfirmed.finding(class, message));
        Ok(None)
    }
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
        let clause = self.readings.get(class).and_then(|reading| Some((reading, reading.parts.get(part)?)));
        let (Some(reader), Some(class), Some((reading, clause))) = (reader, self.classes.get(class), clause) else {
            let message = "the consistent view has no such class or part";
            return Err(SourceError::engine(Code::Internal, self.endpoint.to_string(), message));
        };
        let mut session = reader.lock().unwrap_or_else(PoisonError::into_inner);
        let before = rows.rows();
        let (name, from) = (&class.schema.name, format!("{} {clause}", reading.relation));
        let bytes = match rows::read(&mut session, &class.schema, from.as_bytes(), rows) {
            Ok(bytes) => bytes,
            Err(failure) => {
                return Err(SourceError::engine(Code::SourceFailed, name, failure.object_fault()?).class_only());
            }
        };
        // The counts of a class's parts are added up.
        let expected = match (reading.is_counted, part) {
            (true, 0) => self.count(&mut session, name, &reading.relation)?,
            (is_counted, _) => is_counted.then_some(0),
        };
        Ok(PartRead { captured: rows.rows() - before, expected, bytes })
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(self.blobs.clone())
    }

    fn check(&self) -> Result<(), SourceError> {
        let mut monitor = self.monitor.lock().unwrap_or_else(PoisonError::into_inner);
        // The capture itself does not depend on the monitor.
        let Ok(Some(waiter)) = monitor.waiter(&self.endpoint) else { return Ok(()) };
        let message =
            format!("aborted, because {waiter} is waiting to alter a table and blocks all later queries on it");
        Err(SourceError::engine(Code::SourceLocked, self.endpoint.to_string(), message))
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        Ok(self.findings.into_inner().unwrap_or_else(PoisonError::into_inner))
    }
}
