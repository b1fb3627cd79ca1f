//! Names the definitions that differ between two states of a source: columns, indexes, views, grants and so on. Pure.

mod sql_table;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use strongroom_connector::fingerprint::{Fingerprint, FingerprintDifference, with_item_casts};

/// The roles of the blobs that list a source's definitions. The first that a source has applies.
pub const CATALOG_ROLES: [&str; 2] = ["fingerprint", "definitions"];

/// The roles of the blobs that hold those definitions in any form.
pub const DEFINITION_ROLES: [&str; 6] = ["fingerprint", "definitions", "ddl-before", "ddl-after", "schemas", "pragmas"];

/// What happened to a definition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum DefinitionEvent {
    /// Only the later state has it.
    Added,
    /// Only the earlier state has it.
    Removed,
    /// It differs.
    Changed,
}

impl DefinitionEvent {
    /// The word for it.
    pub const fn word(self) -> &'static str {
        match self {
            Self::Added => "added",
            Self::Removed => "removed",
            Self::Changed => "changed",
        }
    }
}

/// A definition that differs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct DefinitionChange {
    /// Kind and name, such as `index public.token_by_value`.
    pub object: String,
    /// What happened to it.
    pub change: DefinitionEvent,
    /// The earlier definition, or the properties of it that differ.
    pub before: Option<String>,
    /// The same of the later definition.
    pub after: Option<String>,
}

impl DefinitionChange {
    /// A change whose details are unknown.
    pub(crate) const fn opaque(object: String) -> Self {
        Self { object, change: DefinitionEvent::Changed, before: None, after: None }
    }

    fn new(object: String, before: Option<String>, after: Option<String>) -> Self {
        let change = match (&before, &after) {
            (None, _) => DefinitionEvent::Added,
            (_, None) => DefinitionEvent::Removed,
            _ => DefinitionEvent::Changed,
        };
        Self { object, change, before, after }
    }

    /// Both definitions on one line.
    pub fn detail(&self) -> String {
        let line = |text: &String| text.split_whitespace().collect::<Vec<_>>().join(" ");
        self.before.iter().chain(&self.after).map(line).collect::<Vec<_>>().join(" → ")
    }
}

/// Compares two different contents of a native blob.
pub fn definition_changes(role: &str, before: &[u8], after: &[u8]) -> Vec<DefinitionChange> {
    let Some((before, after)) = catalog(before).zip(catalog(after)) else {
        return vec![DefinitionChange::opaque(role.to_owned())];
    };
    let differences = before.differences(&after);
    // Dropping a column moves those after it.
    let has_dropped = differences.iter().any(|it| it.object.starts_with("column ") && it.found.is_none());
    let mut changes: Vec<_> = differences.into_iter().flat_map(|it| explain(it, has_dropped)).collect();
    // The columns of an added or removed table go without saying.
    let whole = changes.iter().filter(|it| it.change != DefinitionEvent::Changed);
    let name = |object: &str| Some(["table ", "view "].iter().find_map(|kind| object.strip_prefix(kind))?.to_owned());
    let whole: BTreeSet<String> = whole.filter_map(|it| name(&it.object)).collect();
    changes.retain(|it| {
        let column = it.object.strip_prefix("column ").and_then(|name| name.rsplit_once('.'));
        column.is_none_or(|(table, _)| !whole.contains(table))
    });
    changes.sort_by(|a, b| a.object.cmp(&b.object));
    // PostgreSQL lists a sequence also as a relation.
    changes.dedup_by(|a, b| a.object == b.object && a.change == b.change && a.change != DefinitionEvent::Changed);
    changes
}

/// The objects of a catalog fingerprint, or of a search cluster's definitions.
fn catalog(content: &[u8]) -> Option<Fingerprint> {
    if let Ok(fingerprint) = Fingerprint::from_blob(content) {
        return Some(sql_table::with_tables_split(fingerprint));
    }
    let (document, mut catalog) = (serde_json::from_slice::<Value>(content).ok()?, Fingerprint::default());
    let members = |value: Option<&Value>| value.and_then(Value::as_object).cloned().unwrap_or_default();
    for (class, index) in document.get("indices")?.as_object()? {
        let mut mappings = members(index.get("mappings"));
        for (field, mapping) in members(mappings.remove("properties").as_ref()) {
            catalog.put("field", &format!("{class}.{field}"), mapping.to_string());
        }
        // A restore gives an index another name, and keeps the old one as an alias.
        let aliases = members(index.get("aliases")).into_iter().filter(|(alias, _)| alias != class);
        aliases.for_each(|(alias, it)| catalog.put("alias", &format!("{alias} of {class}"), it.to_string()));
        mappings.extend(members(index.get("settings")));
        catalog.put("index", class, Value::Object(mappings).to_string());
    }
    for (path, objects) in members(document.get("shared")) {
        let kind = path.replace(['_', '/'], " ");
        members(Some(&objects)).iter().for_each(|(name, it)| catalog.put(kind.trim(), name, it.to_string()));
    }
    Some(catalog)
}

