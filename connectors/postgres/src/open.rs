//! Opens a consistent view: takes the locks first, then exports one snapshot that all workers share.
//!
//! A table that is truncated or rewritten after a snapshot is taken, but before the snapshot first accesses it,
//! silently appears empty. Every table is therefore locked against DDL before the snapshot is taken, and the catalog is
//! read again inside the snapshot. Only if both listings agree do the locks, the snapshot and the plan cover the same
//! tables.
//!
//! ```text
//!   list (own short transaction) ──► BEGIN, LOCK … ACCESS SHARE ──► export snapshot ──► list again inside
//!        ▲                                │ refused at once                                │ differs
//!        └──────── roll back, wait ◄──────┴────────────────────────────────────────────────┘
//!                                                                               agrees │
//!                                                   workers: SET TRANSACTION SNAPSHOT ◄┘
//! ```
//!
//! Nothing is written to the server, and every lock wait has a timeout.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::view_time;
use strongroom_core::error::Code;
use strongroom_core::time::Interval;
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::error::SqlState;

use super::catalog::{Table, list_tables};
use super::endpoint::Endpoint;
use super::failure::Side;
use super::locks::{self, Blocker};
use super::names::{class_name, qualified, quoted};
use super::options::{OpenStep, PostgresOptions};
use super::session::{Session, pause};
use super::{health, marker};

/// How often a changed catalog is accepted as a reason to start again.
const CHANGED_RETRIES: u32 = 2;

/// Tables named in one `LOCK` statement.
const LOCK_TABLES: usize = 500;

/// `READ ONLY` and `REPEATABLE READ`: one snapshot for all statements, and nothing can be written.
pub(super) const BEGIN: &str = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY";

/// The savepoint to which a worker returns after a damaged table or to release locks, keeping its snapshot.
pub(super) const READING: &str = "reading";

/// A cut's transaction, before lanes join it.
pub(crate) struct Opened {
    /// Holds the locks and the snapshot.
    pub(crate) leader: Session,
    /// The snapshot's name, for lanes and tools.
    pub(crate) snapshot: String,
    /// When the snapshot was taken; `None` for an inspection.
    pub(crate) established: Option<Interval>,
    /// The tables, as locked and as in the snapshot.
    pub(crate) tables: Vec<Table>,
    /// Guesses of row counts by table.
    pub(crate) estimates: BTreeMap<u32, u64>,
    /// Says whom the backup has waited for.
    pub(crate) waited: Option<Finding>,
}

enum Attempt {
    Done(Box<Opened>),
    Locked(Option<Blocker>),
    Changed(String),
}

/// Locks, takes the snapshot, and lists what it holds. `restored` is given for a database that a restore has just loaded,
/// and names the classes that were loaded.
pub(crate) fn open_snapshot(
    endpoint: &Endpoint,
    options: &PostgresOptions,
    restored: Option<&[String]>,
) -> Result<Opened, SourceError> {
    let (started, mut blocked_by, mut changed) = (SystemClock.monotonic(), None, 0);
    loop {
        let waited = SystemClock.monotonic().since(started);
        match attempt(endpoint, options, restored)? {
            Attempt::Done(opened) => {
                let note = |who| Finding::note("locks", format!("waited {:.1} s for {who}", waited.as_secs_f64()));
                return Ok(Opened { waited: blocked_by.map(note), ..*opened });
            }
            Attempt::Locked(blocker) => {
                if SystemClock.monotonic().since(started) >= options.lock_wait * options.lock_attempts {
                    return Err(locks::timed_out(&endpoint.to_string(), blocker.as_ref()));
                }
                blocked_by =
                    blocked_by.filter(|_| blocker.is_none()).or_else(|| Some(Blocker::describe(blocker.as_ref())));
            }
            Attempt::Changed(what) => {
                changed += 1;
                if changed > CHANGED_RETRIES {
                    let message =
                        format!("tables changed between planning and reading, {changed} times in a row: {what}");
                    return Err(SourceError::engine(Code::SourceChanged, endpoint.to_string(), message));
                }
            }
        }
    }
}

/// Keeps what a lane reads from being gathered at the server first, as the planner likes to do with tables of which it
/// knows nothing: a lane reads from end to end, or in the order of an index. Values come from the table, never from an
/// index alone.
const AS_IT_COMES: &str = "SET enable_sort TO off; SET enable_bitmapscan TO off; SET enable_indexonlyscan TO off";

/// Opens a connection that reads the snapshot. It waits for a lock no longer than `lock_wait`.
pub(crate) fn join_snapshot(endpoint: &Endpoint, snapshot: &str, lock_wait: Duration) -> Result<Session, SourceError> {
    let mut lane = Session::open(endpoint, Side::Source)?;
    lane.batch(&format!("SET lock_timeout TO {}; {AS_IT_COMES}; {BEGIN}", lock_wait.as_millis()))?;
    lane.batch(&format!("SET TRANSACTION SNAPSHOT {}; SAVEPOINT {READING}", super::names::literal(snapshot)))?;
    Ok(lane)
}

