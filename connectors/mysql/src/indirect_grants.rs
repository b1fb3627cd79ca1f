//! Access to a database through roles and through grants on name patterns.
//!
//! Both can reach other databases too, so a restore prints their statements instead of running them.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use strongroom_connector::source::SourceError;

use crate::grants::{Account, Grant, escaped};
use crate::quote;
use crate::session::{Session, TextRow};

/// A statement that gave an account access.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct IndirectGrant {
    pub(crate) account: Account,
    pub(crate) sql: String,
}

/// Of each membership: the member, the role, whether it may be passed on, and whether it is active at login. The
/// creator of a role is its member, which means nothing if it has global privileges.
const MARIADB_MEMBERS: &str = "SELECT user, host, role, '', admin_option = 'Y', CAST(default_role AS BINARY) = CAST(role AS BINARY) \
    FROM mysql.roles_mapping JOIN mysql.user USING (user, host) \
    WHERE admin_option = 'N' OR CAST(super_priv AS BINARY) = 'N' ORDER BY 1, 2, 3";
const MYSQL_MEMBERS: &str = "SELECT to_user, to_host, from_user, from_host, with_admin_option = 'Y', \
    (to_user, to_host, from_user, from_host) IN (SELECT user, host, default_role_user, default_role_host FROM mysql.default_roles) \
    FROM mysql.role_edges ORDER BY 1, 2, 3, 4";

/// The grants on patterns that match a database, and the memberships that lead to those or to `direct`.
pub(crate) fn read(session: &mut Session, database: &str, direct: &[Grant]) -> Result<Vec<IndirectGrant>, SourceError> {
    let mut grants = on_patterns(session, database)?;
    let is_mariadb = session.server.is_mariadb;
    let mut rows = session.optional_rows(if is_mariadb { MARIADB_MEMBERS } else { MYSQL_MEMBERS })?.unwrap_or_default();
    let account = |row: &TextRow, at: usize| Account { user: row.text(at), host: row.text(at + 1) };
    let defaults: Vec<[Account; 2]> =
        rows.iter().filter(|row| row.text(5) == "1").map(|it| [account(it, 0), account(it, 2)]).collect();
    let mut holders: BTreeSet<Account> =
        direct.iter().map(|it| &it.account).chain(grants.iter().map(|it| &it.account)).cloned().collect();
    while let Some(at) = rows.iter().position(|row| holders.contains(&account(row, 2))) {
        let row = rows.remove(at);
        let (member, role) = (account(&row, 0), account(&row, 2));
        let option = if row.text(4) == "1" { " WITH ADMIN OPTION" } else { "" };
        grants.push(IndirectGrant { account: member.clone(), sql: format!("GRANT {role} TO {member}{option}") });
        if row.text(5) == "1" {
            let roles: Vec<String> =
                defaults.iter().filter(|[of, _]| *of == member).map(|[_, it]| it.to_string()).collect();
            let sql =
                format!("SET DEFAULT ROLE {} {} {member}", roles.join(", "), if is_mariadb { "FOR" } else { "TO" });
            grants.retain(|grant| grant.sql != sql);
            grants.push(IndirectGrant { account: member.clone(), sql });
        }
        holders.insert(member);
    }
    Ok(grants)
}

fn on_patterns(session: &mut Session, database: &str) -> Result<Vec<IndirectGrant>, SourceError> {
    let (name, exact) = (quote::text(database), quote::text(&escaped(database)));
    let rows = session.rows(&format!(
        "SELECT grantee, table_schema, privilege_type, is_grantable FROM information_schema.schema_privileges \
         WHERE {name} LIKE CAST(table_schema AS BINARY) AND CAST(table_schema AS BINARY) NOT IN ({name}, {exact}) ORDER BY 1, 2, 3"
    ))?;
    let grants = rows.chunk_by(|a, b| (a.bytes(0), a.bytes(1)) == (b.bytes(0), b.bytes(1))).filter_map(|rows| {
        let (first, privileges) = (rows.first()?, rows.iter().map(|row| row.text(2)).collect::<Vec<_>>().join(", "));
        let (account, pattern) = (Account::of_grantee(&first.text(0)), quote::name(&first.text(1)));
        let option = if first.text(3) == "YES" { " WITH GRANT OPTION" } else { "" };
        Some(IndirectGrant { sql: format!("GRANT {privileges} ON {pattern}.* TO {account}{option}"), account })
    });
    Ok(grants.collect())
}
