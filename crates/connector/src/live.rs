//! The traits for live targets: databases in use that accept single records.
//!
//! A session is one connection with one transaction. Rows that it reads stay locked until it ends, so a plan based on
//! them is still valid when it is written. Dropping a session changes nothing. A session never waits indefinitely for a
//! lock, and leaves the decision of what to write to the planner.
//!
//! For a system without transactions, the session buffers the changes, shows them to later lookups, and sends them as
//! idempotent upserts in [`LiveSession::commit`]. The safety copy is durable by then.

use std::collections::BTreeSet;

use strongroom_core::digest::IdFunctions;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use crate::assigned_ids::{IdLogSlot, IdMap, Namesake};
use crate::row::{Row, Value};
use crate::source::{Finding, NativeBlob, RowConsumer, SourceError};
use crate::target::ClassReader;
use crate::undrop::{Dropped, Script, Statement};

/// A unique key of a table, its primary key among them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UniqueKey {
    /// The constraint's or index's name.
    pub name: String,
    /// Its columns.
    pub columns: Vec<ColumnId>,
}

/// When the engine checks a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Checked {
    /// With each statement.
    AtOnce,
    /// At the end of the transaction, if it is asked to.
    AtEnd,
    /// Not at all: whoever writes has to.
    Never,
}

/// A foreign key of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveReference {
    /// The constraint's name.
    pub name: String,
    /// The referring columns.
    pub columns: Vec<ColumnId>,
    /// The class referred to.
    pub class: String,
    /// The classes that have its rows, where it is partitioned.
    pub partitions: Vec<String>,
    /// The names of the columns referred to.
    pub target_columns: Vec<String>,
    /// When it is checked.
    pub checked: Checked,
}

/// A foreign key of another table that leads to this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Referrer {
    /// The referring class.
    pub class: String,
    /// The names of its referring columns.
    pub columns: Vec<String>,
    /// The columns referred to.
    pub target_columns: Vec<ColumnId>,
}

/// A row of the target that a plan deletes or updates.
#[derive(Clone, Debug)]
pub struct ChangedRow<'a> {
    /// The row as it is.
    pub row: &'a Row,
    /// The columns that change; `None` if the row is deleted.
    pub columns: Option<Vec<ColumnId>>,
}

impl ChangedRow<'_> {
    /// Whether the change concerns a foreign key to these columns. A generated column is not in the schema and may change
    /// with any other; that counts only if the engine would then change the referring rows instead of refusing.
    pub fn affects(&self, schema: &ClassSchema, referenced: &[String], acts_on_update: bool) -> bool {
        let Some(changed) = &self.columns else { return true };
        referenced.iter().any(|name| schema.column_named(name).map_or(acts_on_update, |it| changed.contains(&it.id)))
    }
}

/// A row that refers to a [`ChangedRow`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependent {
    /// The position of the changed row.
    pub of: usize,
    /// The referring class, or the qualified name of a table in another database.
    pub class: String,
    /// The names of its referring columns.
    pub columns: Vec<String>,
    /// Its encoded key; empty if it is unknown.
    pub key: Vec<u8>,
    /// Its key for display, or [`Self::UNREADABLE`].
    pub key_text: String,
}

impl Dependent {
    /// Stands for the key if any row of the table may be a dependent.
    pub const UNREADABLE: &'static str = "(possibly a row that the login may not read)";
}

/// What a server does about a record when one that it depends on is deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It deletes the record too.
    Deletes,
    /// It sets this column to NULL.
    Clears(String),
    /// It refuses the deletion while this column refers to the deleted record.
    Restricts(String),
}

/// A record of the target.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordKey {
    /// Its class.
    pub class: String,
    /// The values of its key columns.
    pub values: Vec<Value>,
}

/// A record that a deletion affects by a rule of the server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SideEffect {
    /// The position of the deleted row.
    pub of: usize,
    /// The affected record.
    pub record: RecordKey,
    /// What happens to it.
    pub effect: Effect,
}

/// The records of a snapshot or a safety copy.
#[derive(Clone, Copy)]
pub struct StoredRecords<'a> {
    /// Their classes.
    pub classes: &'a [&'a ClassSchema],
    /// Reads one class.
    pub read: &'a ClassReader<'a>,
}

