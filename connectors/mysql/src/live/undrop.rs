//! Makes the statements that re-create dropped tables and columns from a snapshot's definitions.
//!
//! The server keeps the grants and the views of a dropped table, so they need no statement.

use std::collections::BTreeMap;

use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_connector::undrop::{Dropped, Script, Statement};

use super::MysqlSession;
use crate::definitions::{self, Definitions, Kind, Layout, Object, TablePart, rewrite};
use crate::lexer::{self, Token, TokenKind, find, tokens};
use crate::{catalog, quote};

/// Makes the server refuse `NOT NULL` for a column that contains NULL, instead of changing the values.
const STRICT: &str = "SET sql_mode = CONCAT(@@sql_mode, ',STRICT_ALL_TABLES')";

pub(super) fn script(
    live: &mut MysqlSession,
    blobs: &[NativeBlob],
    dropped: &[Dropped],
) -> Result<Script, SourceError> {
    let objects = Definitions::from_blobs(blobs)?.objects_for(None);
    let described = catalog::describe(&mut live.session, &live.endpoint.database)?;
    let existing = definitions::list(&mut live.session, &live.endpoint.database, &described)?;
    let lacks = |object: &Object| {
        !existing.iter().any(|it| it.kind == object.kind && it.name.eq_ignore_ascii_case(&object.name))
    };
    let mut plan = Plan { dropped, script: Script::default(), keys: Vec::new() };
    let mut tables = BTreeMap::new();
    for object in objects.iter().filter(|it| it.kind == Kind::Table) {
        let (stored, class) = (Layout::parse(&object.name, &object.sql), quote::class_of(&object.name));
        let is_named = dropped.iter().any(|it| it.class == class);
        if let Some(it) = dropped.iter().find(|it| it.class == class && std::str::from_utf8(&object.sql).is_err()) {
            return Err(it.refusal("its definition contains binary text"));
        }
        if live.tables.contains_key(&class) && (is_named || stored.parts.iter().any(|it| plan.is_referenced(it))) {
            let shown = live.session.rows(&format!("SHOW CREATE TABLE {}", quote::name(&object.name)))?;
            let current = Layout::parse(&object.name, shown.first().and_then(|it| it.bytes(1)).unwrap_or_default());
            tables.insert(class, (stored, Some(current)));
        } else if is_named {
            tables.insert(class, (stored, None));
        }
    }
    for it in dropped {
        let unknown = || it.refusal("the snapshot lacks its definition");
        match (tables.get(&it.class).ok_or_else(unknown)?, &it.column) {
            ((stored, Some(current)), Some(column)) => {
                plan.add_column(it, column, stored, current).ok_or_else(unknown)?;
            }
            ((stored, _), _) => {
                let parts = tables.values().flat_map(|(_, current)| current).flat_map(|it| &it.parts);
                let has_referrers = parts.filter_map(referenced).any(|(table, _)| table == stored.name);
                plan.add_table(it, stored, has_referrers);
            }
        }
    }
    for (stored, current) in tables.values() {
        plan.add_parts(stored, current.as_ref());
    }
    plan.script.after.append(&mut plan.keys);
    plan.add_programs(objects.iter().filter(|it| it.kind != Kind::Table && lacks(it)));
    Ok(plan.script)
}

struct Plan<'a> {
    dropped: &'a [Dropped],
    script: Script,
    /// The foreign keys, which follow the indexes of all tables.
    keys: Vec<Statement>,
}

