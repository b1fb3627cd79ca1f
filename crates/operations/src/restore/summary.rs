//! Presents a plan as a summary by class and field, or as a table of all its fields.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::Value;
use strongroom_backup::repair::partial::{Action, Conflict, Plan};
use strongroom_backup::snapshot::row_merge::changed_fields;
use strongroom_backup::snapshot::view::FieldValue;

use super::Subject;

/// What a plan does in one class.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct ClassSummary {
    /// The class.
    pub class: String,
    /// Records that are created.
    pub create: u64,
    /// Records of which fields are written.
    pub overwrite: u64,
    /// Records that are deleted.
    pub delete: u64,
    /// Records with conflicts, whether they are written or not.
    pub conflicts: u64,
    /// For each written column or JSON member, the number of records.
    pub fields: BTreeMap<String, u64>,
}

/// The classes in which a plan writes something or has conflicts.
pub fn by_class(plan: &Plan) -> Vec<ClassSummary> {
    let mut classes: BTreeMap<&str, ClassSummary> = BTreeMap::new();
    for record in plan.records.iter().filter(|it| it.action.is_change() || !it.conflicts.is_empty()) {
        let Some(class) = plan.class_of(&record.triple) else { continue };
        let summary = classes.entry(&class.live.schema.name).or_default();
        summary.conflicts += u64::from(!record.conflicts.is_empty());
        match (record.action, &record.triple.wanted, &record.triple.live) {
            (Action::Create, ..) => summary.create += 1,
            (Action::Delete, ..) => summary.delete += 1,
            (Action::Overwrite, Some(wanted), Some(live)) => {
                summary.overwrite += 1;
                let [wanted, live] = [wanted, live].map(|row| row.only(|column| class.common.contains(&column)));
                for field in changed_fields(&class.live.schema, &wanted, &live) {
                    *summary.fields.entry(field).or_default() += 1;
                }
            }
            _ => {}
        }
    }
    classes.into_iter().map(|(name, summary)| ClassSummary { class: name.to_owned(), ..summary }).collect()
}

/// Passes on a header, then a row for each created or deleted record, and for each written column of the others.
pub fn list_fields<E>(subject: &Subject, plan: &Plan, write: impl FnMut([&str; 8]) -> Result<(), E>) -> Result<(), E> {
    write_fields(subject, plan, true, write)
}

/// The same, in which secrets are hidden unless `reveal` is set.
#[doc(hidden)]
pub fn write_fields<E>(
    subject: &Subject,
    plan: &Plan,
    reveal: bool,
    mut write: impl FnMut([&str; 8]) -> Result<(), E>,
) -> Result<(), E> {
    write(["class", "key", "name", "action", "field", "current", "new", "conflicts"])?;
    let cell = |value: &FieldValue| match value.to_json() {
        Value::Null => String::new(),
        Value::String(text) => text,
        other => other.to_string(),
    };
    for (record, name) in plan.records.iter().zip(subject.names(plan)) {
        let (triple, name) = (&record.triple, name.unwrap_or_default());
        let class = plan.class_of(triple).map_or("", |it| &it.live.schema.name);
        let conflicts = record.conflicts.iter().map(Conflict::sentence).collect::<Vec<_>>().join("; ");
        let mut fields: Vec<_> = subject
            .fields(plan, triple, reveal)
            .iter()
            .map(|it| [it.name.clone(), cell(&it.live), cell(&it.wanted)])
            .collect();
        fields.resize_with(fields.len().max(1), Default::default);
        for [field, current, new] in &fields {
            write([class, &triple.key_text, &name, record.action.word(), field, current, new, &conflicts])?;
        }
    }
    Ok(())
}
