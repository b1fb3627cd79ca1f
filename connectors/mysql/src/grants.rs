//! Accounts, and the grants that they hold on one database. Passwords and global privileges are not captured.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};
use strongroom_connector::source::SourceError;

use crate::failure::Failure;
use crate::quote;
use crate::session::Session;

/// A user, or a MariaDB role, which has no host.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Account {
    pub(crate) user: String,
    pub(crate) host: String,
}

impl Account {
    /// The account of a session's login.
    pub(crate) fn current(session: &mut Session) -> Result<Self, Failure> {
        let login = session.value("SELECT CURRENT_USER()")?;
        let (user, host) = login.rsplit_once('@').unwrap_or((&login, ""));
        Ok(Self { user: user.to_owned(), host: host.to_owned() })
    }

    /// Parses a grantee of `information_schema`.
    pub(crate) fn of_grantee(grantee: &str) -> Self {
        let inner = grantee.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\'')).unwrap_or(grantee);
        let (user, host) = inner.rsplit_once("'@'").unwrap_or((inner, ""));
        Self { user: user.to_owned(), host: host.to_owned() }
    }
}

impl fmt::Display for Account {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.user.as_str(), self.host.as_str()) {
            ("PUBLIC", "") => f.write_str("PUBLIC"),
            (role, "") => f.write_str(&quote::name(role)),
            (user, host) => write!(f, "{}@{}", quote::name(user), quote::name(host)),
        }
    }
}

/// What a grant applies to.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Scope {
    Database,
    Table(String),
    /// The routine's type and name.
    Routine(String, String),
}

/// The privileges of one account on one object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Grant {
    pub(crate) account: Account,
    pub(crate) scope: Scope,
    /// For example `SELECT`, `UPDATE (name)` and `GRANT OPTION`.
    pub(crate) privileges: BTreeSet<String>,
}

impl Grant {
    /// Whether it includes another grant.
    pub(crate) fn covers(&self, other: &Self) -> bool {
        self.account == other.account && self.scope == other.scope && self.privileges.is_superset(&other.privileges)
    }

    /// The object, in the current database.
    pub(crate) fn object(&self) -> String {
        match &self.scope {
            Scope::Database => "*".to_owned(),
            Scope::Table(table) => quote::name(table),
            Scope::Routine(kind, name) => format!("{kind} {}", quote::name(name)),
        }
    }

    /// The statement that grants it in a database. `pattern` is that database's name as a `GRANT` pattern.
    pub(crate) fn statement(&self, database: &str, pattern: &str) -> String {
        let object = match &self.scope {
            Scope::Database => format!("{}.*", quote::name(pattern)),
            Scope::Table(table) => quote::qualified(database, table),
            Scope::Routine(kind, name) => format!("{kind} {}", quote::qualified(database, name)),
        };
        format!("GRANT {} ON {object} TO {}", self.list(), self.account)
    }

    pub(crate) fn list(&self) -> String {
        self.privileges.iter().map(String::as_str).collect::<Vec<_>>().join(", ")
    }
}

/// A database's name with the wildcards of `GRANT` escaped.
pub(crate) fn escaped(database: &str) -> String {
    database.replace('\\', "\\\\").replace('_', "\\_").replace('%', "\\%")
}

/// The grants on a database that the login can see: all of them if it may read the `mysql` database, else its own.
pub(crate) fn read(session: &mut Session, database: &str) -> Result<Vec<Grant>, SourceError> {
    let (name, pattern) = (quote::text(database), quote::text(&escaped(database)));
    let sql = format!(
        "SELECT grantee, privilege_type, is_grantable, NULL, NULL FROM information_schema.schema_privileges \
           WHERE CAST(table_schema AS BINARY) IN ({name}, {pattern}) \
         UNION ALL SELECT grantee, privilege_type, is_grantable, table_name, NULL \
           FROM information_schema.table_privileges WHERE CAST(table_schema AS BINARY) = {name} \
         UNION ALL SELECT grantee, privilege_type, is_grantable, table_name, column_name \
           FROM information_schema.column_privileges WHERE CAST(table_schema AS BINARY) = {name}"
    );
    let mut grants: BTreeMap<(Account, Scope), BTreeSet<String>> = BTreeMap::new();
    for row in session.rows(&sql)? {
        let scope = row.bytes(3).map_or(Scope::Database, |_| Scope::Table(row.text(3)));
        let column = row.bytes(4).map_or_default(|_| format!(" ({})", quote::name(&row.text(4))));
        let held = grants.entry((Account::of_grantee(&row.text(0)), scope)).or_default();
        held.insert(format!("{}{column}", row.text(1)));
        held.extend((row.text(2) == "YES").then(|| "GRANT OPTION".to_owned()));
    }
    let sql =
        format!("SELECT user, host, routine_type, routine_name, proc_priv FROM mysql.procs_priv WHERE db = {name}");
    for row in session.optional_rows(&sql)?.unwrap_or_default() {
        let key = (Account { user: row.text(0), host: row.text(1) }, Scope::Routine(row.text(2), row.text(3)));
        let privileges = row.text(4).to_uppercase().replace("GRANT", "GRANT OPTION");
        grants.entry(key).or_default().extend(privileges.split_terminator(',').map(str::to_owned));
    }
    Ok(grants.into_iter().map(|((account, scope), privileges)| Grant { account, scope, privileges }).collect())
}