/// Reduces definitions that are JSON objects to the properties that differ, and lists grants separately.
fn explain(difference: FingerprintDifference, ignores_place: bool) -> Vec<DefinitionChange> {
    let FingerprintDifference { object, expected, found } = difference;
    let parse =
        |text: &Option<String>| serde_json::from_str::<Map<String, Value>>(&with_item_casts(text.as_ref()?)).ok();
    let (before, after) = (parse(&expected), parse(&found));
    let object = usual_name(object, after.as_ref().or(before.as_ref()));
    let (mut before, mut after) = match (before, after) {
        (Some(before), Some(after)) => (before, after),
        (before, after) => {
            let [before, after] =
                [(before, expected), (after, found)].map(|(it, text)| it.as_ref().map(essence).or(text));
            return vec![DefinitionChange::new(object, before, after)];
        }
    };
    let [held, holds] = [&mut before, &mut after].map(|it| -> BTreeSet<String> {
        it.remove("grants").iter().filter_map(Value::as_array).flatten().map(plain).collect()
    });
    let only = |one: &BTreeSet<String>, other| one.difference(other).cloned().reduce(|a, b| format!("{a}, {b}"));
    let grants = [(only(&held, &holds), None), (None, only(&holds, &held))].into_iter().filter(|(a, b)| a != b);
    let mut changes: Vec<_> = grants.map(|(a, b)| DefinitionChange::new(format!("grant on {object}"), a, b)).collect();
    let differs = |name: &&String| before.get(*name) != after.get(*name) && !(ignores_place && *name == "place");
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).filter(differs).collect();
    if !names.is_empty() {
        let [before, after] = [&before, &after].map(|it| properties(it, names.iter().copied()));
        changes.push(DefinitionChange::new(object, Some(before), Some(after)));
    }
    changes
}

/// PostgreSQL's catalog calls tables, views and sequences relations.
fn usual_name(object: String, definition: Option<&Map<String, Value>>) -> String {
    let kind = match definition.and_then(|it| it.get("kind")?.as_str()) {
        Some("r" | "p" | "f") => "table",
        Some("v" | "m") => "view",
        Some("S") => "sequence",
        _ => return object,
    };
    object.strip_prefix("relation ").map(|name| format!("{kind} {name}")).unwrap_or(object)
}

/// The property that says most about an object.
fn essence(definition: &Map<String, Value>) -> String {
    let main = ["definition", "query", "type"].iter().find_map(|name| definition.get(*name));
    let is_telling = |name: &&String| !["kind", "persistence", "access_method", "grants"].contains(&name.as_str());
    main.map_or_else(|| properties(definition, definition.keys().filter(is_telling)), plain)
}

fn properties<'a>(definition: &Map<String, Value>, names: impl Iterator<Item = &'a String>) -> String {
    let property = |name: &String| match (name.as_str(), definition.get(name)) {
        ("definition" | "query", Some(value)) => plain(value),
        (_, value) => format!("{name}: {}", value.map_or_else(|| "none".to_owned(), plain)),
    };
    names.map(property).collect::<Vec<_>>().join(", ")
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), |text| text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn changes(before: &Value, after: &Value) -> Vec<String> {
        let changes = definition_changes("settings", before.to_string().as_bytes(), after.to_string().as_bytes());
        changes.iter().map(|it| format!("{} {}: {}", it.change.word(), it.object, it.detail())).collect()
    }

    #[test]
    fn the_casts_that_a_restore_adds_are_no_change() {
        let check = |list: &str| json!({"objects": {"constraint c": json!({"definition": format!("x = ANY ({list})")}).to_string()}});
        let written = check("(ARRAY['a'::character varying, 'b'::character varying])::text[]");
        let restored = "ARRAY[('a'::character varying)::text, ('b'::character varying)::text]";
        assert!(changes(&written, &check(restored)).is_empty());
        assert_eq!(changes(&written, &check(&restored.replace("'b'", "'c'"))).len(), 1);
    }

    #[test]
    fn search_indices_differ_by_field_and_unknown_blobs_as_a_whole() {
        let index =
            |name, kind| json!({"indices": {"a": {"name": name, "mappings": {"properties": {"f": {"type": kind}}}}}});
        assert_eq!(changes(&index("a", "text"), &index("a_2", "long")), ["changed field a.f: type: text → type: long"]);
        assert_eq!(changes(&json!(1), &json!(2)), ["changed settings: "]);
    }
}
