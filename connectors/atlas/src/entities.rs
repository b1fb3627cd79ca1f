//! Maps entities to records, without loss.
//!
//! Each attribute of the type has a column. The entity's own members have columns that start with `__`, as in Atlas's
//! search, so that the two can't collide. `__links` repeats the references in a form that a profile's rules can follow.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::JsonText;
use strongroom_api::document::{self, Document, field};
use strongroom_connector::server_owned::SERVER_OWNED;
use strongroom_core::record::ClassSchema;

use crate::types::{LINKS, Types};

/// The class of entities that are marked as deleted, whatever their type.
pub(crate) const DELETED: &str = "atlas_deleted";

pub(crate) const GUID: &str = "guid";
pub(crate) const QUALIFIED_NAME: &str = "qualifiedName";
pub(crate) const RELATIONSHIPS: &str = "relationshipAttributes";

/// The column with the propagation settings of an entity's relationships. A class without it has not captured them.
pub(crate) const PROPAGATION: &str = "__propagation";

/// Attributes and members without a column of their own.
const OTHER_ATTRIBUTES: &str = "__attributes";
const OTHER_MEMBERS: &str = "__other";

const MEMBERS: [&str; 9] = [
    "typeName",
    "status",
    "createdBy",
    "createTime",
    RELATIONSHIPS,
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

/// The members of an `AtlasEntity`. They stay text, because an entity may hold millions of values.
#[derive(Default)]
pub(crate) struct Entity<'t> {
    pub(crate) json: JsonText<'t>,
    pub(crate) guid: Cow<'t, str>,
    pub(crate) type_name: Cow<'t, str>,
    pub(crate) is_deleted: bool,
    pub(crate) attributes: JsonText<'t>,
    pub(crate) relationships: JsonText<'t>,
    classifications: JsonText<'t>,
    pub(crate) labels: JsonText<'t>,
    pub(crate) business: JsonText<'t>,
    pub(crate) custom: JsonText<'t>,
}

impl<'t> Entity<'t> {
    pub(crate) fn new(text: &'t str) -> Self {
        let mut entity = Self { json: JsonText::new(text), ..Self::default() };
        for (name, value) in entity.json.members() {
            match &*name {
                GUID => entity.guid = value.text(),
                "typeName" => entity.type_name = value.text(),
                "status" => entity.is_deleted = value.text() == "DELETED",
                "attributes" => entity.attributes = value,
                RELATIONSHIPS => entity.relationships = value,
                "classifications" => entity.classifications = value,
                "labels" => entity.labels = value,
                "businessAttributes" => entity.business = value,
                "customAttributes" => entity.custom = value,
                _ => {}
            }
        }
        entity
    }

    pub(crate) fn class(&self) -> &str {
        if self.is_deleted { DELETED } else { &self.type_name }
    }

    /// Its class and key, for messages.
    pub(crate) fn name(&self) -> String {
        format!("{}:{}", self.class(), self.guid)
    }

    /// The values that hold references, by attribute. Older releases keep references among the attributes.
    pub(crate) fn reference_values(&self) -> BTreeMap<Cow<'t, str>, JsonText<'t>> {
        let mut values: BTreeMap<_, _> = self.attributes.members().filter(|(_, value)| has_links(*value)).collect();
        // A relationship attribute replaces the attribute with its name, which has no status.
        for (name, value) in self.relationships.members() {
            if values.contains_key(&name) || has_links(value) {
                values.insert(name, value);
            }
        }
        values
    }

    /// Its references, deleted relationships included.
    pub(crate) fn all_links(&self) -> impl Iterator<Item = Link<'t>> + use<'t> {
        self.reference_values().into_iter().flat_map(|(name, value)| Link::all(name, value))
    }

    /// Its references without deleted relationships.
    pub(crate) fn links(&self) -> impl Iterator<Item = Link<'t>> + use<'t> {
        self.all_links().filter(|link| link.is_active)
    }

    /// The classifications that were put on the entity itself, not propagated to it, by name.
    pub(crate) fn own_classifications(&self) -> BTreeMap<Cow<'t, str>, JsonText<'t>> {
        let mut own = BTreeMap::new();
        for classification in self.classifications.items() {
            let origin = classification.get("entityGuid");
            if origin.is_null() || origin.text() == self.guid {
                own.insert(classification.get("typeName").text(), classification);
            }
        }
        own
    }
}

/// A reference to another entity.
#[derive(Clone)]
pub(crate) struct Link<'t> {
    pub(crate) attribute: Cow<'t, str>,
    pub(crate) guid: Cow<'t, str>,
    /// False for a deleted relationship, which Atlas goes on listing.
    pub(crate) is_active: bool,
    pub(crate) json: JsonText<'t>,
}

impl<'t> Link<'t> {
    /// The references in the value of an attribute.
    pub(crate) fn all(attribute: Cow<'t, str>, value: JsonText<'t>) -> impl Iterator<Item = Self> {
        value.items().filter(|json| is_reference(*json)).map(move |json| Self {
            attribute: attribute.clone(),
            guid: json.get(GUID).text(),
            is_active: json.get("relationshipStatus").text() != "DELETED",
            json,
        })
    }

    /// Identifies it within its entity, on any server.
    pub(crate) fn key(&self) -> String {
        format!("{}:{}", self.attribute, self.guid)
    }

    /// The type of the other entity.
    pub(crate) fn type_name(&self) -> Cow<'t, str> {
        self.json.get("typeName").text()
    }

    pub(crate) fn relationship_guid(&self) -> Cow<'t, str> {
        self.json.get("relationshipGuid").text()
    }

    pub(crate) fn leads_to_deleted(&self) -> bool {
        self.json.get("entityStatus").text() == "DELETED"
    }
}

