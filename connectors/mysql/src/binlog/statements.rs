//! Decides whether a logged statement may have changed a database.

use super::{Gap, STATEMENT, XA};
use crate::lexer::{Token, TokenKind, find, tokens};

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

/// The first of these words in DDL is the kind of its object.
const OBJECTS: [&str; 8] = ["DATABASE", "SCHEMA", "TABLE", "VIEW", "TRIGGER", "FUNCTION", "PROCEDURE", "EVENT"];

/// How Amazon RDS starts its writes to its own tables, which it logs as statements in any binlog format.
const RDS_WRITES: [&str; 3] = ["INSERT INTO", "DELETE FROM", "UPDATE"];

/// The words that may follow the table of such a write. Any other could add a table.
const RDS_CLAUSES: [&str; 4] = ["(", "VALUES", "SET", "WHERE"];

/// The words that may precede a parenthesis in it. Any other could be a function that writes.
const RDS_CALLS: [&str; 5] = ["VALUES", "IN", "WHERE", "AND", "NOW"];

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
    if HARMLESS.iter().any(|words| starts_with(&head, words)) || is_rds_housekeeping(sql, &head) {
        return Ok(Effect::Standalone);
    }
    let Some(verb) = DDL.into_iter().find(|verb| starts_with(&head, verb)) else {
        return Err(Gap::new(if starts_with(&head, "XA") { XA } else { STATEMENT }));
    };
    let object = head.iter().find_map(|token| OBJECTS.into_iter().find(|object| is_keyword(token, object)));
    let is_concerned = match (verb, object) {
        (_, None | Some("DATABASE" | "SCHEMA")) => mentions(sql, database) || has_query(sql),
        ("CREATE", Some("TABLE")) => qualifies(sql, database) || has_query(sql),
        // Only the name matters, because a body does not run yet.
        ("CREATE", _) => {
            let body = head.iter().find(|token| ["(", "AS", "EACH"].iter().any(|word| token.is(word)));
            qualifies(body.and_then(|body| sql.get(..body.start)).unwrap_or(sql), database)
        }
        _ => qualifies(sql, database),
    };
    // Other names depend on the statement's character set and quotes.
    let is_searchable = database.is_ascii() && !database.contains(['`', '"', ']']);
    if is_concerned || !is_searchable || default.eq_ignore_ascii_case(database.as_bytes()) {
        return Err(Gap(format!("the binlog has DDL ({verb}) that may concern the database")));
    }
    Ok(Effect::Standalone)
}

/// Whether a statement is DDL, which changes only the objects that it names.
pub(crate) fn is_ddl(sql: &[u8]) -> bool {
    let head = tokens(sql.get(..HEAD_BYTES).unwrap_or(sql));
    DDL.iter().any(|verb| starts_with(&head, verb))
}

/// Whether a statement may have changed the grants on `database`.
pub(crate) fn changes_grants(sql: &[u8], default: &[u8], database: &str) -> bool {
    let head = tokens(sql.get(..HEAD_BYTES).unwrap_or(sql));
    (starts_with(&head, "GRANT") || starts_with(&head, "REVOKE"))
        && (qualifies(sql, database) || default.eq_ignore_ascii_case(database.as_bytes()))
}

