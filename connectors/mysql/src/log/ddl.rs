//! Recognises the DDL that leaves all rows as they are, and after which they still fit the base snapshot's tables.
//!
//! Any other statement ends the interval. So do rows for a new table, or in a new partition.

use std::collections::BTreeSet;

use crate::binlog::statements::{has_query, is_keyword, starts_with};
use crate::lexer::{Token, TokenKind, tokens};

/// The first of these words is the kind of a statement's object.
const OBJECTS: [&str; 11] = [
    "VIEW",
    "TRIGGER",
    "FUNCTION",
    "PROCEDURE",
    "EVENT",
    "INDEX",
    "TABLE",
    "DATABASE",
    "SCHEMA",
    "SEQUENCE",
    "PACKAGE",
];

/// How the harmless clauses of `ALTER TABLE` begin. Each is followed by a name or by parentheses.
const ADDITIONS: [&str; 7] =
    ["ADD INDEX", "ADD KEY", "ADD UNIQUE", "ADD FULLTEXT", "ADD SPATIAL", "RENAME INDEX", "RENAME KEY"];

/// The harmless clauses that are followed by one value.
const OPTIONS: [&str; 3] = ["COMMENT", "ALGORITHM", "LOCK"];

/// A harmless statement.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Harmless {
    /// The table to which it adds partitions, and their names.
    pub(super) partitions: Option<(String, Vec<String>)>,
}

/// `unique_keys` has the names of the base snapshot's unique keys, in lower case. Without one, rows may be duplicates.
pub(super) fn harmless(sql: &[u8], unique_keys: &BTreeSet<String>) -> Option<Harmless> {
    let tokens = tokens(sql);
    let at = tokens.iter().position(|token| OBJECTS.iter().any(|object| is_keyword(token, object)))?;
    let (verb, (object, rest)) = (tokens.first()?, tokens.get(at..)?.split_first()?);
    let is_one_of = |token: &Token<'_>, words: &[&str]| words.iter().any(|word| is_keyword(token, word));
    let is_harmless = if is_one_of(object, &["VIEW", "TRIGGER", "FUNCTION", "PROCEDURE", "EVENT"]) {
        is_one_of(verb, &["CREATE", "ALTER", "DROP"])
    } else if object.is("INDEX") {
        (verb.is("CREATE") && !starts_with(&tokens, "CREATE OR")) || (verb.is("DROP") && is_plain(rest, unique_keys))
    } else if !object.is("TABLE") {
        false
    } else if verb.is("ALTER") && (at == 1 || starts_with(&tokens, "ALTER ONLINE TABLE")) {
        // With a backslash or a version comment, the extent of the clauses depends on the session and the server.
        let is_clear = !sql.contains(&b'\\') && !tokens.iter().any(|token| token.is("!"));
        return altered(rest, unique_keys).filter(|_| is_clear);
    } else {
        verb.is("OPTIMIZE") || (verb.is("CREATE") && at == 1 && !has_query(sql))
    };
    is_harmless.then(Harmless::default)
}

