//! The privileges of the current login, from `SHOW GRANTS`.
//!
//! `information_schema` silently omits objects that the login may not see, so a capture checks them first.

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::Finding;

use crate::failure::Failure;
use crate::grants::Account;
use crate::lexer::{Token, TokenKind, find, tokens};
use crate::quote;
use crate::server::Server;
use crate::session::Session;

/// The right to pass privileges on, which `ALL PRIVILEGES` does not include.
pub(crate) const GRANT_OPTION: &str = "GRANT OPTION";

/// Global and database-level privileges.
#[derive(Debug, Default)]
pub(crate) struct Privileges {
    /// A privilege, and the pattern of databases on which it is held; `None` for all databases.
    held: Vec<(String, Option<String>)>,
    /// MySQL's partial revokes.
    revoked: Vec<(String, Option<String>)>,
    pub(crate) login: Account,
}

impl Privileges {
    /// Those of the login, with its active roles.
    pub(crate) fn read(session: &mut Session) -> Result<Self, Failure> {
        let lines: Vec<String> = session.rows("SHOW GRANTS")?.iter().map(|row| row.text(0)).collect();
        Ok(Self::new(Account::current(session)?, &lines))
    }

    /// Those in the lines of `SHOW GRANTS`.
    pub(crate) fn new(login: Account, lines: &[String]) -> Self {
        let all = |verb: &str| lines.iter().flat_map(|line| parse(verb, line)).collect();
        Self { held: all("GRANT"), revoked: all("REVOKE"), login }
    }

    /// Whether the login has a privilege on a whole database.
    pub(crate) fn has(&self, privilege: &str, database: &str) -> bool {
        let applies =
            |pattern: &Option<String>| pattern.as_ref().is_none_or(|it| is_like(it.as_bytes(), database.as_bytes()));
        let includes = |held: &str| held == privilege || (held == "ALL PRIVILEGES" && privilege != GRANT_OPTION);
        let lists =
            |list: &[(String, Option<String>)]| list.iter().any(|(held, pattern)| includes(held) && applies(pattern));
        lists(&self.held) && !lists(&self.revoked)
    }

    /// Reports the kinds of objects that a capture would not see, each with the statement that reveals them.
    pub(crate) fn hidden_objects(&self, database: &str) -> Vec<Finding> {
        let has = |privilege: &str| self.has(privilege, database);
        let (own, login) = (format!("{}.*", quote::name(database)), &self.login);
        let mut findings = Vec::new();
        if !has("SELECT") {
            let message = format!(
                "the login can't see all tables, so the snapshot may lack some. Run: GRANT SELECT ON {own} TO {login};"
            );
            findings.push(Finding::incomplete(database, message));
        }
        let sees_accounts = self.has("SELECT", "mysql");
        let needs = [
            (has("TRIGGER"), "triggers", format!("GRANT TRIGGER ON {own} TO {login};")),
            (has("EVENT"), "events", format!("GRANT EVENT ON {own} TO {login};")),
            (
                sees_accounts || has("EXECUTE") || has("SHOW_ROUTINE"),
                "routines",
                format!("GRANT SELECT ON *.* TO {login};"),
            ),
        ];
        let (kinds, grants): (Vec<&str>, Vec<String>) =
            needs.into_iter().filter(|(is_held, ..)| !is_held).map(|(_, kind, grant)| (kind, grant)).unzip();
        if !kinds.is_empty() {
            let (kinds, grants) = (kinds.join(", "), grants.join(" "));
            let message = format!("that the snapshot has all {kinds}, because the login can't see them. Run: {grants}");
            findings.push(Caveat::NotConfirmed.finding(database, message));
        }
        if !sees_accounts {
            let message = format!("the grants and roles of other accounts. Run: GRANT SELECT ON mysql.* TO {login};");
            findings.push(Caveat::NotCaptured.finding(database, message));
        }
        findings
    }

    /// Names the missing privileges without which a backup is still complete.
    pub(crate) fn recommendation(&self, database: &str, server: &Server) -> Option<Finding> {
        let uses = [
            ("RELOAD", "read on several connections"),
            ("PROCESS", "see the sessions that a backup would delay"),
            (server.replica_privilege(), "check replication"),
        ];
        let (missing, uses): (Vec<&str>, Vec<&str>) = uses.into_iter().filter(|(it, _)| !self.has(it, "")).unzip();
        let message = format!(
            "the login can't {}. Run: GRANT {} ON *.* TO {};",
            uses.join(", or "),
            missing.join(", "),
            self.login
        );
        (!missing.is_empty()).then(|| Finding::warning(database, message))
    }
}

/// The privileges in `VERB a, b ON database.* …`.
fn parse(verb: &str, line: &str) -> Vec<(String, Option<String>)> {
    let tokens = tokens(line.as_bytes());
    let Some(([grant, list @ ..], [_, database, _, object, ..])) = find(&tokens, &["ON"]).map(|at| tokens.split_at(at))
    else {
        return Vec::new();
    };
    if !grant.is(verb) || !object.is("*") {
        return Vec::new();
    }
    let pattern = (database.kind != TokenKind::Symbol).then(|| database.text());
    let name = |words: &[Token<'_>]| words.iter().map(Token::text).collect::<Vec<_>>().join(" ");
    let option = find(&tokens, &["GRANT", "OPTION"]).map(|_| GRANT_OPTION.to_owned());
    list.split(|token| token.is(",")).map(name).chain(option).map(|privilege| (privilege, pattern.clone())).collect()
}

/// SQL's `LIKE`.
fn is_like(pattern: &[u8], text: &[u8]) -> bool {
    match (pattern, text) {
        ([], text) => text.is_empty(),
        ([b'%', rest @ ..], _) => (0..=text.len()).any(|at| is_like(rest, text.get(at..).unwrap_or_default())),
        ([b'_', rest @ ..], [_, text @ ..]) => is_like(rest, text),
        ([b'\\', byte, rest @ ..] | [byte, rest @ ..], [first, text @ ..]) => byte == first && is_like(rest, text),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn global_and_database_grants_count_and_table_grants_do_not() {
        let lines = [
            "GRANT RELOAD, SHOW VIEW ON *.* TO `a`@`%`",
            "GRANT ALL PRIVILEGES ON `strongroom\\_%`.* TO `a`@`%`",
            "GRANT SELECT ON `cmdb`.`t` TO `a`@`%`",
            "GRANT `role` TO `a`@`%`",
            "REVOKE SHOW VIEW ON `hr`.* FROM `a`@`%`",
        ];
        let privileges = Privileges::new(Account::default(), &lines.map(str::to_owned));
        assert!(!privileges.has("SHOW VIEW", "hr"));
        assert!(privileges.has("SHOW VIEW", "cmdb") && privileges.has("CREATE", "strongroom_new"));
        assert!(!privileges.has("SELECT", "cmdb") && !privileges.has("CREATE", "strongroomXnew"));
        assert!(privileges.hidden_objects("cmdb")[1].message.contains("triggers, events, routines"));
    }
}
