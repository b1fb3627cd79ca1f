//! Describes a table for the planner of a partial restore: its keys, defaults and triggers, and what refers to it.

use std::collections::BTreeMap;

use strongroom_connector::live::{Checked, Fires, LiveClass, LiveReference, LiveTrigger, Referrer, UniqueKey};
use strongroom_connector::source::SourceError;
use strongroom_core::record::{ClassSchema, Column, Reference};

use crate::catalog::Table;
use crate::classes::{self, column_ids};
use crate::failure::{Failure, number};
use crate::quote;
use crate::session::Session;

/// The triggers of a database, each with its table.
pub(super) fn triggers(session: &mut Session, database: &str) -> Result<Vec<(String, String)>, Failure> {
    let sql = "SELECT event_object_table, trigger_name FROM information_schema.triggers WHERE event_object_schema = ";
    let rows = session.rows(&format!("{sql}{} ORDER BY 2", quote::text(database)))?;
    Ok(rows.iter().map(|row| (row.text(0), row.text(1))).collect())
}

/// Why a partial restore can't write a table, if it can't.
pub(super) fn unwritable(session: &mut Session, table: &Table) -> Result<Option<String>, SourceError> {
    if !table.is_transactional() {
        return Ok(Some(format!(
            "its engine {} has no transactions, so a failed restore could not be rolled back",
            table.engine
        )));
    }
    // The server checks privileges, including those of roles, when it prepares a statement.
    let insert = quote::text(&format!("INSERT INTO {} () VALUES ()", quote::name(&table.name)));
    match session.execute(format!("PREPARE privilege_check FROM {insert}")) {
        Err(failure) if failure.is(&[number::TABLE_DENIED]) => Ok(Some("the login may not insert into it".to_owned())),
        Err(failure) => failure.reason().map(|_| None),
        Ok(()) => Ok(None),
    }
}

/// The class of a table, with the column ids of `beside`.
pub(super) fn class(
    table: &Table,
    beside: Option<&ClassSchema>,
    tables: &BTreeMap<String, Table>,
    triggers: &[(String, String)],
    unwritable: Option<String>,
) -> LiveClass {
    let schema = classes::schema(table, beside);
    let uniques = table.unique_keys.iter().filter_map(|key| {
        Some(UniqueKey { name: key.name.clone(), columns: column_ids(&schema, table, &key.columns)? })
    });
    let has_default = |column: &&Column| {
        table.column(&column.name).is_some_and(|it| it.default.is_some() || it.is_auto_increment() || it.is_generated())
    };
    let reference = |reference: &Reference| LiveReference {
        name: reference.name.clone(),
        columns: reference.columns.clone(),
        class: reference.class.clone(),
        partitions: Vec::new(),
        target_columns: reference.target_columns.clone(),
        checked: Checked::AtOnce,
    };
    let keys = tables.iter().flat_map(|(class, other)| other.foreign_keys.iter().map(move |key| (class, key)));
    let referrers =
        keys.filter(|(_, key)| key.other_database.is_none() && key.table == table.name).filter_map(|(class, key)| {
            let child = tables.get(class)?;
            // A lookup needs the referring columns to be captured.
            column_ids(&classes::schema(child, None), child, &key.columns)?;
            let target_columns = column_ids(&schema, table, &key.target_columns)?;
            Some(Referrer { class: class.clone(), columns: key.columns.clone(), target_columns })
        });
    let own_triggers = triggers.iter().filter(|(of, _)| *of == table.name);
    LiveClass {
        uniques: uniques.collect(),
        defaults: schema.columns.iter().filter(|it| !it.nullable).filter(has_default).map(|column| column.id).collect(),
        references: schema.references.iter().map(reference).collect(),
        referrers: referrers.collect(),
        triggers: own_triggers.map(|(_, name)| LiveTrigger { name: name.clone(), fires: Fires::Always }).collect(),
        late_uniques: Vec::new(),
        unwritable,
        schema,
    }
}