/// A record of the target that refers to the old id of a re-created record.
#[derive(Clone, Debug)]
pub struct Relink {
    /// Its class.
    pub class: String,
    /// The record with the old id.
    pub live: Row,
    /// The record with the reference to the re-created one.
    pub wanted: Row,
}

/// What a server decided by itself during a commit.
#[derive(Clone, Debug, Default)]
pub struct CommitReport {
    /// The records that it created in addition.
    pub created: Vec<RecordKey>,
    /// What the result must say, such as the ids that it assigned.
    pub findings: Vec<Finding>,
}

/// When a trigger fires.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fires {
    /// Unless triggers are silenced.
    Usually,
    /// In any case.
    Always,
    /// Only while the others are silenced: it is meant for replication.
    Silenced,
}

/// A trigger of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveTrigger {
    /// Its name.
    pub name: String,
    /// When it fires.
    pub fires: Fires,
}

/// A class as the target has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveClass {
    /// Its schema, with the column ids of the class that it was described beside.
    pub schema: ClassSchema,
    /// Its unique keys over columns, for all rows.
    pub uniques: Vec<UniqueKey>,
    /// Columns that a new row may leave out although they are never NULL.
    pub defaults: Vec<ColumnId>,
    /// Its foreign keys.
    pub references: Vec<LiveReference>,
    /// Foreign keys that lead to it.
    pub referrers: Vec<Referrer>,
    /// Triggers of users that may fire.
    pub triggers: Vec<LiveTrigger>,
    /// Constraints that only the engine's own triggers can check, such as deferrable unique keys and temporal foreign keys.
    pub late_uniques: Vec<String>,
    /// Why the login may not write it, if so.
    pub unwritable: Option<String>,
}

/// What a transaction is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Intent {
    /// Looking: nothing is locked.
    Look,
    /// Writing: rows that are looked up are locked.
    Write,
}

/// What is done with rows that are looked up in a transaction that writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hold {
    /// They may be changed by this transaction, and by no other.
    Change,
    /// They must not go away or change their keys.
    Keep,
    /// Nothing is asked of them.
    Nothing,
}

/// Rows that have one of some values in some columns.
#[derive(Clone, Copy)]
pub struct Lookup<'a> {
    /// The class.
    pub class: &'a LiveClass,
    /// The columns.
    pub columns: &'a [ColumnId],
    /// The values, each as many as there are columns.
    pub values: &'a [Vec<Value>],
    /// What is done with what is found.
    pub hold: Hold,
    /// Rows at most.
    pub rows_max: usize,
}

/// One change of a class.
#[derive(Clone, Copy, Debug)]
pub enum Change<'a> {
    /// New rows, all with the same columns.
    Insert {
        /// The columns that are given; others get what the target gives them.
        columns: &'a [ColumnId],
        /// The rows.
        rows: &'a [&'a Row],
    },
    /// Other values in some columns of one row.
    Update {
        /// The row as it is, for its key.
        row: &'a Row,
        /// The columns.
        columns: &'a [ColumnId],
        /// A row that has their new values.
        to: &'a Row,
    },
    /// Rows that go.
    Delete {
        /// The rows, for their keys.
        rows: &'a [&'a Row],
    },
}

/// One row of [`LiveSession::update_many`].
#[derive(Clone, Copy, Debug)]
pub struct RowUpdate<'a> {
    /// The current row, for its key.
    pub row: &'a Row,
    /// A row that has the new values.
    pub to: &'a Row,
}

/// One record that a plan writes.
#[derive(Clone, Copy, Debug)]
pub struct PlannedWrite<'a> {
    /// The record as the target has it; `None` if it is created.
    pub live: Option<&'a Row>,
    /// The record as it will be; `None` if it is deleted.
    pub wanted: Option<&'a Row>,
}

/// By what the engine knows a transaction again.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TransactionMark(pub String);

/// What became of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It took effect.
    Committed,
    /// It did not, and never will.
    Gone,
    /// It has not ended yet.
    Running,
    /// The engine does not remember.
    Unknown,
}

/// A database that takes single records while others use it.
pub trait LiveTarget: Send + Sync {
    /// Connects. Nothing is locked yet.
    fn connect(&self) -> Result<Box<dyn LiveSession>, SourceError>;

    /// Where it is, without secrets: the same for the same database.
    fn place(&self) -> String;

