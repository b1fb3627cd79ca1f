//! Maps entities to records, without loss.
//!
//! Each attribute of the type has a column. The entity's own members have columns that start with `__`, as in Atlas's
//! search, so that the two can't collide. `__links` repeats the references in a form that a profile's rules can follow.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::Json;
use strongroom_api::document::{self, Document, collect, field, spread};
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_core::record::ClassSchema;

use crate::types::Types;

/// The class of entities that are marked as deleted, whatever their type.
pub(crate) const DELETED: &str = "atlas_deleted";

pub(crate) const GUID: &str = "guid";
pub(crate) const QUALIFIED_NAME: &str = "qualifiedName";
pub(crate) const LINKS: &str = "__links";

/// Attributes and members without a column of their own.
const OTHER_ATTRIBUTES: &str = "__attributes";
const OTHER_MEMBERS: &str = "__other";

const MEMBERS: [&str; 9] = [
    "typeName",
    "status",
    "createdBy",
    "createTime",
    "relationshipAttributes",
    "classifications",
    "labels",
    "businessAttributes",
    "customAttributes",
];

/// Members that change whenever a neighbour is linked to the entity.
const CHANGING_MEMBERS: [&str; 3] = ["updatedBy", "updateTime", "version"];

const LINEAGE: [&str; 4] = ["inputs", "outputs", "inputToProcesses", "outputFromProcesses"];

fn is_attribute(column: &str) -> bool {
    column != GUID && !column.starts_with("__")
}

/// The class of an entity.
pub(crate) fn class_of(entity: &Json) -> &str {
    if entity.get("status").text() == "DELETED" { DELETED } else { entity.get("typeName").text() }
}

pub(crate) fn schema(class: &str, types: &Types, earlier: Option<&ClassSchema>) -> ClassSchema {
    let defined = types.attributes(class).map(|attribute| attribute.get("name").text());
    let attributes: BTreeSet<&str> =
        defined.chain(["name"]).filter(|it| is_attribute(it) && *it != QUALIFIED_NAME).collect();
    let members = MEMBERS.into_iter().map(|member| format!("__{member}"));
    let names = [GUID, QUALIFIED_NAME].into_iter().chain(attributes).map(str::to_owned).chain(members);
    let names = names.chain([OTHER_ATTRIBUTES, OTHER_MEMBERS, LINKS].map(str::to_owned));
    let changing = CHANGING_MEMBERS.map(|member| (format!("__{member}"), format!("json{SERVER_OWNED}")));
    document::schema(class, &[GUID], names.map(|name| (name, "json".to_owned())).chain(changing), earlier)
}

pub(crate) fn to_document(schema: &ClassSchema, entity: Json) -> Document {
    let mut document = Document::from([(LINKS.to_owned(), links_column(&entity).to_string())]);
    for (name, value) in entity.into_members() {
        match (name.as_str(), value) {
            (GUID, guid) => drop(document.insert(name, guid.text().to_owned())),
            ("attributes", Json::Object(members)) if !members.is_empty() => {
                let has_column = |name: &str| is_attribute(name) && schema.column_named(name).is_some();
                spread(&mut document, Json::Object(members), has_column, OTHER_ATTRIBUTES);
            }
            (member, value) if MEMBERS.contains(&member) || CHANGING_MEMBERS.contains(&member) => {
                document.insert(format!("__{member}"), value.into_cell());
            }
            (member, value) => {
                let mut others = Json::from_cell(field(&document, OTHER_MEMBERS));
                others.set(member, value);
                document.insert(OTHER_MEMBERS.to_owned(), others.to_string());
            }
        }
    }
    document
}

pub(crate) fn to_entity(document: &Document) -> Json {
    let mut entity = collect(document, |_| false, OTHER_MEMBERS);
    entity.set(GUID, field(document, GUID).into());
    for member in MEMBERS.into_iter().chain(CHANGING_MEMBERS) {
        if let Some(text) = document.get(&format!("__{member}")) {
            entity.set(member, Json::from_cell(text));
        }
    }
    let attributes = collect(document, is_attribute, OTHER_ATTRIBUTES);
    if attributes.members().next().is_some() {
        entity.set("attributes", attributes);
    }
    entity
}

/// Whether a value refers to an entity.
pub(crate) fn is_reference(value: &Json) -> bool {
    !value.get(GUID).is_null() && !value.get("typeName").is_null()
}

/// The references of an entity by attribute and GUID, without deleted relationships. Older releases keep references
/// among the attributes.
pub(crate) fn links(entity: &Json) -> BTreeMap<&str, BTreeMap<&str, &Json>> {
    let attributes = entity.get("attributes").members().filter(|(_, value)| value.items().iter().any(is_reference));
    let mut links = BTreeMap::new();
    // A relationship attribute replaces the attribute with its name, which has no status.
    for (name, value) in attributes.chain(entity.get("relationshipAttributes").members()) {
        let active =
            value.items().iter().filter(|it| is_reference(it) && it.get("relationshipStatus").text() != "DELETED");
        links.insert(name, active.map(|reference| (reference.get(GUID).text(), reference)).collect());
    }
    links
}

/// The classifications that were put on an entity itself, not propagated to it.
pub(crate) fn own_classifications(entity: &Json) -> impl Iterator<Item = &Json> {
    let is_own = |it: &&Json| it.get("entityGuid").is_null() || it.get("entityGuid") == entity.get(GUID);
    entity.get("classifications").items().iter().filter(is_own)
}

fn links_column(entity: &Json) -> Json {
    let types = own_classifications(entity).chain([entity]).map(|it| it.get("typeName").text());
    let mut kinds = BTreeMap::from([("type", types.collect::<BTreeSet<&str>>())]);
    for (attribute, references) in links(entity).into_iter().filter(|_| class_of(entity) != DELETED) {
        let kind = match attribute {
            "meanings" | "assignedEntities" => "term",
            _ if LINEAGE.contains(&attribute) => "lineage",
            _ => "related",
        };
        for guid in references.into_keys() {
            kinds.entry(kind).or_default().insert(guid);
        }
    }
    Json::object(kinds.into_iter().map(|(kind, targets)| (kind, targets.into_iter().collect())))
}
