//! Decides whether a logged statement may have changed a database.

use super::{Gap, STATEMENT, XA};
use crate::lexer::{Token, tokens};

/// The first words of statements that change no application data.
const HARMLESS: [&str; 12] = [
    "FLUSH",
    "ANALYZE TABLE",
    "GRANT",
    "REVOKE",
    "CREATE USER",
    "ALTER USER",
    "RENAME USER",
    "DROP USER",
    "CREATE ROLE",
    "DROP ROLE",
    "SET PASSWORD",
    "SET DEFAULT ROLE",
];

/// Statements that change only the objects that they name. Others can reach any table through a trigger or a view.
const DDL: [&str; 7] = ["CREATE", "ALTER", "DROP", "RENAME", "TRUNCATE", "OPTIMIZE", "REPAIR"];

/// How much of a statement is searched for its first words.
const HEAD_BYTES: usize = 4096;

/// What a statement does to its transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Effect {
    Continue,
    Commit,
    /// Undoes rows that are already in the log.
    Rollback,
    RollbackToSavepoint,
    /// It normally is a transaction of its own.
    Standalone,
}

const TRANSACTION_CONTROL: [(&str, Effect); 6] = [
    ("BEGIN", Effect::Continue),
    ("COMMIT", Effect::Commit),
    ("SAVEPOINT", Effect::Continue),
    ("RELEASE SAVEPOINT", Effect::Continue),
    ("ROLLBACK TO", Effect::RollbackToSavepoint),
    ("ROLLBACK", Effect::Rollback),
];

/// Fails if a statement that ran in the database `default` may have changed `database`. The reason never quotes the
/// statement, which can hold secrets.
pub(crate) fn check(sql: &[u8], default: &[u8], database: &str) -> Result<Effect, Gap> {
    let head = tokens(sql.get(..HEAD_BYTES).unwrap_or(sql));
    if let Some((_, effect)) = TRANSACTION_CONTROL.iter().find(|(words, _)| starts_with(&head, words)) {
        return Ok(*effect);
    }
    if HARMLESS.iter().any(|words| starts_with(&head, words)) {
        return Ok(Effect::Standalone);
    }
    let Some(verb) = DDL.into_iter().find(|verb| starts_with(&head, verb)) else {
        return Err(Gap::new(if starts_with(&head, "XA") { XA } else { STATEMENT }));
    };
    // The query of CREATE TABLE … SELECT can call a function that writes.
    let has_query = verb == "CREATE" && mentions(sql, "TABLE") && (mentions(sql, "SELECT") || mentions(sql, "VALUES"));
    // Other names depend on the statement's character set and quotes.
    let is_searchable = database.is_ascii() && !database.contains(['`', '"', ']']);
    if has_query || !is_searchable || default.eq_ignore_ascii_case(database.as_bytes()) || mentions(sql, database) {
        return Err(Gap(format!("the binlog has DDL ({verb}) that may concern the database")));
    }
    Ok(Effect::Standalone)
}

fn starts_with(tokens: &[Token<'_>], words: &str) -> bool {
    words.split(' ').enumerate().all(|(at, word)| tokens.get(at).is_some_and(|token| token.is(word)))
}

/// Whether a word ends with `name`. Strings and comments count, because their extent depends on the SQL mode.
fn mentions(sql: &[u8], name: &str) -> bool {
    let continues = |at: usize| sql.get(at).is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
    let mut windows = sql.windows(name.len().max(1)).enumerate();
    windows.any(|(at, window)| window.eq_ignore_ascii_case(name.as_bytes()) && !continues(at + name.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statements_that_cannot_reach_the_database_pass() {
        for (default, sql, passes) in [
            ("cmdb", "ROLLBACK TO `a`", true),
            ("cmdb", "/* job */ analyze table t", true),
            ("cmdb", "ANALYZE UPDATE t SET a = 1", false),
            ("cmdb", "TRUNCATE t", false),
            ("other", "TRUNCATE t", true),
            ("other", "DROP DATABASE cmdb_copy", true),
            ("other", "RENAME TABLE t TO `CMDB`.t", false),
            ("other", "TRUNCATE /*!50000cmdb.t */", false),
            ("other", "CREATE TABLE t SELECT f()", false),
            ("other", "UPDATE t SET a = 1", false),
            ("other", "SET STATEMENT sql_mode = '' FOR DELETE FROM t", false),
            ("other", "XA COMMIT X'78',X'',1", false),
            ("", "", false),
        ] {
            assert_eq!(check(sql.as_bytes(), default.as_bytes(), "cmdb").is_ok(), passes, "{sql}");
        }
        assert!(check(b"TRUNCATE b\xfcro.t", b"other", "büro").is_err());
    }
}
