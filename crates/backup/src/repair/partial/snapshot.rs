//! Looks up a snapshot's rows by key, by reference, and by column values.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use strongroom_connector::live::LiveReference;
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_core::graph::{RecordName, Target, Tuple};
use strongroom_core::record::{Cell, Cells, ClassSchema, ColumnId, KeyPlan, put_cell};
use strongroom_core::tree::reader::TreeReader;

use super::columns::{convert_all, target_columns};
use super::error::PartialError;
use super::session::{RECORDS_MAX, ROW_BYTES_MAX, too_much};
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView};

/// The rows of a snapshot, with readers that remember what they read.
pub(super) struct SnapshotRows<'a, S: ObjectStore>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    pub(super) view: &'a SnapshotView<'a, S>,
    classes: BTreeMap<&'a str, ClassView<'a, S>>,
    /// Classes that only a later snapshot has. They have no rows here.
    pub(super) added: Vec<&'a ClassSchema>,
    readers: RefCell<BTreeMap<String, TreeReader<'a, S>>>,
    /// The results of earlier scans. A restore plans twice, the second time while it holds locks.
    scans: RefCell<Vec<(String, Wanted, KeyedRows)>>,
}

/// Rows of one class by their encoded keys.
pub(super) type KeyedRows = BTreeMap<Vec<u8>, Row>;

/// The same, each with its number of copies, which is 1 in a class with a key.
pub(super) type CountedRows = BTreeMap<Vec<u8>, (Row, usize)>;

/// Values that are looked for, by their columns.
pub(super) type Wanted = BTreeMap<Vec<ColumnId>, HashSet<Vec<Value>>>;

/// The records that each target of a reference stands for, in the order of their keys.
pub(super) type Found = HashMap<Target, Vec<(RecordName, Row)>>;

/// Decides whether a canonical record is wanted.
pub(super) type Filter<'f> = dyn Fn(&[u8]) -> bool + Sync + 'f;

/// The rows of a snapshot, wherever it is stored. A class that it lacks has none.
pub(super) trait Rows {
    fn schema(&self, class: &str) -> Option<&ClassSchema>;

    /// The number of records in a class.
    fn count(&self, class: &str) -> u64;

    /// The row with the highest key.
    fn last(&self, class: &str) -> Result<Option<Row>, PartialError>;

    /// The row with an encoded key.
    fn row(&self, class: &str, key: &[u8]) -> Result<Option<Row>, PartialError>;

    /// The row with an encoded key, in the first class with a text key that has it.
    fn row_of_any_class(&self, key: &[u8]) -> Result<Option<(RecordName, Row)>, PartialError>;

    /// The rows that a filter accepts. It reads the whole class.
    fn select(&self, class: &str, is_wanted: &Filter<'_>) -> Result<KeyedRows, PartialError> {
        Ok(self.counted(class, is_wanted)?.into_iter().map(|(key, (row, _))| (key, row)).collect())
    }

