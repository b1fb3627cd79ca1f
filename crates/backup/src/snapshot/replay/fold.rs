//! The second pass over an interval, which turns the changes of the selected transactions into sorted edits.

mod cascade;

use std::collections::{BTreeMap, HashMap};
use std::rc::Rc;
use std::sync::Arc;

use cascade::ForeignKeys;
use strongroom_core::error::Code;
use strongroom_core::record::{Cells, ColumnId, put_cell};
use strongroom_journal::{Change, Entries, Entry, Operation};
use strongroom_model::failure::Failure;

use super::edit::{Edit, Edits, MISSING, Records, cell, inherit};
use super::error::ReplayError;
use super::outline::{Parts, Selection};
use super::overlay::Overlay;
use super::table::{LeafCache, Table};
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView};

/// The lookups that are remembered, so that a record's edits are not read again each time that it changes.
const LOOKUPS_MAX: usize = 1024;

/// What a transaction did to one record, or to a whole class if there is neither an old nor a new one.
pub(super) struct Effect<'a> {
    pub(super) transaction: u64,
    pub(super) table: &'a Table<'a>,
    /// It may have only its key columns.
    pub(super) old: Option<&'a [u8]>,
    /// It may lack unchanged columns.
    pub(super) new: Option<&'a [u8]>,
}

/// What a fold is for.
pub(super) enum Purpose<'a> {
    /// Only the class roots are needed.
    Roots,
    /// The records will be read, so their large values are stored.
    Records(&'a Overlay),
    /// Only the effects are needed. Edits are kept as far as foreign key actions depend on them.
    Effects(&'a mut dyn FnMut(&Effect<'_>) -> Result<(), ReplayError>),
}

/// The result of a fold.
pub(super) struct Folded<'a> {
    pub(super) tables: BTreeMap<&'a str, Rc<Table<'a>>>,
    pub(super) edits: Edits,
    /// The classes whose changes are not logged, each with the reason.
    pub(super) uncovered: BTreeMap<String, String>,
    /// The first sample of the sequences after the last transaction, unless it equals the base snapshot's.
    pub(super) sequences: Option<Vec<u8>>,
}

pub(super) struct Fold<'a, 'p> {
    result: Folded<'a>,
    purpose: Purpose<'p>,
    foreign_keys: ForeignKeys,
    leaves: LeafCache,
    /// By list and key: the number of edits at the time of a lookup, and its result.
    lookups: HashMap<(u32, Vec<u8>), (u64, Records)>,
    next_list: u32,
    transaction: u64,
}

