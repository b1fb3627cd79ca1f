//! The history of MariaDB's system-versioned tables.
//!
//! A snapshot holds all versions of a table's rows as a second, ordinary table. Any release can load and verify that on any
//! server. Where the server accepts history, the versions then replace the rows of the versioned table.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::profile::ClassFacts;
use strongroom_core::record::ClassSchema;

use crate::catalog::{Table, TableColumn, TableKind};
use crate::definitions::{Definitions, Kind, Layout, Object, TablePart};
use crate::quote;
use crate::session::Session;
use crate::staged::Names;

pub(crate) const START: &str = "strongroom_row_start";
pub(crate) const END: &str = "strongroom_row_end";

/// The end of a current row in a snapshot. The server's own value depends on its version.
const CURRENT: &str = "TIMESTAMP'9999-12-31 00:00:00.000000'";
pub(crate) const CURRENT_IN_RECORDS: &[u8] = b"9999-12-31 00:00:00";
const CURRENT_ON_SERVERS: &str = "('2038-01-19 03:14:07.999999', '2106-02-07 06:28:15.999999')";

const ACCEPT_HISTORY: &str = "SET SESSION system_versioning_insert_history = 1";
const NAME_CHARACTERS_MAX: usize = 64;

/// A system-versioned table.
pub(crate) struct Versioned {
    layout: Layout,
    /// The name of the table of its versions.
    pub(crate) versions: String,
}

/// The system-versioned tables among some definitions.
pub(crate) fn tables(definitions: &Definitions) -> Vec<Versioned> {
    let layouts =
        definitions.objects.iter().filter(|it| it.kind == Kind::Table).map(|it| Layout::parse(&it.name, &it.sql));
    layouts
        .filter(|layout| layout.parts.iter().any(|part| part.has(&["WITH", "SYSTEM", "VERSIONING"])))
        .map(|layout| Versioned { versions: format!("{}{}", layout.name, ClassFacts::VERSIONS_SUFFIX), layout })
        .collect()
}

/// Adds the tables of versions to the definitions. Returns each with the relation from which it is read.
pub(crate) fn capture(
    all: &[Table],
    definitions: &mut Definitions,
    findings: &mut Vec<Finding>,
) -> Vec<(Table, String)> {
    let mut captured = Vec::new();
    for versioned in tables(definitions) {
        let Some(table) = all.iter().find(|it| it.name == versioned.name() && it.has_rows()) else { continue };
        let obstacle = if versioned.layout.parts.iter().any(|it| it.has(&["ROW", "START"]) && it.has(&["bigint"])) {
            "it is versioned by transaction ids, which no server accepts from a client".to_owned()
        } else if versioned.versions.chars().count() > NAME_CHARACTERS_MAX {
            format!("the name {} would be too long for a table", versioned.versions)
        } else if all.iter().any(|it| it.name == versioned.versions) {
            format!("the table {} has the name that is needed. Rename that table", versioned.versions)
        } else {
            let at = definitions.objects.partition_point(|object| object.kind.holds_data());
            definitions.objects.insert(at, versioned.definition());
            captured.push(versioned.as_table(table));
            continue;
        };
        findings.push(
            Caveat::NotCaptured.finding(quote::class_of(&table.name), format!("its history, because {obstacle}")),
        );
    }
    captured
}

impl Versioned {
    pub(crate) fn name(&self) -> &str {
        &self.layout.name
    }

    /// The quoted columns of the period, which may be implicit.
    fn period(&self) -> [String; 2] {
        [("START", "row_start"), ("END", "row_end")].map(|(bound, implicit)| {
            let declared = self.layout.parts.iter().find(|part| part.has(&["AS", "ROW", bound]));
            quote::name(declared.map_or(implicit, |part| &part.own_name))
        })
    }

    fn definition(&self) -> Object {
        let kept = self.layout.parts.iter().map(|part| TablePart { sql: part.essence(), ..part.clone() });
        let period = [START, END].map(|it| TablePart::new("column", "", it, format!("`{it}` datetime(6) NOT NULL")));
        let sql = Layout { name: self.versions.clone(), parts: kept.chain(period).collect() }.statement();
        Object { kind: Kind::Table, name: self.versions.clone(), sql, context: None }
    }

    fn as_table(&self, table: &Table) -> (Table, String) {
        let mut versions =
            Table { name: self.versions.clone(), kind: TableKind::Base, foreign_keys: Vec::new(), ..table.clone() };
        versions.columns.retain(|column| !column.is_generated());
        let columns: Vec<String> = versions.columns.iter().map(|column| quote::name(&column.name)).collect();
        let next = table.columns.last().map_or(1, |column| column.position + 1);
        versions
            .columns
            .extend((next..).zip([START, END]).map(|(at, name)| TableColumn::plain(name, at, "datetime(6)")));
        for key in &mut versions.unique_keys {
            key.columns.push(END.to_owned());
        }
        (versions, self.all_versions(&quote::name(&table.name), &columns.join(", ")))
    }

