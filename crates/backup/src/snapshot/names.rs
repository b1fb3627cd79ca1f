//! The names by which people know records: the columns that hold them, and matching a text against them.
//!
//! A profile's display columns and natural keys decide. A class for which it names none uses its name-like columns.
//! The record rule `search` adds columns that find a record without naming it.

use std::borrow::Cow;

use serde_json::Value;
use strongroom_connector::value_text::cell_value;
use strongroom_core::codec::Malformed;
use strongroom_core::profile::{ClassFacts, Profile, RecordRule, Role, SoftDeletion, unqualified};
use strongroom_core::record::{Cell, CellKind, Cells, ClassSchema, Codec, Column, DynamicValue, KeySpec};

use crate::snapshot::field::Field;
use crate::snapshot::naming::is_log_name;
pub use crate::snapshot::values::column_text;
use crate::snapshot::values::{json_tree, text_of};
use crate::snapshot::view::{ClassView, HIDDEN, ObjectStore, ViewError};

/// Column names that usually hold a name, in lower case and without underscores. Earlier ones are shown first.
const NAME_LIKE: [&str; 16] = [
    "name",
    "displayname",
    "hostname",
    "fqdn",
    "title",
    "label",
    "username",
    "slug",
    "code",
    "model",
    "path",
    "address",
    "email",
    "serial",
    "serialnumber",
    "assettag",
];

/// The characters that an excerpt has on each side of the match.
const CONTEXT_CHARS: usize = 30;

/// The columns of one class that name its records.
#[derive(Clone, Debug)]
pub struct NameColumns {
    /// Joined for display.
    shown: Vec<Column>,
    /// Compared in a search, in the order of their ids.
    searched: Vec<Column>,
    /// Those of them that are not names.
    secondary: Vec<Column>,
}

/// How well a value matches, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// It is the text.
    Equal,
    /// It starts with the text.
    Prefix,
    /// It contains the text.
    Contains,
}

/// A text to search for, regardless of case.
#[derive(Clone, Debug)]
pub struct Needle(String);

impl Needle {
    /// Prepares a text.
    pub fn new(text: &str) -> Self {
        Self(text.to_lowercase())
    }

    /// Whether it has no text, and so matches nothing.
    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// How well a value matches, if it does.
    pub fn rank(&self, value: &[u8]) -> Option<Rank> {
        let lower;
        let value = if value.is_ascii() {
            value
        } else {
            lower = String::from_utf8_lossy(value).to_lowercase();
            lower.as_bytes()
        };
        let needle = self.0.as_bytes();
        // Bytes that are equal apart from their case are equal with bit 5 set, which rules out most positions cheaply.
        let first = needle.first()? | 0x20;
        let is_match =
            |window: &[u8]| window.first().is_some_and(|it| it | 0x20 == first) && window.eq_ignore_ascii_case(needle);
        match value.windows(needle.len()).position(is_match)? {
            0 if value.len() == needle.len() => Some(Rank::Equal),
            0 => Some(Rank::Prefix),
            _ => Some(Rank::Contains),
        }
    }

    /// The best match in a text, or among the values of a JSON document, with an excerpt around it. The placeholder
    /// of a secret never matches.
    #[doc(hidden)]
    pub fn find_in(&self, text: &str) -> Option<(Rank, String)> {
        let document = Some(text).filter(|it| it.starts_with(['{', '[', '"'])).and_then(json_tree);
        document.map_or_else(|| self.find_in_text(text), |it| self.find_in_json(&it))
    }

    fn find_in_json(&self, value: &Value) -> Option<(Rank, String)> {
        match value {
            Value::String(text) => self.find_in_text(text),
            Value::Number(number) => self.find_in_text(&number.to_string()),
            Value::Array(items) => items.iter().filter_map(|it| self.find_in_json(it)).min(),
            Value::Object(members) => members.values().filter_map(|it| self.find_in_json(it)).min(),
            Value::Null | Value::Bool(_) => None,
        }
    }

    fn find_in_text(&self, text: &str) -> Option<(Rank, String)> {
        text.split(HIDDEN).find_map(|part| Some((self.rank(part.as_bytes())?, self.excerpt(part))))
    }

