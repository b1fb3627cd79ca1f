//! The reader's ordinary connection: compares the catalog with the base snapshot's, and takes the time for marks.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::SourceError;
use strongroom_connector::view_time;
use strongroom_core::error::Code;
use strongroom_core::record::ClassSchema;
use strongroom_core::time::WallTime;
use strongroom_journal::{Gap, Mark, Position, TransactionId, Visibility};
use tokio_postgres::types::PgLsn;

use super::shape::{self, Shape};
use super::suspicion::{Comparison, Kind, Suspicion};
use super::{Stop, readiness, stamp};
use crate::endpoint::Endpoint;
use crate::names::{parse_class_name, qualified};
use crate::open::BEGIN;
use crate::session::Session;

/// The lock timeout is below the default `deadlock_timeout`, so that a deadlock never aborts the application.
const SETTINGS: &str = "SET lock_timeout TO 100; SET synchronous_commit TO off";

/// Only flushed WAL is streamed, and WAL without a commit can stay unflushed for 15 seconds. An empty transaction with
/// an id makes the WAL writer flush it. It also carries the stream past an insert position that follows a page header.
const END_OF_WAL: &str = "SELECT (extract(epoch FROM statement_timestamp()) * 1000000)::int8, lsn,
        CASE WHEN pg_current_wal_flush_lsn() < lsn THEN pg_current_xact_id()::text END
    FROM pg_current_wal_insert_lsn() AS lsn";

/// The locks of a statement that renames, moves or copies the database. It fails if connections stay for five seconds.
const EXCLUSIVE_USE: &str = "SELECT datname FROM pg_locks l JOIN pg_database d ON d.oid = l.objid
    WHERE l.classid = 'pg_database'::regclass AND d.datname = current_database()
        AND l.mode IN ('AccessExclusiveLock', 'ShareLock')";

const VIEW: &str = "SELECT s::text, pg_snapshot_xmax(s)::text::int8 FROM pg_current_snapshot() AS s";

const ANALYSED: &str = "SELECT (extract(epoch FROM time) * 1000000)::int8
    FROM pg_stat_all_tables, unnest(ARRAY[last_analyze, last_autoanalyze]) AS time WHERE time IS NOT NULL";

/// How many rows of a table are searched for one that is older than its file.
const ROWS_PROBED: u32 = 1000;

/// The catalog as far as it is known to fit the base snapshot.
#[derive(Clone)]
pub(super) struct Accepted {
    pub(super) view: Visibility,
    pub(super) stamp: String,
    pub(super) shape: Shape,
}

/// Checks that nothing happened to the followed tables that the stream does not show.
pub(super) struct Monitor {
    pub(super) session: Session,
    pub(super) slot: String,
    schemas: BTreeMap<String, ClassSchema>,
    accepted: Accepted,
    /// A recent transaction id.
    near: u64,
}

/// One look at the catalog.
pub(super) struct Look {
    pub(super) view: Visibility,
    /// Whether the stamp differs from the accepted one.
    pub(super) is_changed: bool,
    /// If so, the writers of the catalog's new rows.
    pub(super) writers: BTreeSet<u64>,
    pub(super) suspicions: Vec<Suspicion>,
    stamp: String,
    /// It is read only if something has changed.
    pub(super) shape: Option<Shape>,
}

/// Returns a gap that gives up the slot, if a setting makes it a risk to the server.
pub(super) fn check_settings(session: &mut Session, endpoint: &Endpoint, slot: &str) -> Result<(), Stop> {
    readiness::hazards(session, endpoint, slot)?
        .pop()
        .map_or(Ok(()), |hazard| Err(Gap::log_lost(hazard.problem).into()))
}

impl Monitor {
    pub(super) fn new(
        mut session: Session,
        slot: String,
        schemas: BTreeMap<String, ClassSchema>,
        accepted: Accepted,
    ) -> Result<Self, Stop> {
        session.batch(SETTINGS)?;
        let mut monitor = Self { session, slot, schemas, accepted, near: 0 };
        monitor.read_view()?;
        Ok(monitor)
    }

    /// The 64-bit form of a streamed transaction id.
    pub(super) const fn widen(&self, xid: u32) -> u64 {
        widen(xid, self.near)
    }

    /// A mark for the present, without sequences. It is valid once the stream has passed its position.
    pub(super) fn end_of_wal(&mut self) -> Result<Mark, SourceError> {
        let (row, interval) = view_time::timed(|| self.session.one(END_OF_WAL, &[]));
        let row = row?;
        let time = WallTime(self.session.cell(&row, 0)?);
        Ok(Mark {
            position: Position(self.session.cell::<PgLsn>(&row, 1)?.into()),
            time,
            ahead_us: time.0.saturating_sub(interval.middle().0),
            error_us: interval.hi.0.abs_diff(interval.lo.0) / 2 + 1,
            sequences: None,
        })
    }

