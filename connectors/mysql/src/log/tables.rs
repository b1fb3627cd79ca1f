//! Decides which tables the journal covers, and converts their row events to changes.

use std::collections::{BTreeMap, BTreeSet};

use mysql_async::binlog::RowsEventFlags;
use mysql_async::binlog::events::RowsEventData;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::record::ClassSchema;
use strongroom_journal::{Change, Coverage, Gap, Operation};

use super::catalog::Catalog;
use super::foreign_keys::{Actions, Write};
use super::records::{self, Buffers, ClassDecoder};
use crate::binlog::cascades::{self, Cascade, Writes};
use crate::binlog::encoding::Encoding;
use crate::binlog::images::{Cell, PARTIAL_JSON, RowChange, RowFormat, TableMap};
use crate::binlog::state::LogState;
use crate::catalog::{Table, TableKind};
use crate::definitions::table_parts;
use crate::quote;
use crate::session::Session;

const OTHER_COLUMNS: &str = "the binlog has rows that do not match their table's definition";
const UNREPLAYABLE: &str = "a foreign key action may have changed rows, and can't be replayed";

/// The followed tables of a database.
pub(super) struct Tables {
    pub(super) database: String,
    pub(super) coverage: Coverage,
    pub(super) findings: Vec<Finding>,
    state: LogState,
    /// By [`LogState::fold`] of their names.
    followed: BTreeMap<String, Followed>,
    /// All tables of the base snapshot, in the same form.
    known: BTreeSet<String>,
    /// The names of their unique keys, in lower case.
    pub(super) unique_keys: BTreeSet<String>,
    /// The partitions that tables have gained since, by the same key as `followed`.
    new_partitions: BTreeMap<String, Vec<String>>,
    /// The counters when following began.
    counters: BTreeMap<String, String>,
    buffers: Buffers,
}

impl Tables {
    pub(super) fn new(
        session: &mut Session,
        state: &LogState,
        catalog: &Catalog,
        schemas: &BTreeMap<String, ClassSchema>,
    ) -> Result<Self, SourceError> {
        let Catalog { tables, definitions, counters } = catalog;
        let statements = definitions.tables();
        let sql = |table: &Table| statements.get(table.name.as_str()).copied().unwrap_or_default();
        let cascades: Vec<Cascade> = tables.iter().flat_map(|it| cascades::into_table(it, sql(it), tables)).collect();
        let no_writes = Writes::default();
        let dependent = cascades::reached(&cascades, |_| Some(&no_writes));
        let (mut uncovered, mut covered, mut decoders) = (BTreeMap::new(), BTreeMap::new(), Vec::new());
        for table in tables {
            let mut classes = Vec::new();
            for schema in catalog.classes(table).iter().filter_map(|class| schemas.get(class)) {
                let obstacle = obstacle(table, &dependent);
                if obstacle.is_none()
                    && let Some(decoder) = ClassDecoder::new(session, table, schema)?
                {
                    classes.push(decoder);
                    covered.entry(table.name.as_str()).or_insert(schema);
                } else {
                    let reason = obstacle.unwrap_or_else(|| "unknown or obsolete column type".to_owned());
                    uncovered.insert(schema.name.clone(), reason);
                }
            }
            decoders.push(classes);
        }
        let not_covered = |(class, reason): (&String, &String)| {
            Finding::warning(class, format!("is not journalled, and is restored from the base snapshot: {reason}"))
        };
        let mut findings: Vec<Finding> = uncovered.iter().map(not_covered).collect();
        let (actions, mut followed) = (Actions::new(&cascades, tables, &covered), BTreeMap::new());
        for (table, classes) in tables.iter().zip(decoders) {
            let writes = actions.unreplayable(&table.name);
            findings.extend(unreplayable_finding(table, &writes));
            if !classes.is_empty() || !writes.is_empty() || table.kind == TableKind::Sequence {
                let entry = Followed::new(table, sql(table), classes, writes.into_keys().collect());
                followed.insert(state.fold(&table.name).into_owned(), entry);
            }
        }
        Ok(Self {
            database: state.fold(&definitions.database).into_owned(),
            coverage: Coverage { uncovered, foreign_keys: actions.replayed() },
            findings,
            state: state.clone(),
            followed,
            known: tables.iter().map(|table| state.fold(&table.name).into_owned()).collect(),
            unique_keys: tables.iter().flat_map(|it| &it.unique_keys).map(|key| key.name.to_lowercase()).collect(),
            new_partitions: BTreeMap::new(),
            counters: counters.clone(),
            buffers: Buffers::default(),
        })
    }

