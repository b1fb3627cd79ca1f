//! What a server's type definitions say about the references of each entity type.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::Json;

use crate::entities::{Entity, Link, RELATIONSHIPS};
use crate::types::{Types, is_owned};

/// One end of a relationship type.
pub(crate) struct End {
    pub(crate) relationship: String,
    /// Whether it is `endDef1`.
    pub(crate) is_first: bool,
    pub(crate) is_single: bool,
    /// Whether it lists members that each name their container, as a database's tables do. Atlas also calls a process
    /// the container of its inputs, but those are a property of the process.
    pub(crate) lists_members: bool,
    /// The other end's attribute, if that holds one reference.
    pub(crate) single_inverse: Option<String>,
    /// The default of `propagateTags`. Without one, the type permits no propagation.
    pub(crate) propagation: Option<String>,
    other_type: String,
}

/// An entity type. Its sets and maps are by attribute.
#[derive(Default)]
pub(crate) struct EntityType {
    ancestry: BTreeSet<String>,
    pub(crate) parents: BTreeSet<String>,
    pub(crate) ends: BTreeMap<String, Vec<End>>,
    /// What Atlas deletes together with the entity.
    pub(crate) owned: BTreeSet<String>,
    /// What every write must contain.
    pub(crate) mandatory: BTreeSet<String>,
    pub(crate) defaults: BTreeMap<String, String>,
}

#[derive(Default)]
pub(crate) struct Model {
    types: BTreeMap<String, EntityType>,
    unknown: EntityType,
}

impl Model {
    pub(crate) fn new(types: &Types) -> Self {
        let relationships: Vec<&Json> = types.list("relationshipDefs").collect();
        let entity_type = |definition: &Json| {
            let name = definition.get("name").text();
            let mut it = EntityType {
                ancestry: types.ancestry(name).into_iter().map(str::to_owned).collect(),
                parents: definition.get("superTypes").items().iter().map(|it| it.text().to_owned()).collect(),
                ..EntityType::default()
            };
            types.attributes(name).for_each(|attribute| it.add_attribute(attribute));
            for relationship in &relationships {
                it.add_ends(relationship);
            }
            (name.to_owned(), it)
        };
        Self { types: types.list("entityDefs").map(entity_type).collect(), unknown: EntityType::default() }
    }

    pub(crate) fn of(&self, type_name: &str) -> &EntityType {
        self.types.get(type_name).unwrap_or(&self.unknown)
    }

    /// The end at which an entity has a link; `None` for a plain reference. Several types may share an attribute.
    pub(crate) fn end(&self, entity: &Entity<'_>, link: &Link<'_>) -> Option<&End> {
        let ends = self.of(&entity.type_name).ends.get(&*link.attribute)?;
        if let [only] = ends.as_slice() {
            return Some(only);
        }
        let named = [link.json.get("relationshipType").text(), link.json.get(RELATIONSHIPS).get("typeName").text()];
        let ancestry = &self.of(&link.type_name()).ancestry;
        ends.iter()
            .min_by_key(|end| (named.iter().all(|it| *it != end.relationship), !ancestry.contains(&end.other_type)))
    }
}

impl EntityType {
    fn add_attribute(&mut self, attribute: &Json) {
        let (name, default) = (|| attribute.get("name").text().to_owned(), attribute.get("defaultValue"));
        self.owned.extend(is_owned(attribute).then(name));
        self.mandatory.extend((attribute.get("isOptional").text() == "false").then(name));
        self.defaults.extend((!default.is_null()).then(|| (name(), default.text().to_owned())));
    }

    fn add_ends(&mut self, relationship: &Json) {
        let (first, second) = (relationship.get("endDef1"), relationship.get("endDef2"));
        let is_single = |end: &Json| !["SET", "LIST"].contains(&end.get("cardinality").text());
        let name = |of: &Json| of.get("name").text().to_owned();
        for (own, other, is_first) in [(first, second, true), (second, first, false)] {
            if !self.ancestry.contains(own.get("type").text()) {
                continue;
            }
            let is_container = own.get("isContainer").is_true();
            let is_composition = relationship.get("relationshipCategory").text() == "COMPOSITION";
            if is_composition {
                if is_container { &mut self.owned } else { &mut self.mandatory }.insert(name(own));
            }
            let propagation = relationship.get("propagateTags").text();
            self.ends.entry(name(own)).or_default().push(End {
                relationship: name(relationship),
                is_first,
                is_single: is_single(own),
                lists_members: is_container && (is_composition || is_single(other)),
                single_inverse: is_single(other).then(|| name(other)),
                propagation: (!["", "NONE"].contains(&propagation)).then(|| propagation.to_owned()),
                other_type: other.get("type").text().to_owned(),
            });
        }
    }
}
