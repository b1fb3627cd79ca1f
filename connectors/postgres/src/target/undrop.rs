//! Selects the entries of a schema dump that re-create dropped tables and columns.
//!
//! `pg_dump` qualifies every name, so an entry depends on the objects whose names it contains.

mod column;
mod surroundings;

use std::collections::BTreeSet;

use strongroom_connector::source::{NativeBlob, SourceError};
use strongroom_connector::undrop::{Dropped, Script, Statement};

use super::contents::Contents;
use super::ddl::{Entry, tablespace};
use super::lexer::{Token, has_words, statements, tokens};
use crate::blobs::{self, model::SequenceState};
use crate::names::{literal, parse_class_name, qualified, quoted};
use crate::session::Session;

/// A schema, and a name in it as the dump's comments write it.
type Name = (String, String);

/// The names of the target's objects. A column's name is `table.column`, and a schema is in the schema `''`.
const EXISTING: &str = "SELECT n.nspname::text, o.name FROM (
        SELECT relnamespace, relname::text FROM pg_catalog.pg_class
        UNION SELECT typnamespace, typname::text FROM pg_catalog.pg_type
        UNION SELECT pronamespace, proname::text FROM pg_catalog.pg_proc
        UNION SELECT stxnamespace, stxname::text FROM pg_catalog.pg_statistic_ext
        UNION SELECT c.relnamespace, c.relname || p.name FROM pg_catalog.pg_class c JOIN (
            SELECT conrelid, ' ' || conname FROM pg_catalog.pg_constraint
            UNION SELECT tgrelid, ' ' || tgname FROM pg_catalog.pg_trigger
            UNION SELECT polrelid, ' ' || polname FROM pg_catalog.pg_policy
            UNION SELECT ev_class, ' ' || rulename FROM pg_catalog.pg_rewrite
            UNION SELECT attrelid, '.' || attname FROM pg_catalog.pg_attribute WHERE attnum > 0
        ) AS p(relation, name) ON p.relation = c.oid
    ) AS o(namespace, name) JOIN pg_catalog.pg_namespace n ON n.oid = o.namespace
    WHERE n.nspname NOT IN ('pg_catalog', 'information_schema')
    UNION ALL SELECT '', nspname::text FROM pg_catalog.pg_namespace";

/// The kinds of entry that are created if a re-created object needs them.
const PREREQUISITES: [&str; 5] = ["SCHEMA", "TYPE", "DOMAIN", "SEQUENCE", "FUNCTION"];

/// The kinds of entry that describe another object.
const PROPERTIES: [&str; 3] = ["ACL", "COMMENT", "SECURITY LABEL"];

/// The kinds of entry that belong to a table, in the order in which they are created.
const PARTS: [&str; 15] = [
    "SEQUENCE",
    "SEQUENCE OWNED BY",
    "DEFAULT",
    "CONSTRAINT",
    "CHECK CONSTRAINT",
    "INDEX",
    "TABLE ATTACH",
    "INDEX ATTACH",
    "FK CONSTRAINT",
    "STATISTICS",
    "TRIGGER",
    "RULE",
    "POLICY",
    "ROW SECURITY",
    "PUBLICATION TABLE",
];

/// Reads what the target has, and makes the script.
pub(crate) fn script(session: &mut Session, native: &[NativeBlob], dropped: &[Dropped]) -> Result<Script, SourceError> {
    let rows = session.rows(EXISTING, &[])?;
    let existing = rows.iter().map(|row| Ok((session.text(row, 0)?, session.text(row, 1)?)));
    let existing = existing.collect::<Result<_, SourceError>>()?;
    let contents = Contents::parse(native)?;
    let entries: Vec<Entry> = contents.entries().flat_map(with_own_attachment).collect();
    let objects: Vec<Object<'_>> = entries.iter().map(Object::new).collect();
    let default_grantees = surroundings::default_grantees(session)?;
    let mut selection = Selection { objects: &objects, existing, default_grantees, ..Selection::default() };
    for it in dropped {
        selection.add(it, dropped)?;
    }
    while selection.grow() {}
    selection.list_other_partitions();
    while selection.grow() {}
    let mut script = selection.script(&blobs::parse::<Vec<SequenceState>>(native, "sequences")?);
    surroundings::disable_triggers(session, dropped, &mut script)?;
    Ok(script)
}

