//! Restores definers and grants. An account that the target lacks is created locked and without a password.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_connector::target::{PRIVILEGES, RestoreOptions};

use crate::definitions::{Definitions, rewrite};
use crate::grants::{self, Account, Grant, Scope};
use crate::indirect_grants;
use crate::privileges::{GRANT_OPTION, Privileges};
use crate::session::Session;

/// The accounts that a restore creates.
#[derive(Debug, Default)]
pub(super) struct Accounts {
    missing: BTreeSet<Account>,
}

impl Accounts {
    /// Finds the missing accounts, and removes from the definitions the definers and grants that are not restored.
    pub(super) fn plan(
        session: &mut Session,
        database: &str,
        definitions: &mut Definitions,
        options: RestoreOptions,
        findings: &mut Vec<Finding>,
    ) -> Result<Self, SourceError> {
        let privileges = Privileges::read(session)?;
        let has = |names: &[&str]| names.iter().any(|name| privileges.has(name, ""));
        let may_set_definer = has(&["SUPER", "SET USER", "SET_USER_ID", "SET_ANY_DEFINER"]);
        let existing = existing(session)?;
        let is_missing = |account: &Account| {
            existing.as_ref().is_some_and(|existing| !existing.contains(account)) && account.to_string() != "PUBLIC"
        };
        let role = super::definers::role(session, &privileges, database)?;
        let substitute = role.as_ref().unwrap_or(&privileges.login);
        let (mut definers, mut replaced) = (BTreeSet::new(), BTreeSet::new());
        for object in definitions.objects.iter_mut().filter(|object| !object.kind.holds_data()) {
            let Some((_, definer)) = rewrite::definer(&object.sql) else { continue };
            let is_usable = may_set_definer && (!is_missing(&definer) || has(&["CREATE USER"]));
            if definer == privileges.login || (is_usable && !options.no_owner) {
                definers.insert(definer);
            } else {
                object.sql = rewrite::with_definer(&object.sql, role.as_ref());
                replaced.insert(definer);
            }
        }
        for definer in replaced.into_iter().filter(|_| !options.no_owner) {
            let message = format!(
                "definer {definer} can't be set by this login, so its views and stored programs will run as {substitute}. \
                 Restore as an administrator, or use --no-owner"
            );
            findings.push(Caveat::Adapted.finding(PRIVILEGES, message));
        }
        if options.no_privileges {
            definitions.grants.clear();
            definitions.indirect_grants.clear();
        }
        findings.extend(new_access(
            session,
            database,
            definitions.grants.iter().filter(|it| !is_missing(&it.account)),
        )?);
        findings.extend(lost_access(session, definitions)?);
        // A definer that had only global privileges would otherwise have none.
        for account in definers.iter().filter(|definer| is_missing(definer)) {
            if definitions.grants.iter().all(|grant| grant.account != *account) {
                let privileges = ["ALL PRIVILEGES".to_owned()].into();
                definitions.grants.push(Grant { account: account.clone(), scope: Scope::Database, privileges });
            }
        }
        let named = definitions.grants.iter().map(|grant| &grant.account);
        let missing: BTreeSet<Account> = named.filter(|it| is_missing(it) && has(&["CREATE USER"])).cloned().collect();
        for account in &missing {
            let message = format!(
                "does not exist in the target and will be created locked, with privileges on this database only. To let \
                 it log in, run: ALTER USER {account} IDENTIFIED BY '…' ACCOUNT UNLOCK"
            );
            let message = if account.host.is_empty() {
                "does not exist in the target and will be created".to_owned()
            } else {
                message
            };
            findings.push(Finding::warning(format!("account {account}"), message));
        }
        Ok(Self { missing })
    }

    /// Creates the missing accounts.
    pub(super) fn create(&self, session: &mut Session) -> Result<Vec<Finding>, SourceError> {
        let mut findings = Vec::new();
        for account in &self.missing {
            let sql = if account.host.is_empty() {
                format!("CREATE ROLE IF NOT EXISTS {account}")
            } else {
                format!("CREATE USER IF NOT EXISTS {account} ACCOUNT LOCK")
            };
            let refusal =
                session.attempt(sql)?.map(|reason| format!("account {account} could not be created: {reason}"));
            findings.extend(refusal.map(|message| Caveat::LeftOut.finding(PRIVILEGES, message)));
        }
        Ok(findings)
    }
}

