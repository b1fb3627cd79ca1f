//! Turns the entries of a dump into statements, and assigns each to a phase. Pure.
//!
//! | phase | statements | reason |
//! |---|---|---|
//! | `before` | schemas, types, functions, tables, views | rows need them |
//! | `checks`, `after` | constraints, indexes, triggers, policies | they would slow down or reject rows |
//! | `access` | grants, row security | they may keep the login from loading rows and reading them back |
//! | `last` | changes to existing objects, event triggers, subscriptions | a failed restore has nothing to undo |
//!
//! The `last` phase runs in the transaction that publishes the database.

use std::collections::BTreeSet;

use strongroom_connector::target::RestoreOptions;

use super::contents::Contents;
use super::create_table::{Checks, without_checks};
use super::ddl::{Entry, tablespace};
use super::lexer::{statements, tokens};
use super::statement::{Fallback, Statement};
use super::step::{Step, step_of};
use crate::names::{literal, quoted};

/// What the schedule depends on in the target.
#[derive(Clone, Debug, Default)]
pub(super) struct TargetFacts {
    /// The role that restores.
    pub(super) login: String,
    pub(super) schemas: BTreeSet<String>,
    pub(super) extensions: BTreeSet<String>,
    /// Names and versions of the extensions that the server can install.
    pub(super) installable: BTreeSet<(String, String)>,
    /// The tablespaces in which the login may create objects.
    pub(super) tablespaces: BTreeSet<String>,
}

/// The statements of a restore by phase.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    pub(super) before: Vec<Statement>,
    pub(super) checks: Vec<Checks>,
    pub(super) after: Vec<(Step, Statement)>,
    pub(super) access: Vec<Statement>,
    pub(super) last: Vec<Statement>,
}

struct Scheduler<'a> {
    contents: &'a Contents,
    target: &'a TargetFacts,
    options: RestoreOptions,
    schedule: Schedule,
    /// Event triggers, which must not see the statements of the restore.
    event_triggers: Vec<Statement>,
}

impl Schedule {
    pub(super) fn new(contents: &Contents, target: &TargetFacts, options: RestoreOptions) -> Self {
        let mut scheduler =
            Scheduler { contents, target, options, schedule: Self::default(), event_triggers: Vec::new() };
        contents.before.iter().for_each(|entry| scheduler.add(entry, true));
        contents.after.iter().for_each(|entry| scheduler.add(entry, false));
        scheduler.schedule.last.append(&mut scheduler.event_triggers);
        scheduler.schedule
    }
}

