//! Decides which classes a partial restore may write, and reports findings about their columns.

use strongroom_connector::live::LiveClass;
use strongroom_connector::server_owned::is_server_owned;
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::record::{ClassSchema, ColumnId, KeySpec};

use super::columns::common_columns;
use super::plan::PlannedClass;

/// Classes in which applications note how far their database was migrated: never a record's own state.
pub(super) const BOOKKEEPING: [&str; 6] = [
    "django_migrations",
    "alembic_version",
    "flyway_schema_history",
    "schema_migrations",
    "DATABASECHANGELOG",
    "databasechangelog",
];

/// A class as the target has it, beside the snapshot's; or why it can't be restored into.
pub(super) fn planned_class(
    snapshot: &ClassSchema,
    live: &LiveClass,
    is_whole: bool,
) -> Result<(PlannedClass, Vec<Finding>), String> {
    let simple = snapshot.name.rsplit('.').next().unwrap_or_default();
    if BOOKKEEPING.contains(&simple) {
        return Err("it records the database's migration state, which a partial restore never changes".to_owned());
    }
    let keys = match &snapshot.key {
        KeySpec::Columns(keys) => Some(keys),
        // A unique key that allows NULL identifies the records that have none in it.
        KeySpec::Keyless => {
            live.uniques.iter().map(|it| &it.columns).find(|ids| ids.iter().all(|id| snapshot.column(*id).is_some()))
        }
    };
    if let Some(why) = &live.unwritable {
        return Err(why.clone());
    }
    if let Some(keys) = keys
        && !live
            .uniques
            .iter()
            .any(|it| it.columns.len() == keys.len() && keys.iter().all(|id| it.columns.contains(id)))
    {
        let names: Vec<&str> = keys.iter().filter_map(|id| snapshot.column(*id)).map(|c| c.name.as_str()).collect();
        return Err(format!("its records have the key {}, which is not a unique key in the target", names.join(", ")));
    }
    let mut live = live.clone();
    live.schema.key = keys.cloned().map_or(KeySpec::Keyless, KeySpec::Columns);
    let common = common_columns(&live, snapshot);
    let findings = column_findings(snapshot, &live, &common);
    Ok((PlannedClass { live, common, is_whole }, findings))
}

fn column_findings(snapshot: &ClassSchema, live: &LiveClass, common: &[ColumnId]) -> Vec<Finding> {
    let note = |severity, message| Finding { severity, subject: snapshot.name.clone(), message };
    let mut findings = Vec::new();
    let optional = live.schema.columns.iter().filter(|c| c.nullable || live.defaults.contains(&c.id));
    let more: Vec<&str> = optional.filter(|c| !common.contains(&c.id)).map(|c| c.name.as_str()).collect();
    if !more.is_empty() {
        let message = format!(
            "the target has columns that the snapshot lacks: new records get its defaults for {}",
            more.join(", ")
        );
        findings.push(note(Severity::Info, message));
    }
    let less: Vec<&str> = snapshot
        .columns
        .iter()
        .filter(|c| !common.contains(&c.id) && !is_server_owned(c))
        .map(|c| c.name.as_str())
        .collect();
    if !less.is_empty() {
        let message = format!(
            "the target lacks columns that the snapshot has: {}; in a SQL database, \
             `restore --field CLASS.COLUMN` re-creates a dropped one",
            less.join(", ")
        );
        findings.push(note(Severity::Warning, message));
    }
    for column in &snapshot.columns {
        if let Some(other) = live.schema.column(column.id).filter(|other| other.source_type != column.source_type) {
            let message = format!(
                "{} is {} in the snapshot and {} in the target",
                other.name, column.source_type, other.source_type
            );
            findings.push(note(Severity::Info, message));
        }
    }
    findings
}
