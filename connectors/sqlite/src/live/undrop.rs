//! Re-creates dropped tables and columns from a snapshot's definitions.
//!
//! `ADD COLUMN` refuses most constraints. So a column is added with its type alone, and gets its whole definition in
//! `sqlite_schema` once it has its values; a check of the table then confirms that they satisfy it.

use rusqlite::{Connection, OptionalExtension as _};
use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_connector::sql_text::{starts_constraint, table_items, tokens, unquoted};
use strongroom_connector::undrop::{Dropped, Script, Statement};

use crate::native::{DdlObject, parse_ddl};
use crate::omission::is_shadow_of;
use crate::quote;

/// The words that end a column's type.
const CLAUSES: [&str; 9] =
    ["constraint", "primary", "not", "null", "unique", "check", "default", "collate", "references"];

/// The names of the database's tables, indexes, views and triggers.
pub(super) fn existing(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    connection.prepare("SELECT name FROM main.sqlite_schema")?.query_map([], |row| row.get(0))?.collect()
}

/// Runs a statement and its check. Returns the reason if it was taken back.
pub(super) fn define(connection: &Connection, statement: &Statement) -> rusqlite::Result<Option<String>> {
    connection.execute_batch("SAVEPOINT definition")?;
    let check =
        |()| statement.check.as_ref().map_or(Ok(None), |it| connection.query_row(it, [], |row| row.get(0)).optional());
    let refusal =
        connection.execute_batch(&statement.sql).and_then(check).unwrap_or_else(|error| Some(error.to_string()));
    if refusal.is_some() {
        connection.execute_batch("ROLLBACK TO definition; PRAGMA writable_schema = RESET")?;
    }
    connection.execute_batch("RELEASE definition")?;
    Ok(refusal)
}

pub(super) fn script(blobs: &[NativeBlob], dropped: &[Dropped], existing: &[String]) -> Result<Script, SourceError> {
    let (mut objects, mut script) = (Vec::new(), Script::default());
    for blob in blobs.iter().filter(|it| it.role.starts_with("ddl-")) {
        objects.extend(parse_ddl(&blob.content)?);
    }
    let counters = blobs.iter().filter(|it| it.role == "sequences").map(|it| String::from_utf8_lossy(&it.content));
    let counters: String = counters.collect();
    for it in dropped {
        let unknown = || it.refusal("the snapshot has no definition of it as part of an ordinary table");
        let table =
            objects.iter().find(|object| object.kind == "table" && object.name == it.class).ok_or_else(unknown)?;
        if let Some(column) = &it.column {
            add_column(&mut script, it, column, table).ok_or_else(unknown)?;
            continue;
        }
        let is_there = |object: &&DdlObject| existing.iter().any(|name| name.eq_ignore_ascii_case(&object.name));
        let is_own = |object: &&DdlObject| table_of(object).is_some_and(|name| name.eq_ignore_ascii_case(&it.class));
        if let Some(taken) = objects.iter().filter(is_there).find(is_own) {
            return Err(it.name_is_taken(&format!("{} {}", taken.kind, taken.name)));
        }
        script.before.push(Statement::main(it, &table.sql, format!("DROP TABLE main.{}", quote::name(&table.name))));
        let own = format!("INSERT INTO sqlite_sequence(name, seq) VALUES ({}, ", quote::text(&table.name));
        let counter = counters.lines().find(|line| line.starts_with(&own));
        script.before.extend(counter.map(|sql| Statement::new(it.label(), sql)));
    }
    let mut views: Vec<&str> = Vec::new();
    for object in objects.iter().filter(|it| !existing.iter().any(|name| name.eq_ignore_ascii_case(&it.name))) {
        let all = words(tokens(&object.sql));
        let table = table_of(object).unwrap_or_default();
        let has_column = |it: &Dropped| it.column.as_ref().is_none_or(|column| mentions(&all, column));
        let statement = Statement::new(format!("{} {}", object.kind, object.name), format!("{};", object.sql));
        match object.kind.as_str() {
            "index" | "trigger" if dropped.iter().any(|it| it.class.eq_ignore_ascii_case(table) && has_column(it)) => {
                script.after.push(statement.with_undo(format!(
                    "DROP {} main.{}",
                    object.kind,
                    quote::name(&object.name)
                )));
            }
            "virtual table" => add_virtual_table(&mut script, object, &objects, dropped, existing),
            "view" | "trigger"
                if dropped.iter().any(|it| mentions(&all, &it.class) && has_column(it))
                    || views.iter().any(|view| mentions(&all, view)) =>
            {
                views.push(&object.name);
                script.missing.push(statement);
            }
            _ => {}
        }
    }
    Ok(script)
}