fn attempt(
    endpoint: &Endpoint,
    options: &PostgresOptions,
    restored: Option<&[String]>,
) -> Result<Attempt, SourceError> {
    let tell = |step| options.observer.as_ref().into_iter().for_each(|observer| observer(step));
    let mut leader = Session::open(endpoint, Side::Source)?;
    leader.batch(&format!("SET lock_timeout TO {}", options.lock_wait.as_millis()))?;
    let (planned, _) = list(&mut leader, restored)?;
    if restored.is_none() {
        marker::refuse(&mut leader, endpoint)?;
    }
    if let Some(refused) = unreadable(endpoint, &planned).into_iter().next() {
        return Err(refused);
    }
    if let Some(most) = options.standby_behind_max {
        health::require_current(&mut leader, endpoint, most)?;
    }
    tell(OpenStep::Listed);
    leader.batch(BEGIN)?;
    for tables in lockable(&planned).chunks(LOCK_TABLES) {
        let names: Vec<String> =
            tables.iter().map(|table| format!("ONLY {}", qualified(&table.schema, &table.name))).collect();
        let locked = leader.try_batch(&format!("LOCK TABLE {} IN ACCESS SHARE MODE NOWAIT", names.join(", ")));
        match locked.map_err(|refusal| (refusal.state, refusal.error)) {
            Ok(()) => {}
            Err((Some(SqlState::LOCK_NOT_AVAILABLE), _)) => return give_way(leader, &planned).map(Attempt::Locked),
            Err((Some(SqlState::UNDEFINED_TABLE | SqlState::INVALID_SCHEMA_NAME), error)) => {
                return Ok(Attempt::Changed(error.to_string()));
            }
            Err((_, error)) => return Err(error),
        }
    }
    leader.batch(locks::BRIEFLY)?;
    tell(OpenStep::Locked);
    let (row, established) = view_time::timed(|| leader.one("SELECT pg_export_snapshot()", &[]));
    let snapshot = leader.cell(&row?, 0)?;
    tell(OpenStep::Exported);
    let (tables, estimates) = list(&mut leader, restored)?;
    if tables != planned {
        return Ok(Attempt::Changed(difference(&planned, &tables)));
    }
    let established = Some(established);
    Ok(Attempt::Done(Box::new(Opened { leader, snapshot, established, tables, estimates, waited: None })))
}

/// Releases the locks so far, and only then waits for the session that is in the way.
fn give_way(mut leader: Session, tables: &[Table]) -> Result<Option<Blocker>, SourceError> {
    leader.batch("ROLLBACK")?;
    let blocker = Blocker::find(&mut leader, &tables.iter().map(|table| table.oid).collect::<Vec<_>>())?;
    match &blocker {
        Some(blocker) => blocker.wait(&mut leader)?,
        None => pause(locks::POLL_INTERVAL),
    }
    Ok(blocker)
}

/// The tables. In a restored database, tables of extensions count only if rows were loaded into them.
fn list(leader: &mut Session, restored: Option<&[String]>) -> Result<(Vec<Table>, BTreeMap<u32, u64>), SourceError> {
    let (mut tables, estimates) = list_tables(leader)?;
    if let Some(restored) = restored {
        tables.retain(|table| table.extension.is_none() || restored.contains(&class_name(&table.schema, &table.name)));
    }
    Ok((tables, estimates))
}

fn lockable(tables: &[Table]) -> Vec<&Table> {
    tables.iter().filter(|table| table.is_captured()).collect()
}

/// Why the tables can't be captured: the login may not read some, or would see only some rows of others.
pub(super) fn unreadable(endpoint: &Endpoint, tables: &[Table]) -> Vec<SourceError> {
    let refusal = |is_bad: &dyn Fn(&&Table) -> bool, message: &str| {
        let bad = lockable(tables).into_iter().filter(is_bad);
        let names: Vec<String> = bad.map(|table| class_name(&table.schema, &table.name)).collect();
        let shown = names.iter().take(10).map(String::as_str).collect::<Vec<_>>().join(", ");
        let more = names.len().saturating_sub(10);
        let rest = if more > 0 { format!(" and {more} more") } else { String::new() };
        let message = format!("{message}: {shown}{rest}");
        (!names.is_empty()).then(|| SourceError::engine(Code::SourcePrivilege, endpoint.to_string(), message))
    };
    let login = quoted(endpoint.user());
    let schemas: BTreeSet<String> =
        lockable(tables).iter().filter(|table| !table.is_readable).map(|table| quoted(&table.schema)).collect();
    let schemas = Vec::from_iter(schemas).join(", ");
    let no_right = format!(
        "the login may not read all tables (grant it pg_read_all_data, or run: GRANT USAGE ON SCHEMA {schemas} TO {login}; \
         GRANT SELECT ON ALL TABLES IN SCHEMA {schemas} TO {login})"
    );
    let few_rows = format!("row security would hide rows from the login (run: ALTER ROLE {login} BYPASSRLS)");
    let refusals = [refusal(&|table| !table.is_readable, &no_right), refusal(&|table| table.hides_rows, &few_rows)];
    refusals.into_iter().flatten().collect()
}

/// One table that differs between two listings, in words.
fn difference(planned: &[Table], found: &[Table]) -> String {
    let name = |table: &Table| class_name(&table.schema, &table.name);
    let known: BTreeMap<String, &Table> = planned.iter().map(|table| (name(table), table)).collect();
    for table in found {
        match known.get(&name(table)) {
            None => return format!("{} is new", name(table)),
            Some(before) if before.columns != table.columns => return format!("{} was altered", name(table)),
            Some(before) if *before != table => return format!("{} was replaced, emptied or rewritten", name(table)),
            Some(_) => {}
        }
    }
    let gone = planned.iter().find(|table| !found.iter().any(|other| name(other) == name(table)));
    gone.map_or_else(|| "the order of tables".into(), |table| format!("{} no longer exists", name(table)))
}