    /// The first match with its context, on one line.
    fn excerpt(&self, text: &str) -> String {
        let (offset, mut bytes) = (text.to_lowercase().find(&self.0).unwrap_or(0), 0);
        // A letter may have another length in lower case.
        let position = text.chars().position(|letter| {
            bytes += letter.to_lowercase().map(char::len_utf8).sum::<usize>();
            bytes > offset
        });
        let start = position.unwrap_or(0).saturating_sub(CONTEXT_CHARS);
        let mut letters = text.chars().skip(start).map(|it| if it.is_control() { ' ' } else { it });
        let mut excerpt = String::from(if start > 0 { "…" } else { "" });
        excerpt.extend(letters.by_ref().take(self.0.chars().count() + 2 * CONTEXT_CHARS));
        excerpt.extend(letters.next().map(|_| '…'));
        excerpt
    }
}

impl NameColumns {
    /// The name columns of a class.
    pub fn new(schema: &ClassSchema, profile: Option<&Profile>) -> Self {
        let facts = profile.map_or_else(ClassFacts::unknown, |profile| profile.facts(&schema.name));
        let is_usable = |column: &&Column| !facts.secret.contains(&column.name) && !is_reference(column);
        let named = |names: &[String]| -> Vec<Column> {
            names.iter().filter_map(|name| schema.column_named(name)).filter(is_usable).cloned().collect()
        };
        let mut name_like: Vec<(usize, &Column)> =
            schema.columns.iter().filter(is_usable).filter_map(|it| Some((name_likeness(schema, it)?, it))).collect();
        name_like.sort_by_key(|(order, _)| *order);
        let (mut shown, mut searched) = (named(&facts.display), named(&facts.natural_keys.concat()));
        if shown.is_empty() && searched.is_empty() {
            searched = name_like.into_iter().map(|(_, column)| column.clone()).collect();
        }
        if shown.is_empty() {
            shown.extend(searched.first().cloned());
        }
        searched.extend(shown.iter().cloned());
        let rule = profile.map_or_default(|profile| RecordRule::of(&profile.records, &schema.name));
        let further = rule.search.iter().filter_map(|name| schema.column_ignoring_case(name));
        let secondary: Vec<Column> =
            further.filter(|it| !facts.secret.contains(&it.name) && !searched.contains(it)).cloned().collect();
        searched.extend(secondary.iter().cloned());
        searched.sort_by_key(|column| column.id);
        searched.dedup();
        Self { shown, searched, secondary }
    }

    /// Searches these columns, whether they are names or not.
    pub fn searching(mut searched: Vec<Column>) -> Self {
        searched.sort_by_key(|column| column.id);
        Self { shown: Vec::new(), searched, secondary: Vec::new() }
    }

    /// Whether a search can find records of the class.
    pub const fn is_searchable(&self) -> bool {
        !self.searched.is_empty()
    }

    /// A record's name; `None` if its columns are empty.
    pub fn name(&self, record: &[u8]) -> Option<String> {
        let parts: Vec<String> = self.shown.iter().filter_map(|column| column_text(column, record)).collect();
        (!parts.is_empty()).then(|| parts.join(" · "))
    }

    /// Whether a column is searched although it is not a name, such as a serial number.
    pub fn is_secondary(&self, column: &Column) -> bool {
        self.secondary.iter().any(|it| it.id == column.id)
    }

    /// The column of a record that matches best. A name wins over another column that matches equally well.
    pub fn best_match(&self, record: &[u8], needle: &Needle) -> Result<Option<(Rank, &Column)>, Malformed> {
        let (mut cells, mut columns, mut best) = (Cells::new(record), self.searched.iter().peekable(), None);
        while columns.peek().is_some()
            && let Some(cell) = cells.next_cell()?
        {
            while columns.next_if(|column| column.id < cell.column).is_some() {}
            let Some(column) = columns.next_if(|column| column.id == cell.column) else { continue };
            if let Some(rank) = cell_text(column.codec, &cell)?.and_then(|text| needle.rank(&text))
                && best.is_none_or(|(best, other)| (rank, self.is_secondary(column)) < (best, self.is_secondary(other)))
            {
                best = Some((rank, column));
            }
        }
        Ok(best)
    }
}