/// The table of an index or a trigger.
fn table_of(object: &DdlObject) -> Option<&str> {
    let all = words(tokens(&object.sql));
    let at = position(&all, "ON").filter(|_| ["index", "trigger"].contains(&object.kind.as_str()))?;
    all.get(at + 1).map(|it| unquoted(it))
}

/// A virtual table comes back with the last of the shadow tables in which it keeps its data.
fn add_virtual_table(
    script: &mut Script,
    table: &DdlObject,
    all: &[DdlObject],
    dropped: &[Dropped],
    existing: &[String],
) {
    let mut shadows = all.iter().filter(|it| it.kind == "table" && is_shadow_of(&it.name, &table.name));
    let is_created =
        |it: &DdlObject| dropped.iter().any(|dropped| dropped.class == it.name && dropped.column.is_none());
    if !shadows.clone().any(is_created) {
        return;
    }
    let sql = format!("{}; PRAGMA writable_schema = RESET;", table.sql);
    let statement = Statement::new(format!("virtual table {}", table.name), sql);
    if shadows.all(|it| is_created(it) || existing.contains(&it.name)) {
        script.after.push(statement.with_undo(format!(
            "PRAGMA writable_schema = ON; DELETE FROM main.sqlite_schema WHERE type = 'table' AND name = {}; \
             PRAGMA writable_schema = RESET",
            quote::text(&table.name)
        )));
    } else {
        script.missing.push(statement);
    }
}

fn add_column(script: &mut Script, dropped: &Dropped, column: &str, table: &DdlObject) -> Option<()> {
    let (items, _) = table_items(&table.sql);
    let (constraints, columns): (Vec<_>, Vec<_>) =
        items.iter().partition(|it| words(it.iter().copied()).first().is_some_and(|word| starts_constraint(word)));
    let item =
        columns.into_iter().find(|it| words(it.iter().copied()).first().is_some_and(|it| unquoted(it) == column))?;
    let start = item.iter().position(|it| !it.trim().is_empty())? + 1;
    let is_clause = |word: &&str| CLAUSES.iter().any(|it| it.eq_ignore_ascii_case(word));
    let end = item.iter().skip(start).position(is_clause).map_or(item.len(), |at| start + at);
    let (quoted, name, label) = (quote::name(&table.name), quote::name(column), dropped.label());
    let bare = format!("{name} {}", item.get(start..end)?.concat().trim()).trim_end().to_owned();
    let undo = format!("ALTER TABLE main.{quoted} DROP COLUMN {name}");
    script.before.push(Statement::main(dropped, format!("ALTER TABLE main.{quoted} ADD COLUMN {bare}"), undo));
    // A unique constraint needs an index of its own.
    let clauses = item.get(end..)?;
    let mut uniques = Vec::from_iter(position(clauses, "UNIQUE").map(|_| format!("({name})")));
    let mut clauses: String = clauses.iter().copied().filter(|it| !it.eq_ignore_ascii_case("UNIQUE")).collect();
    for constraint in constraints {
        let (open, target) = (position(constraint, "(")?, position(constraint, "REFERENCES"));
        let own = constraint.get(open..target.unwrap_or(constraint.len()))?;
        if !mentions(own, column) {
            continue;
        }
        match target {
            None if position(constraint, "UNIQUE").is_some() => uniques.push(own.concat()),
            None => clauses = format!("{clauses} {}", constraint.concat().trim()),
            Some(at) if position(own, ",").is_none() => {
                clauses = format!("{clauses} {}", constraint.get(at..)?.concat());
            }
            Some(_) => script.missing.push(Statement::new(format!("foreign key of {label}"), constraint.concat())),
        }
    }
    if !clauses.trim().is_empty() {
        script.after.extend(definitions(&table.name, &name, [&bare, clauses.trim()], &label));
    }
    for (number, columns) in uniques.into_iter().enumerate() {
        let index = quote::name(&format!("{}_{column}_unique_{}", table.name, number + 1));
        let sql = format!("CREATE UNIQUE INDEX main.{index} ON {quoted} {columns};");
        script
            .after
            .push(Statement::new(format!("unique key on {label}"), sql).with_undo(format!("DROP INDEX main.{index}")));
    }
    Some(())
}