    /// `Some` if the server assigns ids. With a log, re-created records are recognised after they were renamed.
    fn id_log(&self) -> Option<&IdLogSlot> {
        None
    }
}

/// One connection to a live target.
pub trait LiveSession {
    /// Begins a transaction. Classes in `whole` are read from end to end: nobody else may write them meanwhile if the
    /// transaction writes.
    fn begin(&mut self, intent: Intent, whole: &[&str]) -> Result<(), SourceError>;

    /// Passes the names of the snapshot's classes. A target that ignores their case then spells its tables the same way,
    /// also in references and referrers.
    fn use_class_names(&mut self, _classes: &[&str]) {}

    /// Describes classes, each with the schema beside which its columns are numbered; nothing where there is no such
    /// table.
    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError>;

    /// Why a class of the snapshot can't be restored record by record, whatever the target contains.
    fn refusal(&self, _class: &ClassSchema) -> Option<String> {
        None
    }

    /// Those of a class's referrers whose rows the engine deletes with the row that they refer to.
    fn cascading(&mut self, _class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        Ok(Vec::new())
    }

    /// The rows that refer to changed rows by foreign keys that a lookup can't follow, and that are therefore not in
    /// [`LiveClass::referrers`]: from another database or an unreadable table, over a period, or by a generated column.
    fn dependents(
        &mut self,
        _class: &LiveClass,
        _changed: &[ChangedRow<'_>],
        _ids: &IdFunctions,
    ) -> Result<Vec<Dependent>, SourceError> {
        Ok(Vec::new())
    }

    /// What the server's own rules do to other records when rows are deleted. The rows before `from` were asked about
    /// earlier.
    fn side_effects(&mut self, _deleted: &[(&LiveClass, &Row)], _from: usize) -> Result<Vec<SideEffect>, SourceError> {
        Ok(Vec::new())
    }

    /// The columns of a class that the server sets on every update.
    fn update_stamps(&self, _class: &str) -> Vec<String> {
        Vec::new()
    }

    /// Whether existing records of a class are changed only if the user names the class or the record.
    fn is_create_only(&mut self, _class: &str) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// Why records of a class can't be deleted, other than by a side effect.
    fn undeletable(&self, _class: &str) -> Option<&'static str> {
        None
    }

    /// Where the server assigns ids: finds the stored records that the target has under other ids. From then on, the
    /// session uses the stored ids. `earlier` is the map of the restore that is undone, or empty.
    fn match_ids(&mut self, _stored: StoredRecords<'_>, _earlier: &IdMap) -> Result<(), SourceError> {
        Ok(())
    }

    /// The result of [`Self::match_ids`], with the ids that the commit was assigned.
    fn id_map(&self) -> IdMap {
        IdMap::new()
    }

    /// The namesake that a write would change, or to which it would add or remove a reference.
    fn namesake(&self, _class: &LiveClass, _write: &PlannedWrite<'_>) -> Result<Option<Namesake>, SourceError> {
        Ok(None)
    }

    /// Whether two different rows differ only in what the server derives, so that a write would change nothing.
    fn is_equivalent(&mut self, _class: &LiveClass, _wanted: &Row, _live: &Row) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// The stored records whose counterparts in the target still refer to these ids, each given with its class.
    fn relinks(
        &mut self,
        _stored: StoredRecords<'_>,
        _recreated: &BTreeSet<(String, i64)>,
        _ids: &IdFunctions,
    ) -> Result<Vec<Relink>, SourceError> {
        Ok(Vec::new())
    }

