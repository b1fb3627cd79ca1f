//! The write checks that all connectors share. They take one record through the session of a partial restore, and read
//! each result on a new connection.

use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::error::Code;
use strongroom_core::record::{CellKind, Codec, ColumnId, DynamicValue, Encoded};

use super::{Checks, Outcome};
use crate::live::{Change, Hold, Intent, LiveClass, LiveSession, LiveTarget, Lookup, RecordKey};
use crate::row::{Row, Value, key_columns};
use crate::source::{RowWriter, SourceError};

/// What [`table_lifecycle`] does, for [`crate::Connector::write_check_plan`].
pub const TABLE_PLAN: &str = "Creates one table, writes and deletes one row in it, and drops the table.";

/// The most rows that a lookup of one key may return.
const ROWS_MAX: usize = 16;

/// A record that a test system accepts.
#[derive(Clone, Debug)]
pub struct TestRecord {
    /// Its class.
    pub class: String,
    /// Column names and values as a snapshot holds them. The key is a placeholder if the server assigns it.
    pub fields: Vec<(String, String)>,
    /// One column and its second value.
    pub change: (String, String),
}

/// Creates, reads, changes, deletes and re-creates a record, and deletes it again.
pub fn record_lifecycle(checks: &mut Checks, target: &dyn LiveTarget, record: &TestRecord) {
    let mut lifecycle = Lifecycle::new(target, record);
    let exists = checks.run("write.create", "A record can be created", || lifecycle.create());
    lifecycle.finish(checks, exists);
}

/// Like [`record_lifecycle`], for a record that the caller has created.
pub fn existing_record_lifecycle(checks: &mut Checks, target: &dyn LiveTarget, record: &TestRecord) {
    Lifecycle { is_ours: true, ..Lifecycle::new(target, record) }.finish(checks, true);
}

/// Runs [`record_lifecycle`] in a new table of an SQL database. `table` is its class, and must need no quotes.
pub fn table_lifecycle(
    checks: &mut Checks,
    target: &dyn LiveTarget,
    table: &str,
    execute: &mut dyn FnMut(&str) -> Result<(), SourceError>,
) -> Result<(), SourceError> {
    execute(&format!("CREATE TABLE {table} (id varchar(40) NOT NULL PRIMARY KEY, note text)"))?;
    let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
    let fields = vec![field("id", "test"), field("note", "'single', \"double\", \\, tab\t, line\n and space ")];
    record_lifecycle(checks, target, &TestRecord { class: table.to_owned(), fields, change: field("note", "changed") });
    checks.run("write.drop_table", "The test table can be dropped", || {
        execute(&format!("DROP TABLE {table}")).map(|()| Outcome::Passed)
    });
    Ok(())
}

struct Lifecycle<'a> {
    target: &'a dyn LiveTarget,
    record: &'a TestRecord,
    /// Rows hold their values inline, so the key of these functions does not matter.
    ids: IdFunctions,
    /// The key that the server assigned, if it assigns keys.
    assigned: Option<Vec<Value>>,
    /// Whether a record with the key is known to be the test's own, and so may be deleted.
    is_ours: bool,
    /// The record as it was read after its creation, which is what a snapshot would hold.
    saved: Row,
    /// The records that the server created together with it.
    by_products: Vec<RecordKey>,
}

impl<'a> Lifecycle<'a> {
    fn new(target: &'a dyn LiveTarget, record: &'a TestRecord) -> Self {
        let ids = IdFunctions::new(CipherSuite::Fips, &IdKey::from_bytes([0; 32]));
        Self { target, record, ids, assigned: None, is_ours: false, saved: Row::default(), by_products: Vec::new() }
    }

    fn finish(mut self, checks: &mut Checks, exists: bool) {
        let TestRecord { fields, change, .. } = self.record;
        let is_read = checks.run_if(exists, "write.read_back", "It has the values that were written", || {
            self.saved = self.current()?.unwrap_or_default();
            self.compare(fields)
        });
        let changed: Vec<_> = fields.iter().filter(|(name, _)| *name != change.0).chain([change]).cloned().collect();
        let is_changed = checks.run_if(is_read, "write.change", "One field can be changed alone", || {
            self.update()?;
            self.compare(&changed)
        });
        checks.run_if(is_changed, "write.repeat", "Repeating the change has no effect", || {
            let before = self.current()?;
            self.update()?;
            Ok(Outcome::require(before == self.current()?, "the record changed again"))
        });
        let is_deleted = checks.run_if(is_read, "write.delete", "A deleted record is not returned", || self.delete());
        checks.run_if(is_deleted, "write.recreate", "A deleted record can be restored", || {
            self.insert(&self.saved.clone())?;
            self.compare(fields)
        });
        checks.run_if(self.is_ours, "write.clean_up", "The test record is removed", || {
            if exists || self.current()?.is_some() { self.delete() } else { Ok(Outcome::BLOCKED) }
        });
    }

    fn create(&mut self) -> Result<Outcome, SourceError> {
        if self.current()?.is_some() {
            return Ok(Outcome::NotRun("another record has the key of the test record"));
        }
        self.is_ours = true;
        let (_, class) = self.open(Intent::Look)?;
        match self.insert(&self.row(&class, &self.record.fields)?) {
            // Unlike a snapshot's record, this one omits fields. A commit reports their defaults as differences if it
            // can't clear them. The next check compares the given fields.
            Err(error) if error.code() == Code::TargetFailed && self.current()?.is_some() => Ok(Outcome::Passed),
            inserted => inserted.map(|()| Outcome::Passed),
        }
    }

