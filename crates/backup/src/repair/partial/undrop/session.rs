//! A session that shows dropped tables and columns to the planner as empty ones.
//!
//! So a plan changes no definition, and the ordinary steps write, read back and save the rows. When the plan is carried
//! out, the session creates the objects at the start and completes them at the commit. For an undo it is the reverse: it
//! discards the writes to the objects, shows them as empty from then on, and drops them.

use strongroom_connector::live::{
    Change, ChangedRow, Checked, CommitReport, Dependent, Fate, Intent, LiveClass, LiveReference, LiveSession,
    LiveTarget, Lookup, PlannedWrite, Referrer, RowUpdate, TransactionMark, UniqueKey,
};
use strongroom_connector::row::{Row, Value, key_columns};
use strongroom_connector::source::{Finding, RowConsumer, SourceError};
use strongroom_connector::undrop::Statement;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use super::{Undrop, left_out};
use crate::repair::partial::request::RestoreRequest;

/// Connects to the target for a request.
pub(in crate::repair::partial) fn connect(
    request: &dyn RestoreRequest,
    target: &dyn LiveTarget,
) -> Result<Box<dyn LiveSession>, SourceError> {
    let inner = target.connect()?;
    let Some(undrop) = request.context().undrop else { return Ok(inner) };
    Ok(Box::new(UndropSession {
        inner,
        undrop,
        has_written: false,
        reversals: Vec::new(),
        numbered: Vec::new(),
        findings: Vec::new(),
    }))
}

struct UndropSession {
    inner: Box<dyn LiveSession>,
    undrop: Undrop,
    has_written: bool,
    /// Where definitions are not transactional: what takes back those that were changed, if the run fails.
    reversals: Vec<Statement>,
    /// The rows of re-created tables, which their sequences must pass once they exist.
    numbered: Vec<(LiveClass, Vec<Row>)>,
    findings: Vec<Finding>,
}

impl UndropSession {
    /// Whether reads skip the dropped objects.
    const fn is_masked(&self) -> bool {
        self.has_written == self.undrop.is_undo
    }

    /// The class to read from the target; `None` if it counts as empty.
    fn readable(&self, class: &LiveClass) -> Option<LiveClass> {
        let mut class = class.clone();
        if self.is_masked() {
            let hidden = self.undrop.columns_in(&class.schema);
            class.schema.columns.retain(|column| !hidden.contains(&column.id));
        }
        (!self.is_masked() || !self.undrop.has_table(&class.schema.name)).then_some(class)
    }

    /// Prepares a write. Returns the columns that it may set, or `None` if it is discarded.
    fn writable(&mut self, class: &LiveClass, columns: &[ColumnId]) -> Result<Option<Vec<ColumnId>>, SourceError> {
        self.start_writing()?;
        let kept = |class: LiveClass| columns.iter().copied().filter(|id| class.schema.column(*id).is_some()).collect();
        Ok(self.readable(class).map(kept))
    }

    fn start_writing(&mut self) -> Result<(), SourceError> {
        let is_first = !std::mem::replace(&mut self.has_written, true);
        if is_first && self.undrop.is_undo && self.inner.defines_in_transaction() { self.remove() } else { Ok(()) }
    }

    /// Runs a statement, and notes its reversal. Returns the server's reason if it refuses.
    fn define_reversibly(&mut self, statement: &Statement) -> Result<Option<String>, SourceError> {
        let refusal = self.inner.define(statement)?;
        if refusal.is_none() && !self.inner.defines_in_transaction() {
            self.reversals.extend(reversal(statement));
        }
        Ok(refusal)
    }

    fn create(&mut self) -> Result<(), SourceError> {
        for statement in self.undrop.script.before.clone() {
            if let Some(reason) = self.define_reversibly(&statement)? {
                let next = "Correct the cause, or use a login that may create it, and repeat the command.";
                return Err(refused(&statement, "re-created", &reason).advise(next));
            }
        }
        Ok(())
    }

