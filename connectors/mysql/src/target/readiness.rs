//! Finds what would keep the application from working after a restore: definers, accounts and grants.

use std::collections::BTreeSet;

use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::PRIVILEGES;

use super::plan::{RestorePlan, binlog_restriction};
use super::{accounts, logins};
use crate::grants::{self, Grant};
use crate::privileges::{GRANT_OPTION, Privileges};
use crate::quote;
use crate::session::Session;

pub(super) fn problems(session: &mut Session, database: &str, plan: &RestorePlan) -> Result<Vec<Finding>, SourceError> {
    let privileges = Privileges::read(session)?;
    let mut problems: Vec<Finding> = plan.findings.iter().filter(|it| it.subject == PRIVILEGES).cloned().collect();
    problems.extend(binlog_restriction(session, &privileges, &plan.definitions)?);
    let login = privileges.login.clone();
    let (held, existing) = (grants::read(session, database)?, accounts::existing(session)?);
    let needed: Vec<&Grant> =
        plan.definitions.grants.iter().filter(|grant| !held.iter().any(|it| it.covers(grant))).collect();
    // A column's privilege is written `UPDATE (name)`.
    let has = |privilege: &str| privileges.has(privilege.split(" (").next().unwrap_or(privilege), database);
    for account in needed.iter().map(|grant| &grant.account).collect::<BTreeSet<_>>() {
        let mut report = |message: String| problems.push(Finding::warning(format!("account {account}"), message));
        match &existing {
            _ if *account == login || account.to_string() == "PUBLIC" => {}
            Some(existing) if existing.contains(account) => {}
            Some(_) if account.host.is_empty() => report(format!("does not exist. Run: CREATE ROLE {account};")),
            Some(_) => report(format!("does not exist. Run: CREATE USER {account} IDENTIFIED BY '…';")),
            None => report(format!("can't be checked by this login. Run: GRANT SELECT ON mysql.* TO {login};")),
        }
        let mut wanted = needed.iter().filter(|grant| grant.account == *account).flat_map(|grant| &grant.privileges);
        if !(wanted.all(|privilege| has(privilege)) && (*account == login || has(GRANT_OPTION))) {
            let pattern = quote::name(&grants::escaped(database));
            report(format!("will not get its grants. Run: GRANT ALL ON {pattern}.* TO {login} WITH GRANT OPTION;"));
        }
    }
    problems.extend(logins::check(session, database, &plan.definitions)?);
    Ok(problems)
}
