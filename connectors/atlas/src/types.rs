//! Type definitions, which are captured as the records of one class.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::Json;
use strongroom_api::document::{self, Document, field};
use strongroom_core::record::ClassSchema;

/// The column that lists what a record refers to.
pub(crate) const LINKS: &str = "__links";

/// The class of type definitions.
pub(crate) const CLASS: &str = "atlas_typedef";

/// The lists of an `AtlasTypesDef`.
const LISTS: [&str; 6] =
    ["enumDefs", "structDefs", "classificationDefs", "entityDefs", "relationshipDefs", "businessMetadataDefs"];

/// The members of a definition that a later version can extend, each with what identifies an item.
const EXTENSIBLE: [(&str, &str); 2] = [("attributeDefs", "name"), ("elementDefs", "value")];

/// Definitions are held as trees, so their number is limited: that of objects and arrays, and that of values.
const CONTAINERS_MAX: usize = 250_000;
const VALUES_MAX: usize = 2_500_000;

/// Definitions by name, each with its list.
#[derive(Clone, Debug, Default)]
pub(crate) struct Types(BTreeMap<String, (String, Json)>);

impl Types {
    pub(crate) fn new(lists: Json) -> Self {
        let named = |(list, all): (String, Json)| {
            all.into_items().into_iter().map(move |it| (it.get("name").text().to_owned(), (list.clone(), it)))
        };
        Self(lists.into_members().into_iter().flat_map(named).collect())
    }

    /// Reads the definitions of an archive.
    pub(crate) fn parse(text: &[u8]) -> Result<Self, String> {
        let count = |marks: &[u8]| text.iter().filter(|byte| marks.contains(byte)).count();
        if count(b"{[") > CONTAINERS_MAX || count(b",") > VALUES_MAX {
            return Err(format!("it has more than {CONTAINERS_MAX} objects and arrays, or {VALUES_MAX} values"));
        }
        Json::parse(text).map(Self::new).map_err(|error| error.to_string())
    }

    /// The definitions in one list of an `AtlasTypesDef`.
    pub(crate) fn list<'t>(&'t self, name: &'t str) -> impl Iterator<Item = &'t Json> {
        self.0.values().filter(move |(list, _)| list == name).map(|(_, definition)| definition)
    }

    /// Whether entities of a type are captured. The server's audit entries are not: each export adds one.
    pub(crate) fn is_captured(name: &str) -> bool {
        !name.starts_with("__") || name.starts_with("__AtlasUser")
    }

    pub(crate) fn insert(&mut self, document: &Document) {
        let definition = (field(document, "list").to_owned(), Json::from_cell(field(document, "definition")));
        self.0.insert(field(document, "name").to_owned(), definition);
    }

    pub(crate) fn to_json(&self) -> Json {
        let list = |name: &str| self.list(name).cloned().collect();
        // Some releases have further lists.
        let names: BTreeSet<&str> = self.0.values().map(|(list, _)| list.as_str()).chain(LISTS).collect();
        Json::object(names.into_iter().map(|name| (name, list(name))))
    }

    pub(crate) fn entity_types(&self) -> impl Iterator<Item = &str> {
        self.0
            .iter()
            .filter(|(name, (list, _))| list == "entityDefs" && Self::is_captured(name))
            .map(|(name, _)| name.as_str())
    }

    pub(crate) fn documents(&self) -> impl Iterator<Item = Document> {
        self.0.keys().filter_map(|name| self.document(name))
    }

    pub(crate) fn document(&self, name: &str) -> Option<Document> {
        let (list, definition) = self.0.get(name)?;
        let attributes =
            definition.get("attributeDefs").items().iter().map(|it| element_type(it.get("typeName").text()));
        let used = definition.get("superTypes").items().iter().map(Json::text).chain(attributes);
        let used: BTreeSet<&str> = used.filter(|used| self.0.contains_key(*used)).collect();
        let links = Json::object([("type", used.into_iter().collect())]);
        let fields = [
            ("name", name.to_owned()),
            ("list", list.clone()),
            ("definition", definition.to_string()),
            (LINKS, links.to_string()),
        ];
        Some(fields.into_iter().map(|(column, text)| (column.to_owned(), text)).collect())
    }

    /// A type and its supertypes.
    pub(crate) fn ancestry<'t>(&'t self, name: &'t str) -> BTreeSet<&'t str> {
        let (mut found, mut open) = (BTreeSet::new(), vec![name]);
        while let Some(name) = open.pop() {
            if found.insert(name) {
                open.extend(
                    self.0.get(name).into_iter().flat_map(|(_, it)| it.get("superTypes").items()).map(Json::text),
                );
            }
        }
        found
    }

    /// The attribute definitions of a type, inherited ones included.
    pub(crate) fn attributes<'t>(&'t self, name: &'t str) -> impl Iterator<Item = &'t Json> {
        self.ancestry(name)
            .into_iter()
            .filter_map(|name| self.0.get(name))
            .flat_map(|(_, it)| it.get("attributeDefs").items())
    }

    /// The classes among `all` that the attributes of a type refer to, other than what it owns.
    pub(crate) fn dependencies(&self, name: &str, all: &[&str]) -> Vec<String> {
        let referred =
            self.attributes(name).filter(|it| !is_owned(it)).map(|it| element_type(it.get("typeName").text()));
        let referred: BTreeSet<&str> = referred.collect();
        let is_needed = |other: &str| other == CLASS || !self.ancestry(other).is_disjoint(&referred);
        all.iter().filter(|other| name != CLASS && is_needed(other)).map(|other| (*other).to_owned()).collect()
    }
}

pub(crate) fn is_owned(attribute: &Json) -> bool {
    attribute.get("constraints").items().iter().any(|constraint| constraint.get("type").text() == "ownedRef")
}

/// `T` of `T`, `array<T>` or `map<K,T>`.
fn element_type(name: &str) -> &str {
    name.trim_end_matches('>').rsplit(['<', ',']).next().unwrap_or(name).trim()
}

pub(crate) fn schema(earlier: Option<&ClassSchema>) -> ClassSchema {
    let columns = ["name", "list", "definition", LINKS].map(|name| (name.to_owned(), "text".to_owned()));
    document::schema(CLASS, &["name"], columns, earlier)
}

/// The target's definition with the attributes and enum values that only `wanted` has; `None` if it lacks nothing.
/// Atlas can't remove an attribute, and its own types differ between releases, so nothing else is restored.
pub(crate) fn extended(wanted: &Document, found: &Document) -> Option<Document> {
    let [from, mut to] = [wanted, found].map(|document| Json::from_cell(field(document, "definition")));
    let mut is_extended = false;
    for (member, id) in EXTENSIBLE {
        // Later releases turn reference attributes into relationships.
        let known = to.get(member).items().iter().chain(to.get("relationshipAttributeDefs").items());
        let known: BTreeSet<&str> = known.map(|item| item.get(id).text()).collect();
        let missing: Vec<Json> =
            from.get(member).items().iter().filter(|it| !known.contains(it.get(id).text())).cloned().collect();
        if !missing.is_empty() {
            let all = to.take(member).into_items().into_iter().chain(missing).collect();
            to.set(member, all);
            is_extended = true;
        }
    }
    let mut document = found.clone();
    document.insert("definition".to_owned(), to.to_string());
    is_extended.then_some(document)
}