    /// The changes in a row event.
    pub(super) fn changes(&mut self, map: &TableMap, rows: &RowsEventData<'_>) -> Result<Vec<Change>, Gap> {
        let is_own = *self.state.fold(&map.database) == *self.database;
        let name = self.state.fold(&map.name);
        if is_own && !self.known.contains(&*name) {
            return Err(Gap::new(format!("{}: a new table has rows", Gap::SCHEMA_CHANGED)));
        }
        let Some(table) = self.followed.get_mut(&*name).filter(|_| is_own) else { return Ok(Vec::new()) };
        let changes = table.changes(map, rows, &mut self.buffers);
        changes.map_err(|reason| Gap::new(reason).in_class(quote::class_of(&table.name)))
    }

    pub(super) fn add_partitions(&mut self, table: &str, partitions: Vec<String>) {
        self.new_partitions.entry(self.state.fold(table).into_owned()).or_default().extend(partitions);
    }

    /// The query for a row in a table's new partitions, which the base snapshot's definition would refuse.
    pub(super) fn partition_probe(&self, map: &TableMap) -> Option<String> {
        let partitions = self.new_partitions.get(&*self.state.fold(&map.name))?;
        let list = partitions.iter().map(|it| quote::name(it)).collect::<Vec<_>>().join(", ");
        Some(format!(
            "SELECT 1 FROM {}.{} PARTITION ({list}) LIMIT 1",
            quote::name(&map.database),
            quote::name(&map.name)
        ))
    }

    /// The blob `sequences`. It is derived from the rows, so that a mark opens no table and survives a dropped one.
    pub(super) fn sequences(&self) -> Option<Vec<u8>> {
        let mut counters = self.counters.clone();
        for table in self.followed.values() {
            let Some(Counter { next: Some(next), is_sequence, .. }) = table.counter else { continue };
            if is_sequence || next > counters.get(&table.name).and_then(|first| first.parse().ok()).unwrap_or(1_i128) {
                counters.insert(table.name.clone(), next.to_string());
            }
        }
        serde_json::to_vec(&counters).ok()
    }
}

/// Why the log does not account for a table's rows.
fn obstacle(table: &Table, dependent: &BTreeSet<&str>) -> Option<String> {
    if !table.engine.eq_ignore_ascii_case("innodb") {
        // Its rows in a snapshot are not those at the snapshot's position.
        Some(format!("{} table", table.engine))
    } else if records::period(table).is_some_and(|[start, _]| !start.declared_type.starts_with("timestamp")) {
        Some("versioned by transaction ids".to_owned())
    } else {
        dependent.contains(table.name.as_str()).then(|| "foreign key action from outside the database".to_owned())
    }
}

fn unreplayable_finding(table: &Table, writes: &BTreeMap<Write, &str>) -> Option<Finding> {
    let (first, child) = writes.first_key_value()?;
    let cause = match (first, writes.len()) {
        (Write::Delete, 1) => "deleting a row",
        (Write::Delete, _) => "deleting a row or changing its key",
        (Write::Update(_), _) => "changing a row's key",
    };
    let message = format!(
        "{cause} causes a gap and a new snapshot, because the foreign key action on {child} can't be replayed. That needs \
         keys that are compared byte for byte, and a child without system versioning"
    );
    Some(Finding::warning(quote::class_of(&table.name), message))
}

/// An `AUTO_INCREMENT` column, or the next value of a sequence.
struct Counter {
    in_log: usize,
    encoding: Encoding,
    is_sequence: bool,
    /// According to the rows so far.
    next: Option<i128>,
    text: Vec<u8>,
}

impl Counter {
    fn of(table: &Table) -> Option<Self> {
        let is_sequence = table.kind == TableKind::Sequence;
        let column = table.columns.iter().find(|column| is_sequence || column.is_auto_increment())?;
        Some(Self {
            in_log: column.index()?,
            encoding: Encoding::of(column)?,
            is_sequence,
            next: None,
            text: Vec::new(),
        })
    }