    /// What a plan must say about its writes to a class, such as access that they reopen. Nothing is written.
    fn review(&mut self, _class: &LiveClass, _writes: &[PlannedWrite<'_>]) -> Result<Vec<Finding>, SourceError> {
        Ok(Vec::new())
    }

    /// The lowest value of an integer column that no row has reached and no sequence has issued. It is not reserved.
    /// `None` if the target can't take records under new keys.
    fn next_key(&mut self, _class: &LiveClass, _column: ColumnId) -> Result<Option<i64>, SourceError> {
        Ok(None)
    }

    /// Whether changes of these classes can be applied for a trial, because a rollback takes all of them back.
    fn can_rehearse(&mut self, _classes: &[&LiveClass]) -> Result<bool, SourceError> {
        Ok(false)
    }

    /// The engine's message, if the last failed `apply` or `check` was rejected because of the rows: by a constraint, a
    /// data type, a trigger or a policy. `None` after other failures, such as a lock timeout or a lost connection.
    fn rejection(&self) -> Option<String> {
        None
    }

    /// Converts a value of a snapshot's column into the form in which the target returns it from a column of another
    /// type. `None` if the engine has no rule for these types: the value then keeps its text.
    fn convert(&mut self, _value: &Value, _from: &Column, _to: &Column) -> Result<Option<Value>, SourceError> {
        Ok(None)
    }

    /// Keeps the triggers of users from firing in this transaction, and with them perhaps the engine's own checks.
    /// False where the login may not, or the engine can't.
    fn silence(&mut self) -> Result<bool, SourceError>;

    /// Looks rows up. What the engine takes for equal may come too.
    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError>;

    /// Gives all rows of a class.
    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError>;

    /// A text that changes with every write to a class, including those of this transaction. `None` if the engine can't
    /// compute one faster than it returns the rows.
    #[doc(hidden)]
    fn row_versions_digest(&mut self, _class: &str) -> Result<Option<String>, SourceError> {
        Ok(None)
    }

    /// Makes one change.
    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError>;

    /// Whether rows without a key, or with NULL in it, can be inserted, and deleted with [`Self::delete_keyless`].
    #[doc(hidden)]
    fn writes_keyless_rows(&self) -> bool {
        false
    }

    /// Deletes one row that is equal in all columns for each given one. The caller reads the result back.
    #[doc(hidden)]
    fn delete_keyless(&mut self, _class: &LiveClass, _rows: &[&Row], _ids: &IdFunctions) -> Result<(), SourceError> {
        Ok(())
    }

    /// Whether the server can search a column that is neither unique nor a reference for a value.
    #[doc(hidden)]
    fn can_look_up(&self, _column: &str, _value: &str) -> bool {
        self.is_atomic()
    }

    /// The statements that re-create tables and columns from a snapshot's definitions. `None` if the engine can't.
    #[doc(hidden)]
    fn undrop_script(&mut self, _blobs: &[NativeBlob], _dropped: &[Dropped]) -> Result<Option<Script>, SourceError> {
        Ok(None)
    }

    /// Runs a statement of such a script. If the server refuses it, this returns the reason and the session goes on.
    #[doc(hidden)]
    fn define(&mut self, _statement: &Statement) -> Result<Option<String>, SourceError> {
        Ok(Some("the target's definitions can't be changed".to_owned()))
    }

    /// Whether [`Self::define`] runs in the transaction. Otherwise it must be called outside of one.
    #[doc(hidden)]
    fn defines_in_transaction(&self) -> bool {
        true
    }

    /// Sets the same columns in several distinct rows. The result, and the report of a failure, are those of calling
    /// [`Self::apply`] for each row in order.
    fn update_many(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        updates: &[RowUpdate<'_>],
    ) -> Result<(), SourceError> {
        updates.iter().try_for_each(|it| self.apply(class, &Change::Update { row: it.row, columns, to: it.to }))
    }

    /// Moves the sequences that number new rows of a class past the values of these rows, and never backwards.
    fn advance(&mut self, class: &LiveClass, rows: &[&Row]) -> Result<Vec<Finding>, SourceError>;

    /// Lets the engine check now what it would check at the end.
    fn check(&mut self) -> Result<(), SourceError>;

    /// By what the transaction is known again, where the engine knows transactions again.
    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError>;

    /// Makes the transaction take effect. After an error whether it did is not known.
    fn commit(&mut self) -> Result<(), SourceError>;

    /// What the server decided during the commit, even if that failed.
    fn commit_report(&mut self) -> CommitReport {
        CommitReport::default()
    }

    /// How many keys of one column a lookup should have, if the engine gains from more than the usual number.
    #[doc(hidden)]
    fn keys_at_once(&self) -> Option<usize> {
        None
    }

    /// Whether a commit takes effect entirely or not at all.
    fn is_atomic(&self) -> bool {
        true
    }

    /// Ends the transaction without effect.
    fn roll_back(&mut self) -> Result<(), SourceError>;

    /// What became of a transaction of another connection.
    fn fate(&mut self, mark: &TransactionMark) -> Result<Fate, SourceError>;
}