impl<'a, 'p> Fold<'a, 'p> {
    pub(super) fn new<S: ObjectStore>(
        base: &'a SnapshotView<'_, S>,
        purpose: Purpose<'p>,
        area: &Arc<SpillArea>,
    ) -> Self
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (mut tables, mut next_list) = (BTreeMap::new(), 0);
        for class in base.classes() {
            tables.insert(class.name(), Rc::new(Table::new(class, next_list)));
            next_list += 1;
        }
        Self {
            result: Folded { tables, edits: Edits::new(area), uncovered: BTreeMap::new(), sequences: None },
            purpose,
            foreign_keys: ForeignKeys::new(area),
            leaves: LeafCache::default(),
            lookups: HashMap::new(),
            next_list,
            transaction: 0,
        }
    }

    /// Reads the interval up to the mark that confirms the last selected transaction.
    pub(super) fn run(mut self, parts: Parts<'_>, selection: &Selection) -> Result<Folded<'a>, Failure> {
        let mut is_selected = false;
        for part in parts {
            for entry in Entries::new(&part?) {
                match entry.map_err(ReplayError::from)? {
                    Entry::Start(coverage) => {
                        self.foreign_keys.define(coverage.foreign_keys);
                        self.result.uncovered = coverage.uncovered;
                        self.result.uncovered.retain(|class, _| self.result.tables.contains_key(class.as_str()));
                    }
                    Entry::Begin(_) => {
                        self.transaction += 1;
                        is_selected = selection.contains(self.transaction);
                    }
                    Entry::Change(change) if is_selected => self.change(change)?,
                    Entry::Change(_) | Entry::Commit(_) | Entry::Gap(_) => is_selected = false,
                    Entry::Mark(mark) => {
                        self.result.sequences = mark.sequences.or(self.result.sequences.take());
                        if self.transaction >= selection.last {
                            return Ok(self.result);
                        }
                    }
                }
            }
        }
        if selection.last == 0 {
            return Ok(self.result);
        }
        Err(Failure::new(Code::JournalGap, "a part of the journal became unavailable while it was read")
            .advise("Check the depots with `strongroom status`, then run the command again."))
    }

    fn table(&self, class: &str) -> Result<Rc<Table<'a>>, ReplayError> {
        let unknown = || ReplayError::mismatch(class, "there are changes, but the base snapshot lacks the class");
        self.result.tables.get(class).cloned().ok_or_else(unknown)
    }

    /// The record of a row that is added.
    fn record(&self, table: &Table<'_>, row: Vec<u8>) -> Result<Vec<u8>, ReplayError> {
        table.record(row, if let Purpose::Records(overlay) = self.purpose { Some(overlay) } else { None })
    }

    fn keeps_edits(&self, table: &Table<'_>) -> bool {
        !matches!(self.purpose, Purpose::Effects(_)) || self.foreign_keys.involve(table.name())
    }

    fn change(&mut self, Change { class, operation, cascades }: Change) -> Result<(), ReplayError> {
        if self.result.uncovered.contains_key(&class) {
            return Ok(());
        }
        let table = self.table(&class)?;
        let (mut old, mut new, mut unchanged) = match operation {
            Operation::Insert { row } => {
                let record = self.record(&table, row)?;
                return self.write(&table, None, Some(&record), Vec::new());
            }
            Operation::Truncate => {
                self.result.tables.insert(table.name(), Rc::new(table.truncated(self.next_list)));
                self.next_list += 1;
                return self.write(&table, None, None, Vec::new());
            }
            Operation::Delete { old } => (table.record(old, None)?, None, Vec::new()),
            Operation::Update { old, row, unchanged } => {
                let new = self.record(&table, row)?;
                (old.map_or_else(|| key_columns(&table, &new), |old| table.record(old, None))?, Some(new), unchanged)
            }
        };
        if cascades && self.foreign_keys.need_more_of(&class, &old) {
            old = self.complete(&table, &old)?;
        }
        if let Some(new) = new.as_mut().filter(|_| !unchanged.is_empty()) {
            *new = inherit(new, &old, &unchanged)?;
            unchanged.retain(|column| matches!(cell(&old, *column), Ok(None)));
            // An edit can inherit values only under the same key, and foreign key actions need them now.
            let is_urgent = self.foreign_keys.involve(&class) || table.key(new)? != table.key(&old)?;
            if !unchanged.is_empty() && is_urgent && self.keeps_edits(&table) {
                *new = inherit(new, &self.complete(&table, &old)?, &std::mem::take(&mut unchanged))?;
            }
        }
        self.write(&table, Some(&old), new.as_deref(), unchanged)?;
        if cascades { self.cascade(&table, &old, new.as_deref(), 0) } else { Ok(()) }
    }

    /// Records one effect.
    fn write(
        &mut self,
        table: &Table<'_>,
        old: Option<&[u8]>,
        new: Option<&[u8]>,
        inherits: Vec<ColumnId>,
    ) -> Result<(), ReplayError> {
        if let Purpose::Effects(observe) = &mut self.purpose {
            observe(&Effect { transaction: self.transaction, table, old, new })?;
        }
        if !self.keeps_edits(table) {
            return Ok(());
        }
        let (old_key, new_key) = (old.map(|it| table.key(it)).transpose()?, new.map(|it| table.key(it)).transpose()?);
        let mut removes = old.map(|old| table.context.ids.record(old));
        if let Some((key, digest)) = old_key.as_ref().zip(removes.take_if(|_| old_key != new_key)) {
            self.result.edits.push(table.list, key, &Edit::removing(digest))?;
        }
        if let Some((key, record)) = new_key.zip(new) {
            self.result.edits.push(table.list, &key, &Edit { removes, adds: Some(record.to_vec()), inherits })?;
            self.foreign_keys.note(table, record)?;
        }
        Ok(())
    }

    /// The current record that an old row identifies.
    fn complete(&mut self, table: &Table<'_>, old: &[u8]) -> Result<Vec<u8>, ReplayError> {
        let ids = &table.context.ids;
        let found = self.lookup(table, &table.key(old)?)?.take(ids, ids.record(old));
        found.ok_or_else(|| ReplayError::mismatch(table.name(), MISSING))
    }

    /// The current records under a key.
    fn lookup(&mut self, table: &Table<'_>, key: &[u8]) -> Result<Records, ReplayError> {
        let name = (table.list, key.to_vec());
        let (since, mut records) = match self.lookups.remove(&name) {
            Some(earlier) => earlier,
            None => (0, table.base_records(key, &mut self.leaves)?),
        };
        self.result.edits.of_key(table.list, key, since)?.apply(&table.context.ids, table.name(), &mut records)?;
        if self.lookups.len() >= LOOKUPS_MAX {
            self.lookups.clear();
        }
        self.lookups.insert(name, (self.result.edits.count(), records.clone()));
        Ok(records)
    }
}

/// The old row of an update that keeps its key.
fn key_columns(table: &Table<'_>, new: &[u8]) -> Result<Vec<u8>, ReplayError> {
    let Some(plan) = &table.context.key_plan else {
        return Err(ReplayError::mismatch(table.name(), "an update does not identify its record"));
    };
    let (mut old, mut previous) = (Vec::new(), ColumnId(0));
    for cell in Cells::new(new) {
        let cell = cell?;
        if plan.has(cell.column) {
            put_cell(&mut old, std::mem::replace(&mut previous, cell.column), cell);
        }
    }
    Ok(old)
}