impl Scheduler<'_> {
    fn add(&mut self, entry: &Entry, precedes_rows: bool) {
        let (sql, owner) = entry.split_owner();
        let settings = self.settings(entry);
        let is_optional = self.concerns_existing(entry);
        let main = Statement { settings, is_dumped: true, is_optional, ..Statement::new(entry.subject(), sql) };
        let owner = owner.filter(|_| !self.options.no_owner).map(|sql| owner_statement(entry, &main, sql));
        let is_about =
            |kind: &str| matches!(entry.kind.as_str(), "COMMENT" | "SECURITY LABEL") && entry.name.starts_with(kind);
        let mut all = match entry.kind.as_str() {
            "ACL" | "DEFAULT ACL" if self.options.no_privileges => Vec::new(),
            "ACL" | "DEFAULT ACL" => self.grants(&main),
            "SCHEMA" | "EXTENSION" if is_optional => Vec::new(),
            "COMMENT" if is_optional && is_about("EXTENSION ") => Vec::new(),
            "EXTENSION" => vec![self.extension(entry, main)],
            "TABLE" => self.table(&main),
            _ => vec![main],
        };
        all.retain(|statement| !statement.sql.is_empty());
        all.extend(owner);
        match entry.kind.as_str() {
            kind if kind == "EVENT TRIGGER" || is_about("EVENT TRIGGER ") => self.event_triggers.extend(all),
            "DEFAULT ACL" | "SUBSCRIPTION" => self.schedule.last.extend(all),
            _ if is_optional || is_about("SUBSCRIPTION ") => self.schedule.last.extend(all),
            "ACL" | "ROW SECURITY" => self.schedule.access.extend(all),
            _ if precedes_rows && !is_about("CONSTRAINT ") => self.schedule.before.extend(all),
            _ => self.schedule.after.extend(all.into_iter().map(|statement| (step_of(entry), statement))),
        }
    }

    /// Whether the entry is, or is about, a schema or an extension that the target already has.
    fn concerns_existing(&self, entry: &Entry) -> bool {
        let exists = |kind: &str, name: &str| match kind {
            "SCHEMA" => self.target.schemas.contains(name),
            "EXTENSION" => self.target.extensions.contains(name),
            _ => false,
        };
        match (entry.kind.as_str(), tokens(&entry.name).as_slice()) {
            ("ACL" | "COMMENT" | "SECURITY LABEL", [kind, name]) => exists(kind.text, &name.name()),
            (kind, _) => exists(kind, &entry.name),
        }
    }

    /// An object whose tablespace the target lacks goes to the default one.
    fn settings(&self, entry: &Entry) -> Vec<String> {
        let adapted = |setting: &String| match tablespace(setting) {
            Some(name) if !self.target.tablespaces.contains(&name) => "SET default_tablespace = '';".to_owned(),
            _ => setting.clone(),
        };
        entry.settings.iter().map(adapted).collect()
    }

    /// An extension is created in the snapshot's version, or else in the server's default.
    fn extension(&self, entry: &Entry, main: Statement) -> Statement {
        let wanted = self.contents.extensions.iter().find(|extension| extension.name == entry.name);
        match wanted.filter(|it| self.target.installable.contains(&(it.name.clone(), it.version.clone()))) {
            Some(wanted) => {
                let pinned = format!("{} VERSION {};", main.sql.trim_end_matches(';'), literal(&wanted.version));
                Statement { fallback: Some(Fallback::Equivalent(main.sql.clone())), ..main.with_sql(pinned) }
            }
            None => main,
        }
    }

    /// The table, and each of the statements that set its further properties.
    fn table(&mut self, main: &Statement) -> Vec<Statement> {
        let mut each = statements(&main.sql).into_iter().map(|sql| main.with_sql(sql));
        let Some((create, checks)) = each.next().map(without_checks) else { return Vec::new() };
        self.schedule.checks.extend(checks);
        let property = |statement| Statement { subject: format!("property of {}", main.subject), ..statement };
        [create].into_iter().chain(each.map(property)).collect()
    }

    /// Each grant on its own. One that another role than the owner gave is given as that role; `SET ROLE` does that
    /// without a superuser, and if the login is no member, the owner gives it.
    fn grants(&self, main: &Statement) -> Vec<Statement> {
        let mut grantor = None;
        let mut all = Vec::new();
        for sql in statements(&main.sql) {
            if let Some(role) = sql.strip_prefix("SET SESSION AUTHORIZATION ") {
                grantor = Some(role);
            } else if sql == "RESET SESSION AUTHORIZATION;" {
                grantor = None;
            } else if let Some(grantor) = grantor {
                let delegated = format!("SET ROLE {grantor} {sql} SET ROLE {};", quoted(&self.target.login));
                all.push(Statement {
                    fallback: Some(Fallback::Equivalent(sql.to_owned())),
                    ..main.with_sql(delegated)
                });
            } else {
                all.push(main.with_sql(sql));
            }
        }
        all
    }
}

/// Unless a superuser gives an object away, the new owner needs `CREATE` on its schema for that moment.
fn owner_statement(entry: &Entry, main: &Statement, sql: &str) -> Statement {
    let all = tokens(sql);
    let role = all.iter().nth_back(1).map_or("", |role| role.text);
    let lent = entry.schema.as_deref().map(quoted).map(|schema| {
        format!("GRANT CREATE ON SCHEMA {schema} TO {role}; {sql} REVOKE CREATE ON SCHEMA {schema} FROM {role};")
    });
    Statement {
        subject: format!("owner of {}", main.subject),
        fallback: lent.map(Fallback::Equivalent),
        ..main.with_sql(sql)
    }
}