/// Appends a column's clauses to its bare definition. `NOT NULL` follows separately, because newer rows may violate it.
fn definitions(table: &str, column: &str, [bare, clauses]: [&str; 2], label: &str) -> Vec<Statement> {
    let (quoted, text) = (quote::name(table), quote::text(table));
    let check = format!("SELECT quick_check FROM pragma_quick_check({text}) WHERE quick_check <> 'ok'");
    let item = |clauses: &str| quote::text(format!(", {bare} {clauses}").trim_end());
    // A row that was never written since `ADD COLUMN` would show a new default, so each gets a value of its own.
    let statement = |object: &str, value: &str, earlier: &str, clauses: &str| {
        let sql = format!(
            "UPDATE main.{quoted} SET {column} = {value} WHERE {column} IS NULL; PRAGMA writable_schema = ON; \
             UPDATE main.sqlite_schema SET sql = replace(replace(sql, {}, {bare}), {bare}, {}) \
             WHERE type = 'table' AND name = {text} COLLATE NOCASE; PRAGMA writable_schema = RESET;",
            item(earlier),
            item(clauses),
            bare = item(""),
        );
        Statement { check: Some(check.clone()), ..Statement::new(format!("{object} on {label}"), sql) }
    };
    let parts = split_clauses(clauses);
    let is_required = |part: &&String| {
        words(tokens(part)).windows(2).any(|it| it.concat().eq_ignore_ascii_case("NOTNULL")) && !part.contains('(')
    };
    let optional = parts.iter().filter(|it| !is_required(it)).map(String::as_str).collect::<String>();
    let optional = optional.trim();
    let mut all = Vec::from_iter((!optional.is_empty()).then(|| statement(optional, "NULL", "", optional)));
    if parts.iter().any(|it| is_required(&it)) {
        let default =
            parts.iter().find_map(|it| it.split_at_checked(7).filter(|it| it.0.eq_ignore_ascii_case("DEFAULT")));
        all.push(statement("NOT NULL", default.map_or("NULL", |it| it.1.trim()), optional, clauses));
    }
    all
}

/// Splits a column's clauses where one begins.
fn split_clauses(clauses: &str) -> Vec<String> {
    let (mut parts, mut depth, mut previous) = (vec![String::new()], 0_usize, "");
    for token in tokens(clauses) {
        let continues = ["not", "set", "default"].iter().any(|it| it.eq_ignore_ascii_case(previous));
        if depth == 0 && !continues && CLAUSES.iter().any(|it| it.eq_ignore_ascii_case(token)) {
            parts.push(String::new());
        }
        depth = (depth + usize::from(token == "(")).saturating_sub(usize::from(token == ")"));
        parts.last_mut().into_iter().for_each(|part| part.push_str(token));
        previous = if token.trim().is_empty() { previous } else { token };
    }
    parts
}

fn words<'a>(tokens: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    tokens.filter(|it| !it.trim().is_empty()).collect()
}

fn position(tokens: &[&str], word: &str) -> Option<usize> {
    tokens.iter().position(|it| it.eq_ignore_ascii_case(word))
}

fn mentions(tokens: &[&str], name: &str) -> bool {
    tokens.iter().any(|it| unquoted(it).eq_ignore_ascii_case(name))
}
