//! Starts equal snapshots on several connections, and protects them against DDL.
//!
//! ```text
//!   list tables ─► block commits ─► START TRANSACTION on each reader ─► binlog position ─► unblock
//!        ▲                                                                                   │
//!        └── a table was changed, or is locked ◄── list again ◄── each reader locks each table
//! ```
//!
//! Neither server can share a snapshot between connections, so they start theirs while no transaction can commit. If
//! that is not permitted, or would make the application wait, a single connection reads everything. The server's place is
//! read first, so that a replica or Galera node has caught up before the snapshots start.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::view_time;
use strongroom_core::error::Code;

use crate::catalog::{self, Table};
use crate::changes::table_times::{self, TableTimes};
use crate::endpoint::Endpoint;
use crate::failure::Side;
use crate::options::MysqlOptions;
use crate::place::Place;
use crate::place::currency::Currency;
use crate::session::{Session, pause};
use crate::staged::Names;
use crate::{locks, metadata, quiet_start};

const ATTEMPTS: u32 = 6;

const BEGIN: &str = "START TRANSACTION WITH CONSISTENT SNAPSHOT, READ ONLY";

/// The pause before the second attempt; it doubles with each further one.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// How long the application may wait while commits are being blocked.
const BLOCK_WAIT: Duration = Duration::from_secs(1);

/// What the snapshots are for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The binlog position should be exact.
    Backup,
    Comparison,
    /// Reads a database that a restore has just loaded, and nobody writes.
    Verification,
}

/// Connections with equal snapshots.
pub(crate) struct Snapshots {
    pub(crate) first: Session,
    pub(crate) others: Vec<Session>,
    pub(crate) place: Place,
    pub(crate) position: BTreeMap<String, String>,
    /// For a backup: from just before the snapshots, by table.
    pub(crate) times: BTreeMap<String, TableTimes>,
    /// Why the binlog position is not exact, if that is known.
    pub(crate) inexact: Option<String>,
    pub(crate) tables: Vec<Table>,
    pub(crate) findings: Vec<Finding>,
}

/// Calls `attempt` until it no longer fails because of concurrent DDL.
pub(crate) fn with_retries<T>(mut attempt: impl FnMut() -> Result<T, SourceError>) -> Result<T, SourceError> {
    for number in 0..ATTEMPTS - 1 {
        match attempt() {
            Err(error) if matches!(error.code(), Code::SourceChanged | Code::SourceLocked) => {
                pause(RETRY_PAUSE * 2_u32.pow(number));
            }
            result => return result,
        }
    }
    attempt()
}

/// Describes the tables, which must still be those that were listed and probed.
fn describe_probed(
    session: &mut Session,
    endpoint: &Endpoint,
    names: &Names,
    listed: Vec<Table>,
) -> Result<Vec<Table>, SourceError> {
    let mut tables = catalog::describe(session, &endpoint.database)?;
    tables.retain(|table| names.covers(&table.name));
    if !tables.iter().map(|table| &table.name).eq(listed.iter().map(|table| &table.name)) {
        let message = "tables were created or dropped while the snapshot was started";
        return Err(SourceError::engine(Code::SourceChanged, endpoint.to_string(), message));
    }
    for (table, probed) in tables.iter_mut().zip(listed) {
        table.fault = probed.fault;
    }
    Ok(tables)
}

