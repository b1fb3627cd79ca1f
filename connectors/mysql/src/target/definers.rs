//! Makes sure that views and triggers run with enough privileges. The server checks that only when they are used.

use std::collections::BTreeMap;

use strongroom_connector::source::{Finding, Severity, SourceError};

use crate::definitions::{Definitions, Kind, rewrite};
use crate::failure::number;
use crate::grants::Account;
use crate::privileges::Privileges;
use crate::quote;
use crate::session::Session;

/// The login's role, if it has privileges that the login itself lacks. MariaDB ignores the roles of a definer.
pub(super) fn role(
    session: &mut Session,
    with_role: &Privileges,
    database: &str,
) -> Result<Option<Account>, SourceError> {
    if !session.server.is_mariadb {
        return Ok(None);
    }
    let role = Account { user: session.value("SELECT CURRENT_ROLE()")?, host: String::new() };
    let own = Privileges::new(with_role.login.clone(), &grant_lines(session, &with_role.login)?);
    let adds = |privilege: &&str| with_role.has(privilege, database) && !own.has(privilege, database);
    let is_needed = ["SELECT", "INSERT", "UPDATE", "DELETE", "EXECUTE", "TRIGGER", "EVENT"].iter().any(adds);
    Ok((is_needed && !role.user.is_empty()).then_some(role))
}

/// Empty if the login may not see them.
fn grant_lines(session: &mut Session, account: &Account) -> Result<Vec<String>, SourceError> {
    Ok(session.optional_rows(&format!("SHOW GRANTS FOR {account}"))?.iter().flatten().map(|row| row.text(0)).collect())
}

/// Creates a view whose definer may not call its functions yet, because grants are restored last. The definer has that
/// privilege for this statement only. Returns whether the view was created.
pub(super) fn create_view_with_functions(session: &mut Session, sql: &[u8]) -> Result<bool, SourceError> {
    let Some((_, definer)) = rewrite::definer(sql) else { return Ok(false) };
    let (database, lines) = (session.value("SELECT DATABASE()")?, grant_lines(session, &definer)?);
    let on = quote::name(&super::accounts::pattern(session, &database)?);
    if lines.is_empty()
        || Privileges::new(definer.clone(), &lines).has("EXECUTE", &database)
        || session.attempt(format!("GRANT EXECUTE ON {on}.* TO {definer}"))?.is_some()
    {
        return Ok(false);
    }
    let refusal = session.attempt(sql)?;
    session.execute(format!("REVOKE EXECUTE ON {on}.* FROM {definer}"))?;
    Ok(refusal.is_none())
}

/// Reports the views and triggers of a published database that their definers may not run.
pub(super) fn check(
    session: &mut Session,
    database: &str,
    definitions: &Definitions,
    severity: Severity,
) -> Result<Vec<Finding>, SourceError> {
    let (login, mut unusable) = (Account::current(session)?, BTreeMap::<Account, Vec<String>>::new());
    for object in definitions.objects.iter().filter(|object| matches!(object.kind, Kind::View | Kind::Trigger)) {
        let definer = rewrite::definer(&object.sql).map_or_else(|| login.clone(), |(_, account)| account);
        let fails = if object.kind == Kind::View {
            let read = session.execute(format!("SELECT * FROM {} LIMIT 0", quote::qualified(database, &object.name)));
            read.is_err_and(|failure| failure.is(&number::DEFINER_DENIED))
        } else {
            lacks_trigger_privilege(session, &definer, database)?
        };
        if fails {
            unusable.entry(definer).or_default().push(object.label());
        }
    }
    let finding = |(definer, objects): (Account, Vec<String>)| {
        let message = format!(
            "lacks the privileges to run {}. Grant it what they use, for example: \
             GRANT SELECT, INSERT, UPDATE, DELETE, EXECUTE, TRIGGER ON {}.* TO {definer};",
            objects.join(", "),
            quote::name(database)
        );
        Finding { severity, subject: format!("definer {definer}"), message }
    };
    Ok(unusable.into_iter().map(finding).collect())
}

/// A grant on a table of the database, or one of MySQL's roles, may provide it.
fn lacks_trigger_privilege(session: &mut Session, definer: &Account, database: &str) -> Result<bool, SourceError> {
    let (lines, on_table) = (grant_lines(session, definer)?, format!(" ON {}.`", quote::name(database)));
    let may_provide = |line: &String| line.contains(&on_table) || !(session.server.is_mariadb || line.contains(" ON "));
    Ok(!(lines.is_empty()
        || lines.iter().any(may_provide)
        || Privileges::new(definer.clone(), &lines).has("TRIGGER", database)))
}