    fn all_versions(&self, table: &str, columns: &str) -> String {
        let [start, end] = self.period().map(|column| format!("CAST({column} AS DATETIME(6))"));
        format!(
            "(SELECT {columns}, {start} AS {START}, IF({end} IN {CURRENT_ON_SERVERS}, {CURRENT}, {end}) AS {END} \
             FROM {table} FOR SYSTEM_TIME ALL) versions"
        )
    }

    /// The quoted columns that the snapshot has of each version; `None` if it has no versions.
    pub(crate) fn columns<'c>(&self, classes: impl IntoIterator<Item = &'c ClassSchema>) -> Option<Vec<String>> {
        let class = classes
            .into_iter()
            .find(|it| it.name == quote::class_of(&self.versions) && it.column_named(END).is_some())?;
        Some(
            class
                .columns
                .iter()
                .filter(|it| it.name != START && it.name != END)
                .map(|it| quote::name(&it.name))
                .collect(),
        )
    }

    /// One statement that moves the versions into the table, compares the result, and drops their own table.
    fn merge_statement(&self, columns: &[String], names: &Names, on_failure: &str) -> String {
        let [table, versions] = [self.name(), &self.versions].map(|name| quote::name(&names.loaded(name)));
        let ([start, end], list) = (self.period(), columns.join(", "));
        let require_equal = |columns: &[String], one: &str, other: &str| {
            let (one, other) = (checksum(columns, one), checksum(columns, other));
            format!(
                "IF ({one}) <> ({other}) THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'the versions do not match the rows of the table'; END IF"
            )
        };
        let before = require_equal(columns, &table, &format!("{versions} WHERE {END} = {CURRENT}"));
        let with_period = [columns, &[START.to_owned(), END.to_owned()]].concat();
        let after = require_equal(&with_period, &self.all_versions(&table, &list), &versions);
        let past =
            format!("INSERT INTO {table} ({list}, {start}, {end}) SELECT {list}, {START}, {END} FROM {versions}");
        // The first two statements change nothing. They fail early, for the sake of engines without a rollback.
        format!(
            "BEGIN NOT ATOMIC DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN ROLLBACK; {on_failure}; END;\n\
             {past} LIMIT 0; DELETE HISTORY FROM {table};\n{before};\n\
             START TRANSACTION; DELETE FROM {table}; DELETE HISTORY FROM {table};\n{past} WHERE {END} <> {CURRENT};\n\
             INSERT INTO {table} ({list}, {start}) SELECT {list}, {START} FROM {versions} WHERE {END} = {CURRENT};\n\
             {after};\nCOMMIT; DROP TABLE {versions}; END"
        )
    }

    /// The same as a script for the client.
    pub(crate) fn script(&self, columns: &[String]) -> String {
        let message =
            quote::text(&format!("The server refused the history, which stays in the table {}", self.versions));
        let merge = self.merge_statement(columns, &Names::default(), &format!("SELECT {message} AS warning"));
        format!("/*M!101100 {ACCEPT_HISTORY} */;\nDELIMITER ;;\n/*M!101100 {merge} */;;\nDELIMITER ;\n")
    }

    /// Moves the loaded versions into the table. A finding says why they stay in their own.
    pub(crate) fn merge(
        &self,
        session: &mut Session,
        columns: &[String],
        names: &Names,
    ) -> Result<Option<Finding>, SourceError> {
        let current = checksum(columns, &quote::name(&names.loaded(self.name())));
        let verified = session.value(&current)?;
        let merged = session
            .execute(ACCEPT_HISTORY)
            .and_then(|()| session.execute(self.merge_statement(columns, names, "RESIGNAL")));
        let Err(failure) = merged else { return Ok(None) };
        if session.value(&current)? != verified {
            return Err(failure.about(self.name()).into());
        }
        let message = format!(
            "its history is in the ordinary table {}, because the server refused it: {}. History needs MariaDB 10.11, \
             the DELETE HISTORY privilege, and a secure_timestamp that allows this login",
            self.versions,
            names.in_message(failure.reason()?)
        );
        Ok(Some(Caveat::Adapted.finding(format!("table {}", self.name()), message)))
    }
}

fn checksum(columns: &[String], relation: &str) -> String {
    let cells: Vec<String> = columns.iter().map(|column| format!("IFNULL(CRC32({column}), -1)")).collect();
    format!("SELECT CONCAT_WS(':', COUNT(*), SUM(CRC32(CONCAT_WS(',', {})))) FROM {relation}", cells.join(", "))
}
