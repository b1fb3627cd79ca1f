//! Finds the changed rows of a table by their versions.
//!
//! Within one table file, `(ctid, xmin)` identifies a row's content: a transaction that was visible to the previous
//! backup has ended and can't write again. The server lists these pairs, and sends only the rows with an unknown pair.
//! [`stamps`] records what else the content depends on, and [`decision`] compares that with the previous backup.

mod decision;
mod stamps;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::OnceLock;

use strongroom_connector::changes::{Baseline, ClassChanges, RowVersion, Stamp};
use strongroom_connector::source::{PartRead, RowWriter, SourceError};

use self::decision::NewTransactions;
use self::stamps::TableStamp;
use super::binary_copy::{row_version, split_ctid};
use super::session::Session;
use super::table_scan::{RANGE_SCAN_VERSION, TableScan};

/// Blocks whose versions one query returns: at most 3 MB with the default block size.
const WINDOW_BLOCKS: u64 = 1024;

/// The same on PostgreSQL 13, where each query reads the whole table.
const WINDOW_BLOCKS_13: u64 = 16 * 1024;

/// Beyond this length, those repeated reads would use up the saving.
const TABLE_BLOCKS_MAX_13: u64 = 8 * WINDOW_BLOCKS_13;

/// Rows fetched by one statement.
const FETCH_ROWS: usize = 20_000;

/// Two strings cost the server and the client less than one message per row.
const VERSIONS: &str =
    "SELECT coalesce(string_agg(tidsend(ctid), NULL), ''), coalesce(string_agg(xidsend(xmin), NULL), '')";

/// The row version tracking of one consistent view.
pub(crate) struct RowVersions {
    tables: BTreeMap<u32, TableStamp>,
    new_transactions: OnceLock<NewTransactions>,
}

impl RowVersions {
    /// Reads the stamps of these tables in the leader's snapshot.
    pub(crate) fn open(leader: &mut Session, scans: &[&TableScan]) -> Result<Self, SourceError> {
        let oids: Vec<u32> = scans.iter().map(|scan| scan.oid).collect();
        let mut tables = stamps::read(leader, &oids)?;
        if leader.version() < RANGE_SCAN_VERSION {
            let reason = "PostgreSQL 13 can't list the row versions of a table over 1 GiB in parts";
            let large = scans.iter().filter(|scan| scan.blocks > TABLE_BLOCKS_MAX_13);
            tables.extend(large.map(|scan| (scan.oid, Err(reason.to_owned()))));
        }
        Ok(Self { tables, new_transactions: OnceLock::new() })
    }

    /// The table's stamp, or why its row versions can't be used.
    pub(crate) fn stamp(&self, scan: &TableScan) -> Result<&Stamp, &str> {
        self.tables.get(&scan.oid).ok_or("the table is not in the catalog")?.as_ref().map_err(String::as_str)
    }

    /// Decides how a table is read in the view at `position`.
    pub(crate) fn plan(
        &self,
        scan: &TableScan,
        position: &BTreeMap<String, String>,
        baseline: &Baseline<'_>,
    ) -> ClassChanges {
        match self.stamp(scan).and_then(|stamp| decision::compare(baseline, &Baseline { position, stamp })) {
            Ok(None) => ClassChanges::Unchanged,
            Ok(Some(new)) => {
                self.new_transactions.get_or_init(|| new);
                ClassChanges::ByVersion
            }
            Err(reason) => ClassChanges::ReadAll(reason.to_owned()),
        }
    }

    /// Writes the rows in `blocks` whose versions are not kept.
    pub(crate) fn read(
        &self,
        session: &mut Session,
        scan: &TableScan,
        blocks: &RangeInclusive<u32>,
        keep: &mut dyn FnMut(RowVersion) -> bool,
        rows: &mut RowWriter<'_>,
    ) -> Result<PartRead, SourceError> {
        let window = if session.version() < RANGE_SCAN_VERSION { WINDOW_BLOCKS_13 } else { WINDOW_BLOCKS };
        let new = self.new_transactions.get().copied().unwrap_or_default();
        let (mut start, end) = (u64::from(*blocks.start()), scan.blocks.min(u64::from(*blocks.end()) + 1));
        let (before, mut expected, mut bytes) = (rows.rows(), 0, 0);
        while start < end {
            let filter = scan.block_filter(start, end.min(start + window));
            let listed = session.one(&format!("{VERSIONS} FROM {} {filter}", scan.from), &[])?;
            let (ctids, xmins): (&[u8], &[u8]) = (session.cell(&listed, 0)?, session.cell(&listed, 1)?);
            let (ctids, xmins) = (ctids.as_chunks::<6>().0, xmins.as_chunks::<4>().0);
            let mut unknown = Vec::new();
            for (ctid, xmin) in ctids.iter().zip(xmins) {
                if new.contains(u32::from_be_bytes(*xmin)) || !keep(row_version(*ctid, *xmin)) {
                    unknown.push(*ctid);
                }
            }
            expected += unknown.len() as u64;
            bytes += (size_of_val(ctids) + size_of_val(xmins)) as u64;
            bytes += match unknown.len() {
                0 => 0,
                count if count == ctids.len() => scan.copy(session, &filter, true, rows)?.bytes,
                _ => fetch(session, scan, &unknown, rows)?,
            };
            start += window;
        }
        Ok(PartRead { captured: rows.rows() - before, expected: Some(expected), bytes })
    }
}

/// Writes the rows at these positions, and returns the bytes read.
fn fetch(
    session: &mut Session,
    scan: &TableScan,
    ctids: &[[u8; 6]],
    rows: &mut RowWriter<'_>,
) -> Result<u64, SourceError> {
    // For a long list, the planner would rather compare every row of the table with it.
    session.batch("SET enable_seqscan TO off")?;
    let mut bytes = 0;
    for batch in ctids.chunks(FETCH_ROWS) {
        let list: Vec<String> =
            batch.iter().copied().map(split_ctid).map(|(block, item)| format!("\"({block},{item})\"")).collect();
        bytes += scan.copy(session, &format!("WHERE ctid = ANY ('{{{}}}')", list.join(",")), true, rows)?.bytes;
    }
    session.batch("RESET enable_seqscan")?;
    Ok(bytes)
}
