//! Reads the metadata of a snapshot: its binlog position, the server's clock, and replication lag.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::caveat::Caveat;
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;

use crate::catalog::Table;
use crate::endpoint::Endpoint;
use crate::grants::Account;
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
        let sql = session.server.binlog_status();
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
        if limit.is_none() && !may_be_replica(session)? {
            return Ok(None);
        }
        let (needed, login) = (session.server.replica_privilege(), Account::current(session)?);
        let message = format!(
            "that the data is current, because the server may be a replica and the login can't see its replication lag. \
             Run: GRANT {needed} ON *.* TO {login};"
        );
        return Ok(Some(Caveat::NotConfirmed.finding(&endpoint.database, message)));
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
        let message =
            format!("that the data is current: it {message}. See SHOW REPLICA STATUS, then run START REPLICA");
        Caveat::NotConfirmed.finding(&endpoint.database, message)
    }))
}

/// Judges by settings that every login may read.
fn may_be_replica(session: &mut Session) -> Result<bool, SourceError> {
    let has_replicated = if session.server.is_mariadb {
        "@@global.gtid_slave_pos <> ''"
    } else {
        "@@server_id <> 1 OR GTID_SUBTRACT(@@global.gtid_executed, CONCAT(@@server_uuid, ':1-9223372036854775806')) <> ''"
    };
    let rows = session.optional_rows(&format!("SELECT CONCAT(@@read_only) NOT IN ('0', 'OFF') OR {has_replicated}"))?;
    Ok(rows.is_none_or(|rows| rows.iter().any(|row| row.text(0) == "1")))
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
