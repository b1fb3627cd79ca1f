//! The `ConsistentView` of a PostgreSQL database: a leader transaction, and worker connections that share its snapshot.
//!
//! The leader holds the locks and the snapshot throughout, so no table definition can change and every worker sees the
//! same rows. A worker that loses its connection fails its part with `SourceLost`; rows are never reread under another
//! snapshot.

use std::ops::RangeInclusive;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use strongroom_connector::changes::{Baseline, ChangeTracker, ClassChanges, RowVersion, Stamp};
use strongroom_connector::source::{
    ConsistentView, Finding, NativeBlob, PartRead, RowWriter, SourceClass, SourceError, SourceMetadata,
};
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;

use super::classes::ClassReader;
use super::copy::RowParser;
use super::endpoint::Endpoint;
use super::failure::{RECOVERY_CONFLICT, is_damage};
use super::locks::Watch;
use super::open::READING;
use super::options::PostgresOptions;
use super::row_versions::RowVersions;
use super::session::Session;
use super::{blobs, large_objects, type_changes};

/// Interval between the full scans that audit row versions.
const AUDIT_INTERVAL: Duration = Duration::from_hours(7 * 24);

/// An open consistent view.
pub(crate) struct PostgresView {
    pub(crate) endpoint: Endpoint,
    /// The endpoint in messages.
    pub(crate) subject: String,
    pub(crate) options: PostgresOptions,
    pub(crate) leader: Mutex<Session>,
    pub(crate) lanes: Vec<Mutex<Session>>,
    pub(crate) pids: Vec<i32>,
    pub(crate) snapshot: String,
    pub(crate) facts: SourceMetadata,
    pub(crate) classes: Vec<SourceClass>,
    pub(crate) readers: Vec<ClassReader>,
    /// `None` when a restore reads its rows back.
    pub(crate) row_versions: Option<RowVersions>,
    pub(crate) records_only: bool,
    /// Read for verification: the target compares the definitions itself.
    pub(crate) under_restore: bool,
}

impl PostgresView {
    /// The stamp of a class whose row versions can be used.
    fn stamp_of(&self, class: usize) -> Option<&Stamp> {
        self.row_versions.as_ref()?.stamp(self.readers.get(class)?.scan()?).ok()
    }

    /// Reads from a class on a worker's connection.
    fn on_worker(
        &self,
        lane: usize,
        class: usize,
        read: impl FnOnce(&mut Session, &SourceClass, &ClassReader) -> Result<PartRead, SourceError>,
    ) -> Result<PartRead, SourceError> {
        // Under a connection limit there are fewer connections than readers.
        let lane = self.lanes.get(lane % self.lanes.len().max(1)).ok_or_else(|| self.wrong("lane"))?;
        let (class, reader) =
            self.classes.get(class).zip(self.readers.get(class)).ok_or_else(|| self.wrong("class"))?;
        let mut session = lane.lock().unwrap_or_else(PoisonError::into_inner);
        let result = read(&mut session, class, reader).and_then(|done| {
            // A query locks the table's indexes. Those of thousands of tables would fill the server's lock table.
            if class.parts == 1 {
                session.batch(&format!("ROLLBACK TO {READING}"))?;
            }
            Ok(done)
        });
        result.map_err(|error| self.read_failed(&mut session, error.about(&class.schema.name)))
    }

    fn leader(&self) -> MutexGuard<'_, Session> {
        self.leader.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn watch(&self) -> Watch<'_> {
        Watch { pids: &self.pids, subject: &self.subject }
    }

    fn wrong(&self, what: &str) -> SourceError {
        SourceError::engine(
            Code::Internal,
            self.endpoint.to_string(),
            format!("the consistent view has no such {what}"),
        )
    }

    /// Limits the failure to its class if the table is damaged and the connection can go on.
    fn read_failed(&self, session: &mut Session, error: SourceError) -> SourceError {
        let is_damaged = session.take_last_error().is_some_and(|state| is_damage(&state));
        if is_damaged && session.batch(&format!("ROLLBACK TO {READING}")).is_ok() {
            return error.class_only();
        }
        self.advised(error)
    }

    /// A standby may resolve a conflict with recovery by closing the connection, without sending the reason.
    fn advised(&self, error: SourceError) -> SourceError {
        let is_standby = self.facts.position.get("in_recovery").is_some_and(|it| it == "true");
        if is_standby && (error.code() == Code::SourceLost || error.to_string().contains("conflict with recovery")) {
            return error.advise(format!("The usual cause is a conflict with recovery. {RECOVERY_CONFLICT}"));
        }
        error
    }
}