    fn complete(&mut self) -> Result<(), SourceError> {
        for statement in &self.undrop.script.after {
            let refusal = match self.inner.define(statement) {
                // The rows are committed.
                Err(error) if !self.inner.defines_in_transaction() => Some(error.to_string()),
                result => result?,
            };
            self.findings.extend(refusal.map(|it| left_out(statement, &format!("it could not be re-created: {it}"))));
        }
        for (class, rows) in &self.numbered {
            self.findings.extend(self.inner.advance(class, &rows.iter().collect::<Vec<_>>())?);
        }
        Ok(())
    }

    /// Only the tables and columns must go. Other objects may never have been created, or may have new users.
    fn remove(&mut self) -> Result<(), SourceError> {
        let script = self.undrop.script.clone();
        for statement in script.before.iter().chain(&script.after).rev().filter_map(reversal) {
            match self.define_reversibly(&statement)? {
                Some(reason) if statement.is_main => {
                    let next = "Remove what depends on it, such as a view that was created since, and repeat the undo.";
                    return Err(refused(&statement, "dropped", &reason).advise(next));
                }
                // The rows are gone for good, so nothing may be created around them again.
                None if statement.is_main => self.reversals.clear(),
                _ => {}
            }
        }
        self.reversals.clear();
        Ok(())
    }

    /// A dropped table as it will be. Its other constraints are the server's to check.
    fn new_table(&mut self, schema: &ClassSchema) -> Result<LiveClass, SourceError> {
        let mut references = Vec::new();
        for it in &schema.references {
            let parent = self.inner.describe(&[(&it.class, None)])?.pop().flatten();
            let is_complete =
                |parent: &ClassSchema| it.target_columns.iter().all(|it| parent.column_named(it).is_some());
            if self.undrop.has_table(&it.class) || parent.is_some_and(|parent| is_complete(&parent.schema)) {
                references.push(LiveReference {
                    name: it.name.clone(),
                    columns: it.columns.clone(),
                    class: it.class.clone(),
                    partitions: Vec::new(),
                    target_columns: it.target_columns.clone(),
                    checked: Checked::Never,
                });
            }
        }
        let key = UniqueKey { name: "its key".to_owned(), columns: key_columns(schema).to_vec() };
        Ok(LiveClass {
            schema: schema.clone(),
            uniques: Vec::from_iter((!schema.is_keyless()).then_some(key)),
            defaults: Vec::new(),
            references,
            referrers: Vec::new(),
            triggers: Vec::new(),
            late_uniques: Vec::new(),
            unwritable: None,
        })
    }

    fn describe_one(&mut self, name: &str, beside: Option<&ClassSchema>) -> Result<Option<LiveClass>, SourceError> {
        let Some(stored) = self.undrop.schema(name).cloned().filter(|_| !self.undrop.is_undo) else {
            let class = self.inner.describe(&[(name, beside)])?.pop().flatten();
            return Ok(class.map(|class| self.detached(class)));
        };
        if self.undrop.has_table(name) {
            return self.new_table(beside.unwrap_or(&stored)).map(Some);
        }
        // The description must be the same before and after the columns are created.
        let mut known = beside.unwrap_or(&stored).clone();
        known.dropped_id_max = known.columns.iter().map(|it| it.id.0).fold(known.dropped_id_max, u32::max);
        let (added, kept) = known.columns.into_iter().partition(|it| self.undrop.has_column(name, &it.name));
        known.columns = kept;
        let Some(mut class) = self.inner.describe(&[(name, Some(&known))])?.pop().flatten() else { return Ok(None) };
        let created: Vec<Column> =
            class.schema.columns.extract_if(.., |it| self.undrop.has_column(name, &it.name)).collect();
        // MySQL puts a column back in its place, and renumbers those after it.
        for column in &mut class.schema.columns {
            let ordinal = column.source_ordinal;
            column.source_ordinal -= created.iter().map(|it| u32::from(it.source_ordinal < ordinal)).sum::<u32>();
        }
        class.schema.columns.extend::<Vec<Column>>(added);
        class.schema.columns.sort_by_key(|column| column.id);
        Ok(Some(self.detached(class)))
    }