/// Whether a class is a log, by its profile or else by its name.
#[doc(hidden)]
pub fn is_log(class: &str, facts: &ClassFacts) -> bool {
    facts.role == Role::History || !facts.is_known && is_log_name(class)
}

/// Whether a snapshot's record is marked as deleted.
pub fn is_soft_deleted<S: ObjectStore>(
    rule: &SoftDeletion,
    class: &ClassView<'_, S>,
    record: &[u8],
) -> Result<bool, ViewError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut failed = None;
    let is_set = rule.is_set(|field| {
        Field::new(class.schema(), field)?.text(class, record).map_err(|error| failed = Some(error)).ok()?
    });
    failed.map_or(Ok(is_set), Err)
}

/// Whether a column holds the id of another record, which nobody knows by heart.
fn is_reference(column: &Column) -> bool {
    column.name.ends_with("_id") && !is_text(column)
}

/// Whether a column is declared to hold text.
pub fn is_text(column: &Column) -> bool {
    let declared = column.source_type.to_ascii_lowercase();
    let is_number = declared.contains("int") && !declared.contains("point");
    matches!(column.codec, Codec::Text | Codec::Dynamic) && !is_number && !declared.starts_with("bool")
}

/// The order of a name-like column, or of a key that is text.
fn name_likeness(schema: &ClassSchema, column: &Column) -> Option<usize> {
    let normalised = |name: &str| name.to_ascii_lowercase().replace('_', "");
    let (table, full) = (normalised(unqualified(&schema.name)), normalised(&column.name));
    // In the table `book`, `book_title` counts as `title`, unless there is a `book_name`.
    let has_name = || schema.columns.iter().any(|it| normalised(&it.name).strip_prefix(&table) == Some("name"));
    let plain = full.strip_prefix(&table).filter(|it| matches!(*it, "title" | "label") && !has_name()).unwrap_or(&full);
    let is_key = matches!(&schema.key, KeySpec::Columns(key) if key.contains(&column.id));
    let other = || (plain.ends_with("name") || is_key).then_some(NAME_LIKE.len() + usize::from(is_key));
    NAME_LIKE.iter().position(|known| *known == plain).or_else(other).filter(|_| is_text(column))
}

/// The text of a cell. Large values and binary data have none.
fn cell_text<'r>(codec: Codec, cell: &Cell<'r>) -> Result<Option<Cow<'r, [u8]>>, Malformed> {
    Ok(match (cell.kind, codec) {
        (CellKind::Blob | CellKind::TextBlob, _) => None,
        (CellKind::Text, _) | (CellKind::Canonical, Codec::Text) => Some(Cow::Borrowed(cell.bytes)),
        (CellKind::Canonical, Codec::Dynamic) if let DynamicValue::Text(text) = DynamicValue::decode(cell.bytes)? => {
            Some(Cow::Borrowed(text))
        }
        (CellKind::Canonical, _) => text_of(cell_value(codec, cell)?).map(|text| Cow::Owned(text.into_bytes())),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_match_in_a_long_text_or_a_document_is_an_excerpt() {
        let (needle, context) = (Needle::new("köln"), "İ".repeat(29));
        let found = needle.find_in(&format!("{context}{context}\nKöln {context}{context}"));
        assert_eq!(found, Some((Rank::Contains, format!("…{context} Köln {context}…"))));
        assert_eq!(needle.find_in(r#"{"a":["in Köln","K\u00f6ln"]}"#), Some((Rank::Equal, "Köln".to_owned())));
        assert_eq!((needle.find_in(r#"{"köln":1}"#), Needle::new("hidden").find_in(HIDDEN)), (None, None));
    }

    #[test]
    fn matches_ignore_case_and_are_ranked() {
        let needle = Needle::new("Köln-SW");
        let rank = |value: &str| needle.rank(value.as_bytes());
        assert_eq!(rank("KÖLN-sw"), Some(Rank::Equal));
        assert_eq!(rank("köln-sw-01"), Some(Rank::Prefix));
        assert_eq!(rank("dc-Köln-SW"), Some(Rank::Contains));
        assert_eq!((rank("koeln-sw"), rank("")), (None, None));
    }
}