    /// Fails if the reader's connections would harm the server or block an administrator.
    pub(super) fn check_server(&mut self, endpoint: &Endpoint) -> Result<(), Stop> {
        if let Some(database) = self.session.texts(EXCLUSIVE_USE)?.pop() {
            let message = "disconnected, because another session is renaming, moving or copying the database";
            let error = SourceError::engine(Code::SourceLocked, database, message);
            return Err(error.advise("Wait for that statement to end; the agent reconnects by itself.").into());
        }
        check_settings(&mut self.session, endpoint, &self.slot)
    }

    /// The blob `sequences`.
    pub(super) fn sequences(&mut self) -> Result<Option<Vec<u8>>, SourceError> {
        self.accepted.shape.sequences.sample(&mut self.session)
    }

    /// When each table was last analysed.
    pub(super) fn analysed(&mut self) -> Result<Vec<WallTime>, SourceError> {
        self.session.rows(ANALYSED, &[])?.iter().map(|row| self.session.cell(row, 0).map(WallTime)).collect()
    }

    /// Looks at the catalog in a view that contains a streamed transaction. `None` if that is not visible yet, as while it
    /// waits for a synchronous standby.
    pub(super) fn look(&mut self, xid: u64) -> Result<Option<Look>, Stop> {
        self.session.batch(BEGIN)?;
        let view = self.read_view()?;
        let look = view.contains(TransactionId::Xid(xid)).then(|| self.compare(view)).transpose()?;
        // `ROLLBACK` would count in the database's statistics of failed transactions.
        self.session.batch("COMMIT")?;
        let Some(mut look) = look else { return Ok(None) };
        look.suspicions.retain(|it| !matches!(it.kind, Kind::NewFile(_)) || !self.has_older_rows(it));
        Ok(Some(look))
    }

    /// Notes that a look has shown nothing that ends the interval.
    pub(super) fn accept(&mut self, look: &Look) {
        self.accepted.view.clone_from(&look.view);
        self.accepted.stamp.clone_from(&look.stamp);
        if let Some(shape) = &look.shape {
            self.accepted.shape.accept(shape);
        }
    }

    fn read_view(&mut self) -> Result<Visibility, Stop> {
        let row = self.session.one(VIEW, &[])?;
        self.near = self.session.cell::<i64>(&row, 1)?.cast_unsigned();
        let view = Visibility::of_xids(self.session.cell(&row, 0)?);
        Ok(view.ok_or_else(|| Gap::new("the server's snapshot has an unknown format"))?)
    }

    fn compare(&mut self, view: Visibility) -> Result<Look, SourceError> {
        let stamp = stamp::read(&mut self.session)?;
        let is_changed = stamp != self.accepted.stamp;
        let has_new_files = shape::files(&mut self.session)? != self.accepted.shape.files;
        let shape = (is_changed || has_new_files).then(|| Shape::read(&mut self.session)).transpose()?;
        let writers = if is_changed { stamp::writers(&mut self.session)? } else { Vec::new() };
        let recent = |writer: u32| {
            let id = TransactionId::Xid(self.widen(writer));
            (view.contains(id) && !self.accepted.view.contains(id)).then(|| self.widen(writer))
        };
        let (earlier, schemas) = (&self.accepted.shape, &self.schemas);
        let compared = shape.as_ref().map(|later| Comparison { earlier, later, schemas, recent: &recent }.suspicions());
        let writers = writers.into_iter().filter_map(recent).collect();
        Ok(Look { view, is_changed, writers, suspicions: compared.unwrap_or_default(), stamp, shape })
    }

    /// `ALTER TABLE` writes all rows again, under its own id. A row from before the accepted view therefore proves that
    /// the table was only copied, as by `VACUUM FULL`. A table that is locked proves nothing.
    fn has_older_rows(&mut self, suspicion: &Suspicion) -> bool {
        let Some((schema, table)) = suspicion.gap.class.as_deref().and_then(parse_class_name) else { return false };
        let sql = format!("SELECT xmin::text::oid FROM ONLY {} LIMIT {ROWS_PROBED}", qualified(&schema, &table));
        let rows = self.session.rows(&sql, &[]).unwrap_or_default();
        let mut writers = rows.iter().filter_map(|row| self.session.cell(row, 0).ok());
        writers.any(|xid| self.accepted.view.contains(TransactionId::Xid(self.widen(xid))))
    }
}

/// The 64-bit id with these low bits that is nearest to `near`.
const fn widen(xid: u32, near: u64) -> u64 {
    let distance = xid.wrapping_sub((near & 0xffff_ffff) as u32).cast_signed();
    near.wrapping_add_signed(distance as i64)
}

#[cfg(test)]
mod tests {
    use super::widen;

    #[test]
    fn ids_are_widened_across_a_wraparound_in_both_directions() {
        let epoch = 5 << 32;
        assert_eq!(widen(700, 741), 700);
        assert_eq!(widen(3, epoch - 2), epoch + 3);
        assert_eq!(widen(u32::MAX, epoch + 3), epoch - 1);
    }
}