impl Plan<'_> {
    /// Whether the table is dropped, or one of these columns.
    fn includes(&self, table: &str, columns: &[String]) -> bool {
        let class = quote::class_of(table);
        self.dropped.iter().any(|it| it.class == class && it.column.as_ref().is_none_or(|it| columns.contains(it)))
    }

    fn is_referenced(&self, part: &TablePart) -> bool {
        referenced(part).is_some_and(|(table, columns)| self.includes(&table, &columns))
    }

    /// `has_referrers` says that the table was dropped with `foreign_key_checks = 0`, which leaves the keys to it.
    fn add_table(&mut self, dropped: &Dropped, stored: &Layout, has_referrers: bool) {
        let mut table = stored.clone();
        table.parts.retain(|part| referenced(part).is_none());
        let unchecked = if has_referrers { "SET foreign_key_checks = 0; " } else { "" };
        let undo = format!("{unchecked}DROP TABLE {}", quote::name(&table.name));
        self.script.before.push(Statement::main(dropped, String::from_utf8_lossy(&table.statement()), undo));
    }

    fn add_column(&mut self, dropped: &Dropped, column: &str, stored: &Layout, current: &Layout) -> Option<()> {
        let at = stored.parts.iter().position(|it| it.kind == "column" && it.own_name == column)?;
        let (part, table, name) = (stored.parts.get(at)?, quote::name(&stored.name), quote::name(column));
        let is_there = |it: &&TablePart| current.parts.iter().any(|other| other.label() == it.label());
        let previous = stored.parts.get(..at)?.iter().rfind(is_there);
        let place = previous.map_or_else(|| "FIRST".to_owned(), |it| format!("AFTER {}", quote::name(&it.own_name)));
        // With `NOT NULL`, the server would invent a value for every row.
        let essence = String::from_utf8_lossy(&part.essence()).into_owned();
        let bare = essence.strip_suffix(" NOT NULL").map_or_else(|| essence.clone(), |it| format!("{it} NULL"));
        let add = format!("ALTER TABLE {table} ADD COLUMN {bare} {place}");
        // Two columns in the same place are created from the last to the first.
        self.script.before.insert(0, Statement::main(dropped, add, format!("ALTER TABLE {table} DROP COLUMN {name}")));
        let all = tokens(&part.sql);
        let not = find(&all, &["NOT", "NULL"]).and_then(|at| all.get(at));
        let optional = lexer::replace(&part.sql, not.map(|it| (it.span(), String::new())));
        let modify = format!("ALTER TABLE {table} MODIFY COLUMN");
        if !part.has(&["AUTO_INCREMENT"]) {
            let sql = format!("{modify} {};", String::from_utf8_lossy(&optional));
            self.script.after.push(Statement::new(dropped.label(), sql));
        }
        if not.is_some() {
            let fill =
                part.has(&["DEFAULT"]).then(|| format!("UPDATE {table} SET {name} = DEFAULT WHERE {name} IS NULL; "));
            let sql = format!("{STRICT}; {}{modify} {};", fill.unwrap_or_default(), part.text());
            self.keys.push(Statement::new(format!("NOT NULL on {}", dropped.label()), sql));
        }
        Some(())
    }

    /// Adds the foreign keys, indexes, checks and generated columns of a table that need a dropped object.
    fn add_parts(&mut self, stored: &Layout, current: Option<&Layout>) {
        let alter = format!("ALTER TABLE {}", quote::name(&stored.name));
        for part in stored.parts.iter().filter(|it| it.kind != "table") {
            let all = tokens(&part.sql);
            let own = all.get(..find(&all, &["REFERENCES"]).unwrap_or(all.len())).unwrap_or_default();
            let used = quoted_names(own.get(own.iter().position(|it| it.is("(")).unwrap_or(own.len())..));
            let is_key = referenced(part).is_some();
            let is_needed =
                (is_key || current.is_some()) && self.includes(&stored.name, &used) || self.is_referenced(part);
            let now = current.and_then(|it| it.parts.iter().find(|it| it.label() == part.label()));
            let is_plain_column = part.kind == "column" && !part.has(&["GENERATED", "ALWAYS"]);
            if !is_needed || is_plain_column || now.is_some_and(|it| it.kind != "index" || it.sql == part.sql) {
                continue;
            }
            let kind = if is_key { "FOREIGN KEY".to_owned() } else { part.kind.to_uppercase() };
            let (add, remove) =
                (format!("ADD {}", part.text()), format!("DROP {kind} {}", quote::name(&part.own_name)));
            // An index of several columns remains without the dropped one.
            let (sql, undo) = match now {
                Some(now) => (format!("{alter} {remove}, {add};"), format!("{alter} {remove}, ADD {}", now.text())),
                None => (format!("{alter} {add};"), format!("{alter} {remove}")),
            };
            let list = if is_key { &mut self.keys } else { &mut self.script.after };
            list.push(Statement::new(part.label(), sql).with_undo(undo));
        }
    }

    /// Adds the dropped tables' triggers and sequences, and lists the views. `lacking` is in the order of creation.
    fn add_programs<'o>(&mut self, lacking: impl Iterator<Item = &'o Object>) {
        let mut views: Vec<String> = Vec::new();
        for object in lacking {
            let all = tokens(&object.sql);
            let collation = object.context.as_ref().and_then(|it| it.database_collation.clone()).unwrap_or_default();
            let text = String::from_utf8_lossy(&object.sql).into_owned();
            let settings = object.surroundings(&collation).0;
            let is_dropped = |table: &String| self.includes(table, &quoted_names(Some(&all))) || views.contains(table);
            let table = find(&all, &["ON"]).and_then(|at| all.get(at + 1)).map(Token::text);
            let is_used = |it: &Statement| quoted_names(Some(&tokens(it.sql.as_bytes()))).contains(&object.name);
            match object.kind {
                Kind::Sequence if self.script.before.iter().chain(&self.script.after).any(is_used) => {
                    self.script
                        .before
                        .insert(0, Statement::new(object.label(), text).with_undo(object.drop_statement()));
                }
                Kind::Trigger if table.is_some_and(|it| self.includes(&it, &[])) => {
                    let list = if std::str::from_utf8(&object.sql).is_ok() {
                        &mut self.script.after
                    } else {
                        &mut self.script.missing
                    };
                    let start: String = settings.iter().flat_map(|it| [it, "; "]).collect();
                    let client_sql = Some(format!("{start}\nDELIMITER ;;\n{text}\n;;\nDELIMITER ;"));
                    list.push(Statement { client_sql, ..Statement::new(object.label(), format!("{start}{text}")) });
                }
                Kind::View if rewrite::relation_names(&object.sql).iter().any(is_dropped) => {
                    views.push(object.name.clone());
                    self.script.missing.push(Statement::new(object.label(), format!("{text};")));
                }
                _ => {}
            }
        }
    }
}

fn quoted_names(tokens: Option<&[Token<'_>]>) -> Vec<String> {
    tokens.into_iter().flatten().filter(|it| it.kind == TokenKind::Quoted).map(Token::text).collect()
}

/// The table and the columns to which a foreign key leads. A table of another database is named by that database.
fn referenced(part: &TablePart) -> Option<(String, Vec<String>)> {
    let all = tokens(&part.sql);
    let at = find(&all, &["REFERENCES"]).filter(|_| part.kind == "constraint")?;
    Some((all.get(at + 1)?.text(), quoted_names(all.get(at + 2..))))
}
