//! What a selection knows of each class: its schema, its rules, and how it corresponds to the target's table.

use std::cell::{OnceCell, RefCell};
use std::collections::HashMap;
use std::rc::Rc;

use strongroom_connector::live::{LiveClass, Referrer};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::{Finding, Severity, SourceError};
use strongroom_core::profile::{Profile, RecordRule, Role, names_class, unqualified};
use strongroom_core::record::{ClassSchema, Column, ColumnId, KeyPlan};

use super::Selection;
use super::multisets::Copies;
use crate::repair::partial::column_map::ColumnMap;
use crate::repair::partial::eligibility::planned_class;
use crate::repair::partial::error::PartialError;
use crate::repair::partial::keyless::{content, lacks_key};
use crate::repair::partial::plan::PlannedClass;
use crate::snapshot::identity::Identity;
use crate::snapshot::values::{parse, text};

/// A class of the snapshot.
pub(in crate::repair::partial) struct Class {
    pub(super) schema: ClassSchema,
    pub(super) rule: RecordRule,
    /// Whether the application computes its records.
    pub(super) is_derived: bool,
    /// Whether it records what happened.
    pub(super) is_history: bool,
    /// Whether the user named the whole class.
    pub(super) is_whole: bool,
    pub(super) table: Result<Table, Unusable>,
}

/// The target's table for a class.
pub(in crate::repair::partial) struct Table {
    pub(in crate::repair::partial) planned: PlannedClass,
    pub(in crate::repair::partial) map: ColumnMap,
    pub(super) identity: Identity,
    pub(super) cascading: OnceCell<Vec<Referrer>>,
    /// Whether rows that no key identifies are written, as copies of their values.
    pub(super) is_multiset: bool,
    /// The columns in which such rows are compared: those that get the snapshot's values, and keep them.
    pub(super) compared: Vec<ColumnId>,
    /// The copies that have been counted, by their values in those columns.
    pub(super) copies: RefCell<HashMap<Vec<u8>, Copies>>,
    findings: Vec<Finding>,
}

/// Why a class can't be restored.
pub(super) struct Unusable {
    pub(super) reason: String,
    /// Whether a restore can go on without the class's related records, because no login could restore them.
    pub(super) is_tolerated: bool,
}

impl Class {
    pub(in crate::repair::partial) fn target(&self) -> Option<&Table> {
        self.table.as_ref().ok()
    }

    /// Whether none of some columns may be NULL.
    pub(super) fn is_required(&self, columns: &[ColumnId]) -> bool {
        let key = key_columns(&self.schema);
        columns.iter().all(|id| key.contains(id) || self.schema.column(*id).is_some_and(|column| !column.nullable))
    }

    /// Whether a reference goes through the class's own key, as those between the tables of an inheritance chain do.
    pub(super) fn is_inheritance(&self, columns: &[ColumnId]) -> bool {
        matches!(key_columns(&self.schema), [key] if columns.last() == Some(key))
    }

    /// The column and JSON member that mark a record as deleted.
    pub(super) fn deletion_flag(&self) -> Option<(ColumnId, Option<String>)> {
        let mut steps = self.rule.deleted.as_ref()?.field.split('.');
        Some((self.schema.column_ignoring_case(steps.next()?)?.id, steps.next().map(str::to_owned)))
    }
}

impl Table {
    pub(super) const fn schema(&self) -> &ClassSchema {
        &self.planned.live.schema
    }

    /// The column that holds the values of a column of the snapshot.
    pub(super) fn column_for(&self, column: ColumnId) -> Option<&Column> {
        self.schema().column(self.map.targets(column).next()?)
    }

    /// Whether a row in the target's schema is identified only by its values.
    pub(super) fn lacks_key(&self, row: &Row) -> bool {
        self.is_multiset && lacks_key(self.schema(), row)
    }

    /// The encoded key of a row in the target's schema or, without one, its values.
    pub(super) fn key(&self, row: &Row) -> Result<Vec<u8>, PartialError> {
        if self.lacks_key(row) {
            return Ok(content(row, &self.planned.common));
        }
        Ok(KeyPlan::new(self.schema()).map(|plan| row.key(&plan)).transpose()?.unwrap_or_default())
    }
}

impl Selection<'_, '_> {
    /// A class of the snapshot. The target is asked about it once.
    pub(in crate::repair::partial) fn class(&mut self, name: &str) -> Result<Rc<Class>, PartialError> {
        if let Some(class) = self.classes.get(name) {
            return Ok(Rc::clone(class));
        }
        let schema = self.inputs.rows.schema(name).ok_or_else(|| PartialError::NoRecord { record: name.to_owned() })?;
        let rule = RecordRule::of(self.inputs.profile.map_or(&[], |it| &it.records), name);
        let is_whole = self.inputs.asked.classes.iter().any(|class| class == name);
        let table = match (self.session.session.refusal(schema), self.session.class(name, Some(schema))?) {
            (Some(reason), _) => Err(Unusable { reason, is_tolerated: schema.is_keyless() }),
            (None, None) => {
                let reason = "the target has no such table; `restore --class` re-creates a dropped one".to_owned();
                Err(Unusable { reason, is_tolerated: true })
            }
            (None, Some(live)) => {
                let map = self.column_map(schema, &live, &rule)?;
                self.table(schema, &live, map, is_whole)
            }
        };
        let class_role = self.inputs.profile.unwrap_or(&Profile::default()).facts(name).role;
        let (is_derived, is_history) =
            (class_role == Role::Derived, class_role == Role::History || self.inputs.related.is_log(name));
        let class = Rc::new(Class { schema: schema.clone(), rule, is_derived, is_history, is_whole, table });
        self.classes.insert(name.to_owned(), Rc::clone(&class));
        Ok(class)
    }

