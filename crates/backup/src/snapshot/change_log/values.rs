//! Reads fields of a row, and reduces JSON documents to digests of their members.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde_json::Value;
use strongroom_connector::row::Row;
use strongroom_core::record::{ClassSchema, Column, ColumnId};

use crate::snapshot::values::column_text;

/// The fields of one row. Each JSON column is parsed once.
pub(super) struct RowValues<'a> {
    pub(super) schema: &'a ClassSchema,
    row: Row,
    documents: BTreeMap<ColumnId, Value>,
}

impl<'a> RowValues<'a> {
    pub(super) const fn new(schema: &'a ClassSchema, row: Row) -> Self {
        Self { schema, row, documents: BTreeMap::new() }
    }

    /// The JSON values of a field. Arrays on the way to a member are searched.
    pub(super) fn json(&mut self, field: &str) -> Vec<&Value> {
        let mut steps = field.split('.');
        let Some(column) = steps.next().and_then(|name| self.schema.column_ignoring_case(name)) else {
            return Vec::new();
        };
        let parse = || column_text(column, self.row.as_bytes()).map_or(Value::Null, document);
        let mut found = vec![&*self.documents.entry(column.id).or_insert_with(parse)];
        for step in steps {
            let items = found.into_iter().flat_map(|it| it.as_array().map_or(std::slice::from_ref(it), Vec::as_slice));
            found = items.filter_map(|item| item.get(step)).collect();
        }
        found
    }

    /// The text of a field; `None` if it is missing, null or empty.
    pub(super) fn text(&mut self, field: &str) -> Option<String> {
        self.json(field).into_iter().find_map(text_of)
    }

    /// The digests of all columns, and of the members of those that hold JSON.
    pub(super) fn digests(&self) -> MemberDigests {
        let mut digests = MemberDigests::default();
        for column in &self.schema.columns {
            digests.add(column.name.clone(), &column_text(column, self.row.as_bytes()).map_or(Value::Null, document));
        }
        digests
    }
}

/// A column's text as a JSON object or array if it is one, and as a string otherwise.
fn document(text: String) -> Value {
    let parsed = text.trim_start().starts_with(['{', '[']).then(|| crate::snapshot::values::json_tree(&text)).flatten();
    parsed.unwrap_or(Value::String(text))
}

pub(super) fn text_of(value: &Value) -> Option<String> {
    match value {
        Value::Null => None,
        Value::String(text) => Some(text.clone()).filter(|text| !text.is_empty()),
        other => Some(other.to_string()),
    }
}

pub(super) fn digest(value: &(impl Hash + ?Sized)) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The digests of a member before and after a logged change.
#[derive(Clone, Copy, Debug)]
pub(super) struct Edit {
    /// `None` if the log shows no earlier value.
    pub old: Option<u64>,
    pub new: u64,
}

/// Whether logs write the values of a column as its engine does. They don't for times, decimals, addresses or arrays.
pub(super) fn has_one_spelling(column: &Column) -> bool {
    const TYPES: [&str; 10] =
        ["bigint", "boolean", "character varying", "int", "integer", "json", "jsonb", "smallint", "text", "varchar"];
    let name = column.source_type.split('(').next().unwrap_or_default();
    !column.source_type.ends_with(']') && TYPES.iter().any(|it| name.eq_ignore_ascii_case(it))
}

/// A record's state: a digest of each member that has a value, by its path.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberDigests(pub(super) BTreeMap<String, u64>);

impl MemberDigests {
    /// `None` unless the document is an object.
    pub(super) fn of(document: &Value) -> Option<Self> {
        let mut digests = Self::default();
        document.as_object()?.iter().for_each(|(name, value)| digests.add(name.clone(), value));
        Some(digests)
    }

    fn add(&mut self, path: String, value: &Value) {
        fn pair(item: &Value) -> Option<(&str, &Value)> {
            item.get("key")?.as_str().zip(item.get("value"))
        }
        match value {
            Value::Object(members) => members.iter().for_each(|(name, it)| self.add(format!("{path}.{name}"), it)),
            // A log may list as pairs what the database stores as an object.
            Value::Array(items) if items.iter().all(|item| pair(item).is_some()) => {
                items.iter().filter_map(pair).for_each(|(name, it)| self.add(format!("{path}.{name}"), it));
            }
            Value::Null => {}
            _ => {
                let text = text_of(value).unwrap_or_default();
                // Logs and engines spell booleans differently.
                let text = match text.as_str() {
                    "true" | "t" => "1",
                    "false" | "f" => "0",
                    other => other,
                };
                self.0.insert(path, digest(text));
            }
        }
    }

    /// The paths whose values differ.
    pub fn differences(&self, other: &Self) -> Vec<String> {
        let paths: BTreeSet<&String> = self.0.keys().chain(other.0.keys()).collect();
        paths.into_iter().filter(|path| self.0.get(*path) != other.0.get(*path)).cloned().collect()
    }

    /// The digest of a path. NULL counts as an empty text, because a log may not tell them apart.
    pub(super) fn at(&self, path: &str) -> u64 {
        self.0.get(path).copied().unwrap_or_else(|| digest(""))
    }

    /// Whether a path, or a member below it, has a value.
    pub(super) fn has(&self, path: &str) -> bool {
        self.0.keys().any(|known| is_within(known, path))
    }
}

/// Whether a path is `parent`, or a member below it.
pub(super) fn is_within(path: &str, parent: &str) -> bool {
    path.strip_prefix(parent).is_some_and(|rest| rest.is_empty() || rest.starts_with('.'))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn documents_differ_by_member_whatever_their_spelling() {
        let row = json!({"on": "t", "n": "5", "extras": {"a": "1", "b": "2"}, "tags": ["x"]});
        let log = json!({"on": true, "n": 5, "extras": [{"key": "a", "value": "1"}], "tags": [], "none": null});
        let [row, log] = [row, log].map(|it| MemberDigests::of(&it).unwrap());
        assert_eq!(row.differences(&log), ["extras.b", "tags"]);
    }
}
