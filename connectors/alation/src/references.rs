//! Finds and replaces the ids by which records refer to each other.

use strongroom_api::Json;
use strongroom_api::document::{Document, field};
use strongroom_api::store::IdMapper;

use crate::kinds::Kind;

/// The kind whose id, or list of ids, a column holds.
pub(crate) fn target(column: &str) -> Option<Kind> {
    Some(match column {
        "ds_id" => Kind::DataSource,
        "schema_id" => Kind::Schema,
        "table_id" => Kind::Table,
        "template_id" => Kind::Template,
        "field_id" => Kind::Field,
        "parent_folder_id" | "nav_link_folder_ids" | "glossary_ids" => Kind::Folder,
        "parent_document_id" => Kind::Document,
        "parent_id" | "domain_id" => Kind::Domain,
        _ => return None,
    })
}

/// Whether a column may hold an id that the server assigns.
pub(crate) fn may_hold_ids(column: &str) -> bool {
    let names = ["id", "oid", "key", "base_table_key", "description", "value", "index", "path", "paths"];
    target(column).is_some() || names.contains(&column)
}

/// Sorts a list whose order has no meaning.
pub(crate) fn sort_set(column: &str, value: &mut Json) {
    if let Json::Array(items) = value
        && !["options", "partition_columns", "path"].contains(&column)
    {
        items.sort_by_cached_key(Json::to_string);
    }
}

/// Replaces the ids in a record, other than its own.
pub(crate) fn map(document: &mut Document, ids: &mut IdMapper<'_>) {
    let otype = field(document, "otype").to_owned();
    for (column, text) in document {
        let mapped = match column.as_str() {
            "oid" => object_id(&otype, text, ids),
            "key" | "base_table_key" => dotted_key(text, ids),
            "description" => Some(links(text, ids)),
            name if name != "id" && may_hold_ids(name) => {
                let before = Json::from_cell(text);
                let mut value = before.clone();
                map_json(&mut value, target(name), ids);
                (value != before).then(|| {
                    sort_set(name, &mut value);
                    value.into_cell()
                })
            }
            _ => None,
        };
        if let Some(mapped) = mapped {
            *text = mapped;
        }
    }
}

fn map_json(value: &mut Json, kind: Option<Kind>, ids: &mut IdMapper<'_>) {
    let otype = value.get("otype").text().to_owned();
    match value {
        Json::Null => {}
        Json::Raw(id) => *id = kind.and_then(|kind| ids(kind.class(), id)).unwrap_or_else(|| id.clone()),
        Json::String(text) => *text = links(text, ids),
        Json::Array(items) => items.iter_mut().for_each(|item| map_json(item, kind, ids)),
        Json::Object(members) => {
            let is_relational = Kind::of_otype(&otype).iter().any(|kind| kind.is_relational());
            for (name, member) in members {
                let mapped = match (name.as_str(), is_relational) {
                    ("oid", _) => object_id(&otype, member.text(), ids).map(Json::Raw),
                    ("key", true) | ("referencedColumnId", _) => dotted_key(member.text(), ids).map(Json::String),
                    _ => None,
                };
                if let Some(mapped) = mapped {
                    *member = mapped;
                }
            }
        }
    }
}

fn object_id(otype: &str, id: &str, ids: &mut IdMapper<'_>) -> Option<String> {
    Kind::of_otype(otype).iter().find_map(|kind| ids(kind.class(), id))
}

/// The key of a schema, table or column starts with the id of its data source.
fn dotted_key(key: &str, ids: &mut IdMapper<'_>) -> Option<String> {
    let (source, rest) = key.split_once('.')?;
    Some(format!("{}.{rest}", ids(Kind::DataSource.class(), source)?))
}

/// Maps the links in rich text that name an object by `data-otype` and `data-oid`.
fn links(text: &str, ids: &mut IdMapper<'_>) -> String {
    let mut mapped = |part: &str| {
        let (before, tag) = part.rsplit_once("<a ")?;
        let attribute = |start: &str| tag.split_once(start)?.1.split('"').next();
        let old = attribute("data-oid=\"")?;
        let new = object_id(attribute("data-otype=\"")?, old, ids)?;
        let tag = tag.replace(&format!("data-oid=\"{old}\""), &format!("data-oid=\"{new}\""));
        Some(format!("{before}<a {}", tag.replacen(&format!("/{old}/"), &format!("/{new}/"), 1)))
    };
    text.split_inclusive('>').map(|part| mapped(part).unwrap_or_else(|| part.to_owned())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_ids_of_the_mapped_classes_are_replaced() {
        for (column, before, after) in [
            ("id", "1", "1"),
            ("template_id", "1", "1"),
            ("key", "1.s.1", "9.s.1"),
            ("glossary_ids", "[1,2]", "[2,9]"),
            ("value", "\"1\"", "\"1\""),
            (
                "value",
                r#"[{"oid":1,"otype":"data"},{"oid":1,"otype":"user"}]"#,
                r#"[{"oid":1,"otype":"user"},{"oid":9,"otype":"data"}]"#,
            ),
            (
                "path",
                r#"[[{"key":"1.a","otype":"table"}],[{"key":"1.a","otype":"file"}]]"#,
                r#"[[{"key":"9.a","otype":"table"}],[{"key":"1.a","otype":"file"}]]"#,
            ),
            (
                "description",
                r#"/1/ <a data-oid="1" data-otype="data" href="/data/1/">1</a>"#,
                r#"/1/ <a data-oid="9" data-otype="data" href="/data/9/">1</a>"#,
            ),
        ] {
            let mut document = Document::from([(column.to_owned(), before.to_owned())]);
            map(&mut document, &mut |class, id| {
                (["datasource", "folder"].contains(&class) && id == "1").then(|| "9".to_owned())
            });
            assert_eq!(document[column], after);
        }
    }
}