/// Before PostgreSQL 14, a partition's own entry attaches it. This moves that statement to an entry of its own.
fn with_own_attachment(entry: &Entry) -> Vec<Entry> {
    let is_attachment = |sql: &&str| has_words(&tokens(sql), &["ATTACH", "PARTITION"]);
    let Some(sql) = (entry.kind == "TABLE").then(|| statements(&entry.body).into_iter().find(is_attachment)).flatten()
    else {
        return vec![entry.clone()];
    };
    let table = Entry { body: entry.body.replacen(sql, "", 1), ..entry.clone() };
    vec![table, Entry { kind: "TABLE ATTACH".to_owned(), body: sql.to_owned(), ..entry.clone() }]
}

/// An entry with the names that it contains.
struct Object<'a> {
    entry: &'a Entry,
    name: Name,
    tokens: Vec<Token<'a>>,
    uses: BTreeSet<Name>,
}

impl<'a> Object<'a> {
    fn new(entry: &'a Entry) -> Self {
        let own = entry.name.split('(').next().filter(|_| entry.kind == "FUNCTION").unwrap_or(&entry.name);
        let (name, tokens) = ((entry.schema.clone().unwrap_or_default(), own.to_owned()), tokens(&entry.body));
        Self { entry, name, uses: names(&tokens), tokens }
    }

    fn kind(&self) -> &str {
        &self.entry.kind
    }

    fn is_partitioned(&self) -> bool {
        self.kind() == "TABLE" && has_words(&self.tokens, &["PARTITION", "BY"])
    }

    fn is_property_of_schema(&self, schema: &str) -> bool {
        self.entry.name.strip_prefix("SCHEMA ").is_some_and(|it| it == schema || it == quoted(schema))
    }

    /// An identity column's sequence is created by `ALTER TABLE`.
    fn is_identity(&self) -> bool {
        self.kind() == "SEQUENCE" && self.tokens.first().is_some_and(|it| it.is("ALTER"))
    }

    /// Whether it names a table together with one of its columns. A foreign key has two such pairs.
    fn uses_column(&self, table: &Name, column: &str) -> bool {
        let is_property = PROPERTIES.contains(&self.kind());
        (!is_property || self.entry.name.starts_with("COLUMN "))
            && self
                .tokens
                .split(|it| it.is("REFERENCES") && self.kind() == "FK CONSTRAINT")
                .any(|part| names(part).contains(table) && part.iter().any(|it| !it.is_string() && it.name() == column))
    }

    /// Its statement, and the one that sets its owner. `default_grantees` would get privileges that it never had.
    fn statements(&self, default_grantees: &str) -> (Statement, Option<Statement>) {
        let (body, owner) = self.entry.split_owner();
        let place = self.entry.settings.iter().find_map(|it| tablespace(it));
        let place = place.map_or_default(|it| format!("SET default_tablespace = {}; ", quoted(&it)));
        let subject = self.entry.subject();
        let mut sql = format!("{place}{body}");
        if !default_grantees.is_empty() && ["TABLE", "SEQUENCE"].contains(&self.kind()) {
            let name = qualified(&self.name.0, &self.name.1);
            sql = format!("{sql}\nREVOKE ALL ON {} {name} FROM {default_grantees};", self.kind());
        }
        let statement = Statement { undo: self.undo(), ..Statement::new(&subject, sql) };
        (statement, owner.map(|sql| Statement::new(format!("owner of {subject}"), sql)))
    }

    fn undo(&self) -> Option<String> {
        let (schema, name) = &self.name;
        let after = |word: &str, length: usize| {
            let at = self.tokens.iter().position(|it| it.is(word))? + 1;
            let at = at + usize::from(self.tokens.get(at)?.is("ONLY"));
            Some(self.tokens.get(at..at + length)?.iter().map(|it| it.text).collect::<String>())
        };
        match self.kind() {
            "FK CONSTRAINT" => {
                Some(format!("ALTER TABLE {} DROP CONSTRAINT {}", after("TABLE", 3)?, after("CONSTRAINT", 1)?))
            }
            kind @ ("TRIGGER" | "POLICY") => Some(format!("DROP {kind} {} ON {}", after(kind, 1)?, after("ON", 3)?)),
            "SCHEMA" => Some(format!("DROP SCHEMA {}", quoted(name))),
            kind @ ("TABLE" | "TYPE" | "DOMAIN" | "SEQUENCE" | "FUNCTION") if !self.is_identity() => {
                Some(format!("DROP {kind} {}", qualified(schema, name)))
            }
            _ => None,
        }
    }
}

