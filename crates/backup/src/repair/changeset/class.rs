//! A class whose changes are collected: which of its fields are people's work, and how rows of other snapshots are read.

use strongroom_connector::row::Row;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_core::profile::{Profile, RecordRule, Role};
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use super::filter::{ClassFilter, overlaps};
use super::{Purpose, RecordDelta};
use crate::snapshot::field::Field;
use crate::snapshot::field::is_soft_deleted;
use crate::snapshot::row_merge::{changed_fields, with_selected};
use crate::snapshot::values::{convert, with_fields};

/// Columns that applications usually rewrite with every edit.
const USUAL_STAMPS: [&str; 10] = [
    "last_updated",
    "last_update",
    "last_modified",
    "updated",
    "updated_at",
    "updated_on",
    "updated_by",
    "modified_at",
    "modified_by",
    "lock_version",
];

/// A class, and what the profile and the filter say about it.
#[derive(Clone, Debug)]
pub struct ChangedClass {
    /// The schema of the snapshot whose values are written or, if that lacks the class, of one that has it.
    pub schema: ClassSchema,
    pub(crate) rule: RecordRule,
    pub(crate) filter: Option<ClassFilter>,
    pub(super) role: Role,
    /// The columns that were added or dropped inside the range.
    pub(crate) unshared: Vec<String>,
}

impl ChangedClass {
    /// Looks a class up in the profile.
    pub fn new(schema: &ClassSchema, profile: Option<&Profile>, filter: Option<ClassFilter>) -> Self {
        let mut rule = RecordRule::of(profile.map_or(&[], |it| &it.records), &schema.name);
        let facts = profile.unwrap_or(&Profile::default()).facts(&schema.name);
        let usual = USUAL_STAMPS.into_iter().chain(facts.updated.as_deref());
        rule.stamps.extend(usual.filter_map(|name| schema.column_ignoring_case(name)).map(|it| it.name.clone()));
        // A stamp that the user names is treated like any other field.
        let named = || filter.iter().flat_map(|it| &it.fields);
        rule.stamps.retain(|stamp| !named().any(|field| field.len() >= stamp.len() && overlaps(field, stamp)));
        let computed = schema.columns.iter().filter(|it| is_server_owned(it) || rule.is_derived(&it.name));
        let computed: Vec<String> = computed.map(|column| column.name.clone()).collect();
        rule.stamps.extend(computed);
        Self { schema: schema.clone(), rule, filter, role: facts.role, unshared: Vec::new() }
    }

    /// Whether the application maintains a field by itself. Such a field never causes a conflict.
    pub fn is_automatic(&self, field: &str) -> bool {
        self.rule.is_stamp(field)
    }

    /// The class with more automatic columns, except those that the user names; `None` if that adds none.
    pub(crate) fn with_stamps(&self, mut columns: Vec<String>) -> Option<Self> {
        let is_selected = |column: &String| self.filter.as_ref().is_some_and(|it| it.fields.contains(column));
        columns.retain(|column| !self.is_automatic(column) && !is_selected(column));
        let mut class = (!columns.is_empty()).then(|| self.clone())?;
        class.rule.stamps.extend(columns);
        Some(class)
    }

    pub(crate) fn is_named(&self) -> bool {
        self.filter.as_ref().is_some_and(|it| it.is_named)
    }

    /// The fields in which two rows differ, without the automatic ones.
    pub(crate) fn edited_fields(&self, before: &Row, after: &Row) -> Vec<String> {
        let mut fields = changed_fields(&self.schema, before, after);
        fields.retain(|field| !self.is_automatic(field));
        fields
    }

    /// Whether the application writes a record by itself, as it does a log entry or a cache.
    pub fn is_automatic_record(&self, row: &Row) -> bool {
        !matches!(self.role, Role::Curated | Role::Discovered)
            || self.rule.is_history(|field| Field::new(&self.schema, field)?.inline_text(row.as_bytes()))
    }

    /// Whether the application rebuilds or discards the records by itself.
    pub(crate) const fn is_computed(&self) -> bool {
        matches!(self.role, Role::Derived | Role::Transient)
    }

    pub(crate) fn is_history(&self, delta: &RecordDelta) -> bool {
        let is_history =
            |row: &Row| self.rule.is_history(|field| Field::new(&self.schema, field)?.inline_text(row.as_bytes()));
        delta.rows().all(is_history)
    }

    /// Whether a record exists and is not marked as deleted.
    pub(crate) fn is_active(&self, row: Option<&Row>) -> bool {
        row.is_some_and(|row| !is_soft_deleted(self.rule.deleted.as_ref(), &self.schema, row))
    }

    /// Reduces a change to some fields; `None` if none of them has changed. The automatic fields go along if no other
    /// field is left out.
    pub(super) fn narrow(
        &self,
        delta: &RecordDelta,
        purpose: Purpose,
        is_selected: &dyn Fn(&str) -> bool,
    ) -> Option<RecordDelta> {
        let (before, after) = (delta.before.as_ref()?, delta.after.as_ref()?);
        let fields = changed_fields(&self.schema, before, after);
        fields.iter().find(|field| is_selected(field))?;
        let mut narrowed = delta.clone();
        if fields.iter().all(|it| is_selected(it) || purpose != Purpose::Inspect && self.is_automatic(it)) {
            return Some(narrowed);
        }
        // The expected state stays as the snapshot has it.
        if purpose == Purpose::Reapply {
            narrowed.after = Some(with_selected(&self.schema, before, after, is_selected));
        } else {
            narrowed.before = Some(with_selected(&self.schema, after, before, is_selected));
        }
        Some(narrowed)
    }
}

/// Translates the rows of one snapshot into a class's schema.
pub struct Translation {
    /// The snapshot's columns, each with the class's. Empty if the rows can stay as they are.
    pairs: Vec<(Column, Column)>,
    /// The class's columns that the snapshot lacks.
    pub(super) missing: Vec<ColumnId>,
    /// The names of the columns that only one of the two has.
    pub(super) unshared: Vec<String>,
}

impl Translation {
    /// Matches columns by name, and a renamed one by its id.
    pub fn new(from: &ClassSchema, to: &ClassSchema) -> Self {
        let source = |column: &Column| {
            let is_renamed = |it: &&Column| to.column_named(&it.name).is_none() && it.source_type == column.source_type;
            from.column_named(&column.name).or_else(|| from.column(column.id).filter(is_renamed)).cloned()
        };
        let mut pairs: Vec<_> = to.columns.iter().filter_map(|it| Some((source(it)?, it.clone()))).collect();
        let missing: Vec<&Column> = to.columns.iter().filter(|it| source(it).is_none()).collect();
        let extra = from.columns.iter().filter(|column| pairs.iter().all(|(it, _)| it.id != column.id));
        let unshared: Vec<String> = extra.chain(missing.iter().copied()).map(|it| it.name.clone()).collect();
        if unshared.is_empty() && pairs.iter().all(|(from, to)| (from.id, from.codec) == (to.id, to.codec)) {
            pairs.clear();
        }
        Self { pairs, missing: missing.iter().map(|it| it.id).collect(), unshared }
    }

    /// The row in the other schema.
    pub fn apply(&self, row: &Row) -> Row {
        if self.pairs.is_empty() && self.unshared.is_empty() {
            return row.clone();
        }
        let field =
            |(from, to): &(Column, Column)| (to.id, row.value(from.id).map(|it| convert(&it, from.codec, to.codec)));
        with_fields(&Row::default(), self.pairs.iter().map(field))
    }
}