    fn observe(&mut self, image: &[Cell<'_>]) {
        if let Some(Cell::Value(bytes)) = image.get(self.in_log)
            && self.encoding.decode(bytes, &mut self.text).is_some()
            && let Ok(value) = String::from_utf8_lossy(&self.text).parse::<i128>()
        {
            self.next = if self.is_sequence { Some(value) } else { self.next.max(Some(value + 1)) };
        }
    }
}

/// A table whose row events matter.
struct Followed {
    name: String,
    classes: Vec<ClassDecoder>,
    unreplayable: Vec<Write>,
    counter: Option<Counter>,
    /// MariaDB also logs a hidden column for each unique index over a hash.
    columns: std::ops::RangeInclusive<usize>,
    /// That of the first event. Only DDL under `sql_log_bin = 0` changes it.
    format: Option<RowFormat>,
    /// A deletion from a system-versioned table is logged as an update of this column.
    row_end: Option<usize>,
}

impl Followed {
    fn new(table: &Table, sql: &[u8], classes: Vec<ClassDecoder>, unreplayable: Vec<Write>) -> Self {
        let implicit = records::period(table).iter().flatten().filter(|column| column.name.is_empty()).count();
        let hashes = table_parts(&table.name, sql).iter().filter(|part| part.has(&["USING", "HASH"])).count();
        let columns = table.columns.len() + implicit;
        Self {
            name: table.name.clone(),
            classes,
            unreplayable,
            counter: Counter::of(table),
            columns: columns..=columns + hashes,
            format: None,
            row_end: records::period(table).and_then(|[_, end]| end.index()),
        }
    }

    fn changes(
        &mut self,
        map: &TableMap,
        rows: &RowsEventData<'_>,
        buffers: &mut Buffers,
    ) -> Result<Vec<Change>, &'static str> {
        if matches!(rows, RowsEventData::PartialUpdateRowsEvent(_)) {
            return Err(PARTIAL_JSON);
        }
        let format =
            map.format.as_ref().filter(|format| self.columns.contains(&format.columns())).ok_or(OTHER_COLUMNS)?;
        if *self.format.get_or_insert_with(|| format.clone()) != *format {
            return Err(OTHER_COLUMNS);
        }
        let cascades = has_unlogged_actions(rows);
        let (mut changes, mut outcome) = (Vec::new(), Ok(()));
        let mut add = |change: &RowChange<'_>| {
            if cascades && self.is_unreplayable(change) {
                return Err(UNREPLAYABLE);
            }
            if let Some(counter) = &mut self.counter {
                counter.observe(&change.after);
            }
            for decoder in &self.classes {
                let wrap = |operation: Operation| Change { class: decoder.class.clone(), operation, cascades };
                changes.extend(decoder.operation(change, buffers)?.map(wrap));
            }
            Ok(())
        };
        format.split(rows, |change| outcome = outcome.and_then(|()| add(change))).ok_or(OTHER_COLUMNS)?;
        outcome.map(|()| changes)
    }

    fn is_unreplayable(&self, RowChange { before, after }: &RowChange<'_>) -> bool {
        let is_made = |write: &Write| match *write {
            Write::Delete => after.is_empty() || self.row_end.is_some_and(|at| before.get(at) != after.get(at)),
            Write::Update(at) => !after.is_empty() && before.get(at) != after.get(at),
        };
        !before.is_empty() && self.unreplayable.iter().any(is_made)
    }
}

/// Whether the foreign key actions that these rows start are missing from the log, so that a replay has to perform them.
/// Since 9.6, MySQL logs their rows by default, and says so in each event.
fn has_unlogged_actions(rows: &RowsEventData<'_>) -> bool {
    /// `USE_SQL_FOREIGN_KEY_F`, which the binlog library does not know.
    const ACTIONS_ARE_LOGGED: u16 = 0x0010;
    let flags = match rows {
        RowsEventData::WriteRowsEvent(event) => event.flags_raw(),
        RowsEventData::UpdateRowsEvent(event) => event.flags_raw(),
        RowsEventData::DeleteRowsEvent(event) => event.flags_raw(),
        // MariaDB writes events of version 1, in which this bit has no such meaning.
        other => other.flags().bits(),
    };
    flags & (RowsEventFlags::NO_FOREIGN_KEY_CHECKS.bits() | ACTIONS_ARE_LOGGED) == 0
}