/// Names the privileges that existing accounts gain, which may have been revoked since the snapshot.
fn new_access<'g>(
    session: &mut Session,
    database: &str,
    wanted: impl Iterator<Item = &'g Grant>,
) -> Result<Vec<Finding>, SourceError> {
    let (held, mut gained) = (grants::read(session, database)?, BTreeMap::<&Account, Vec<String>>::new());
    let privileges = Privileges::read(session)?;
    for grant in wanted {
        let mut new = grant.clone();
        for it in held.iter().filter(|it| it.account == grant.account && it.scope == grant.scope) {
            new.privileges.retain(|privilege| !it.privileges.contains(privilege));
        }
        if !new.privileges.is_empty() && (privileges.has(GRANT_OPTION, database) || grant.scope != Scope::Database) {
            gained.entry(&grant.account).or_default().push(format!("{} on {}", new.list(), new.object()));
        }
    }
    let finding = |(account, list): (&Account, Vec<String>)| {
        let message =
            format!("in {database} it gets {}. Pass --no-privileges to leave all grants as they are", list.join("; "));
        Caveat::ReopensAccess.finding(format!("account {account}"), message)
    };
    Ok(gained.into_iter().map(finding).collect())
}

/// Names the role memberships and grants on patterns that the target server lacks.
fn lost_access(session: &mut Session, definitions: &Definitions) -> Result<Vec<Finding>, SourceError> {
    let held = indirect_grants::read(session, &definitions.database, &definitions.grants)?;
    let mut lost: BTreeMap<&Account, Vec<&str>> = BTreeMap::new();
    for grant in definitions.indirect_grants.iter().filter(|grant| !held.contains(grant)) {
        lost.entry(&grant.account).or_default().push(&grant.sql);
    }
    let finding = |(account, statements): (&Account, Vec<&str>)| {
        let message = format!(
            "the access of {account} through a role or a name pattern, which may reach other databases. To give it back, run: {};",
            statements.join("; ")
        );
        Caveat::LeftOut.finding(PRIVILEGES, message)
    };
    Ok(lost.into_iter().map(finding).collect())
}

/// The server's accounts, if the login may list them.
pub(super) fn existing(session: &mut Session) -> Result<Option<BTreeSet<Account>>, SourceError> {
    let rows = session.optional_rows("SELECT user, host FROM mysql.user")?;
    Ok(rows.map(|rows| rows.iter().map(|row| Account { user: row.text(0), host: row.text(1) }).collect()))
}

/// Grants what the accounts do not have yet. Findings carry the statements that the server refused.
pub(super) fn grant(session: &mut Session, database: &str, wanted: &[Grant]) -> Result<Vec<Finding>, SourceError> {
    let held = grants::read(session, database)?;
    let pattern = pattern(session, database)?;
    // Without this mode, MariaDB would create a missing grantee as an open account.
    let mode = if session.server.is_mariadb { "SET STATEMENT sql_mode = 'NO_AUTO_CREATE_USER' FOR " } else { "" };
    let mut findings = Vec::new();
    for grant in wanted {
        if held.iter().any(|it| it.covers(grant)) {
            continue;
        }
        let mut reason = session.attempt(format!("{mode}{}", grant.statement(database, &pattern)))?;
        if reason.is_some() && grant.privileges.len() > 1 {
            // The target may not know one of the privileges.
            for privilege in &grant.privileges {
                let single =
                    Grant { privileges: [privilege.clone()].into(), ..grant.clone() }.statement(database, &pattern);
                reason = session.attempt(format!("{mode}{single}"))?.or(reason);
            }
        }
        let sql = grant.statement(database, &pattern);
        let message =
            reason.map(|reason| format!("was not restored in full: {reason}. As an administrator, run: {sql}"));
        findings.extend(message.map(|it| {
            Caveat::LeftOut.finding(PRIVILEGES, format!("grant on {} to {} {it}", grant.object(), grant.account))
        }));
    }
    Ok(findings)
}

/// The name under which a grant applies to this database alone.
pub(super) fn pattern(session: &mut Session, database: &str) -> Result<String, SourceError> {
    // With partial revokes, MySQL reads wildcards in a grant literally.
    let is_literal =
        session.optional_rows("SELECT @@partial_revokes")?.is_some_and(|rows| rows.iter().any(|it| it.text(0) == "1"));
    Ok(if is_literal { database.to_owned() } else { grants::escaped(database) })
}
