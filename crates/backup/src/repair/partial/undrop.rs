//! Finds the requested tables and columns that the target lacks, and describes their re-creation.

mod later_values;
mod session;

use serde::{Deserialize, Serialize};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::generated::is_generated;
use strongroom_connector::live::{Hold, Intent, LiveClass, LiveTarget};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::Finding;
use strongroom_connector::sql_text::{tokens, unquoted};
use strongroom_connector::undrop::{Dropped, SQL_FOLLOWS, Script, Statement};
use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::RecordRule;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

pub(super) use self::later_values::add_later_values;
pub(super) use self::session::connect;
use super::error::PartialError;
use super::session::CachedSession;
use crate::repair::changeset::ChangeFilter;
use crate::snapshot::progress::Progress;
use crate::snapshot::view::{ClassView, ObjectStore, SnapshotView};

/// The rows whose values tell a renamed column from a new one in the place of a dropped one.
const SAMPLE_ROWS: u64 = 64;

/// The re-creation of dropped tables and columns by a restore, or their removal by its undo.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Undrop {
    dropped: Vec<Dropped>,
    /// The schemas of their classes in the snapshot.
    schemas: Vec<ClassSchema>,
    script: Script,
    /// Whether they exist, and are dropped again.
    is_undo: bool,
}

impl Undrop {
    /// Looks for whole classes without a table, and for selected fields without a column. `None` if there are none, or if
    /// the engine can't create them.
    pub fn find<S: ObjectStore>(
        view: &SnapshotView<'_, S>,
        classes: &[String],
        filter: &ChangeFilter,
        rules: &[RecordRule],
        target: &dyn LiveTarget,
    ) -> Result<Option<Self>, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        if !has_table_definitions(view.body()) {
            return Ok(None);
        }
        let (mut connection, progress) = (target.connect()?, Progress::default());
        connection.begin(Intent::Look, &[])?;
        connection.use_class_names(&view.classes().map(|class| class.name()).collect::<Vec<_>>());
        let mut session = CachedSession::new(connection.as_mut(), view.ids(), &progress);
        let (mut dropped, mut schemas) = (Vec::new(), Vec::new());
        for name in classes {
            let (class, own) = (view.class(name)?, filter.of(name).unwrap_or_default());
            if session.session.refusal(class.schema()).is_some() {
                continue;
            }
            let columns = match session.class(name, Some(class.schema()))? {
                None if own.fields.is_empty() => vec![None],
                Some(live) if own.conditions.is_empty() => {
                    let rule = RecordRule::of(rules, name);
                    dropped_columns(&mut session, &class, &live, &own.fields, &rule)?.into_iter().map(Some).collect()
                }
                _ => Vec::new(),
            };
            schemas.extend((!columns.is_empty()).then(|| class.schema().clone()));
            dropped.extend(columns.into_iter().map(|column| Dropped { class: name.clone(), column }));
        }
        if dropped.is_empty() {
            return Ok(None);
        }
        let script = connection.undrop_script(&view.native_blobs()?, &dropped)?;
        Ok(script.map(|script| Self { dropped, schemas, script, is_undo: false }))
    }

    /// What takes it back.
    #[must_use]
    pub fn reversed(self) -> Self {
        Self { is_undo: !self.is_undo, ..self }
    }

    /// Whether it drops the tables and columns.
    pub const fn is_undo(&self) -> bool {
        self.is_undo
    }

    /// The classes that it changes.
    pub(super) fn classes(&self) -> impl Iterator<Item = &str> {
        self.schemas.iter().map(|schema| schema.name.as_str())
    }

    fn schema(&self, class: &str) -> Option<&ClassSchema> {
        self.schemas.iter().find(|schema| schema.name == class)
    }

    fn has_table(&self, class: &str) -> bool {
        self.dropped.iter().any(|it| it.class == class && it.column.is_none())
    }

    fn has_column(&self, class: &str, column: &str) -> bool {
        self.dropped.iter().any(|it| it.class == class && it.column.as_deref() == Some(column))
    }

    fn columns_in(&self, schema: &ClassSchema) -> Vec<ColumnId> {
        schema.columns.iter().filter(|it| self.has_column(&schema.name, &it.name)).map(|it| it.id).collect()
    }

    /// Whether a column of a re-created table was added later. A column that a profile omits is only in the definition.
    fn is_later_column(&self, class: &str, column: &Column) -> bool {
        let label = Dropped { class: class.to_owned(), column: None }.label();
        let mut definition = self.script.before.iter().filter(|it| it.object == label).flat_map(|it| tokens(&it.sql));
        self.has_table(class)
            && self.schema(class).is_some_and(|it| it.column(column.id).is_none())
            && !is_generated(column)
            && !definition.any(|word| unquoted(word) == column.name)
    }

    /// What a plan says about it.
    pub(super) fn findings(&self) -> Vec<Finding> {
        let Script { before, after, missing, .. } = &self.script;
        let verb = if self.is_undo { "is dropped again" } else { "is re-created" };
        let mut others: Vec<&str> = Vec::new();
        for statement in before.iter().chain(after).filter(|_| !self.is_undo) {
            let is_listed =
                |object: &str| others.contains(&object) || self.dropped.iter().any(|it| it.label() == object);
            if !is_listed(&statement.object) {
                others.push(&statement.object);
            }
        }
        let note = |it: &Dropped| Caveat::ChangesDefinition.note(&it.class, format!("{} {verb}", it.label()));
        let mut findings: Vec<Finding> = self.dropped.iter().map(note).collect();
        if !others.is_empty() {
            findings.push(Finding::note("also re-created", others.join("; ")));
        }
        let missing = missing.iter().filter(|_| !self.is_undo);
        findings.extend(missing.map(|it| left_out(it, "the target lacks it too, and it is not re-created")));
        findings
    }
}

