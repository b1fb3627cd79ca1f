//! Reads tables, columns and keys from `information_schema`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::failure::{Failure, number};
use crate::quote;
use crate::session::Session;

/// Engines whose tables show rows that are stored elsewhere, or nowhere.
const ENGINES_WITHOUT_ROWS: [&str; 7] =
    ["mrg_myisam", "federated", "blackhole", "connect", "spider", "sphinx", "oqgraph"];

/// Engines that provide a consistent snapshot. Aria is crash-safe, but does not.
pub(crate) const TRANSACTIONAL_ENGINES: [&str; 2] = ["innodb", "rocksdb"];

/// Tables that are probed per request.
const TABLES_AT_ONCE: usize = 200;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum TableKind {
    Base,
    /// MariaDB's `WITH SYSTEM VERSIONING`.
    Versioned,
    View,
    /// MariaDB's `CREATE SEQUENCE`.
    Sequence,
}

/// A table, view or sequence.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Table {
    pub(crate) name: String,
    pub(crate) kind: TableKind,
    pub(crate) engine: String,
    pub(crate) rows_estimate: u64,
    pub(crate) bytes_estimate: u64,
    pub(crate) columns: Vec<TableColumn>,
    /// The primary key first.
    pub(crate) unique_keys: Vec<UniqueKey>,
    pub(crate) foreign_keys: Vec<ForeignKey>,
    /// Why the server can't read it, if [`probe`] found that.
    pub(crate) fault: Option<String>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TableColumn {
    pub(crate) name: String,
    pub(crate) position: u32,
    pub(crate) declared_type: String,
    /// Empty unless it holds text.
    pub(crate) charset: String,
    pub(crate) collation: String,
    pub(crate) nullable: bool,
    pub(crate) default: Option<String>,
    /// `EXTRA`, in lower case.
    extra: String,
    /// The expression of a generated column.
    pub(crate) expression: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct UniqueKey {
    pub(crate) name: String,
    /// An expression has an empty name.
    pub(crate) columns: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ForeignKey {
    pub(crate) name: String,
    pub(crate) columns: Vec<String>,
    /// The referenced table's database, if it is another one.
    pub(crate) other_database: Option<String>,
    pub(crate) table: String,
    pub(crate) target_columns: Vec<String>,
}

impl Table {
    /// Whether it is a table, and so a class.
    pub(crate) const fn is_table(&self) -> bool {
        matches!(self.kind, TableKind::Base | TableKind::Versioned)
    }

    /// Whether it is a readable table that stores its own rows.
    pub(crate) fn has_rows(&self) -> bool {
        self.is_table()
            && self.fault.is_none()
            && !ENGINES_WITHOUT_ROWS.contains(&self.engine.to_ascii_lowercase().as_str())
    }

    pub(crate) fn is_transactional(&self) -> bool {
        TRANSACTIONAL_ENGINES.contains(&self.engine.to_ascii_lowercase().as_str())
    }

    /// A column; their names are case-insensitive.
    pub(crate) fn column(&self, name: &str) -> Option<&TableColumn> {
        let exact = self.columns.iter().find(|column| column.name == name);
        exact.or_else(|| self.columns.iter().find(|column| column.name.to_lowercase() == name.to_lowercase()))
    }
}

impl TableColumn {
    /// A `NOT NULL` column without a default.
    pub(crate) fn plain(name: &str, position: u32, declared_type: &str) -> Self {
        Self { name: name.to_owned(), position, declared_type: declared_type.to_owned(), ..Self::default() }
    }

    /// Its index among all columns of the table, from 0.
    pub(crate) fn index(&self) -> Option<usize> {
        usize::try_from(self.position).ok()?.checked_sub(1)
    }

    /// Whether it is computed from other columns when a row is written.
    pub(crate) fn is_stored(&self) -> bool {
        self.extra.contains("stored generated") && !self.expression.starts_with("ROW ")
    }

    pub(crate) fn is_generated(&self) -> bool {
        !self.expression.is_empty()
    }

    pub(crate) fn is_auto_increment(&self) -> bool {
        self.extra.contains("auto_increment")
    }

    /// The quoted name of the MariaDB sequence that provides its default.
    pub(crate) fn sequence(&self) -> Option<&str> {
        self.default.as_deref()?.strip_prefix("nextval(")?.strip_suffix(')')
    }

    /// Whether it has `ON UPDATE CURRENT_TIMESTAMP`.
    pub(crate) fn changes_on_update(&self) -> bool {
        self.extra.contains("on update")
    }
}

/// The tables, views and sequences of a database, without their columns and keys, by name.
pub(crate) fn list(session: &mut Session, database: &str) -> Result<Vec<Table>, Failure> {
    let sql = format!(
        "SELECT table_name, table_type, engine, table_rows, data_length FROM information_schema.tables \
         WHERE table_schema = {} AND table_type <> 'TEMPORARY'",
        quote::text(database)
    );
    let mut tables = Vec::new();
    for row in session.rows(&sql)? {
        let kind = match row.text(1).as_str() {
            "VIEW" | "SYSTEM VIEW" => TableKind::View,
            "SEQUENCE" => TableKind::Sequence,
            "SYSTEM VERSIONED" => TableKind::Versioned,
            _ => TableKind::Base,
        };
        tables.push(Table {
            name: row.text(0),
            kind,
            engine: row.text(2),
            rows_estimate: row.number(3).unwrap_or(0),
            bytes_estimate: row.number(4).unwrap_or(0),
            columns: Vec::new(),
            unique_keys: Vec::new(),
            foreign_keys: Vec::new(),
            fault: None,
        });
    }
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(tables)
}

/// Reads a row of each table in the current database, and records why it can't.
///
/// In a transaction this takes a shared metadata lock on each, and fails if one was rebuilt or truncated after the
/// snapshot started.
pub(crate) fn probe(session: &mut Session, tables: &mut [Table]) -> Result<(), Failure> {
    let read = |table: &Table| format!("SELECT 1 FROM {} LIMIT 1", quote::name(&table.name));
    let mut with_rows: Vec<&mut Table> = tables.iter_mut().filter(|table| table.has_rows()).collect();
    for batch in with_rows.chunks_mut(TABLES_AT_ONCE) {
        let Err(failure) = session.execute(batch.iter().map(|it| read(it)).collect::<Vec<_>>().join(";")) else {
            continue;
        };
        if !failure.is(&[number::NO_SUCH_TABLE]) {
            failure.object_fault()?;
        }
        for table in batch {
            table.fault = match session.execute(read(table)) {
                Ok(()) => None,
                // The list has no engine for a table that the server can't open, so this one was not just dropped.
                Err(failure) if table.engine.is_empty() && failure.is(&[number::NO_SUCH_TABLE]) => {
                    Some(failure.reason()?)
                }
                Err(failure) => Some(failure.about(&table.name).object_fault()?),
            };
        }
    }
    Ok(())
}

/// The list of [`list`] with columns and keys.
pub(crate) fn describe(session: &mut Session, database: &str) -> Result<Vec<Table>, Failure> {
    let mut tables: Tables = list(session, database)?.into_iter().map(|table| (table.name.clone(), table)).collect();
    let scope = format!("table_schema = {}", quote::text(database));
    read_columns(session, &scope, &mut tables)?;
    read_unique_keys(session, &scope, &mut tables)?;
    read_foreign_keys(session, &scope, &mut tables)?;
    Ok(tables.into_values().collect())
}

type Tables = BTreeMap<String, Table>;

fn read_columns(session: &mut Session, scope: &str, tables: &mut Tables) -> Result<(), Failure> {
    let sql = format!(
        "SELECT table_name, column_name, ordinal_position, column_type, character_set_name, is_nullable, column_default, \
         extra, generation_expression, collation_name FROM information_schema.columns WHERE {scope} \
         ORDER BY ordinal_position"
    );
    for row in session.rows(&sql)? {
        let Some(table) = tables.get_mut(&row.text(0)) else { continue };
        table.columns.push(TableColumn {
            name: row.text(1),
            position: row.number(2).unwrap_or(0),
            declared_type: row.text(3),
            charset: row.text(4),
            collation: row.text(9),
            nullable: row.text(5) == "YES",
            default: row.bytes(6).map(|_| row.text(6)),
            extra: row.text(7).to_ascii_lowercase(),
            expression: row.text(8),
        });
    }
    Ok(())
}

fn read_unique_keys(session: &mut Session, scope: &str, tables: &mut Tables) -> Result<(), Failure> {
    let sql = format!(
        "SELECT table_name, index_name, column_name FROM information_schema.statistics \
         WHERE {scope} AND non_unique = 0 ORDER BY index_name <> 'PRIMARY', index_name, seq_in_index"
    );
    for row in session.rows(&sql)? {
        let Some(table) = tables.get_mut(&row.text(0)) else { continue };
        let (name, column) = (row.text(1), row.text(2));
        // The server appends this column to each key of a versioned table. It is the same in all current rows.
        let is_row_end = table.column(&column).is_none_or(|column| column.expression == "ROW END");
        if table.kind == TableKind::Versioned && is_row_end {
            continue;
        }
        match table.unique_keys.iter_mut().find(|key| key.name == name) {
            Some(key) => key.columns.push(column),
            None => table.unique_keys.push(UniqueKey { name, columns: vec![column] }),
        }
    }
    Ok(())
}

fn read_foreign_keys(session: &mut Session, scope: &str, tables: &mut Tables) -> Result<(), Failure> {
    let sql = format!(
        "SELECT table_name, constraint_name, column_name, referenced_table_schema, referenced_table_name, \
         referenced_column_name, table_schema FROM information_schema.key_column_usage \
         WHERE {scope} AND referenced_table_name IS NOT NULL ORDER BY constraint_name, ordinal_position"
    );
    for row in session.rows(&sql)? {
        let Some(table) = tables.get_mut(&row.text(0)) else { continue };
        let name = row.text(1);
        if let Some(key) = table.foreign_keys.iter_mut().find(|key| key.name == name) {
            key.columns.push(row.text(2));
            key.target_columns.push(row.text(5));
            continue;
        }
        table.foreign_keys.push(ForeignKey {
            name,
            columns: vec![row.text(2)],
            other_database: Some(row.text(3)).filter(|database| *database != row.text(6)),
            table: row.text(4),
            target_columns: vec![row.text(5)],
        });
    }
    Ok(())
}
