//! Finds the values in a column that may be keys of other records: the value itself, or those in a list or document.

use serde_json::Value;
use strongroom_connector::row::Row;
use strongroom_core::record::Column;

use super::interval::is_time;
use crate::snapshot::values::{json_tree, text};

const KEY_BYTES_MAX: usize = 512;

/// Where in a column a value is.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    /// The path as a profile writes it; empty for the column itself.
    pub path: String,
    /// The name that says what the value is: that of its member, or the type beside it. Empty for the column's name.
    pub name: String,
    /// Whether the value had this name as its prefix, as in `21:7`.
    pub is_prefixed: bool,
}

pub(super) fn tokens(column: &Column, row: &Row) -> Vec<(Place, String)> {
    let Some(value) = text(column, row) else { return Vec::new() };
    let mut found = Vec::new();
    let items = || value.trim_matches(['{', '}']).split([',', ';']).map(str::trim).filter(|it| !it.is_empty());
    if let Some(document) = value.starts_with(['{', '[']).then(|| json_tree(&value)).flatten() {
        walk(&document, &Place::default(), &mut found);
    } else if value.contains(['{', ',', ';'])
        && items().all(|it| it.parse::<u64>().is_ok() || is_uuid(it) || split_type(it).is_some())
    {
        found.extend(items().map(|it| (Place { path: "[*]".to_owned(), ..Place::default() }, it.to_owned())));
    } else {
        found.push((Place::default(), value));
    }
    for (place, value) in &mut found {
        // Alone in a column, two numbers around a colon are a time or a ratio.
        if let Some((name, id)) =
            split_type(value).filter(|it| place.path.ends_with(']') || it.0.parse::<u64>().is_err())
        {
            (place.name, place.is_prefixed, *value) = (name.to_owned(), true, id.to_owned());
        }
    }
    // Products without foreign keys write 0 or -1 for no reference.
    found.retain(|(_, it)| !matches!(it.as_str(), "" | "0" | "-1") && it.len() <= KEY_BYTES_MAX);
    found
}

fn walk(value: &Value, place: &Place, found: &mut Vec<(Place, String)>) {
    match value {
        Value::String(text) => found.push((place.clone(), text.clone())),
        Value::Number(number) => found.push((place.clone(), number.to_string())),
        Value::Array(items) => {
            let place = Place { path: format!("{}[*]", place.path), ..place.clone() };
            for item in items {
                walk(item, &place, found);
            }
        }
        Value::Object(members) => {
            for (member, value) in members {
                let lower = member.to_lowercase();
                let kind = lower.strip_suffix("id").and_then(|prefix| {
                    let is_type =
                        |name: &str| matches!(name.to_lowercase().strip_prefix(prefix), Some("type" | "kind"));
                    members.iter().find(|(name, _)| is_type(name))?.1.as_str()
                });
                let name = kind.unwrap_or(if lower == "id" { &place.name } else { member }).to_owned();
                let is_plain = member.starts_with(|it: char| it.is_alphabetic() || it == '_')
                    && member.chars().all(|it| it.is_alphanumeric() || it == '_');
                let (step, name) = if is_plain { (member.as_str(), name) } else { ("*", place.name.clone()) };
                walk(value, &Place { path: format!("{}.{step}", place.path), name, is_prefixed: false }, found);
            }
        }
        Value::Null | Value::Bool(_) => {}
    }
}

/// The two parts of `TYPE:ID`.
fn split_type(token: &str) -> Option<(&str, &str)> {
    token.split_once(':').filter(|(name, id)| !name.contains(' ') && (id.parse::<u64>().is_ok() || is_uuid(id)))
}

fn is_uuid(token: &str) -> bool {
    token.len() >= 24 && token.bytes().all(|it| it.is_ascii_hexdigit() || it == b'-')
}

/// Whether a value is too unusual to equal a key by chance.
pub(super) fn is_distinctive(token: &str) -> bool {
    let is_code = token.len() >= 20 && token.contains(|it: char| it.is_ascii_digit()) && !token.contains(' ');
    token.starts_with("urn:") || is_code && !is_time(token)
}
