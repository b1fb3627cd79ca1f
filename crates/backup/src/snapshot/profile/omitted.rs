//! The columns whose values a profile leaves out of a snapshot. They stay in the schema, and are NULL in every record.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::profile::AppliedProfile;
use strongroom_connector::row::key_columns;
use strongroom_connector::source::{ConsistentView, Finding, SourceError, SourceMetadata};
use strongroom_core::codec::Malformed;
use strongroom_core::manifest::ManifestBody;
use strongroom_core::profile::{RecordRule, Scope, fits, names_class};
use strongroom_core::record::{Cells, ClassSchema, Column, ColumnId, put_cell};
use strongroom_journal::{Change, Operation};

/// The setting of a snapshot that lists them. Like any setting, it causes a full scan when it changes.
const SETTING: &str = "omitted_columns";

/// The names of the omitted columns, by class.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OmittedColumns(BTreeMap<String, BTreeSet<String>>);

impl OmittedColumns {
    /// Those of a snapshot.
    pub fn of(body: &ManifestBody) -> Self {
        body.environment.get(SETTING).and_then(|json| serde_json::from_str(json).ok()).unwrap_or_default()
    }

    /// Selects the columns that the profile names and a restore can do without. The findings cover all that it names.
    pub(crate) fn select(
        view: &dyn ConsistentView,
        applied: &AppliedProfile,
    ) -> Result<(Self, Vec<Finding>), SourceError> {
        let (profile, mut omitted) = (applied.profile(), Self::default());
        let rules: Vec<RecordRule> = profile.records.iter().filter(|rule| !rule.omit.is_empty()).cloned().collect();
        let schemas: Vec<&ClassSchema> = view.classes().iter().map(|class| &class.schema).collect();
        let scope = profile.recognise(schemas.iter().map(|it| it.name.as_str())).unwrap_or_else(Scope::everywhere);
        let is_captured = |name: &str| applied.selection().class(name).is_some_and(|it| !it.is_left_out());
        let mut findings = unmatched(&rules, &schemas);
        for schema in schemas.iter().filter(|it| scope.has(&it.name) && is_captured(&it.name)) {
            let rule = RecordRule::of(&rules, &schema.name);
            let named: Vec<&Column> = schema.columns.iter().filter(|column| rule.omits(&column.name)).collect();
            let constrained = if named.is_empty() { None } else { view.constrained_columns(schema)? };
            for column in named {
                let subject = format!("{}.{}", schema.name, column.name);
                if let Some(reason) = why_needed(schema, column, &schemas, constrained.as_deref()) {
                    let message =
                        format!("is backed up although the profile omits it, because {reason}. Remove it from `omit`");
                    findings.push(Finding::warning(subject, message));
                } else {
                    findings
                        .push(Caveat::NotCaptured.note(subject, "the profile omits it; a full restore leaves it NULL"));
                    omitted.0.entry(schema.name.clone()).or_default().insert(column.name.clone());
                }
            }
        }
        Ok((omitted, findings))
    }

    pub(crate) fn record_in(&self, facts: &mut SourceMetadata) {
        let json = serde_json::to_string(self).ok().filter(|_| !self.0.is_empty());
        facts.settings.extend(json.map(|json| (SETTING.to_owned(), json)));
    }

    /// The entry that records a snapshot's omitted columns in the `left_out` of its checkpoint.
    pub(crate) fn checkpoint_entry(body: &ManifestBody) -> Option<String> {
        body.environment.get(SETTING).map(|json| format!("{SETTING}{json}"))
    }

    /// Reads that entry.
    pub(crate) fn in_checkpoint(left_out: &BTreeSet<String>) -> Self {
        left_out.iter().find_map(|entry| serde_json::from_str(entry.strip_prefix(SETTING)?).ok()).unwrap_or_default()
    }

    /// Each column, after its class.
    pub fn columns(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().flat_map(|(class, names)| names.iter().map(move |name| (class.as_str(), name.as_str())))
    }

    /// The columns that only one of two snapshots omits.
    pub fn differing(one: &ManifestBody, other: &ManifestBody) -> Self {
        let mut all = Self::of(one);
        for (class, names) in Self::of(other).0 {
            let own = all.0.entry(class).or_default();
            *own = own.symmetric_difference(&names).cloned().collect();
        }
        all
    }

    /// The names of those of one class.
    pub(crate) fn names(&self, class: &str) -> Vec<String> {
        self.0.get(class).into_iter().flatten().cloned().collect()
    }

    /// The ids of those of one class.
    pub(crate) fn ids(&self, schema: &ClassSchema) -> Vec<ColumnId> {
        self.0.get(&schema.name).into_iter().flatten().filter_map(|name| Some(schema.column_named(name)?.id)).collect()
    }

    /// Removes their values from a logged change.
    pub fn remove_from(&self, change: &mut Change, schemas: &BTreeMap<String, ClassSchema>) -> Result<(), Malformed> {
        let Some(ids) = schemas.get(&change.class).map(|it| self.ids(it)).filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        match &mut change.operation {
            Operation::Insert { row } | Operation::Delete { old: row } => *row = without(row, &ids)?,
            Operation::Update { old, row, unchanged } => {
                *old = old.as_deref().map(|old| without(old, &ids)).transpose()?;
                *row = without(row, &ids)?;
                unchanged.retain(|id| !ids.contains(id));
            }
            Operation::Truncate => {}
        }
        Ok(())
    }
}

/// A record with NULL in some columns.
pub(crate) fn without(record: &[u8], columns: &[ColumnId]) -> Result<Vec<u8>, Malformed> {
    let (mut kept, mut previous) = (Vec::with_capacity(record.len()), ColumnId(0));
    for cell in Cells::new(record) {
        let cell = cell?;
        if !columns.contains(&cell.column) {
            put_cell(&mut kept, std::mem::replace(&mut previous, cell.column), cell);
        }
    }
    Ok(kept)
}

fn why_needed(
    schema: &ClassSchema,
    column: &Column,
    all: &[&ClassSchema],
    constrained: Option<&[String]>,
) -> Option<&'static str> {
    let Some(constrained) = constrained else { return Some("a restore of this kind of class needs every column") };
    let mut incoming = all.iter().flat_map(|it| &it.references).filter(|it| it.class == schema.name);
    let is_linked = schema.references.iter().any(|it| it.columns.contains(&column.id))
        || incoming.any(|it| it.target_columns.contains(&column.name));
    let reasons = [
        (key_columns(schema).contains(&column.id), "it is part of the key"),
        (!column.nullable, "it is NOT NULL"),
        (is_linked, "a foreign key uses it"),
        (
            constrained.iter().any(|name| name.eq_ignore_ascii_case(&column.name)),
            "a constraint or another definition may need its values",
        ),
    ];
    reasons.into_iter().find_map(|(applies, reason)| applies.then_some(reason))
}

/// Warns of each name that matches no column: a misspelt or renamed column is backed up.
fn unmatched(rules: &[RecordRule], schemas: &[&ClassSchema]) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (rule, name) in rules.iter().flat_map(|rule| rule.omit.iter().map(move |name| (rule, name))) {
        let own = schemas.iter().filter(|schema| rule.classes.iter().any(|it| names_class(it, &schema.name)));
        if !own.flat_map(|it| &it.columns).any(|it| fits(&name.to_ascii_lowercase(), &it.name.to_ascii_lowercase())) {
            let message = format!("{name} in the profile's `omit` matches no column. Correct or remove it");
            findings.push(Finding::warning(rule.classes.join(", "), message));
        }
    }
    findings
}