/// Whether a snapshot has the SQL of its tables. Other sources have no dropped tables, only classes that come and go.
pub fn has_table_definitions(body: &ManifestBody) -> bool {
    body.blobs.iter().any(|blob| ["ddl-before", "definitions"].contains(&blob.role.as_str()))
}

fn left_out(statement: &Statement, reason: &str) -> Finding {
    let sql = statement.client_sql.as_ref().unwrap_or(&statement.sql).trim();
    let has_literal_break = sql.split('\'').skip(1).step_by(2).any(|it| it.contains('\n'));
    let needs_lines = has_literal_break || statement.client_sql.is_some() || sql.contains("--") || sql.contains('$');
    let message = if needs_lines && sql.contains('\n') {
        format!("{reason}. {SQL_FOLLOWS}{sql}")
    } else {
        let lines: Vec<&str> = sql.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
        format!("{reason}. Its SQL: {}", lines.join(" "))
    };
    Caveat::LeftOut.finding(&statement.object, message)
}

/// The selected columns whose values have no place in the target.
fn dropped_columns<S: ObjectStore>(
    session: &mut CachedSession<'_>,
    class: &ClassView<'_, S>,
    live: &LiveClass,
    fields: &[String],
    rule: &RecordRule,
) -> Result<Vec<String>, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let schema = class.schema();
    let has_moved = |name: &String| {
        let is_there = |to: &String| live.schema.column_named(to).is_some();
        rule.moved.iter().any(|it| it.from.eq_ignore_ascii_case(name) && it.to.iter().any(is_there))
            || rule.extracted.iter().any(|it| it.columns.values().any(|column| column == name))
    };
    let mut dropped = Vec::new();
    for column in schema.columns.iter().filter(|it| fields.contains(&it.name)) {
        let is_excluded = schema.is_keyless()
            || key_columns(schema).contains(&column.id)
            || is_generated(column)
            || is_server_owned(column)
            || live.schema.column_named(&column.name).is_some()
            || has_moved(&column.name);
        if !is_excluded && !is_renamed(session, class, live, column)? {
            dropped.push(column.name.clone());
        }
    }
    Ok(dropped)
}

/// Whether the target's column in the same position has some of this column's values.
fn is_renamed<S: ObjectStore>(
    session: &mut CachedSession<'_>,
    class: &ClassView<'_, S>,
    live: &LiveClass,
    column: &Column,
) -> Result<bool, PartialError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    if live.schema.column(column.id).is_none() {
        return Ok(false);
    }
    let (records, key) = (class.entry().records, key_columns(class.schema()));
    let (mut keys, mut values) = (Vec::new(), Vec::new());
    for at in (0..records).step_by(usize::try_from(records / SAMPLE_ROWS).unwrap_or(usize::MAX).max(1)) {
        let Some(record) = class.nth(at)? else { continue };
        let row = Row::new(&record, &class.large_values(&record)?)?;
        if let Some((key, value)) = row.values(key).zip(row.value(column.id)) {
            keys.push(key);
            values.push(Some(value));
        }
    }
    if keys.is_empty() || key.iter().any(|id| live.schema.column(*id).is_none()) {
        return Ok(true);
    }
    let found = session.find(live, key, &keys, Hold::Nothing)?;
    Ok(found.iter().zip(&values).any(|(rows, value)| rows.iter().any(|row| row.value(column.id) == *value)))
}