    /// A class without the rules that come and go with the dropped objects.
    fn detached(&self, mut class: LiveClass) -> LiveClass {
        let (name, own) = (class.schema.name.clone(), self.undrop.columns_in(&class.schema));
        let is_free = |columns: &[ColumnId]| !columns.iter().any(|id| own.contains(id));
        class.schema.columns.iter_mut().for_each(|it| it.nullable |= own.contains(&it.id));
        let are_disabled = !own.is_empty() && self.undrop.script.disables_triggers && !self.undrop.is_undo;
        class.triggers.retain(|_| !self.undrop.has_table(&name) && !are_disabled);
        class.uniques.retain(|it| is_free(&it.columns));
        class.references.retain(|it| is_free(&it.columns));
        class.referrers.retain(|it| {
            is_free(&it.target_columns)
                && !self.undrop.has_table(&name)
                && !it.columns.iter().any(|column| self.undrop.has_column(&it.class, column))
        });
        class
    }

    fn is_table(&self, class: &LiveClass) -> bool {
        self.undrop.has_table(&class.schema.name)
    }
}

fn reversal(statement: &Statement) -> Option<Statement> {
    let reversed = Statement::new(&statement.object, statement.undo.clone()?).with_undo(statement.sql.clone());
    Some(Statement { is_main: statement.is_main, ..reversed })
}

fn refused(statement: &Statement, verb: &str, reason: &str) -> SourceError {
    SourceError::engine(Code::TargetFailed, &statement.object, format!("can't be {verb}: {reason}"))
}

impl Drop for UndropSession {
    fn drop(&mut self) {
        if !self.reversals.is_empty() && self.inner.roll_back().is_ok() {
            // The run has already failed with its own error.
            self.reversals.iter().rev().for_each(|statement| drop(self.inner.define(statement)));
        }
    }
}

impl LiveSession for UndropSession {
    fn begin(&mut self, intent: Intent, whole: &[&str]) -> Result<(), SourceError> {
        let creates = intent == Intent::Write && !self.undrop.is_undo;
        if creates && !self.inner.defines_in_transaction() {
            self.create()?;
            return self.inner.begin(intent, whole);
        }
        let exists = |class: &&str| self.undrop.is_undo || !self.undrop.has_table(class);
        self.inner.begin(intent, &whole.iter().copied().filter(exists).collect::<Vec<_>>())?;
        if creates { self.create() } else { Ok(()) }
    }

    fn describe(&mut self, classes: &[(&str, Option<&ClassSchema>)]) -> Result<Vec<Option<LiveClass>>, SourceError> {
        classes.iter().map(|(name, beside)| self.describe_one(name, *beside)).collect()
    }

    fn cascading(&mut self, class: &LiveClass) -> Result<Vec<Referrer>, SourceError> {
        if self.is_table(class) { Ok(Vec::new()) } else { self.inner.cascading(class) }
    }

    fn dependents(
        &mut self,
        class: &LiveClass,
        changed: &[ChangedRow<'_>],
        ids: &IdFunctions,
    ) -> Result<Vec<Dependent>, SourceError> {
        let is_changed = self.undrop.schema(&class.schema.name).is_some();
        if is_changed { Ok(Vec::new()) } else { self.inner.dependents(class, changed, ids) }
    }

    fn undeletable(&self, class: &str) -> Option<&'static str> {
        self.inner.undeletable(class).filter(|_| !self.undrop.has_table(class))
    }