    /// The same, with the numbers of equal rows.
    fn counted(&self, class: &str, is_wanted: &Filter<'_>) -> Result<CountedRows, PartialError>;

    /// The rows that have one of some values. Unless these are keys, it reads the whole class.
    fn holding(&self, class: &str, wanted: &Wanted) -> Result<KeyedRows, PartialError>;

    /// Where a reference of the target would lead in the snapshot; nothing if that lacks the class or a column.
    fn target_of(
        &self,
        from: &ClassSchema,
        reference: &LiveReference,
        values: &[Value],
    ) -> Result<Option<Target>, PartialError> {
        let Some(schema) = self.schema(&reference.class) else { return Ok(None) };
        let columns = target_columns(schema, &reference.target_columns);
        if columns.len() != reference.target_columns.len() || columns.len() != values.len() {
            return Ok(None);
        }
        let values = convert_all(values, from, &reference.columns, schema, &columns);
        let row = row_of(&columns, &values)?;
        let (class, keys) = (reference.class.clone(), key_columns(schema));
        let is_key = keys.len() == columns.len() && keys.iter().all(|key| columns.contains(key));
        Ok(Some(match KeyPlan::new(schema).filter(|_| is_key) {
            Some(plan) => Target::Record(RecordName { class, key: row.key(&plan)? }),
            None => Target::Unique { class, values: Tuple { columns, cells: row.as_bytes().to_vec() } },
        }))
    }

    /// The records that some references lead to. A class whose records are not named by their keys is read once.
    fn targets(&self, wanted: &HashSet<Target>) -> Result<Found, PartialError> {
        let mut found = Found::new();
        let mut by_values: HashMap<(&str, &[ColumnId], Vec<Value>), &Target> = HashMap::new();
        let mut searched: BTreeMap<&str, Wanted> = BTreeMap::new();
        for target in wanted {
            let record = match target {
                Target::Record(name) => self.row(&name.class, &name.key)?.map(|row| (name.clone(), row)),
                Target::AnyClass(key) => self.row_of_any_class(key)?,
                Target::Unique { class, values: tuple } => {
                    let Some(values) = Row::from_bytes(&tuple.cells)?.values(&tuple.columns) else { continue };
                    searched.entry(class).or_default().entry(tuple.columns.clone()).or_default().insert(values.clone());
                    by_values.insert((class, &tuple.columns, values), target);
                    None
                }
                Target::NoClass { .. } | Target::Half => None,
            };
            found.extend(record.map(|record| (target.clone(), vec![record])));
        }
        for (class, wanted) in
            searched.iter().filter(|(class, _)| self.schema(class).is_some_and(|it| !it.is_keyless()))
        {
            for (key, row) in self.holding(class, wanted)? {
                for target in wanted.keys().filter_map(|it| by_values.get(&(*class, it.as_slice(), row.values(it)?))) {
                    let name = RecordName { class: (*class).to_owned(), key: key.clone() };
                    found.entry((*target).clone()).or_default().push((name, row.clone()));
                }
            }
        }
        Ok(found)
    }
}

impl<'a, S: ObjectStore> SnapshotRows<'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    pub(super) fn new(view: &'a SnapshotView<'a, S>) -> Self {
        let classes = view.classes().map(|class| (class.name(), class)).collect();
        Self { view, classes, added: Vec::new(), readers: RefCell::default(), scans: RefCell::default() }
    }

    pub(super) fn class(&self, name: &str) -> Option<&ClassView<'a, S>> {
        self.classes.get(name)
    }
}

impl<S: ObjectStore> Rows for SnapshotRows<'_, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn schema(&self, class: &str) -> Option<&ClassSchema> {
        self.class(class).map(ClassView::schema).or_else(|| self.added.iter().copied().find(|it| it.name == class))
    }

    fn count(&self, class: &str) -> u64 {
        self.class(class).map_or(0, |class| class.entry().records)
    }

    fn last(&self, name: &str) -> Result<Option<Row>, PartialError> {
        let Some((class, position)) = self.class(name).zip(self.count(name).checked_sub(1)) else { return Ok(None) };
        class.nth(position)?.map(|record| Ok(Row::new(&record, &class.large_values(&record)?)?)).transpose()
    }

    fn row(&self, name: &str, key: &[u8]) -> Result<Option<Row>, PartialError> {
        let Some(class) = self.class(name) else { return Ok(None) };
        let mut readers = self.readers.borrow_mut();
        let reader = readers.entry(name.to_owned()).or_insert_with(|| class.reader());
        let found = class.find(reader, key)?;
        found.map(|found| Ok(Row::new(&found.record, &class.large_values(&found.record)?)?)).transpose()
    }

    fn row_of_any_class(&self, key: &[u8]) -> Result<Option<(RecordName, Row)>, PartialError> {
        for class in self.view.classes().filter(|class| class.schema().text_key().is_some()) {
            if let Some(row) = self.row(class.name(), key)? {
                return Ok(Some((RecordName { class: class.name().to_owned(), key: key.to_vec() }, row)));
            }
        }
        Ok(None)
    }

    fn counted(&self, name: &str, is_wanted: &Filter<'_>) -> Result<CountedRows, PartialError> {
        let Some(class) = self.class(name).filter(|class| class.entry().records > 0) else {
            return Ok(CountedRows::new());
        };
        let (mut rows, mut bytes) = (Vec::<(Row, usize)>::new(), 0);
        let select =
            |record: &[u8]| is_wanted(record).then(|| Ok(Row::new(record, &class.large_values(record)?)?)).transpose();
        class.scan(select, |row| {
            // Equal records are stored next to each other.
            if let Some((_, count)) = rows.last_mut().filter(|last| last.0 == row) {
                *count += 1;
                return;
            }
            bytes += row.as_bytes().len();
            if rows.len() <= RECORDS_MAX && bytes <= ROW_BYTES_MAX {
                rows.push((row, 1));
            }
        })?;
        if rows.len() > RECORDS_MAX || bytes > ROW_BYTES_MAX {
            return Err(too_much());
        }
        // A record of a keyless class is identified by its content.
        let plan = KeyPlan::new(class.schema());
        let key = |row: &Row| plan.as_ref().map_or_else(|| Ok(row.as_bytes().to_vec()), |plan| row.key(plan));
        let mut counted = CountedRows::new();
        for (row, count) in rows {
            counted.entry(key(&row)?).or_insert((row, 0)).1 += count;
        }
        Ok(counted)
    }

    fn holding(&self, class: &str, wanted: &Wanted) -> Result<KeyedRows, PartialError> {
        let Some(schema) = self.schema(class) else { return Ok(KeyedRows::new()) };
        if let Some(plan) = KeyPlan::new(schema).filter(|_| wanted.keys().all(|it| it == key_columns(schema))) {
            let mut rows = KeyedRows::new();
            for values in wanted.values().flatten() {
                let key = row_of(key_columns(schema), values)?.key(&plan)?;
                rows.extend(self.row(class, &key)?.map(|row| (key, row)));
            }
            return Ok(rows);
        }
        if let Some((.., rows)) = self.scans.borrow().iter().find(|it| it.0 == class && it.1 == *wanted) {
            return Ok(rows.clone());
        }
        let matcher = Matcher::new(wanted);
        let rows = self.select(class, &|record| matcher.matches(record))?;
        self.scans.borrow_mut().push((class.to_owned(), wanted.clone(), rows.clone()));
        Ok(rows)
    }
}