/// The qualified names among some tokens, also in casts to `regclass`, and their schemas.
fn names(all: &[Token<'_>]) -> BTreeSet<Name> {
    let mut found = BTreeSet::new();
    for window in all.windows(3) {
        match window {
            [schema, dot, name] if dot.is(".") => {
                let schema = schema.name().into_owned();
                found.extend([(schema.clone(), name.name().into_owned()), (String::new(), schema)]);
            }
            [text, colon, _] if colon.is(":") && text.is_string() => {
                found.extend(names(&tokens(&text.text.trim_matches('\'').replace("''", "'"))));
            }
            _ => {}
        }
    }
    found
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Before,
    After,
    Missing,
}

#[derive(Default)]
struct Selection<'a> {
    objects: &'a [Object<'a>],
    existing: BTreeSet<Name>,
    default_grantees: String,
    /// The chosen entries, by their position in the dump.
    roles: std::collections::BTreeMap<usize, Role>,
    tables: Vec<(Name, &'a Dropped)>,
    columns: Vec<(Name, String)>,
    /// The statements for the columns themselves.
    own: Script,
}

impl<'a> Selection<'a> {
    fn table(&self, name: &Name) -> Option<(usize, &'a Object<'a>)> {
        self.objects.iter().enumerate().find(|(_, it)| it.kind() == "TABLE" && it.name == *name)
    }

    fn add(&mut self, dropped: &'a Dropped, all: &[Dropped]) -> Result<(), SourceError> {
        let name = parse_class_name(&dropped.class).unwrap_or_default();
        let (at, table) = self.table(&name).ok_or_else(|| dropped.refusal("the snapshot lacks its definition"))?;
        if let Some(column) = &dropped.column {
            return self.add_column(table, column, dropped, all);
        }
        for object in self.objects.iter().filter(|it| it.uses.contains(&name)) {
            let index = match object.kind() {
                "INDEX" => Some(object.name.1.as_str()),
                "CONSTRAINT" => object.name.1.strip_prefix(&name.1).and_then(|it| it.strip_prefix(' ')),
                _ => None,
            };
            if let Some(index) = index.filter(|it| self.existing.contains(&(name.0.clone(), (*it).to_owned()))) {
                return Err(dropped.name_is_taken(&format!("index {index}")));
            }
        }
        self.roles.insert(at, Role::Before);
        self.tables.push((name, dropped));
        Ok(())
    }

    fn chosen(&self, roles: &[Role]) -> impl Iterator<Item = &'a Object<'a>> {
        self.roles.iter().filter(|(_, role)| roles.contains(role)).filter_map(|(at, _)| self.objects.get(*at))
    }

    /// Whether a table is `ancestor`, or one of its partitions at any depth.
    fn is_within(&self, table: &Name, ancestor: &Name) -> bool {
        let attach = self.objects.iter().find(|it| it.kind() == "TABLE ATTACH" && it.name == *table);
        let mut parents = attach.into_iter().flat_map(|it| &it.uses).filter(|it| *it != table);
        table == ancestor || parents.any(|parent| self.is_within(parent, ancestor))
    }

    /// Lists the partitions of a re-created table that were not asked for, instead of attaching them.
    fn list_other_partitions(&mut self) {
        for (at, attach) in self.objects.iter().enumerate().filter(|(_, it)| it.kind() == "TABLE ATTACH") {
            let is_open = self.roles.contains_key(&at) && !self.existing.contains(&attach.name);
            let table = self.table(&attach.name).filter(|(table, _)| is_open && !self.roles.contains_key(table));
            self.roles.extend(table.into_iter().flat_map(|(table, _)| [(table, Role::Missing), (at, Role::Missing)]));
        }
    }

