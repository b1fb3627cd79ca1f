//! The reader's ordinary connection: confirms streamed transactions against the catalog, and samples the sequences.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::source::SourceError;
use strongroom_connector::view_time;
use strongroom_core::error::Code;
use strongroom_core::time::WallTime;
use strongroom_journal::{Gap, Mark, Position, TransactionId, Visibility};
use tokio_postgres::types::{PgLsn, Type};

use super::{Stop, readiness, stamp};
use crate::blobs;
use crate::endpoint::Endpoint;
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

const TABLE_VERSIONS: &str = "SELECT xmin::text::oid, oid FROM pg_class WHERE oid = ANY ($1)";

/// Checks that nothing happened to the followed tables that the stream does not show.
pub(super) struct Monitor {
    pub(super) session: Session,
    slot: String,
    stamp: String,
    /// The followed tables by OID.
    classes: BTreeMap<u32, String>,
    /// The last view in which the catalog had the base snapshot's stamp.
    view: View,
    /// The followed tables, by the transaction that had last written their `pg_class` row in that view.
    altered: BTreeMap<u64, Vec<u32>>,
    /// The streamed transactions that this view does not contain, with the tables that each truncated.
    unconfirmed: Vec<(u64, BTreeSet<u32>)>,
}

#[derive(PartialEq, Eq)]
struct View {
    visibility: Visibility,
    xmax: u64,
}

impl View {
    fn read(session: &mut Session) -> Result<Self, Stop> {
        let row = session.one(VIEW, &[])?;
        let visibility = Visibility::of_xids(session.cell(&row, 0)?);
        let visibility = visibility.ok_or_else(|| Gap::new("the server's snapshot has an unknown format"))?;
        Ok(Self { visibility, xmax: session.cell::<i64>(&row, 1)?.cast_unsigned() })
    }

    fn contains(&self, xid: u64) -> bool {
        self.visibility.contains(TransactionId::Xid(xid))
    }
}

/// Returns a gap that gives up the slot, if a setting makes it a risk to the server.
pub(super) fn check_settings(session: &mut Session, endpoint: &Endpoint, slot: &str) -> Result<(), Stop> {
    readiness::hazards(session, endpoint, slot)?
        .pop()
        .map_or(Ok(()), |hazard| Err(Gap::log_lost(hazard.problem).into()))
}

impl Monitor {
    /// Takes over a session whose open transaction sees the catalog with `stamp`, and ends that transaction.
    pub(super) fn new(
        mut session: Session,
        slot: String,
        stamp: String,
        classes: BTreeMap<u32, String>,
    ) -> Result<Self, Stop> {
        let view = View::read(&mut session)?;
        let mut monitor =
            Self { session, slot, stamp, classes, view, altered: BTreeMap::new(), unconfirmed: Vec::new() };
        monitor.read_table_versions()?;
        monitor.session.batch(&format!("COMMIT; {SETTINGS}"))?;
        Ok(monitor)
    }

    /// The 64-bit form of a streamed transaction id.
    pub(super) const fn widen(&self, xid: u32) -> u64 {
        widen(xid, self.view.xmax)
    }

    /// Notes a streamed transaction.
    ///
    /// A change to a table's `pg_class` row, other than by `TRUNCATE`, is a gap even if the stamp is the same
    /// afterwards: the table may have been unlogged for a while.
    pub(super) fn committed(&mut self, xid: u64, truncated: BTreeSet<u32>) -> Result<(), Gap> {
        if !self.view.contains(xid) {
            self.unconfirmed.push((xid, truncated));
            return Ok(());
        }
        let altered = self.altered.get(&xid).into_iter().flatten().find(|oid| !truncated.contains(oid));
        let class = altered.and_then(|oid| self.classes.get(oid));
        class.map_or(Ok(()), |class| Err(Gap::new("a table was rewritten or altered").in_class(class)))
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

    /// Confirms all streamed transactions, and returns the blob `sequences`. `None` means that the caller must try
    /// again: a commit is not visible yet, as it waits for a synchronous standby, or a sequence is locked.
    pub(super) fn sample(&mut self) -> Result<Option<Vec<u8>>, Stop> {
        self.session.batch(BEGIN)?;
        let sequences = match self.sample_in_transaction() {
            Err(Stop::Failed(error)) if error.code() == Code::SourceLocked => None,
            sampled => sampled?,
        };
        // `ROLLBACK` would count in the database's statistics of failed transactions.
        self.session.batch("COMMIT")?;
        Ok(sequences)
    }

    fn sample_in_transaction(&mut self) -> Result<Option<Vec<u8>>, Stop> {
        let view = View::read(&mut self.session)?;
        if !self.unconfirmed.iter().all(|(xid, _)| view.contains(*xid)) {
            return Ok(None);
        }
        if view != self.view {
            if stamp::read(&mut self.session)? != self.stamp {
                return Err(Gap::new(stamp::SCHEMA_CHANGED).into());
            }
            self.read_table_versions()?;
            self.view = view;
            for (xid, truncated) in std::mem::take(&mut self.unconfirmed) {
                self.committed(xid, truncated)?;
            }
        }
        Ok(Some(blobs::sequences(&mut self.session)?.content))
    }

    fn read_table_versions(&mut self) -> Result<(), SourceError> {
        let oids: Vec<u32> = self.classes.keys().copied().collect();
        let rows = self.session.rows(TABLE_VERSIONS, &[(&oids, Type::OID_ARRAY)])?;
        self.altered.clear();
        for row in rows {
            let xid = self.widen(self.session.cell(&row, 0)?);
            self.altered.entry(xid).or_default().push(self.session.cell(&row, 1)?);
        }
        Ok(())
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
