//! Decides which tables some SQL may read, from the names in it and in the definitions that it leads to. Pure.
//!
//! The result may have too many tables, never too few. Whatever can't be judged by names needs all of them: a statement
//! that is no plain query, a routine of the database, and the server's own catalogs and functions that run SQL.

use std::collections::BTreeSet;

use serde_json::Value;
use strongroom_connector::fingerprint::Fingerprint;

/// The first words of the statements that read only what they name.
const PLAIN_STATEMENTS: [&str; 5] = ["select", "with", "values", "table", "set"];

/// The kinds of object through which a query reads no other table.
const PASSIVE_KINDS: [&str; 12] = [
    "column",
    "index",
    "constraint",
    "trigger",
    "sequence",
    "grant",
    "comment",
    "schema",
    "database",
    "setting",
    "statistics",
    "collation",
];

/// The kinds of object whose definitions name all that they read.
const TRANSPARENT_KINDS: [&str; 8] = ["relation", "table", "view", "virtual", "policy", "rule", "type", "extension"];

/// Starts of the names of the servers' catalogs, and of their functions that run SQL or report sizes.
const SERVER_NAMES: [&str; 14] = [
    "pg_",
    "sqlite_",
    "pragma_",
    "dbstat",
    "information_schema",
    "query_to_",
    "table_to_",
    "schema_to_",
    "database_to_",
    "ts_stat",
    "ts_rewrite",
    "crosstab",
    "connectby",
    // The history of a MariaDB table is a class of its own.
    "system_time",
];

/// PostgreSQL cuts longer names down to at least this many bytes, so SQL may spell such a name with any ending.
pub(super) const CUT_NAME_BYTES_MIN: usize = 60;

type Words = BTreeSet<String>;

/// The words of a text in lower case, so that neither quotes nor case matter.
pub(super) fn words(text: &str) -> impl Iterator<Item = String> {
    text.split(|it: char| !it.is_alphanumeric() && it != '_').filter(|it| !it.is_empty()).map(str::to_lowercase)
}

/// The words of the last part of a qualified name that any mention of it must have.
fn short_name(name: &str) -> Words {
    let name = name.rsplit('.').next().unwrap_or(name);
    let certain = words(name).count().saturating_sub(usize::from(name.len() >= CUT_NAME_BYTES_MIN));
    words(name).take(certain).collect()
}

struct Object {
    kind: String,
    /// Its name or, for a policy or a rule, that of its table.
    name: Words,
    /// The words of its definition.
    definition: Words,
    /// The tables whose rows include its own.
    parents: Vec<Words>,
}

impl Object {
    fn new(key: &str, definition: &str) -> Self {
        let (kind, name) = key.split_once(' ').unwrap_or((key, ""));
        let name = match kind {
            "virtual" => name.trim_start_matches("table "),
            "policy" | "rule" => name.rsplit(" on ").next().unwrap_or(name),
            _ if TRANSPARENT_KINDS.contains(&kind) => name,
            _ => name.split('(').next().unwrap_or(name),
        };
        let properties = serde_json::from_str::<serde_json::Map<String, Value>>(definition).unwrap_or_default();
        let parents = properties.get("inherits").and_then(Value::as_array).into_iter().flatten();
        let parents = parents.filter_map(Value::as_str).map(short_name).collect();
        let texts: Vec<&str> = match kind {
            "relation" => properties.get("query").and_then(Value::as_str).into_iter().collect(),
            _ if properties.is_empty() => vec![definition],
            _ => properties.values().filter_map(Value::as_str).collect(),
        };
        let mut previous = String::new();
        // A foreign key reads nothing.
        let is_read = |word: &String| std::mem::replace(&mut previous, word.clone()) != "references" || kind != "table";
        let definition = texts.into_iter().flat_map(words).filter(is_read).collect();
        Self { kind: kind.to_owned(), name: short_name(name), definition, parents }
    }
}

/// The definitions of a snapshot, and its classes.
pub(super) struct Catalog {
    objects: Vec<Object>,
    classes: Vec<String>,
}

impl Catalog {
    pub(super) fn new(fingerprint: &Fingerprint, classes: Vec<String>) -> Self {
        let is_passive = |key: &str| key.split(' ').next().is_some_and(|kind| PASSIVE_KINDS.contains(&kind));
        let objects = fingerprint.objects.iter().filter(|(key, _)| !is_passive(key));
        Self { objects: objects.map(|(key, definition)| Object::new(key, definition)).collect(), classes }
    }

    pub(super) fn all(&self) -> BTreeSet<String> {
        self.classes.iter().cloned().collect()
    }

    /// The classes that some statements may read.
    pub(super) fn needed_by(&self, sql: &str) -> BTreeSet<String> {
        let Some(named) = self.names_behind(sql) else { return self.all() };
        let virtual_tables = self.objects.iter().filter(|it| it.kind == "virtual");
        let prefixes: Vec<&String> = virtual_tables.flat_map(|it| &it.name).collect();
        let is_needed = |class: &&String| {
            let name = short_name(class);
            let is_shadow = prefixes.iter().any(|prefix| name.iter().any(|word| word.starts_with(prefix.as_str())));
            // Large objects and the tables of extensions have no definition, and functions read them unnamed.
            name.is_subset(&named) || is_shadow || self.objects.iter().all(|it| it.name != name)
        };
        self.classes.iter().filter(is_needed).cloned().collect()
    }