    fn table(&self, schema: &ClassSchema, live: &LiveClass, map: ColumnMap, is_whole: bool) -> Result<Table, Unusable> {
        let unusable = |reason| Unusable { reason, is_tolerated: schema.is_keyless() };
        let (planned, mut findings) = planned_class(&map.schema(schema), live, is_whole).map_err(unusable)?;
        let is_multiset = schema.is_keyless() && self.session.session.writes_keyless_rows();
        if planned.live.schema.is_keyless() && !is_multiset {
            return Err(unusable("it has no key, so its records can't be identified".to_owned()));
        }
        let supplied: Vec<&str> = map.supplied.iter().map(|(column, _)| column.name.as_str()).collect();
        if !supplied.is_empty() {
            let message = format!("new records get values from the profile or --value for {}", supplied.join(", "));
            findings.push(Finding { severity: Severity::Info, subject: schema.name.clone(), message });
        }
        for column in map.replaced.iter().filter_map(|(id, _)| live.schema.column(*id)) {
            let message = format!("--value replaces {} in all restored records", column.name);
            findings.push(Finding { severity: Severity::Info, subject: schema.name.clone(), message });
        }
        for (from, to) in map.renamed(schema, &live.schema) {
            findings.push(Finding::warning(
                &schema.name,
                format!("{} is taken to be the new name of {}", to.name, from.name),
            ));
        }
        // The rows of both sides can be compared directly in the columns that have kept their id and codec.
        let mut comparable = schema.clone();
        comparable.columns.retain(|column| map.targets(column.id).next() == Some(column.id));
        let identity = Identity::new(&comparable, self.inputs.profile);
        let kept = schema.columns.iter().filter(|column| map.keeps(column.id));
        let compared = kept.flat_map(|it| map.targets(it.id)).filter(|id| !map.derived.contains(id)).collect();
        let (cascading, copies) = (OnceCell::new(), RefCell::default());
        Ok(Table { planned, map, identity, cascading, is_multiset, compared, copies, findings })
    }

    fn column_map(
        &mut self,
        schema: &ClassSchema,
        live: &LiveClass,
        rule: &RecordRule,
    ) -> Result<ColumnMap, PartialError> {
        let mut map = ColumnMap::new(schema, live, rule, self.inputs.adaptation);
        for typed in &mut map.types {
            if let Some(reference) = schema.references.iter().find(|it| it.columns == [typed.from]) {
                typed.value = self.type_of(&reference.class)?.map(|id| parse(&typed.column, &id));
            }
        }
        Ok(map)
    }

    /// The id of a class in the target's registry of types.
    pub(super) fn type_of(&mut self, class: &str) -> Result<Option<String>, PartialError> {
        let Some(rule) = self.inputs.profile.and_then(|it| it.references.types.as_ref()) else { return Ok(None) };
        let Some(schema) = self.inputs.related.schemas().find(|it| names_class(&rule.class, &it.name)) else {
            return Ok(None);
        };
        let Some(registry) = self.session.class(&schema.name, Some(schema))? else { return Ok(None) };
        let (columns, mut found) = (rule.naming_columns(), None);
        self.session.scan(&registry, &mut |row| {
            let row = Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?;
            let field = |name: &str| text(registry.schema.column_named(name)?, &row);
            let fill = |name: String, it: &String| name.replace(&format!("{{{it}}}"), &field(it).unwrap_or_default());
            if unqualified(&columns.iter().fold(rule.name.clone(), fill)) == unqualified(class) {
                found = field(&rule.key);
            }
            Ok(())
        })?;
        Ok(found)
    }

    /// Adds a class to the plan and returns its position, or records why it is refused.
    pub(in crate::repair::partial) fn plan_class(&mut self, class: &Class) -> Option<usize> {
        let gathered = &mut self.gathered;
        match &class.table {
            Ok(table) => {
                gathered.classes.iter().position(|it| it.live.schema.name == table.schema().name).or_else(|| {
                    gathered.findings.extend(table.findings.iter().cloned());
                    gathered.classes.push(table.planned.clone());
                    Some(gathered.classes.len() - 1)
                })
            }
            Err(unusable) => {
                let refusal = format!("{}: {}", class.schema.name, unusable.reason);
                if !gathered.refusals.contains(&refusal) {
                    gathered.refusals.push(refusal);
                }
                None
            }
        }
    }
}
