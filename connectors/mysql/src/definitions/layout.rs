//! A table's statement as a list of parts and options that can be edited one by one.

use super::fingerprint::{TablePart, table_parts};
use super::rewrite::end_of_columns;
use crate::lexer::{Token, TokenKind, find, tokens};
use crate::quote;

/// The columns, indexes, constraints and options of a table. Each option is a part of the kind `table`.
#[derive(Clone)]
pub(crate) struct Layout {
    pub(crate) name: String,
    pub(crate) parts: Vec<TablePart>,
}

impl Layout {
    pub(crate) fn parse(name: &str, sql: &[u8]) -> Self {
        let (whole, mut parts): (Vec<_>, Vec<_>) =
            table_parts(name, sql).into_iter().partition(|it| it.kind == "table");
        parts.extend(whole.iter().flat_map(|it| options(&it.sql)).map(|sql| TablePart::new("table", name, "", sql)));
        Self { name: name.to_owned(), parts }
    }

    /// The `CREATE` statement. Empty parts are left out.
    pub(crate) fn statement(&self) -> Vec<u8> {
        let list = |of_options: bool| -> Vec<&[u8]> {
            let parts = self.parts.iter().filter(|part| (part.kind == "table") == of_options && !part.sql.is_empty());
            parts.map(|part| part.sql.as_slice()).collect()
        };
        let head = format!("CREATE TABLE {} (\n  ", quote::name(&self.name));
        [head.as_bytes(), &list(false).join(b",\n  ".as_slice()), b"\n) ", &list(true).join(&b' ')].concat()
    }
}

impl TablePart {
    pub(crate) fn new(kind: &'static str, table: &str, own_name: &str, sql: impl Into<Vec<u8>>) -> Self {
        let name = if own_name.is_empty() { table.to_owned() } else { format!("{table}.{own_name}") };
        Self { kind, name, own_name: own_name.to_owned(), sql: sql.into() }
    }

    /// For example `column host.name`.
    pub(crate) fn label(&self) -> String {
        format!("{} {}", self.kind, self.name)
    }

    pub(crate) fn text(&self) -> String {
        String::from_utf8_lossy(&self.sql).into_owned()
    }

    pub(crate) fn has(&self, words: &[&str]) -> bool {
        find(&tokens(&self.sql), words).is_some()
    }

    /// What a table needs of this part to hold its rows: a column's type, the character set, and encryption.
    pub(crate) fn essence(&self) -> Vec<u8> {
        let tokens = tokens(&self.sql);
        let is_essential = |token: &Token<'_>| {
            let is_encryption = token.kind != TokenKind::String && token.text().to_uppercase().starts_with("ENCRYPT");
            is_encryption || token.is("CHARSET") || token.is("COLLATE")
        };
        match self.kind {
            "table" if tokens.iter().any(is_essential) => self.sql.clone(),
            "column" if !self.has(&["GENERATED", "ALWAYS"]) => bare_column(&self.sql, &tokens),
            _ => Vec::new(),
        }
    }
}

fn bare_column(sql: &[u8], tokens: &[Token<'_>]) -> Vec<u8> {
    let has_parameters = tokens.get(2).is_some_and(|token| token.is("("));
    let last = end_of_columns(tokens).filter(|_| has_parameters).unwrap_or(1);
    let mut bare = tokens.get(last).and_then(|token| sql.get(..token.end())).unwrap_or(sql).to_vec();
    let attributes = tokens.iter().skip(last + 1).take_while(|token| !token.is("DEFAULT") && !token.is("CHECK"));
    let attributes: Vec<Token<'_>> = attributes.copied().collect();
    for (keyword, length) in [("unsigned", 1), ("zerofill", 1), ("CHARACTER", 3), ("COLLATE", 2), ("NOT", 1)] {
        for token in find(&attributes, &[keyword]).and_then(|at| attributes.get(at..at + length)).unwrap_or_default() {
            bare.extend([b" ", token.bytes].concat());
        }
    }
    [bare.as_slice(), b" NULL"].concat()
}

/// Splits table options. Each ends with its value or with its version comment, and partitioning is the last.
fn options(sql: &[u8]) -> Vec<Vec<u8>> {
    let tokens = tokens(sql);
    let (mut options, mut rest) = (Vec::new(), tokens.as_slice());
    while let [first, ..] = rest {
        let last = match rest {
            _ if first.is("/") => find(rest, &["*", "/"]).map(|at| at + 1),
            _ if first.is("PARTITION") => None,
            _ if first.is("WITH") => Some(2),
            _ if first.is("UNION") => find(rest, &[")"]),
            _ => find(rest, &["="]).map(|at| at + 1),
        };
        let (option, others) = rest.split_at(last.map_or(rest.len(), |last| rest.len().min(last + 1)));
        options.extend(option.last().and_then(|last| sql.get(first.start..last.end())).map(<[u8]>::to_vec));
        rest = others;
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_is_reassembled_and_reduced() {
        let sql = "CREATE TABLE `t` (\n  `a` enum('x)') COLLATE c NOT NULL DEFAULT 'x)',\n  `b` int unsigned CHECK (`b` is not null),\n  \
                   KEY `k` (`a`)\n) /*!50100 TABLESPACE `s` */ ENGINE=InnoDB DEFAULT CHARSET=d `ENCRYPTED`='YES' PARTITION BY KEY ()";
        let layout = Layout::parse("t", sql.as_bytes());
        assert_eq!(layout.statement(), sql.as_bytes());
        let reduced: Vec<String> = layout.parts.iter().map(|it| String::from_utf8(it.essence()).unwrap()).collect();
        let expected =
            "`a` enum('x)') COLLATE c NOT NULL|`b` int unsigned NULL||||DEFAULT CHARSET=d|`ENCRYPTED`='YES'|";
        assert_eq!(reduced.join("|"), expected);
    }
}