/// Whether a value refers to an entity.
pub(crate) fn is_reference(value: JsonText<'_>) -> bool {
    !value.get(GUID).is_null() && !value.get("typeName").is_null()
}

/// Whether a value is a reference or an array with one.
pub(crate) fn has_links(value: JsonText<'_>) -> bool {
    value.as_str().contains(GUID) && value.items().any(is_reference)
}

pub(crate) fn schema(class: &str, types: &Types, has_propagation: bool, earlier: Option<&ClassSchema>) -> ClassSchema {
    let defined = types.attributes(class).map(|attribute| attribute.get("name").text());
    let attributes: BTreeSet<&str> =
        defined.chain(["name"]).filter(|it| is_attribute(it) && *it != QUALIFIED_NAME).collect();
    let members = MEMBERS.into_iter().map(|member| format!("__{member}"));
    let names = [GUID, QUALIFIED_NAME].into_iter().chain(attributes).map(str::to_owned).chain(members);
    let names = names.chain([OTHER_ATTRIBUTES, OTHER_MEMBERS, LINKS].map(str::to_owned));
    let changing = CHANGING_MEMBERS.map(|member| (format!("__{member}"), format!("json{SERVER_OWNED}")));
    let propagation = (has_propagation && class != DELETED).then(|| (PROPAGATION.to_owned(), "json".to_owned()));
    let columns = names.map(|name| (name, "json".to_owned())).chain(changing).chain(propagation);
    document::schema(class, &[GUID], columns, earlier)
}

/// The document of an entity whose JSON is canonical.
pub(crate) fn to_document(schema: &ClassSchema, entity: &Entity<'_>) -> Document {
    let mut document =
        Document::from([(LINKS.to_owned(), links_column(entity)), (GUID.to_owned(), entity.guid.to_string())]);
    let is_spread = entity.attributes.as_str() != "{}" && entity.attributes.is_object();
    if is_spread {
        let column = |name: &str| (is_attribute(name) && schema.column_named(name).is_some()).then(|| name.to_owned());
        spread(&mut document, entity.attributes.members(), column, OTHER_ATTRIBUTES);
    }
    let members = entity.json.members().filter(|(name, _)| !(name == GUID || is_spread && name == "attributes"));
    let column =
        |name: &str| (MEMBERS.contains(&name) || CHANGING_MEMBERS.contains(&name)).then(|| format!("__{name}"));
    spread(&mut document, members, column, OTHER_MEMBERS);
    document
}

/// Puts members into their columns. Those without one become an object in `rest`.
fn spread<'t>(
    document: &mut Document,
    members: impl Iterator<Item = (Cow<'t, str>, JsonText<'t>)>,
    column: impl Fn(&str) -> Option<String>,
    rest: &str,
) {
    let others = JsonText::object(members.filter(|(name, value)| {
        let Some(column) = column(name) else { return true };
        document.insert(column, value.to_cell());
        false
    }));
    if others != "{}" {
        document.insert(rest.to_owned(), others);
    }
}

/// Leaves out each deleted relationship that has been created again. A revert matches references by the GUID of the
/// other entity, so a list must not name one twice.
pub(crate) fn drop_superseded_links(document: &mut Document, entity: &Entity<'_>) {
    if !entity.relationships.as_str().contains("DELETED") {
        return;
    }
    let members = entity.relationships.members().map(|(name, value)| {
        let links = || Link::all(name.clone(), value);
        let mut seen: BTreeSet<_> = links().filter(|link| link.is_active).map(|link| link.guid).collect();
        let kept = links().filter(|link| link.is_active || seen.insert(link.guid.clone())).map(|link| link.json);
        let value = if value.is_array() { JsonText::array(kept) } else { value.to_string() };
        (name, value)
    });
    document.insert(format!("__{RELATIONSHIPS}"), JsonText::object(members));
}

/// The JSON of the entity in a document.
pub(crate) fn to_entity(document: &Document) -> String {
    let rest = |column: &str| {
        let object = JsonText::parse(field(document, column).as_bytes()).unwrap_or_default();
        object.members().map(|(name, value)| (name, Cow::Borrowed(value.as_str())))
    };
    let attributes = document.iter().filter(|(name, _)| is_attribute(name));
    let attributes = attributes.map(|(name, cell)| (Cow::from(name), JsonText::of_cell(cell)));
    let attributes = JsonText::object(attributes.chain(rest(OTHER_ATTRIBUTES)));
    let has_attributes = attributes != "{}";
    let member = |name: &'static str| Some((name.into(), JsonText::of_cell(document.get(&format!("__{name}"))?)));
    JsonText::object(
        std::iter::once((Cow::from(GUID), Cow::from(JsonText::quote(field(document, GUID)))))
            .chain(MEMBERS.into_iter().chain(CHANGING_MEMBERS).filter_map(member))
            .chain(rest(OTHER_MEMBERS).filter(|(name, _)| !has_attributes || name != "attributes"))
            .chain(has_attributes.then(|| ("attributes".into(), attributes.into()))),
    )
}

fn links_column(entity: &Entity<'_>) -> String {
    let types = entity.own_classifications().into_keys().chain([entity.type_name.clone()]);
    let mut kinds = BTreeMap::from([("type", types.collect::<BTreeSet<_>>())]);
    for link in entity.links().take_while(|_| !entity.is_deleted) {
        let kind = match &*link.attribute {
            "meanings" | "assignedEntities" => "term",
            attribute if LINEAGE.contains(&attribute) => "lineage",
            _ => "related",
        };
        kinds.entry(kind).or_default().insert(link.guid);
    }
    JsonText::object(
        kinds.iter().map(|(kind, keys)| (kind, JsonText::array(keys.iter().map(|key| JsonText::quote(key))))),
    )
}