    fn insert(&mut self, row: &Row) -> Result<(), SourceError> {
        let (mut session, class) = self.open(Intent::Write)?;
        session.apply(&class, &Change::Insert { columns: &row.columns(), rows: &[row] })?;
        let committed = session.commit();
        self.by_products.extend(session.commit_report().created);
        let placeholder = row.key_text(&class.schema).parse::<i64>().ok();
        let assigned = placeholder.and_then(|id| session.id_map().get(&self.record.class)?.pairs.get(&id).copied());
        if let Some(id) = assigned {
            self.assigned = Some(vec![Value { kind: CellKind::Canonical, bytes: id.to_string().into_bytes() }]);
        }
        committed
    }

    fn update(&self) -> Result<(), SourceError> {
        let (mut session, class) = self.open(Intent::Write)?;
        let row = self.find(session.as_mut(), &class)?.ok_or_else(|| self.error("the test record has disappeared"))?;
        let to = self.row(&class, std::slice::from_ref(&self.record.change))?;
        session.apply(&class, &Change::Update { row: &row, columns: &to.columns(), to: &to })?;
        session.commit()
    }

    fn delete(&self) -> Result<Outcome, SourceError> {
        let (_, class) = self.open(Intent::Look)?;
        let own = RecordKey { class: self.record.class.clone(), values: self.key(&class)? };
        for RecordKey { class, values } in std::iter::once(&own).chain(&self.by_products) {
            let (mut session, class) = self.open_class(class, Intent::Write)?;
            if let Some(row) = self.find_by_key(session.as_mut(), &class, values)? {
                session.apply(&class, &Change::Delete { rows: &[&row] })?;
                session.commit()?;
            }
        }
        Ok(Outcome::require(self.current()?.is_none(), "the server still returns the record"))
    }

    /// Whether the record has these fields, apart from its key.
    fn compare(&self, fields: &[(String, String)]) -> Result<Outcome, SourceError> {
        let (mut session, class) = self.open(Intent::Look)?;
        let Some(found) = self.find(session.as_mut(), &class)? else {
            return Ok(Outcome::Failed("the server accepted the record, but does not return it"));
        };
        let wanted = self.row(&class, fields)?;
        let columns: Vec<ColumnId> = wanted.only(|id| !key_columns(&class.schema).contains(&id)).columns();
        Ok(Outcome::require(wanted.differing(&found, &columns).is_empty(), "the server returns other values"))
    }

    fn current(&self) -> Result<Option<Row>, SourceError> {
        let (mut session, class) = self.open(Intent::Look)?;
        self.find(session.as_mut(), &class)
    }

    fn key(&self, class: &LiveClass) -> Result<Vec<Value>, SourceError> {
        let given = self.row(class, &self.record.fields)?.values(key_columns(&class.schema));
        self.assigned.clone().or(given).ok_or_else(|| self.error("the test record has no key"))
    }

    fn find(&self, session: &mut dyn LiveSession, class: &LiveClass) -> Result<Option<Row>, SourceError> {
        self.find_by_key(session, class, &self.key(class)?)
    }

    fn find_by_key(
        &self,
        session: &mut dyn LiveSession,
        class: &LiveClass,
        key: &[Value],
    ) -> Result<Option<Row>, SourceError> {
        let columns = key_columns(&class.schema);
        let lookup = Lookup { class, columns, values: &[key.to_vec()], hold: Hold::Nothing, rows_max: ROWS_MAX };
        let mut found = session.lookup(&lookup, &self.ids)?;
        found.retain(|row| row.values(columns).as_deref() == Some(key));
        if found.len() > 1 {
            return Err(self.error("the test record exists more than once"));
        }
        Ok(found.pop())
    }

    fn open(&self, intent: Intent) -> Result<(Box<dyn LiveSession>, LiveClass), SourceError> {
        self.open_class(&self.record.class, intent)
    }

    fn open_class(&self, name: &str, intent: Intent) -> Result<(Box<dyn LiveSession>, LiveClass), SourceError> {
        let mut session = self.target.connect()?;
        session.begin(intent, &[])?;
        let class = session.describe(&[(name, None)])?.pop().flatten();
        Ok((session, class.ok_or_else(|| self.error("the test system has no such class"))?))
    }

    /// A row with only these fields.
    fn row(&self, class: &LiveClass, fields: &[(String, String)]) -> Result<Row, SourceError> {
        let schema = &class.schema;
        let id = |(name, _): &(String, String)| {
            schema.column_named(name).map(|it| it.id).ok_or_else(|| self.error(&format!("it has no column {name}")))
        };
        let wanted: Vec<ColumnId> = fields.iter().map(id).collect::<Result<_, _>>()?;
        let mut row = Row::default();
        let mut take = |encoded: &Encoded<'_>| {
            row = Row::of_encoded(encoded).map_err(|error| SourceError::Key(error.into()))?;
            Ok(())
        };
        let mut writer = RowWriter::new(self.ids.clone(), schema, &mut take);
        writer.begin();
        for (index, column) in schema.columns.iter().enumerate() {
            // The encoder needs the key, which `fields` may lack.
            let Some((_, text)) = fields.iter().chain(&self.record.fields).find(|it| it.0 == column.name) else {
                continue;
            };
            if column.codec == Codec::Dynamic {
                writer.dynamic(index, DynamicValue::Text(text.as_bytes()));
            } else {
                writer.text(index, text.as_bytes());
            }
        }
        writer.end()?;
        Ok(row.only(|id| wanted.contains(&id)))
    }

    fn error(&self, message: &str) -> SourceError {
        SourceError::engine(Code::TargetFailed, &self.record.class, message)
    }
}
