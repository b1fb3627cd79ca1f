//! Derives the catalog fingerprint from the definitions. A table is listed by its columns, indexes and constraints.

use strongroom_connector::fingerprint::Fingerprint;

use super::rewrite::end_of_columns;
use super::{Definitions, Kind};
use crate::lexer::{Token, TokenKind, replace, tokens};

/// A column, index or constraint of a table, or its options.
#[derive(Clone)]
pub(crate) struct TablePart {
    /// `column`, `index`, `constraint` or `table`.
    pub(crate) kind: &'static str,
    /// The table's name, and the part's own after a dot.
    pub(crate) name: String,
    /// Empty for options.
    pub(crate) own_name: String,
    pub(crate) sql: Vec<u8>,
}

impl Definitions {
    pub(crate) fn fingerprint(&self) -> Fingerprint {
        let mut fingerprint = Fingerprint::default();
        fingerprint.put("database", "collation", &self.collation);
        for object in &self.objects {
            let sql = self.requalified(object, None);
            if object.kind != Kind::Table {
                fingerprint.objects.insert(object.label(), String::from_utf8_lossy(&sql).into_owned());
                continue;
            }
            for part in table_parts(&object.name, &sql) {
                fingerprint.put(part.kind, &part.name, String::from_utf8_lossy(&without_implied_charset(&part.sql)));
            }
        }
        for grant in &self.grants {
            fingerprint.put("grant", &format!("on {} to {}", grant.object(), grant.account), grant.list());
        }
        fingerprint
    }
}

/// Splits the output of `SHOW CREATE TABLE`.
pub(crate) fn table_parts(table: &str, sql: &[u8]) -> Vec<TablePart> {
    let tokens = tokens(sql);
    let text = |tokens: &[Token<'_>]| {
        let span = tokens.first().zip(tokens.last()).map(|(first, last)| first.start..last.end());
        span.and_then(|span| sql.get(span)).unwrap_or_default().to_vec()
    };
    let start = tokens.iter().position(|token| token.is("(")).map_or(0, |at| at + 1);
    let end = end_of_columns(&tokens).unwrap_or(start);
    let options = text(tokens.get(end + 1..).unwrap_or_default());
    let mut parts = vec![TablePart { kind: "table", name: table.to_owned(), own_name: String::new(), sql: options }];
    let mut depth = 0;
    let is_separator = |token: &Token<'_>| {
        depth += i32::from(token.is("(")) - i32::from(token.is(")"));
        depth == 0 && token.is(",")
    };
    for item in tokens.get(start..end).unwrap_or_default().split(is_separator) {
        let Some(first) = item.first() else { continue };
        let head = item.iter().take_while(|token| !token.is("("));
        let name = head.clone().find(|token| token.kind == TokenKind::Quoted).unwrap_or(first).text();
        let kind = match first.kind {
            TokenKind::Quoted => "column",
            _ if head.clone().any(|token| token.is("KEY")) && !first.is("CONSTRAINT") => "index",
            _ => "constraint",
        };
        parts.push(TablePart { kind, name: format!("{table}.{name}"), own_name: name, sql: text(item) });
    }
    parts
}

/// MySQL prints `CHARACTER SET` before a collation only if the column was declared with either.
fn without_implied_charset(sql: &[u8]) -> Vec<u8> {
    let edit = |window: &[Token<'_>]| match window {
        [character, set, _, collate] if character.is("CHARACTER") && set.is("SET") && collate.is("COLLATE") => {
            Some((character.start..collate.start, String::new()))
        }
        _ => None,
    };
    replace(sql, tokens(sql).windows(4).filter_map(edit))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_split_into_named_parts() {
        let sql = "CREATE TABLE `t(` (\n `a` enum('x,', 'y'),\n PRIMARY KEY (`a`),\n UNIQUE KEY `u` (`a`,`b`),\n \
                   CONSTRAINT `f` FOREIGN KEY (`a`) REFERENCES `p` (`id`)\n) ENGINE=InnoDB";
        let parts: Vec<String> =
            table_parts("t", sql.as_bytes()).iter().map(|it| format!("{} {}", it.kind, it.name)).collect();
        assert_eq!(parts, ["table t", "column t.a", "index t.PRIMARY", "index t.u", "constraint t.f"]);
    }
}
