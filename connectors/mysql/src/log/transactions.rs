//! Groups binlog events into the entries of transactions.

use std::collections::{BTreeSet, VecDeque};

use strongroom_core::time::WallTime;
use strongroom_journal::{Commit, Entry, Gap, Position, TransactionId};

use super::ddl;
use super::tables::Tables;
use crate::binlog::statements::{self, Effect};
use crate::binlog::{Begin, Event, LoggedTime};
use crate::place::gtid::Gtid;

const UNBALANCED: &str = "the binlog has a transaction without a beginning or an end";
const ROLLED_BACK: &str = "the binlog has rows that were rolled back";

/// The transaction that is being read.
pub(super) struct Open {
    pub(super) time: LoggedTime,
    gtid: Option<Gtid>,
    /// Whether only a commit or rollback ends it.
    has_several_events: bool,
    /// Whether it is journalled. Harmless DDL is, without any change.
    has_changes: bool,
    has_ended: bool,
    /// Queries that must return no row for it to be replayed.
    probes: BTreeSet<String>,
}

/// The state between two events.
pub(super) struct Transactions {
    pub(super) tables: Tables,
    /// The entries of the last event.
    pub(super) entries: VecDeque<Entry>,
    /// That of the commit among them.
    pub(super) committed: Option<Gtid>,
    /// The last position between two transactions.
    pub(super) boundary: Position,
    pub(super) open: Option<Open>,
}

impl Transactions {
    pub(super) const fn new(tables: Tables, start: Position) -> Self {
        Self { tables, entries: VecDeque::new(), committed: None, boundary: start, open: None }
    }

    pub(super) fn add(&mut self, event: &Event<'_>) -> Result<(), Gap> {
        match (event, &mut self.open) {
            (Event::Begin(begin), None) => {
                let Begin { gtid, time, has_several_events, .. } = begin.clone();
                let probes = BTreeSet::new();
                self.open = Some(Open { time, gtid, has_several_events, has_changes: false, has_ended: false, probes });
            }
            (Event::Begin(_), Some(_)) | (_, None) => return Err(Gap::new(UNBALANCED)),
            (Event::Commit, Some(open)) => open.has_ended = true,
            (Event::Rows { table, rows }, Some(open)) => {
                let changes = self.tables.changes(table, rows)?;
                if !changes.is_empty() && !std::mem::replace(&mut open.has_changes, true) {
                    self.entries.push_back(Entry::Begin(TransactionId::Binlog(self.boundary)));
                }
                open.probes.extend(self.tables.partition_probe(table).filter(|_| !changes.is_empty()));
                self.entries.extend(changes.into_iter().map(Entry::Change));
            }
            (Event::Statement { database, sql }, Some(open)) => {
                let (effect, changes_catalog) = classify(&mut self.tables, sql, database)?;
                if changes_catalog && !std::mem::replace(&mut open.has_changes, true) {
                    self.entries.push_back(Entry::Begin(TransactionId::Binlog(self.boundary)));
                }
                match effect {
                    Effect::Rollback | Effect::RollbackToSavepoint if open.has_changes => {
                        return Err(Gap::new(ROLLED_BACK));
                    }
                    Effect::Commit | Effect::Rollback => open.has_ended = true,
                    Effect::Continue | Effect::RollbackToSavepoint => open.has_several_events = true,
                    Effect::Standalone => open.has_ended = !open.has_several_events,
                }
            }
        }
        Ok(())
    }

    /// The queries that must return no row before the transaction that has just ended is committed.
    pub(super) fn take_probes(&mut self) -> BTreeSet<String> {
        self.open.as_mut().filter(|open| open.has_ended).map_or_default(|open| std::mem::take(&mut open.probes))
    }

    /// Notes the position after an event, and commits a transaction that has ended there.
    pub(super) fn reach(&mut self, position: Position, commit_time: impl FnOnce() -> WallTime) {
        if let Some(ended) = self.open.take_if(|open| open.has_ended).filter(|ended| ended.has_changes) {
            self.committed = ended.gtid;
            self.entries.push_back(Entry::Commit(Commit { position, time: commit_time() }));
        }
        if self.open.is_none() {
            self.boundary = position;
        }
    }
}

/// What a statement does to its transaction, and whether it changes the catalog. It ran in the database `default`.
fn classify(tables: &mut Tables, sql: &[u8], default: &[u8]) -> Result<(Effect, bool), Gap> {
    let cause = match statements::check(sql, default, &tables.database) {
        Ok(effect) => return Ok((effect, statements::changes_grants(sql, default, &tables.database))),
        Err(cause) if statements::is_ddl(sql) => cause,
        Err(cause) => return Err(Gap::new(cause.0)),
    };
    let harmless = ddl::harmless(sql, &tables.unique_keys);
    let harmless = harmless.ok_or_else(|| Gap::new(format!("{}: {}", Gap::SCHEMA_CHANGED, cause.0)))?;
    harmless.partitions.into_iter().for_each(|(table, partitions)| tables.add_partitions(&table, partitions));
    Ok((Effect::Standalone, true))
}
