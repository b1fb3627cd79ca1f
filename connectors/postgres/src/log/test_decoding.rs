//! Parses the messages of the `test_decoding` plugin.
//!
//! ```text
//!   BEGIN 741
//!   table public.ci: UPDATE: old-key: id[integer]:1 new-tuple: id[integer]:2 name[text]:'it''s'
//!   table public.ci, public."Link": TRUNCATE: cascade
//!   COMMIT 741 (at 2026-01-02 03:04:05.6+00)
//! ```
//!
//! Messages are in the database's encoding. In every server encoding, a byte below 128 is an ASCII character. Names are
//! returned as printed, with their quotes.

use std::borrow::Cow;

use memchr::memchr;
use strongroom_core::time::WallTime;

/// Returns whether the bytes are one well-formed message of `test_decoding`. This is the entry point for fuzzing.
pub fn parse_test_decoding(message: &[u8]) -> bool {
    parse(message).is_some()
}

/// One message.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Decoded<'a> {
    Begin(u32),
    Commit(WallTime),
    Row(&'a [u8], RowChange<'a>),
    Truncate(Vec<&'a [u8]>),
    /// From `pg_logical_emit_message`. It changes no data.
    Custom,
}

/// A change to one row. An old tuple has the replica identity's columns, without NULLs.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum RowChange<'a> {
    Insert(Vec<Field<'a>>),
    Update { old: Option<Vec<Field<'a>>>, new: Vec<Field<'a>> },
    Delete(Option<Vec<Field<'a>>>),
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Field<'a> {
    pub(super) name: &'a [u8],
    /// In brackets.
    pub(super) type_name: &'a [u8],
    pub(super) value: Datum<'a>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Datum<'a> {
    Null,
    /// A TOAST value that an update did not change.
    Unchanged,
    /// The text of the type's output function.
    Text(Cow<'a, [u8]>),
}

/// Parses a message. `None` means that it is malformed or unknown.
pub(super) fn parse(message: &[u8]) -> Option<Decoded<'_>> {
    let mut input = Input(message);
    if input.accept(b"table ") {
        return input.change().filter(|_| input.0.is_empty());
    }
    if input.accept(b"message: ") {
        return Some(Decoded::Custom);
    }
    match std::str::from_utf8(message).ok()?.split_once(' ')? {
        ("BEGIN", xid) => xid.parse().ok().map(Decoded::Begin),
        ("COMMIT", rest) => {
            let (xid, time) = rest.strip_suffix(')')?.split_once(" (at ")?;
            xid.parse::<u32>().ok().and(WallTime::parse(time)).map(Decoded::Commit)
        }
        _ => None,
    }
}

/// Whether a message describes a changed row or a truncated table.
pub(super) fn is_row(message: &[u8]) -> bool {
    message.starts_with(b"table ")
}

/// The table of a change to a single table, from the beginning of its message.
pub(super) fn table_of(message: &[u8]) -> Option<&[u8]> {
    let mut input = Input(message.strip_prefix(b"table ")?);
    input.until(b":,").filter(|_| input.accept(b":"))
}

/// The unread part of a message.
struct Input<'a>(&'a [u8]);

impl<'a> Input<'a> {
    fn accept(&mut self, word: &[u8]) -> bool {
        let Some(rest) = self.0.strip_prefix(word) else { return false };
        self.0 = rest;
        true
    }

    fn require(&mut self, word: &[u8]) -> Option<()> {
        self.accept(word).then_some(())
    }

    /// Reads up to the first delimiter outside double quotes.
    #[inline]
    fn until(&mut self, delimiters: &[u8]) -> Option<&'a [u8]> {
        let mut is_quoted = false;
        let end = self.0.iter().position(|byte| {
            is_quoted ^= *byte == b'"';
            !is_quoted && delimiters.contains(byte)
        })?;
        self.0.split_off(..end)
    }

    fn change(&mut self) -> Option<Decoded<'a>> {
        let table = self.until(b":,")?;
        let change = if self.accept(b": INSERT:") {
            RowChange::Insert(self.tuple()?)
        } else if self.accept(b": UPDATE: old-key:") {
            let old = Some(self.tuple()?);
            self.require(b" new-tuple:")?;
            RowChange::Update { old, new: self.tuple()? }
        } else if self.accept(b": UPDATE:") {
            RowChange::Update { old: None, new: self.tuple()? }
        } else if self.accept(b": DELETE: (no-tuple-data)") {
            RowChange::Delete(None)
        } else if self.accept(b": DELETE:") {
            RowChange::Delete(Some(self.tuple()?))
        } else {
            return self.truncate(table);
        };
        Some(Decoded::Row(table, change))
    }

    fn truncate(&mut self, first: &'a [u8]) -> Option<Decoded<'a>> {
        let mut tables = vec![first];
        while self.accept(b", ") {
            tables.push(self.until(b":,")?);
        }
        self.require(b": TRUNCATE:")?;
        for flag in [" (no-flags)", " restart_seqs", " cascade"] {
            self.accept(flag.as_bytes());
        }
        Some(Decoded::Truncate(tables))
    }

    fn tuple(&mut self) -> Option<Vec<Field<'a>>> {
        let mut fields = Vec::with_capacity(16);
        while !self.0.starts_with(b" new-tuple:") && self.accept(b" ") {
            let name = self.until(b"[")?;
            let type_name = self.until(b":").filter(|type_name| type_name.ends_with(b"]"))?;
            self.require(b":")?;
            fields.push(Field { name, type_name, value: self.datum()? });
        }
        Some(fields)
    }

    fn datum(&mut self) -> Option<Datum<'a>> {
        if self.accept(b"'") || self.accept(b"B'") {
            return self.quoted().map(Datum::Text);
        }
        let end = memchr(b' ', self.0).unwrap_or(self.0.len());
        let text: &[u8] = match self.0.split_off(..end)? {
            b"null" => return Some(Datum::Null),
            b"unchanged-toast-datum" => return Some(Datum::Unchanged),
            b"true" => b"t",
            b"false" => b"f",
            number @ (b"NaN" | b"Infinity" | [b'-' | b'0'..=b'9', ..]) => number,
            _ => return None,
        };
        Some(Datum::Text(Cow::Borrowed(text)))
    }

    /// Reads a literal after its opening quote. It is copied only if it contains a quote.
    fn quoted(&mut self) -> Option<Cow<'a, [u8]>> {
        let mut text = Cow::Borrowed(self.through_quote()?);
        while self.accept(b"'") {
            let owned = text.to_mut();
            owned.push(b'\'');
            owned.extend_from_slice(self.through_quote()?);
        }
        Some(text)
    }

    fn through_quote(&mut self) -> Option<&'a [u8]> {
        let end = memchr(b'\'', self.0)?;
        self.0.split_off(..=end)?.strip_suffix(b"'")
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::{prop_assert_eq, proptest};

    use super::*;
    use crate::names::quoted;

    #[test]
    fn unknown_messages_are_rejected() {
        for message in [
            "",
            "BEGIN",
            "COMMIT 7",
            "COMMIT PREPARED 'a', txid 7 (at 2026-01-02 03:04:05+00)",
            "table a.b: MERGE: id[integer]:1",
            "table a.b: INSERT: (no-tuple-data)",
            "table a.b: INSERT: id[integer]:default",
            "table a.b: INSERT: name[text]:'open''",
            "table a.b: INSERT: name[text]:'a'b",
            "table a.b: UPDATE: old-key: id[integer]:1",
            "table a.b: TRUNCATE: partly",
        ] {
            assert_eq!(parse(message.as_bytes()), None, "{message}");
        }
    }

    proptest! {
        #[test]
        fn names_and_values_may_look_like_syntax(text in r#"(["':,\[\] \n]|null| new-tuple:){0,8}"#) {
            let (name, literal) = (quoted(&text), text.replace('\'', "''"));
            let field = format!("{name}[{name}[]]:'{literal}'");
            let message = format!("table {name}: UPDATE: old-key: {field} new-tuple: {field}");
            let (type_name, value) = (format!("[{name}[]]"), Datum::Text(text.as_bytes().into()));
            let tuple = || vec![Field { name: name.as_bytes(), type_name: type_name.as_bytes(), value: value.clone() }];
            let expected = Decoded::Row(name.as_bytes(), RowChange::Update { old: Some(tuple()), new: tuple() });
            prop_assert_eq!(parse(message.as_bytes()), Some(expected));
        }
    }
}