impl ConsistentView for PostgresView {
    fn facts(&self) -> &SourceMetadata {
        &self.facts
    }

    fn classes(&self) -> &[SourceClass] {
        &self.classes
    }

    fn read(&self, lane: usize, class: usize, part: usize, rows: &mut RowWriter<'_>) -> Result<PartRead, SourceError> {
        let with_versions = rows.wants_versions() && self.stamp_of(class).is_some();
        self.on_worker(lane, class, |session, class, reader| match reader {
            ClassReader::Binary(_) if part >= class.parts => Err(self.wrong("part")),
            ClassReader::Binary(scan) => scan.copy(session, &scan.part_filter(part, class.parts), with_versions, rows),
            ClassReader::Text { statements, .. } => {
                read_text(session, &class.schema, statements.get(part).ok_or_else(|| self.wrong("part"))?, rows)
            }
        })
    }

    fn tracker(&self) -> Option<&dyn ChangeTracker> {
        if self.row_versions.is_some() { Some(self) } else { None }
    }

    fn blobs(&self) -> Result<Vec<NativeBlob>, SourceError> {
        let (leader, watch, wait) = (&mut *self.leader(), self.watch(), self.options.lock_wait);
        if self.records_only {
            return watch.read_unlocked(leader, wait, blobs::catalog_and_sequences);
        }
        if self.under_restore {
            return Ok(vec![watch.read_unlocked(leader, wait, blobs::sequences)?]);
        }
        blobs::capture(leader, &self.endpoint, &self.options, &self.snapshot, watch)
            .map_err(|error| self.advised(error))
    }

    fn constrained_columns(&self, class: &ClassSchema) -> Result<Option<Vec<String>>, SourceError> {
        crate::omission::constrained_columns(&mut self.leader(), class).map(Some)
    }

    fn check(&self) -> Result<(), SourceError> {
        // A leader in use is a leader at work: the next check comes.
        let Ok(mut leader) = self.leader.try_lock() else { return Ok(()) };
        self.watch().check(&mut leader, self.options.others_wait_max).map_err(|error| self.advised(error))
    }

    fn close(self: Box<Self>) -> Result<Vec<Finding>, SourceError> {
        let mut this = *self;
        for lane in &mut this.lanes {
            lane.get_mut().unwrap_or_else(PoisonError::into_inner).close();
        }
        let leader = this.leader.get_mut().unwrap_or_else(PoisonError::into_inner);
        let whole = if leader.is_broken() {
            Ok(())
        } else if this.under_restore {
            leader.batch("ROLLBACK")
        } else {
            type_changes::end_and_check(leader)
        };
        leader.close();
        whole.map(|()| Vec::new())
    }
}

impl ChangeTracker for PostgresView {
    fn method(&self) -> &'static str {
        "row_versions"
    }

    fn audit_interval(&self) -> Duration {
        AUDIT_INTERVAL
    }

    fn stamp(&self, class: usize) -> Stamp {
        self.stamp_of(class).cloned().unwrap_or_default()
    }

    fn plan(&self, class: usize, baseline: &Baseline<'_>) -> Result<ClassChanges, SourceError> {
        Ok(match self.row_versions.as_ref().zip(self.readers.get(class)).ok_or_else(|| self.wrong("class"))? {
            (versions, ClassReader::Binary(scan)) => versions.plan(scan, &self.facts.position, baseline),
            (_, ClassReader::Text { reason, .. }) => ClassChanges::ReadAll((*reason).to_owned()),
        })
    }

    fn read_versions(
        &self,
        lane: usize,
        class: usize,
        locations: RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        self.on_worker(lane, class, |session, _, reader| {
            let (versions, scan) = self.row_versions.as_ref().zip(reader.scan()).ok_or_else(|| self.wrong("class"))?;
            versions.read(session, scan, &locations, keep, rows)
        })
    }
}

fn read_text(
    session: &mut Session,
    schema: &ClassSchema,
    statement: &str,
    rows: &mut RowWriter<'_>,
) -> Result<PartRead, SourceError> {
    if large_objects::is_in_pieces(schema) {
        return large_objects::read(session, schema, statement, rows);
    }
    let mut parser = RowParser::new(&schema.name, schema.columns.len());
    let (before, mut bytes) = (rows.rows(), 0);
    let expected = session.copy_out(statement, &mut |message| {
        bytes += message.len() as u64;
        parser.feed(message, rows)
    })?;
    parser.finish()?;
    Ok(PartRead { captured: rows.rows() - before, expected, bytes })
}
