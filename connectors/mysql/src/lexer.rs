//! Splits the output of `SHOW CREATE` and `SHOW GRANTS` into tokens, so that edits never touch a string or a comment.
//!
//! It works on bytes, because definitions can hold binary defaults and text in other character sets. The contents of
//! version comments (`/*!80023 … */`) are tokens like any others.

use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenKind {
    /// A keyword, a number or an unquoted identifier.
    Word,
    /// In backticks or double quotes.
    Quoted,
    /// In single quotes.
    String,
    /// Any other single byte.
    Symbol,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Token<'s> {
    pub(crate) kind: TokenKind,
    pub(crate) bytes: &'s [u8],
    pub(crate) start: usize,
}

impl Token<'_> {
    pub(crate) const fn end(&self) -> usize {
        self.start + self.bytes.len()
    }

    pub(crate) const fn span(&self) -> Range<usize> {
        self.start..self.end()
    }

    /// Whether it is this keyword or symbol, in any case.
    pub(crate) fn is(&self, word: &str) -> bool {
        self.bytes.eq_ignore_ascii_case(word.as_bytes())
    }

    /// The text without its quotes.
    pub(crate) fn text(&self) -> String {
        match (self.kind, self.bytes) {
            (TokenKind::Quoted | TokenKind::String, [quote, inner @ .., _]) => {
                let quote = char::from(*quote).to_string();
                String::from_utf8_lossy(inner).replace(&quote.repeat(2), &quote)
            }
            _ => String::from_utf8_lossy(self.bytes).into_owned(),
        }
    }
}

/// The tokens of a statement.
pub(crate) fn tokens(sql: &[u8]) -> Vec<Token<'_>> {
    let is_word = |byte: &u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'$' | 0x80..);
    let (mut tokens, mut start) = (Vec::new(), 0);
    while let Some(rest @ [first, ..]) = sql.get(start..) {
        let through =
            |end: &[u8]| rest.windows(end.len()).position(|it| it == end).map_or(rest.len(), |at| at + end.len());
        let (kind, length) = match rest {
            [b'/', b'*', b'!', ..] | [b'/', b'*', b'M', b'!', ..] => (Some(TokenKind::Symbol), 1),
            [b'/', b'*', ..] => (None, through(b"*/")),
            [b'#', ..] | [b'-', b'-', b' ' | b'\t' | b'\n', ..] => (None, through(b"\n")),
            [b'`' | b'"', ..] => (Some(TokenKind::Quoted), quoted_length(rest)),
            [b'\'', ..] => (Some(TokenKind::String), quoted_length(rest)),
            _ if first.is_ascii_whitespace() => (None, 1),
            _ if is_word(first) => (Some(TokenKind::Word), rest.iter().take_while(|byte| is_word(byte)).count()),
            _ => (Some(TokenKind::Symbol), 1),
        };
        tokens.extend(kind.map(|kind| Token { kind, bytes: rest.get(..length).unwrap_or(rest), start }));
        start += length;
    }
    tokens
}

/// The length of the quoted text at the start, with its quotes.
fn quoted_length(text: &[u8]) -> usize {
    let quote = text.first();
    let mut at = 1;
    while let Some(byte) = text.get(at) {
        let is_quote = Some(byte) == quote;
        if is_quote && text.get(at + 1) != quote {
            return at + 1;
        }
        at += if is_quote || (*byte == b'\\' && quote == Some(&b'\'')) { 2 } else { 1 };
    }
    text.len()
}

/// The position at which these keywords or symbols first follow each other.
pub(crate) fn find(tokens: &[Token<'_>], words: &[&str]) -> Option<usize> {
    tokens.windows(words.len()).position(|window| window.iter().zip(words).all(|(token, word)| token.is(word)))
}

/// Replaces ranges, which must be in ascending order.
pub(crate) fn replace(sql: &[u8], edits: impl IntoIterator<Item = (Range<usize>, String)>) -> Vec<u8> {
    let (mut out, mut copied) = (Vec::with_capacity(sql.len()), 0);
    for (range, text) in edits {
        out.extend_from_slice(sql.get(copied..range.start).unwrap_or_default());
        out.extend_from_slice(text.as_bytes());
        copied = range.end;
    }
    out.extend_from_slice(sql.get(copied..).unwrap_or_default());
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strings_and_comments_hide_their_contents() {
        let sql = b"a `b``;` 'c\\' ''d' /* e */ /*!80023 f */ -- g\n#h\n\"i\"";
        let texts: Vec<String> =
            tokens(sql).iter().filter(|it| it.kind != TokenKind::Symbol).map(Token::text).collect();
        assert_eq!(texts, ["a", "b`;", "c\\' 'd", "80023", "f", "i"]);
    }

    proptest::proptest! {
        #[test]
        fn any_bytes_give_ordered_tokens(sql in proptest::collection::vec(proptest::sample::select(b"a '`\"\\/*!-#\n\xff".to_vec()), 0..40)) {
            let found = tokens(&sql);
            assert!(found.iter().all(|token| sql[token.span()] == *token.bytes));
            assert!(found.windows(2).all(|pair| pair[0].end() <= pair[1].start));
        }
    }
}