    /// Whether some statements read only what they and their views name.
    pub(super) fn is_transparent(&self, sql: &str) -> bool {
        self.names_behind(sql).is_some()
    }

    /// The words of the SQL and of all definitions that it leads to; `None` if it may read anything.
    fn names_behind(&self, sql: &str) -> Option<Words> {
        let lines: Vec<&str> = sql.lines().filter(|line| !line.trim_start().starts_with("--")).collect();
        let is_plain = |statement: &str| words(statement).next().is_none_or(|it| PLAIN_STATEMENTS.contains(&&*it));
        // An escaped name is not spelled out, and a name in one of MySQL's executable comments may run into its version.
        let hides_names = ["u&\"", "/*!", "/*m!"].iter().any(|it| sql.to_lowercase().contains(it));
        if hides_names || !lines.join("\n").split(';').all(is_plain) {
            return None;
        }
        let (mut named, mut left): (Words, Vec<&Object>) = (words(sql).collect(), self.objects.iter().collect());
        loop {
            // A restore checks each virtual table of SQLite, so they are always loaded.
            let is_reached = |it: &&Object| {
                it.kind == "virtual" || it.name.is_subset(&named) || it.parents.iter().any(|it| it.is_subset(&named))
            };
            let (reached, rest): (Vec<&Object>, Vec<&Object>) = left.into_iter().partition(is_reached);
            if reached.is_empty() {
                break;
            }
            for object in reached {
                if !TRANSPARENT_KINDS.contains(&object.kind.as_str()) {
                    return None;
                }
                named.extend(object.name.iter().chain(&object.definition).cloned());
            }
            left = rest;
        }
        let is_servers = |word: &String| SERVER_NAMES.iter().any(|start| word.starts_with(start));
        (!named.iter().any(is_servers)).then_some(named)
    }
}

/// Whether statements may have changed a setting or a variable of their session.
pub(super) fn may_change_session(sql: &str) -> bool {
    sql.contains('@') || words(sql).any(|word| word == "set" || word == "set_config")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn needed(objects: &[(&str, &str)], classes: &str, sql: &str) -> String {
        let objects = objects.iter().map(|(key, definition)| ((*key).to_owned(), (*definition).to_owned())).collect();
        let catalog = Catalog::new(&Fingerprint { objects }, classes.split(',').map(str::to_owned).collect());
        Vec::from_iter(catalog.needed_by(sql)).join(",")
    }

    #[test]
    fn views_policies_and_partitions_lead_to_their_tables_and_routines_to_all() {
        let objects = [
            ("relation s.ci", "{}"),
            ("relation s.\"A b\"", "{}"),
            ("relation s.event", "{}"),
            ("relation s.y1", r#"{"inherits": ["s.event"]}"#),
            ("relation s.y2", r#"{"inherits": ["s.event"]}"#),
            ("relation s.inner_view", r#"{"query": "SELECT *\nFROM\ns.ci"}"#),
            ("relation s.outer_view", r#"{"query": "SELECT * FROM s.inner_view"}"#),
            ("policy own on s.\"A b\"", r#"{"using": "id IN (SELECT id FROM s.y1)"}"#),
            ("function s.total(integer)", "{}"),
        ];
        let all = "ext.config,s.A b,s.ci,s.y1,s.y2";
        for (sql, expected) in [
            ("-- report\nSELECT * FROM OUTER_VIEW;", "ext.config,s.ci"),
            ("TABLE \"A b\"", "ext.config,s.A b,s.y1"),
            ("SET x = 1; (SELECT * FROM event)", "ext.config,s.y1,s.y2"),
            ("SELECT total(1)", all),
            ("SELECT reltuples FROM pg_class", all),
            ("SELECT 1; EXECUTE prepared", all),
            ("SELECT * FROM /*!50000ci*/", all),
        ] {
            assert_eq!(needed(&objects, all, sql), expected, "{sql}");
        }
    }

    #[test]
    fn a_name_that_the_server_cuts_short_is_recognised() {
        let (table, view) = ("t".repeat(63), format!("the {}", "v".repeat(59)));
        let keys = [format!("relation s.{table}"), format!("relation s.\"{view}\""), "relation s.ci".to_owned()];
        let objects = [(&*keys[0], "{}"), (&*keys[1], r#"{"query": "TABLE s.ci"}"#), (&*keys[2], "{}")];
        let classes = format!("s.ci,s.{table}");
        assert_eq!(needed(&objects, &classes, &format!("TABLE {table}_2026")), format!("s.{table}"));
        assert_eq!(needed(&objects, &classes, &format!("TABLE \"{view}_2026\"")), classes);
    }

    #[test]
    fn a_search_index_is_always_loaded_and_a_foreign_key_needs_no_table() {
        let objects = [
            ("table ci", "CREATE TABLE ci (id)"),
            ("table site", "CREATE TABLE site (id)"),
            ("table port", "CREATE TABLE port (site_id REFERENCES site)"),
            ("table found_data", "CREATE TABLE found_data (id)"),
            ("virtual table found", "CREATE VIRTUAL TABLE found USING fts5(id, content='ci')"),
        ];
        assert_eq!(needed(&objects, "ci,found_data,port,site", "SELECT * FROM port"), "ci,found_data,port");
    }
}