/// Whether the tokens start with the name of an index that is not unique.
fn is_plain(tokens: &[Token<'_>], unique_keys: &BTreeSet<String>) -> bool {
    let name = tokens.get(if starts_with(tokens, "IF EXISTS") { 2 } else { 0 });
    name.is_some_and(|it| it.bytes.is_ascii() && !unique_keys.contains(&it.text().to_lowercase()))
}

/// Takes what follows `ALTER TABLE`.
fn altered(tokens: &[Token<'_>], unique_keys: &BTreeSet<String>) -> Option<Harmless> {
    let (table, clauses) = match tokens {
        [_, dot, table, clauses @ ..] if dot.is(".") => (table, clauses),
        [table, clauses @ ..] => (table, clauses),
        [] => return None,
    };
    let (mut depth, mut harmless) = (0, Harmless::default());
    let is_separator = |token: &Token<'_>| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        depth == 0 && token.is(",")
    };
    for clause in clauses.split(is_separator) {
        if starts_with(clause, "ADD PARTITION") {
            let pairs = clause.iter().zip(clause.iter().skip(1)).skip(2);
            let names: Vec<String> = pairs.filter(|(word, _)| word.is("PARTITION")).map(|(_, it)| it.text()).collect();
            harmless.partitions = (!names.is_empty()).then(|| (table.text(), names));
        } else if !is_harmless_clause(clause, unique_keys) {
            return None;
        }
    }
    Some(harmless)
}

fn is_harmless_clause(clause: &[Token<'_>], unique_keys: &BTreeSet<String>) -> bool {
    let words: Vec<&Token<'_>> = clause.iter().filter(|token| !token.is("=")).collect();
    // Partitioning follows the last clause without a comma.
    let repartitions =
        clause.iter().any(|it| it.kind == TokenKind::Word && (it.is("PARTITION") || it.is("PARTITIONING")));
    match words.as_slice() {
        _ if repartitions => false,
        [force] => force.is("FORCE"),
        [option, value] => OPTIONS.iter().any(|it| option.is(it)) || (option.is("ENGINE") && value.is("InnoDB")),
        [drop, kind, ..] if drop.is("DROP") && (kind.is("INDEX") || kind.is("KEY")) => {
            is_plain(clause.get(2..).unwrap_or_default(), unique_keys)
        }
        // A renamed unique key could be dropped under its new name.
        [rename, ..] if rename.is("RENAME") && !is_plain(clause.get(2..).unwrap_or_default(), unique_keys) => false,
        _ => ADDITIONS.iter().any(|words| starts_with(clause, words)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_statements_that_keep_rows_and_columns_are_harmless() {
        let unique_keys = BTreeSet::from(["primary".to_owned(), "serial".to_owned()]);
        for (sql, expected) in [
            ("CREATE UNIQUE INDEX i ON t (a)", true),
            ("DROP INDEX i ON t", true),
            ("DROP INDEX IF EXISTS `Serial` ON t", false),
            ("CREATE OR REPLACE INDEX serial ON t (a)", false),
            ("CREATE ALGORITHM=UNDEFINED DEFINER=`a`@`%` SQL SECURITY DEFINER VIEW `v` AS SELECT 1", true),
            ("CREATE TABLE IF NOT EXISTS view (a int)", true),
            ("CREATE OR REPLACE TABLE t (a int)", false),
            ("CREATE TABLE u SELECT * FROM t", false),
            ("DROP TABLE view", false),
            ("OPTIMIZE TABLE t", true),
            ("ALTER TABLE cmdb.t ADD INDEX i (a, b), DROP KEY j, COMMENT = 'x, y', ALGORITHM=INPLACE", true),
            ("ALTER TABLE t ENGINE = InnoDB", true),
            ("ALTER TABLE t ENGINE = BLACKHOLE", false),
            ("ALTER TABLE t COMMENT 'x' ENGINE = BLACKHOLE", false),
            ("ALTER IGNORE TABLE t ADD UNIQUE (a)", false),
            ("ALTER TABLE t ADD INDEX (a), DROP COLUMN b", false),
            ("ALTER TABLE t ADD INDEX (a) REMOVE PARTITIONING", false),
            ("ALTER TABLE t RENAME INDEX serial TO other", false),
            ("ALTER TABLE t ADD `key` int", false),
            ("ALTER TABLE t DROP PARTITION p", false),
            ("TRUNCATE TABLE t", false),
        ] {
            assert_eq!(harmless(sql.as_bytes(), &unique_keys).is_some(), expected, "{sql}");
        }
        let added = harmless(b"ALTER TABLE t ADD PARTITION (PARTITION `p 2` VALUES LESS THAN (9))", &unique_keys);
        assert_eq!(added.unwrap().partitions, Some(("t".to_owned(), vec!["p 2".to_owned()])));
    }
}
