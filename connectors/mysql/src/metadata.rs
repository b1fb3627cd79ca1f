//! Reads the metadata of a snapshot: its binlog position, the server's clock, and replication lag.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;

use crate::catalog::{Table, TableKind};
use crate::endpoint::Endpoint;
use crate::quote;
use crate::session::Session;

/// Tables that one finding names.
const NAMES_MAX: usize = 20;

/// The binlog position of the snapshot that has just started; empty without a binlog or the privilege to see it.
pub(crate) fn binlog_position(
    session: &mut Session,
    is_blocked: bool,
) -> Result<BTreeMap<String, String>, SourceError> {
    let (file, offset, gtid) = if session.server.is_mariadb {
        let rows = session.rows("SHOW STATUS LIKE 'binlog\\_snapshot\\_%'")?;
        let status = |at: usize| rows.get(at).map(|row| row.text(1)).unwrap_or_default();
        (status(0), status(1), None)
    } else {
        let sql = if session.server.series >= (8, 2) { "SHOW BINARY LOG STATUS" } else { "SHOW MASTER STATUS" };
        let rows = session.optional_rows(sql)?.unwrap_or_default();
        rows.first().map(|row| (row.text(0), row.text(1), Some(row.text(4).replace('\n', "")))).unwrap_or_default()
    };
    if file.is_empty() {
        return Ok(BTreeMap::new());
    }
    let is_exact = is_blocked || session.server.is_mariadb;
    let position = [
        ("binlog_file", file),
        ("binlog_position", offset),
        ("binlog_position_is_exact", is_exact.to_string()),
        ("gtid_executed", gtid.unwrap_or_default()),
    ];
    Ok(position
        .into_iter()
        .filter(|(_, value)| !value.is_empty())
        .map(|(name, value)| (name.to_owned(), value))
        .collect())
}

/// Adds the server's time and clock offset to a position.
pub(crate) fn measure_clock(session: &mut Session, position: &mut BTreeMap<String, String>) -> Result<(), SourceError> {
    Ok(ServerClock::measure(position, || session.value("SELECT CONCAT(UTC_TIMESTAMP(6), '+00')"))?)
}

/// Reports the lag of a replica, and refuses one that exceeds `limit`.
pub(crate) fn replication_lag(
    session: &mut Session,
    endpoint: &Endpoint,
    limit: Option<Duration>,
) -> Result<Option<Finding>, SourceError> {
    let Some(channels) = session.optional_rows("SHOW REPLICA STATUS")? else {
        let needed = if session.server.is_mariadb { "SLAVE MONITOR" } else { "REPLICATION CLIENT" };
        let message = format!("the limit on replication lag can't be checked. Grant the login {needed} ON *.*");
        return Ok(limit.map(|_| Finding::warning(&endpoint.database, message)));
    };
    let lags = channels
        .iter()
        .map(|row| row.number::<u64>(row.position(&["Seconds_Behind_Source", "Seconds_Behind_Master"])?));
    let (lag, message) = match lags.collect::<Option<Vec<u64>>>().map(|lags| lags.into_iter().max()) {
        Some(None) => return Ok(None),
        Some(Some(lag)) => (Some(lag), format!("is a replica that is {lag} s behind its source")),
        None => (None, "is a replica whose replication is stopped, so its data may be old".to_owned()),
    };
    if limit.is_some_and(|limit| lag.is_none_or(|lag| lag > limit.as_secs())) {
        return Err(SourceError::engine(Code::SourceBehind, endpoint.to_string(), format!("it {message}")));
    }
    Ok(Some(if lag.is_some() {
        Finding::note(&endpoint.database, message)
    } else {
        Finding::warning(&endpoint.database, message)
    }))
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
        if table.kind == TableKind::Versioned {
            findings.push(Finding::warning(
                class,
                "is system-versioned: its current rows are captured, its history is not",
            ));
        } else if table.is_table() && !table.has_rows() {
            findings.push(Finding::note(
                class,
                format!("uses the {} engine: only its definition is captured", table.engine),
            ));
        }
    }
    findings
}
