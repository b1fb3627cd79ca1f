//! The privileges of the current login, from `SHOW GRANTS`.
//!
//! `information_schema` silently omits objects that the login may not see, so a capture checks them first.

use strongroom_connector::source::Finding;

use crate::failure::Failure;
use crate::lexer::{Token, TokenKind, find, tokens};
use crate::quote;
use crate::session::Session;

/// The right to pass privileges on, which `ALL PRIVILEGES` does not include.
pub(crate) const GRANT_OPTION: &str = "GRANT OPTION";

/// Global and database-level privileges.
#[derive(Debug, Default)]
pub(crate) struct Privileges {
    /// A privilege, and the pattern of databases on which it is held; `None` for all databases.
    held: Vec<(String, Option<String>)>,
}

impl Privileges {
    pub(crate) fn read(session: &mut Session) -> Result<Self, Failure> {
        Ok(Self { held: session.rows("SHOW GRANTS")?.iter().flat_map(|row| parse(&row.text(0))).collect() })
    }

    /// Whether the login has a privilege on a whole database.
    pub(crate) fn has(&self, privilege: &str, database: &str) -> bool {
        let applies =
            |pattern: &Option<String>| pattern.as_ref().is_none_or(|it| is_like(it.as_bytes(), database.as_bytes()));
        let includes = |held: &str| held == privilege || (held == "ALL PRIVILEGES" && privilege != GRANT_OPTION);
        self.held.iter().any(|(held, pattern)| includes(held) && applies(pattern))
    }

    /// Warns of the kinds of objects that a capture would not see.
    pub(crate) fn hidden_objects(&self, database: &str) -> Option<Finding> {
        let has = |privilege: &str| self.has(privilege, database);
        let sees_routines = self.has("SELECT", "mysql") || has("EXECUTE") || has("SHOW_ROUTINE");
        let own = format!("{}.*", quote::name(database));
        let needs = [
            (has("SELECT"), "tables", format!("SELECT ON {own}")),
            (has("TRIGGER"), "triggers", format!("TRIGGER ON {own}")),
            (has("EVENT"), "events", format!("EVENT ON {own}")),
            (sees_routines, "routines", "SELECT ON *.*".to_owned()),
        ];
        let (kinds, grants): (Vec<&str>, Vec<String>) =
            needs.into_iter().filter(|(is_held, ..)| !is_held).map(|(_, kind, grant)| (kind, grant)).unzip();
        let grants: Vec<String> = grants.iter().map(|grant| format!("GRANT {grant}")).collect();
        let message = format!(
            "the login can't see all {}, so the snapshot may lack some. It needs {}",
            kinds.join(", "),
            grants.join(" and ")
        );
        (!kinds.is_empty()).then(|| Finding::warning(database, message))
    }
}

/// The privileges in `GRANT a, b ON database.* TO …`.
fn parse(line: &str) -> Vec<(String, Option<String>)> {
    let tokens = tokens(line.as_bytes());
    let Some(([grant, list @ ..], [_, database, _, object, ..])) = find(&tokens, &["ON"]).map(|at| tokens.split_at(at))
    else {
        return Vec::new();
    };
    if !grant.is("GRANT") || !object.is("*") {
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
        ];
        let privileges = Privileges { held: lines.into_iter().flat_map(parse).collect() };
        assert!(privileges.has("SHOW VIEW", "cmdb") && privileges.has("CREATE", "strongroom_new"));
        assert!(!privileges.has("SELECT", "cmdb") && !privileges.has("CREATE", "strongroomXnew"));
        assert!(privileges.hidden_objects("cmdb").unwrap().message.contains("tables, triggers, events, routines"));
    }
}
