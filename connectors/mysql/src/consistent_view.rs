//! The `ConsistentView` of a MySQL or MariaDB database: connections whose transactions see the same snapshot.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, Stamp};
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use crate::binlog::Gap;
use crate::changes::Tracker;
use crate::endpoint::Endpoint;
use crate::failure::Failure;
use crate::monitor::Monitor;
use crate::rows;
use crate::session::Session;

/// Only an audit finds the writes of sessions with `sql_log_bin = 0`.
const AUDIT_INTERVAL: Duration = Duration::from_hours(24);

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
    pub(crate) tracker: Result<Tracker, Gap>,
    /// Made while reading.
    pub(crate) findings: Mutex<Vec<Finding>>,
}

impl MysqlView {
    fn no_such_class(&self) -> SourceError {
        SourceError::engine(Code::Internal, self.endpoint.to_string(), "the consistent view has no such class or part")
    }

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
            return Err(self.no_such_class());
        };
        let mut session = reader.lock().unwrap_or_else(PoisonError::into_inner);
        let before = rows.rows();
        let (name, from) = (&class.schema.name, format!("{} {clause}", reading.relation));
        let bytes =
            rows::read(&mut session, &class.schema, from.as_bytes(), rows).map_err(|it| read_error(name, it))?;
        // The counts of a class's parts are added up.
        let expected = match (reading.is_counted, part) {
            (true, 0) => self.count(&mut session, name, &reading.relation)?,
            (is_counted, _) => is_counted.then_some(0),
        };
        Ok(PartRead { captured: rows.rows() - before, expected, bytes })
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        Some(self)
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        Ok(self.blobs.clone())
    }

    fn constrained_columns(&self, class: &ClassSchema) -> Result<Option<Vec<String>>, SourceError> {
        crate::omission::constrained_columns(&self.blobs, class)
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

impl ChangeTracker for MysqlView {
    fn method(&self) -> &'static str {
        "binlog"
    }

    fn audit_interval(&self) -> Duration {
        AUDIT_INTERVAL
    }

    fn stamp(&self, class: usize) -> Stamp {
        let known = self.tracker.as_ref().ok().zip(self.classes.get(class));
        known.map_or_default(|(tracker, class)| tracker.stamp(&class.schema.name))
    }

    fn plan(&self, class: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError> {
        let (class, session) = self.classes.get(class).zip(self.readers.first()).ok_or_else(|| self.no_such_class())?;
        Ok(match &self.tracker {
            Ok(tracker) => tracker.plan(session, &class.schema.name, baseline, &|| self.check().is_err()),
            Err(gap) => ClassChanges::ReadAll(gap.0.clone()),
        })
    }

    fn read_keys(
        &self,
        lane: usize,
        class: usize,
        touched: &mut RowWriter<'_>,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        let reader = self.readers.get(lane % self.readers.len().max(1));
        let (Some(reader), Some(class), Ok(tracker)) = (reader, self.classes.get(class), &self.tracker) else {
            return Err(self.no_such_class());
        };
        let mut session = reader.lock().unwrap_or_else(PoisonError::into_inner);
        let (schema, before) = (&class.schema, rows.rows());
        let bytes = tracker.fetch(&mut session, schema, touched, rows).map_err(|it| read_error(&schema.name, it))?;
        Ok(PartRead { captured: rows.rows() - before, expected: None, bytes })
    }
}

/// A failed query, marked if it concerns only its class.
fn read_error(class: &str, failure: Failure) -> SourceError {
    match failure.object_fault() {
        Ok(fault) => SourceError::engine(Code::SourceFailed, class, fault).class_only(),
        Err(failure) => failure.into(),
    }
}
