//! Converts between the API's objects and records. An empty text, an empty list and `null` are all stored as NULL.

use strongroom_api::Json;
use strongroom_api::document::{self, Document, Key, field};
use strongroom_connector::assigned_ids::ASSIGNED_IDS;
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_core::record::{ClassSchema, Column, Reference};

use crate::kinds::{Kind, LISTS, OBJECT, OTHER, is_text};
use crate::references::{may_hold_ids, sort_set, target};

/// The schema of a kind, with its references to the `captured` kinds.
pub(crate) fn schema(kind: Kind, earlier: Option<&ClassSchema>, captured: &[Kind]) -> ClassSchema {
    let column = |name: &str| {
        let suffix = match name {
            _ if [OBJECT, OTHER].contains(&name) || kind.server_owned().contains(name) => SERVER_OWNED,
            _ if may_hold_ids(name) => ASSIGNED_IDS,
            _ => "",
        };
        (name.to_owned(), format!("{}{suffix}", if is_text(name) { "text" } else { "json" }))
    };
    let object = (kind.takes_attachments() || Kind::ATTACHED.contains(&kind)).then_some(OBJECT);
    let key: Vec<&str> = kind.key().all().collect();
    let mut schema =
        document::schema(kind.class(), &key, kind.columns().chain(object).chain([OTHER]).map(column), earlier);
    let reference = |column: &Column| {
        let other = if column.name == "tag" { Kind::Tag } else { target(&column.name)? };
        (captured.contains(&other) && !LISTS.contains(&column.name)).then(|| Reference {
            name: column.name.clone(),
            columns: vec![column.id],
            class: other.class().to_owned(),
            target_columns: other.key().all().map(str::to_owned).collect(),
        })
    };
    schema.references = schema.columns.iter().filter_map(reference).collect();
    schema
}

pub(crate) fn is_empty(value: &Json) -> bool {
    match value {
        Json::String(text) => text.is_empty(),
        Json::Object(members) => members.is_empty(),
        other => other.items().is_empty(),
    }
}

pub(crate) fn from_object(kind: Kind, mut object: Json) -> Document {
    if matches!(kind, Kind::Flag | Kind::Tagging) {
        // The SDK's model of a tagged object has `subject`, and its example response has `object`.
        let mut subject = object.take(if object.get("subject").is_null() { "object" } else { "subject" });
        object.set("otype", subject.take("otype"));
        object.set("oid", subject.take("id"));
    }
    let mut record = Document::new();
    for name in kind.columns() {
        let mut value = object.take(name);
        sort_set(name, &mut value);
        if let Json::Object(members) = &mut value {
            members.retain(|_, member| !member.is_null());
        }
        let text = match value {
            _ if is_empty(&value) => continue,
            Json::String(text) if is_text(name) || name == "oid" => text,
            other => other.into_cell(),
        };
        record.insert(name.to_owned(), text);
    }
    if kind.takes_attachments() {
        record.insert(OBJECT.to_owned(), format!("{}:{}", kind.class(), field(&record, "id")));
    }
    // It changes with each login of the backup itself.
    let _ = object.take("last_login");
    record.extend((!is_empty(&object)).then(|| (OTHER.to_owned(), object.to_string())));
    record
}

/// A column as a request carries it.
pub(crate) fn member(record: &Document, column: &str) -> Json {
    match record.get(column) {
        _ if is_text(column) => field(record, column).into(),
        Some(text) => Json::from_cell(text),
        None if LISTS.contains(column) => Json::Array(Vec::new()),
        None => Json::Null,
    }
}

/// An object with some columns of a record.
pub(crate) fn to_object<'n>(record: &Document, columns: impl IntoIterator<Item = &'n str>) -> Json {
    Json::object(columns.into_iter().map(|name| (name, member(record, name))))
}

pub(crate) fn key(kind: Kind, record: &Document) -> Key {
    kind.key().all().map(|name| field(record, name).to_owned()).collect()
}

/// Those of some columns in which two records differ.
pub(crate) fn changed<'n>(columns: impl Iterator<Item = &'n str>, one: &Document, other: &Document) -> Vec<&'n str> {
    columns.filter(|name| one.get(*name) != other.get(*name)).collect()
}