    /// Adds the entries that the chosen ones need, and those that depend on them. Returns whether there were any.
    fn grow(&mut self) -> bool {
        let created: Vec<&Object<'_>> = self.chosen(&[Role::Before, Role::After]).collect();
        let missing: Vec<&Object<'_>> = self.chosen(&[Role::Missing]).collect();
        let own = self.own.before.iter().chain(&self.own.after).flat_map(|it| names(&tokens(&it.sql)));
        let needed: BTreeSet<Name> = created.iter().flat_map(|it| it.uses.iter().cloned()).chain(own).collect();
        let role = |object: &Object<'_>| {
            let kind = object.kind();
            let is_property = PROPERTIES.contains(&kind);
            let uses = |other: &&Object<'_>| {
                let member = other.entry.name.split_once(' ').map(|(_, name)| format!("{} {name} ON ", other.kind()));
                let is_relation = ["TABLE", "INDEX", "VIEW", "MATERIALIZED VIEW"].contains(&other.kind());
                (is_relation || is_property && other.kind() != "SCHEMA") && object.uses.contains(&other.name)
                    || is_property && other.kind() == "SCHEMA" && object.is_property_of_schema(&other.name.1)
                    || kind == "FK CONSTRAINT"
                        && other.kind() == "TABLE ATTACH"
                        && object.uses.iter().any(|it| self.is_within(&other.name, it))
                    || is_property
                        && member.is_some_and(|it| object.entry.name.starts_with(it.trim_start_matches("FK ")))
            };
            let is_parent = || created.iter().any(|it| it.kind() == "TABLE ATTACH" && it.uses.contains(&object.name));
            let is_prerequisite = PREREQUISITES.contains(&kind) && !object.is_identity();
            // The entries of these kinds are named after their table.
            let is_unnamed = is_property || ["DEFAULT", "SEQUENCE OWNED BY", "TABLE ATTACH"].contains(&kind);
            if !is_unnamed && self.existing.contains(&object.name) {
                None
            } else if is_prerequisite && needed.contains(&object.name) || object.is_partitioned() && is_parent() {
                Some(Role::Before)
            } else if missing.iter().any(uses) {
                Some(Role::Missing)
            } else if !created.iter().any(uses) && !self.columns.iter().any(|(of, it)| object.uses_column(of, it)) {
                None
            } else if kind == "CONSTRAINT" && self.tables.iter().any(|(name, _)| object.uses.contains(name)) {
                // The rows are read back by their key.
                Some(Role::Before)
            } else if is_property || PARTS.contains(&kind) {
                Some(Role::After)
            } else {
                Some(Role::Missing)
            }
        };
        let open = self.objects.iter().enumerate().filter(|(at, _)| !self.roles.contains_key(at));
        let found: Vec<_> = open.filter_map(|(at, object)| Some((at, role(object)?))).collect();
        self.roles.extend(found.iter().copied());
        !found.is_empty()
    }

    fn script(mut self, sequences: &[SequenceState]) -> Script {
        let mut script = Script::default();
        let own = std::mem::take(&mut self.own);
        for object in self.chosen(&[Role::Before]) {
            let (statement, owner) = object.statements(&self.default_grantees);
            let table = self.tables.iter().find(|(name, _)| object.kind() == "TABLE" && *name == object.name);
            let object = table.map_or(statement.object.clone(), |(_, it)| it.label());
            script.before.push(Statement { is_main: table.is_some(), object, ..statement });
            script.after.extend(owner);
        }
        script.before.extend(own.before);
        script.after.extend(own.after);
        let mut parts: Vec<&Object<'_>> = self.chosen(&[Role::After]).collect();
        parts.sort_by_key(|it| PARTS.iter().position(|kind| *kind == it.kind()).unwrap_or(PARTS.len()));
        for (statement, owner) in parts.into_iter().map(|it| it.statements(&self.default_grantees)) {
            script.after.extend([statement].into_iter().chain(owner));
        }
        for object in self.chosen(&[Role::Before, Role::After]).filter(|it| it.kind() == "SEQUENCE") {
            let state = sequences.iter().find(|it| (&it.schema, &it.name) == (&object.name.0, &object.name.1));
            script.after.extend(state.map(|it| {
                let name = literal(&qualified(&it.schema, &it.name));
                let sql = format!("SELECT pg_catalog.setval({name}, {}, {});", it.last_value, it.is_called);
                Statement::new(object.entry.subject(), sql)
            }));
        }
        let missing = self.chosen(&[Role::Missing]);
        script.missing = missing.map(|it| Statement::new(it.entry.subject(), it.entry.body.trim())).collect();
        script
    }
}