/// Tests records for wanted values, without allocating for those that don't match.
struct Matcher<'w> {
    wanted: &'w Wanted,
    /// The wanted values of the last column of each set.
    probes: BTreeMap<ColumnId, BTreeSet<&'w [u8]>>,
}

impl<'w> Matcher<'w> {
    fn new(wanted: &'w Wanted) -> Self {
        let mut probes: BTreeMap<ColumnId, BTreeSet<&[u8]>> = BTreeMap::new();
        for (column, values) in wanted.iter().filter_map(|(columns, values)| Some((columns.last()?, values))) {
            probes.entry(*column).or_default().extend(values.iter().filter_map(|it| Some(it.last()?.bytes.as_slice())));
        }
        Self { wanted, probes }
    }

    fn matches(&self, record: &[u8]) -> bool {
        let last = self.probes.keys().next_back();
        let mut cells = Cells::new(record).map_while(Result::ok).take_while(|cell| Some(&cell.column) <= last);
        cells.any(|cell| self.probes.get(&cell.column).is_some_and(|values| values.contains(cell.bytes)))
            && self
                .wanted
                .iter()
                .any(|(columns, values)| values_of(record, columns).is_some_and(|it| values.contains(&it)))
    }
}

/// The values of a record in some columns; nothing if one of them is NULL. Large values are never part of a reference.
fn values_of(record: &[u8], columns: &[ColumnId]) -> Option<Vec<Value>> {
    let value = |column: &ColumnId| {
        let mut cells = Cells::new(record).filter_map(Result::ok);
        let cell = cells.find(|cell| cell.column >= *column).filter(|cell| cell.column == *column)?;
        Some(Value { kind: cell.kind, bytes: cell.bytes.to_vec() })
    };
    columns.iter().map(value).collect()
}

/// A row that has these values and no others.
fn row_of(columns: &[ColumnId], values: &[Value]) -> Result<Row, PartialError> {
    let mut cells: Vec<(&ColumnId, &Value)> = columns.iter().zip(values).collect();
    cells.sort_by_key(|(column, _)| **column);
    let mut out = Vec::new();
    let mut previous = ColumnId(0);
    for (column, value) in cells {
        put_cell(&mut out, previous, Cell { column: *column, kind: value.kind, bytes: &value.bytes });
        previous = *column;
    }
    Ok(Row::from_bytes(&out)?)
}
