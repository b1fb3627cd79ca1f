//! Reads the metadata of a snapshot: its binlog position, the server's clock, and the tables that it does not cover.

use std::collections::BTreeMap;

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{Finding, SourceError};

use crate::catalog::Table;
use crate::quote;
use crate::session::Session;

/// Tables that one finding names.
const NAMES_MAX: usize = 20;

/// The equal readings in a row that confirm a position on MariaDB, and the readings after which it stays unconfirmed.
const EQUAL_READINGS: usize = 8;
const READINGS_MAX: usize = 64;

/// The end of MySQL's binlog; empty without a binlog or the privilege to see it.
pub(crate) fn current_position(
    session: &mut Session,
    is_blocked: bool,
) -> Result<BTreeMap<String, String>, SourceError> {
    let rows = session.optional_rows(session.server.binlog_status())?.unwrap_or_default();
    let Some(row) = rows.first() else { return Ok(BTreeMap::new()) };
    let mut position = binlog_position(row.text(0), row.text(1), is_blocked);
    let executed = Some(row.text(4).replace('\n', "")).filter(|set| !set.is_empty());
    position.extend(executed.map(|set| ("gtid_executed".to_owned(), set)));
    Ok(position)
}

/// The binlog position of a session's snapshot on MariaDB; empty without a binlog.
///
/// While another session runs `SHOW STATUS`, the server sometimes returns that session's position instead.
pub(crate) fn snapshot_position(
    session: &mut Session,
    is_settled: bool,
) -> Result<BTreeMap<String, String>, SourceError> {
    let (mut last, mut equal) = (<[String; 2]>::default(), 0);
    for _ in 0..READINGS_MAX {
        let rows = session.rows("SHOW STATUS LIKE 'binlog\\_snapshot\\_%'")?;
        let reading = [0, 1].map(|at| rows.get(at).map_or_default(|row| row.text(1)));
        if reading.iter().any(String::is_empty) {
            return Ok(BTreeMap::new());
        }
        equal = if reading == last { equal + 1 } else { 1 };
        last = reading;
        if equal == EQUAL_READINGS {
            break;
        }
    }
    let [file, offset] = last;
    Ok(binlog_position(file, offset, is_settled && equal == EQUAL_READINGS))
}

fn binlog_position(file: String, offset: String, is_exact: bool) -> BTreeMap<String, String> {
    [("binlog_file", file), ("binlog_position", offset), ("binlog_position_is_exact", is_exact.to_string())]
        .map(|(name, value)| (name.to_owned(), value))
        .into()
}

/// The number of `XA COMMIT` statements so far; `None` if one may still be running. MariaDB logs such a commit before it
/// becomes visible, so a snapshot that starts in between lacks a transaction from before its position.
pub(crate) fn settled_xa_commits(session: &mut Session) -> Result<Option<u64>, SourceError> {
    let rows = session.optional_rows("SHOW GLOBAL STATUS LIKE 'Com\\_xa\\_commit'")?.unwrap_or_default();
    let count = rows.first().and_then(|row| row.number(1));
    let is_settled = count == Some(0) || session.optional_rows("XA RECOVER")?.is_some_and(|rows| rows.is_empty());
    Ok(count.filter(|_| is_settled))
}

/// Adds the server's time and clock offset to a position.
pub(crate) fn measure_clock(session: &mut Session, position: &mut BTreeMap<String, String>) -> Result<(), SourceError> {
    Ok(ServerClock::measure(position, || session.value("SELECT CONCAT(UTC_TIMESTAMP(6), '+00')"))?)
}

/// Reports the tables that a snapshot does not cover in full.
pub(crate) fn table_findings(database: &str, tables: &[Table]) -> Vec<Finding> {
    let mut findings = Vec::new();
    let loose: Vec<&Table> = tables.iter().filter(|table| table.has_rows() && !table.is_transactional()).collect();
    if !loose.is_empty() {
        let names: Vec<String> =
            loose.iter().take(NAMES_MAX).map(|it| format!("{} ({})", it.name, it.engine)).collect();
        let more = loose.len() - names.len();
        let more = if more > 0 { format!(" and {more} more") } else { String::new() };
        let message = format!(
            "has non-transactional tables, whose rows may be newer than the snapshot: {}{more}. Convert them with \
             ALTER TABLE … ENGINE = InnoDB",
            names.join(", ")
        );
        findings.push(Finding::warning(database, message));
    }
    for table in tables {
        let class = quote::class_of(&table.name);
        if let Some(fault) = &table.fault {
            let message = format!(
                "is not captured, because it can't be read: {fault}. Repair it, or restore an earlier snapshot"
            );
            findings.push(Finding::incomplete(class, message));
        } else if table.is_table() && !table.has_rows() {
            findings.push(Finding::note(
                class,
                format!("uses the {} engine: only its definition is captured", table.engine),
            ));
        }
    }
    findings
}