    fn review(&mut self, class: &LiveClass, writes: &[PlannedWrite<'_>]) -> Result<Vec<Finding>, SourceError> {
        if self.is_table(class) { Ok(Vec::new()) } else { self.inner.review(class, writes) }
    }

    fn lookup(&mut self, lookup: &Lookup<'_>, ids: &IdFunctions) -> Result<Vec<Row>, SourceError> {
        let has_columns = |class: &LiveClass| lookup.columns.iter().all(|id| class.schema.column(*id).is_some());
        let class = self.readable(lookup.class).filter(has_columns);
        class.map_or(Ok(Vec::new()), |class| self.inner.lookup(&Lookup { class: &class, ..*lookup }, ids))
    }

    fn scan(&mut self, class: &LiveClass, ids: &IdFunctions, take: &mut RowConsumer<'_>) -> Result<(), SourceError> {
        self.readable(class).map_or(Ok(()), |class| self.inner.scan(&class, ids, take))
    }

    fn apply(&mut self, class: &LiveClass, change: &Change<'_>) -> Result<(), SourceError> {
        match *change {
            Change::Update { row, columns, to } => self.update_many(class, columns, &[RowUpdate { row, to }]),
            Change::Insert { columns, rows } => self
                .writable(class, columns)?
                .map_or(Ok(()), |columns| self.inner.apply(class, &Change::Insert { columns: &columns, rows })),
            Change::Delete { .. } => self.writable(class, &[])?.map_or(Ok(()), |_| self.inner.apply(class, change)),
        }
    }

    fn update_many(
        &mut self,
        class: &LiveClass,
        columns: &[ColumnId],
        updates: &[RowUpdate<'_>],
    ) -> Result<(), SourceError> {
        let columns = self.writable(class, columns)?.filter(|it| !it.is_empty());
        columns.map_or(Ok(()), |columns| self.inner.update_many(class, &columns, updates))
    }

    fn delete_keyless(&mut self, class: &LiveClass, rows: &[&Row], ids: &IdFunctions) -> Result<(), SourceError> {
        self.writable(class, &[])?.map_or(Ok(()), |_| self.inner.delete_keyless(class, rows, ids))
    }

    fn advance(&mut self, class: &LiveClass, rows: &[&Row]) -> Result<Vec<Finding>, SourceError> {
        if self.is_table(class) {
            self.numbered.push((class.clone(), rows.iter().copied().cloned().collect()));
            return Ok(Vec::new());
        }
        self.readable(class).map_or(Ok(Vec::new()), |class| self.inner.advance(&class, rows))
    }

    fn check(&mut self) -> Result<(), SourceError> {
        self.start_writing()?;
        self.inner.check()
    }

    fn commit(&mut self) -> Result<(), SourceError> {
        if self.inner.defines_in_transaction() {
            if !self.undrop.is_undo {
                self.complete()?;
            }
            return self.inner.commit();
        }
        // After an error the rows may be committed.
        self.reversals.clear();
        self.inner.commit()?;
        if self.undrop.is_undo { self.remove() } else { self.complete() }
    }

    fn commit_report(&mut self) -> CommitReport {
        CommitReport { created: Vec::new(), findings: std::mem::take(&mut self.findings) }
    }

    fn use_class_names(&mut self, classes: &[&str]) {
        self.inner.use_class_names(classes);
    }

    fn refusal(&self, class: &ClassSchema) -> Option<String> {
        self.inner.refusal(class)
    }

    fn update_stamps(&self, class: &str) -> Vec<String> {
        self.inner.update_stamps(class)
    }

    fn rejection(&self) -> Option<String> {
        self.inner.rejection()
    }

    fn convert(&mut self, value: &Value, from: &Column, to: &Column) -> Result<Option<Value>, SourceError> {
        self.inner.convert(value, from, to)
    }

    fn silence(&mut self) -> Result<bool, SourceError> {
        self.inner.silence()
    }

    fn writes_keyless_rows(&self) -> bool {
        self.inner.writes_keyless_rows()
    }

    fn mark(&mut self) -> Result<Option<TransactionMark>, SourceError> {
        self.inner.mark()
    }

    fn roll_back(&mut self) -> Result<(), SourceError> {
        self.inner.roll_back()
    }

    fn fate(&mut self, mark: &TransactionMark) -> Result<Fate, SourceError> {
        self.inner.fate(mark)
    }
}