/// Starts the snapshots, on at most `readers` connections.
pub(crate) fn start(
    endpoint: &Endpoint,
    options: &MysqlOptions,
    readers: usize,
    purpose: Purpose,
    names: &Names,
) -> Result<Snapshots, SourceError> {
    let (mut first, place, currency) = connect(endpoint, options, purpose)?;
    let mut findings = Vec::new();
    if let Some(currency) = &currency {
        findings.extend(currency.finding(options.replica_lag_max, &endpoint.database));
        findings.extend(place.role.filter_finding(&endpoint.database));
    }
    let mut listed = catalog::list(&mut first, &endpoint.database)?;
    listed.retain(|table| names.covers(&table.name));
    if purpose != Purpose::Verification {
        findings.extend(locks::await_tables(&mut first, endpoint, &listed, options.lock_wait)?);
    }
    let is_large = listed.iter().map(|table| table.bytes_estimate).sum::<u64>() > options.part_bytes;
    let wanted = if is_large { readers.saturating_sub(1) } else { 0 };
    let mut others = Session::open_more(endpoint, Side::Source, wanted)?;
    // MariaDB reports a snapshot's binlog position without a lock.
    let needs_position =
        purpose == Purpose::Backup && !first.server.is_mariadb && first.value("SELECT @@log_bin")? == "1";
    let (mut times, mut blocker, mut inexact) = (BTreeMap::new(), None, None);
    if purpose == Purpose::Backup {
        first.set_lock_wait(options.lock_wait)?;
        times = table_times::read(&mut first, &endpoint.database)?;
    }
    if purpose != Purpose::Verification && (needs_position || !others.is_empty()) {
        match block_commits(endpoint)? {
            Ok(session) => blocker = Some(session),
            Err(reason) if !others.is_empty() => {
                others.clear();
                let message = format!("is read on a single connection, because commits could not be blocked: {reason}");
                findings.push(Finding::note(&endpoint.database, message));
                inexact = Some(reason);
            }
            Err(reason) => inexact = Some(reason),
        }
    }
    let xa_before = if first.server.is_mariadb { metadata::settled_xa_commits(&mut first)? } else { None };
    let mut begin = |first: &mut Session| -> Result<_, SourceError> {
        let (started, interval) = view_time::timed(|| {
            first.execute(BEGIN).and_then(|()| others.iter_mut().try_for_each(|other| other.execute(BEGIN)))
        });
        Ok(started.map(|()| interval)?)
    };
    let quiet = if needs_position && blocker.is_none() { quiet_start::attempt(&mut first, &mut begin)? } else { None };
    let (interval, mut position) = match quiet {
        Some(started) => (started.result, started.position),
        None if first.server.is_mariadb => (begin(&mut first)?, BTreeMap::new()),
        None => (begin(&mut first)?, metadata::current_position(&mut first, blocker.is_some())?),
    };
    if let Some(mut blocker) = blocker {
        // If this fails, the block ended early and the snapshots may differ.
        blocker.execute(if blocker.server.is_mariadb { "BACKUP STAGE END" } else { "UNLOCK TABLES" })?;
    }
    if first.server.is_mariadb {
        let is_settled = xa_before.is_some() && xa_before == metadata::settled_xa_commits(&mut first)?;
        inexact = (!is_settled).then(|| "an XA transaction may have been committing".to_owned());
        position = metadata::snapshot_position(&mut first, is_settled)?;
    }
    view_time::record(&mut position, interval);
    if currency.is_some_and(|it| it.is_behind(&place.role)) {
        view_time::record_behind(&mut position);
    }
    options.after_snapshot.iter().for_each(|hook| hook());
    for session in std::iter::once(&mut first).chain(&mut others) {
        session.execute(locks::WITHOUT_WAITING)?;
        catalog::probe(session, &mut listed)?;
        session.set_lock_wait(options.lock_wait)?;
    }
    let tables = describe_probed(&mut first, endpoint, names, listed)?;
    Ok(Snapshots { first, others, place, position, times, inexact, tables, findings })
}

/// The first connection, its server's place, and whether that server is current. A verification does not ask.
fn connect(
    endpoint: &Endpoint,
    options: &MysqlOptions,
    purpose: Purpose,
) -> Result<(Session, Place, Option<Currency>), SourceError> {
    let mut session = Session::open(endpoint, Side::Source)?;
    let mut place = Place::read(&mut session)?;
    if purpose == Purpose::Verification {
        return Ok((session, place, None));
    }
    let currency = Currency::check(&mut session, &place)?;
    currency.enforce(options.replica_lag_max, endpoint)?;
    if !session.is_open() {
        session = Session::open(endpoint, Side::Source)?;
        place = Place::read(&mut session)?;
    }
    Ok((session, place, Some(currency)))
}

/// A connection that blocks all commits, or the reason why there is none.
fn block_commits(endpoint: &Endpoint) -> Result<Result<Session, String>, SourceError> {
    let Some(mut session) = Session::open_more(endpoint, Side::Source, 1)?.pop() else {
        return Ok(Err("the login has too few connections".to_owned()));
    };
    session.set_lock_wait(BLOCK_WAIT)?;
    let statement = if session.server.is_mariadb {
        "BACKUP STAGE START; BACKUP STAGE BLOCK_COMMIT"
    } else {
        // A flush waits for running queries, and new ones on their tables wait behind it even after it has timed out.
        // A replica's idle appliers are listed as queries without a statement.
        let sql = "SELECT COUNT(*) FROM information_schema.processlist \
                   WHERE command IN ('Query', 'Execute') AND time > 1 AND info IS NOT NULL";
        if session.value(sql)? != "0" {
            return Ok(Err("a long query is running".to_owned()));
        }
        "FLUSH NO_WRITE_TO_BINLOG TABLES WITH READ LOCK"
    };
    Ok(session.attempt(statement)?.map_or(Ok(session), Err))
}
