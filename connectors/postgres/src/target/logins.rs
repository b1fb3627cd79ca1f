//! Checks that the snapshot's login roles can connect to the target server. Notes name what was not checked.

use std::collections::BTreeSet;

use strongroom_connector::source::{Finding, SourceError};
use tokio_postgres::types::Type;

use super::hba::{self, HbaRule};
use crate::names::quoted;
use crate::session::Session;

const ATTRIBUTES: &str = "SELECT rolcanlogin, rolsuper, rolconnlimit = 0, coalesce(rolvaliduntil < now(), false),
    rolname = session_user FROM pg_roles WHERE rolname = $1";
const LACKS_PASSWORD: &str = "SELECT FROM pg_authid WHERE rolname = $1 AND rolpassword IS NULL";

pub(super) fn check(
    session: &mut Session,
    database: &str,
    logins: &BTreeSet<&str>,
) -> Result<Vec<Finding>, SourceError> {
    // Both are tried, because no refusal, whatever its cause, may block a failover.
    let reads_rules = hba::is_readable(session);
    let reads_passwords = session.try_batch("SELECT rolpassword IS NULL FROM pg_authid LIMIT 1").is_ok();
    let mut findings = Vec::new();
    for login in logins {
        let rules = reads_rules.then(|| hba::admitting(session, login, database)).transpose()?;
        let lacks_password = reads_passwords && !session.rows(LACKS_PASSWORD, &[(login, Type::TEXT)])?.is_empty();
        let (subject, mut problems) =
            (format!("role {login}"), role_problems(session, login, rules.as_deref(), lacks_password)?);
        match rules.as_deref() {
            None => {}
            Some([]) => problems.push(format!(
                "pg_hba.conf does not admit it to {database}. Add this line before any that rejects it, and reload the \
                 server: host {} {} ADDRESS scram-sha-256",
                quoted(database),
                quoted(login)
            )),
            Some(rules) => {
                let origins = rules.iter().map(HbaRule::origin).collect::<Vec<_>>().join(", ");
                findings.push(Finding::note(
                    &subject,
                    format!("where {login} connects from (pg_hba.conf admits {origins})"),
                ));
            }
        }
        findings.extend(problems.into_iter().map(|message| Finding::warning(&subject, message)));
    }
    let unchecked = [
        (!reads_rules, "pg_hba.conf, and so whether a role needs a password (this login can't read pg_hba_file_rules)"),
        (!reads_passwords, "whether passwords are set (this login can't read pg_authid)"),
        (true, "logins that have access only through PUBLIC, a predefined role or as administrators"),
    ];
    findings
        .extend(unchecked.into_iter().filter(|(applies, _)| *applies).map(|(_, what)| Finding::note(database, what)));
    Ok(findings)
}

/// What keeps a role out, apart from `pg_hba.conf`. `rules` are the lines that admit it, if they are known.
fn role_problems(
    session: &mut Session,
    login: &str,
    rules: Option<&[HbaRule]>,
    lacks_password: bool,
) -> Result<Vec<String>, SourceError> {
    let name = quoted(login);
    let no_login =
        |verb: &str| vec![format!("can't log in to this server. Run: {verb} ROLE {name} LOGIN PASSWORD '…';")];
    let Some(row) = session.rows(ATTRIBUTES, &[(&login, Type::TEXT)])?.pop() else { return Ok(no_login("CREATE")) };
    let flag = |at| session.cell::<bool>(&row, at);
    let (can_login, is_superuser, is_blocked, has_expired, is_connected) =
        (flag(0)?, flag(1)?, flag(2)?, flag(3)?, flag(4)?);
    if !can_login {
        return Ok(no_login("ALTER"));
    }
    // Nearly every server has `local all all peer`, which says nothing about how an application connects.
    let is_alternative = |rule: &HbaRule| !rule.needs_password() && (is_superuser || !rule.is_local_default());
    let require_password =
        |rules: &[HbaRule]| rules.iter().any(HbaRule::needs_password) && !rules.iter().any(is_alternative);
    let needs_password = !is_connected && rules.map_or(!is_superuser, require_password);
    let problems = [
        (is_blocked && !is_superuser, "has a connection limit of 0", "CONNECTION LIMIT -1"),
        (needs_password && lacks_password && rules.is_some(), "has no password", "PASSWORD '…'"),
        (needs_password && has_expired, "has an expired password", "VALID UNTIL 'infinity'"),
    ];
    let found = problems.into_iter().filter(|(applies, ..)| *applies);
    Ok(found.map(|(_, what, fix)| format!("{what} on this server. Run: ALTER ROLE {name} {fix};")).collect())
}
