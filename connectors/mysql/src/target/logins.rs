//! Checks that the snapshot's accounts can log in to the target server. Notes name what was not checked.

use std::collections::BTreeSet;

use strongroom_connector::source::{Finding, SourceError};

use crate::definitions::{Definitions, rewrite};
use crate::grants::Account;
use crate::session::Session;

/// Of each account: whether it is a role, is locked, has an expired password, and has an empty one.
const MARIADB_ACCOUNTS: &str = "SELECT user, host, JSON_CONTAINS(priv, 'true', '$.is_role'),
        JSON_CONTAINS(priv, 'true', '$.account_locked'),
        JSON_VALUE(priv, '$.password_last_changed') = 0 OR UNIX_TIMESTAMP() > JSON_VALUE(priv, '$.password_last_changed')
            + 86400 * NULLIF(COALESCE(NULLIF(JSON_VALUE(priv, '$.password_lifetime'), -1), @@default_password_lifetime), 0),
        JSON_VALUE(priv, '$.plugin') LIKE '%password' AND JSON_VALUE(priv, '$.authentication_string') = ''
    FROM mysql.global_priv";

/// The same for MySQL, where a role is a locked account with an expired, empty password.
const MYSQL_ACCOUNTS: &str = "SELECT user, host, account_locked = 'Y' AND password_expired = 'Y' AND authentication_string = '',
        account_locked = 'Y',
        password_expired = 'Y' OR plugin LIKE '%password'
            AND NOW() > password_last_changed + INTERVAL NULLIF(COALESCE(password_lifetime, @@default_password_lifetime), 0) DAY,
        plugin LIKE '%password' AND authentication_string = ''
    FROM mysql.user";

pub(super) fn check(
    session: &mut Session,
    database: &str,
    definitions: &Definitions,
) -> Result<Vec<Finding>, SourceError> {
    let unchecked = |what: &str| Finding::note(database, what);
    let mut findings =
        vec![unchecked("accounts with only global privileges, or with grants that the backup login can't see")];
    let sql = if session.server.is_mariadb { MARIADB_ACCOUNTS } else { MYSQL_ACCOUNTS };
    let Some(rows) = session.optional_rows(sql)? else {
        findings.push(unchecked("account locks and expired passwords (this login can't read them in mysql.*)"));
        return Ok(findings);
    };
    let programs = definitions.objects.iter().filter(|object| !object.kind.holds_data());
    let definers: BTreeSet<Account> = programs.filter_map(|it| rewrite::definer(&it.sql)).map(|(_, it)| it).collect();
    for row in rows {
        let account = Account { user: row.text(0), host: row.text(1) };
        if definitions.grants.iter().all(|grant| grant.account != account) {
            continue;
        }
        let [is_role, is_locked, has_expired, is_empty] = [2, 3, 4, 5].map(|at| row.text(at) == "1");
        let problem = |what: &str, fix: &str| {
            Finding::warning(format!("account {account}"), format!("{what}. Run: ALTER USER {account} {fix};"))
        };
        if is_role {
            findings.push(unchecked(&format!("accounts that have access only through the role {account}")));
        } else if is_locked && definers.contains(&account) {
            // Accounts that only own views and stored programs are often locked on purpose.
            findings.push(unchecked(&format!("whether the definer {account}, which is locked, has to log in")));
        } else {
            findings.extend(is_locked.then(|| problem("is locked", "ACCOUNT UNLOCK")));
            findings.extend(has_expired.then(|| problem("has an expired password", "IDENTIFIED BY '…'")));
            findings.extend(
                is_empty.then(|| unchecked(&format!("whether {account} should have a password (it has none here)"))),
            );
        }
    }
    Ok(findings)
}