/// Whether a statement writes constants to one table `mysql.rds_*`, and can't do anything else.
fn is_rds_housekeeping(sql: &[u8], head: &[Token<'_>]) -> bool {
    // RDS for MariaDB limits the run time of these statements.
    let prefix = if starts_with(head, "SET STATEMENT") { find(head, &["FOR"]).map_or(0, |at| at + 1) } else { 0 };
    let statement = head.get(prefix..).unwrap_or_default();
    let verb = RDS_WRITES.iter().find(|words| starts_with(statement, words));
    let Some([database, dot, table, rest @ ..]) = verb.and_then(|verb| statement.get(verb.split(' ').count()..)) else {
        return false;
    };
    let is_call = |pair: &[Token<'_>]| matches!(pair, [name, open] if open.is("(") && name.kind != TokenKind::Symbol && !RDS_CALLS.iter().any(|it| name.is(it)));
    let is_qualified = |token: &Token<'_>| token.is(".");
    sql.len() <= HEAD_BYTES
        && !sql.contains(&b'\\')
        && database.text() == "mysql"
        && dot.is(".")
        && table.text().starts_with("rds_")
        && rest.first().is_none_or(|next| RDS_CLAUSES.iter().any(|word| next.is(word)))
        && !rest.windows(2).any(is_call)
        && !rest.iter().any(is_qualified)
        && !mentions(sql, "SELECT")
}

pub(crate) fn starts_with(tokens: &[Token<'_>], words: &str) -> bool {
    words.split(' ').enumerate().all(|(at, word)| tokens.get(at).is_some_and(|token| token.is(word)))
}

/// The text after each occurrence of a word. Strings and comments count, because their extent depends on the SQL mode.
fn after_each<'s>(sql: &'s [u8], word: &'s str) -> impl Iterator<Item = &'s [u8]> {
    (0..sql.len()).filter_map(move |at| {
        let (before, rest) = sql.split_at_checked(at)?;
        let (found, after) = rest.split_at_checked(word.len())?;
        // A digit before it may end the number of a version comment.
        let is_part = before.last().is_some_and(|byte| byte.is_ascii_alphabetic() || *byte == b'_')
            || after.first().is_some_and(|byte| byte.is_ascii_alphanumeric() || *byte == b'_');
        (!is_part && found.eq_ignore_ascii_case(word.as_bytes())).then_some(after)
    })
}

fn mentions(sql: &[u8], word: &str) -> bool {
    after_each(sql, word).next().is_some()
}

pub(crate) fn is_keyword(token: &Token<'_>, word: &str) -> bool {
    token.kind == TokenKind::Word && token.text().trim_start_matches(char::is_numeric).eq_ignore_ascii_case(word)
}

/// Whether a database's name precedes a dot, or a comment that may hide one.
fn qualifies(sql: &[u8], database: &str) -> bool {
    let is_significant = |byte: &&u8| byte.is_ascii_graphic() && !b"`\"]".contains(byte);
    after_each(sql, database).filter_map(|rest| rest.iter().find(is_significant)).any(|next| b"./*-#".contains(next))
}

/// Whether this may be `CREATE TABLE … SELECT`, whose query can call a function that writes.
pub(crate) fn has_query(sql: &[u8]) -> bool {
    // With these, the extent of quotes depends on the session.
    if std::str::from_utf8(sql).ok().is_none_or(|text| text.contains("\\'") || text.contains("\\\"")) {
        return mentions(sql, "SELECT") || mentions(sql, "VALUES");
    }
    let tokens = tokens(sql);
    tokens.iter().zip(tokens.iter().skip(1)).any(|(token, next)| {
        is_keyword(token, "SELECT") || (is_keyword(token, "VALUES") && !next.is("LESS") && !next.is("IN"))
    })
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
            ("other", "DROP DATABASE `cmdb`", false),
            ("other", "DROP DATABASE old_cmdb", true),
            ("other", "DROP TABLE t, `cmdb` /* */ . t", false),
            ("other", "CREATE TABLE cmdb (cmdb int, `values` int) COMMENT 'select from cmdb'", true),
            ("other", "CREATE TABLE t (a int) PARTITION BY LIST (a) (PARTITION p VALUES IN (1))", true),
            ("other", "CREATE /*!50000TABLE*/ event AS VALUES (f())", false),
            ("other", "CREATE TABLE t (a int COMMENT '\\') SELECT f()", false),
            ("other", "CREATE VIEW v AS SELECT `table` FROM cmdb.t", true),
            ("other", "CREATE DEFINER=`a`@`%` PROCEDURE cmdb.p() DO 1", false),
            ("other", "CREATE INDEX event ON cmdb.t (a)", false),
            ("", "INSERT INTO mysql.rds_heartbeat2(id, value) values (1,17) ON DUPLICATE KEY UPDATE value = 17", true),
            ("", "SET STATEMENT max_statement_time=60 FOR DELETE FROM mysql.rds_sysinfo where name = 'a.b'", true),
            ("cmdb", "INSERT INTO mysql.rds_heartbeat2 VALUES (1, f())", false),
            ("cmdb", "DELETE FROM mysql.rds_sysinfo, t USING mysql.rds_sysinfo JOIN t", false),
            ("cmdb", "UPDATE mysql.rds_sysinfo JOIN t SET a = 1", false),
            ("cmdb", "INSERT INTO cmdb.rds_heartbeat2 VALUES (1, 1)", false),
            ("", "", false),
        ] {
            assert_eq!(check(sql.as_bytes(), default.as_bytes(), "cmdb").is_ok(), passes, "{sql}");
        }
        assert!(check(b"TRUNCATE b\xfcro.t", b"other", "büro").is_err());
    }
}
