//! Classifies a statement by its first words.

use crate::lexer::{Token, tokens};

/// Enough for the first words of any statement, with its qualified name.
const HEAD_BYTES: usize = 1024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Use(String),
    CreateDatabase(String),
    DropDatabase,
    Table {
        database: Option<String>,
        name: String,
    },
    /// A view, an index or a stored program.
    Definition,
    /// A statement that adds rows.
    Rows,
    Alter,
    Drop,
    Set,
    Grant,
    Begin,
    Commit,
    Lock,
    Unlock,
    Other,
}

/// The first tokens of a statement, without the marks of version comments.
pub(super) fn head(sql: &[u8]) -> Vec<Token<'_>> {
    let all = tokens(sql.get(..HEAD_BYTES).unwrap_or(sql));
    let is_mark = |at: usize| all.get(at).is_some_and(|it| it.is("!"));
    let is_kept = |(at, token): &(usize, &Token<'_>)| {
        let is_version = *at > 0 && is_mark(at - 1) && token.bytes.iter().all(u8::is_ascii_digit);
        !(token.is("/") || token.is("*") || is_mark(*at) || is_version || token.is("M") && is_mark(at + 1))
    };
    all.iter().enumerate().filter(is_kept).map(|(_, token)| *token).collect()
}

/// Whether a `SET` statement states the character set of the script.
pub(super) fn sets_charset(sql: &[u8]) -> bool {
    head(sql)
        .iter()
        .any(|token| ["NAMES", "CHARSET", "CHARACTER", "character_set_client"].iter().any(|it| token.is(it)))
}

impl Kind {
    pub(super) fn of(sql: &[u8]) -> Self {
        let mut head = head(sql);
        head.retain(|token| !["OR", "IF", "NOT", "EXISTS"].iter().any(|it| token.is(it)));
        if head.get(1).is_some_and(|it| it.is("REPLACE")) {
            head.remove(1);
        }
        let word = |at: usize| head.get(at).map_or_default(|it| it.text().to_ascii_uppercase());
        let name = |at: usize| head.get(at).map_or_default(Token::text);
        match (word(0).as_str(), word(1).as_str()) {
            // The client also accepts a name with a hyphen and no quotes.
            ("USE", _) => Self::Use(head.iter().skip(1).map(Token::text).collect()),
            ("CREATE", "DATABASE" | "SCHEMA") => Self::CreateDatabase(name(2)),
            ("DROP", "DATABASE" | "SCHEMA") => Self::DropDatabase,
            ("CREATE", "TABLE") if word(3) == "." => Self::Table { database: Some(name(2)), name: name(4) },
            ("CREATE", "TABLE") => Self::Table { database: None, name: name(2) },
            ("GRANT" | "REVOKE", _) | ("CREATE" | "ALTER" | "DROP", "USER" | "ROLE") => Self::Grant,
            ("CREATE", _) => Self::Definition,
            ("INSERT" | "REPLACE" | "LOAD", _) => Self::Rows,
            ("ALTER", _) => Self::Alter,
            ("DROP", _) => Self::Drop,
            ("SET", _) => Self::Set,
            ("BEGIN", "" | "WORK") | ("START", "TRANSACTION") => Self::Begin,
            ("COMMIT", _) => Self::Commit,
            ("LOCK", _) => Self::Lock,
            ("UNLOCK", _) => Self::Unlock,
            _ => Self::Other,
        }
    }

    /// Whether the database would lack something without it.
    pub(super) const fn has_content(&self) -> bool {
        matches!(self, Self::Table { .. } | Self::Definition | Self::Rows | Self::Alter)
    }
}
