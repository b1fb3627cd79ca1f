//! The tables by which a reader decodes rows. A snapshot records them, because they may change before a reader starts.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use strongroom_core::profile::ClassFacts;
use strongroom_core::record::ClassSchema;

use crate::catalog::{self, Table, TableKind};
use crate::definitions::{self, Definitions, Kind, table_parts};
use crate::failure::Failure;
use crate::session::Session;
use crate::staged::is_staged;
use crate::{classes, quote};

/// The tables of a database, read as a snapshot reads them.
#[derive(Serialize, Deserialize)]
pub(crate) struct Catalog {
    pub(super) tables: Vec<Table>,
    /// Of the objects, only the tables.
    pub(super) definitions: Definitions,
    pub(super) counters: BTreeMap<String, String>,
}

impl Catalog {
    pub(crate) fn new(tables: &[Table], definitions: &Definitions) -> Self {
        let objects = definitions.objects.iter().filter(|it| it.kind == Kind::Table).cloned().collect();
        Self {
            tables: tables.iter().filter(|table| table.kind != TableKind::View).cloned().collect(),
            definitions: Definitions { database: definitions.database.clone(), objects, ..Definitions::default() },
            counters: definitions.counters.clone(),
        }
    }

    pub(crate) fn table_checksum(&self) -> u32 {
        self.definitions.table_checksum()
    }

    /// The present tables.
    pub(super) fn read(session: &mut Session, database: &str) -> Result<Self, Failure> {
        session.select(database)?;
        let mut tables = catalog::describe(session, database)?;
        tables.retain(|table| table.kind != TableKind::View && !is_staged(&table.name));
        catalog::probe(session, &mut tables)?;
        let (definitions, _) = definitions::read(session, &tables, |name| tables.iter().any(|it| it.name == name))?;
        Ok(Self::new(&tables, &definitions))
    }

    /// Whether a later catalog has all of these tables, with the same columns and constraints.
    pub(super) fn fits(&self, later: &Self) -> bool {
        let shape = |name: &str, sql: &[u8]| -> Vec<Vec<u8>> {
            let parts = table_parts(name, sql).into_iter();
            parts.filter(|it| matches!(it.kind, "column" | "constraint")).map(|it| it.sql).collect()
        };
        let statements = later.definitions.tables();
        let mut tables = self.definitions.tables().into_iter();
        tables.all(|(name, sql)| statements.get(name).is_some_and(|now| shape(name, now) == shape(name, sql)))
    }

    /// A schema for each table with rows, by class.
    pub(super) fn schemas(&self) -> BTreeMap<String, ClassSchema> {
        let schemas = self.tables.iter().filter(|table| table.has_rows()).map(|table| classes::schema(table, None));
        schemas.map(|schema| (schema.name.clone(), schema)).collect()
    }

    /// The classes of a table: its own, and that of its history.
    pub(super) fn classes(&self, table: &Table) -> Vec<String> {
        let versions = format!("{}{}", table.name, ClassFacts::VERSIONS_SUFFIX);
        let has_versions = table.kind == TableKind::Versioned && self.tables.iter().all(|it| it.name != versions);
        [&table.name].into_iter().chain(has_versions.then_some(&versions)).map(|name| quote::class_of(name)).collect()
    }
}
