//! Compares an entity with the snapshot's, leaving out what the server derives: display texts, the order and the GUIDs
//! of relationships, propagated classifications, and empty values. Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::JsonText;
use strongroom_api::document::{Document, field};
use strongroom_core::record::ClassSchema;

use crate::entities::{Entity, GUID, Link, PROPAGATION, RELATIONSHIPS, has_links, is_reference, to_entity};
use crate::model::Model;
use crate::propagation::UNKNOWN;

/// Deeper values are compared as text.
const DEPTH_MAX: usize = 64;

type Members<'t> = BTreeMap<Cow<'t, str>, JsonText<'t>>;

/// How a link differs.
pub(crate) enum LinkChange<'t> {
    /// The target lacks it.
    Missing(Link<'t>),
    /// Only the target has it, or the target has it twice.
    Extra(Link<'t>),
    /// Only the target has it, and it leads to a member of this entity, which stays.
    NewMember(Link<'t>),
    /// Its attributes or its propagation settings differ.
    Changed { wanted: Link<'t>, relationship_guid: Cow<'t, str> },
}

impl<'t> LinkChange<'t> {
    pub(crate) const fn link(&self) -> &Link<'t> {
        let (Self::Missing(link) | Self::Extra(link) | Self::NewMember(link) | Self::Changed { wanted: link, .. }) =
            self;
        link
    }
}

/// An entity as it should be and as it is.
pub(crate) struct Comparison<'t> {
    pub(crate) model: &'t Model,
    schema: &'t ClassSchema,
    pub(crate) wanted: Entity<'t>,
    pub(crate) found: Entity<'t>,
    /// Propagation settings by link.
    wanted_settings: Members<'t>,
    found_settings: Members<'t>,
}

/// Passes the comparison of two documents to a function.
pub(crate) fn comparing<R>(
    model: &Model,
    schema: &ClassSchema,
    wanted: &Document,
    found: &Document,
    visit: impl FnOnce(&Comparison<'_>) -> R,
) -> R {
    let [wanted_settings, found_settings] =
        [wanted, found].map(|it| JsonText::new(field(it, PROPAGATION)).members().collect());
    let texts = [wanted, found].map(to_entity);
    let [wanted, found] = texts.each_ref().map(|text| Entity::new(text));
    visit(&Comparison { model, schema, wanted, found, wanted_settings, found_settings })
}

impl<'t> Comparison<'t> {
    /// The attributes and members that differ, other than links.
    pub(crate) fn fields(&self) -> Vec<String> {
        let (wanted, found) = (&self.wanted, &self.found);
        let labels = |entity: &Entity<'t>| entity.labels.items().map(JsonText::as_str).collect::<BTreeSet<_>>();
        let (tags, there) = (wanted.own_classifications(), found.own_classifications());
        let has_tags = tags.keys().eq(there.keys())
            && tags.values().zip(there.values()).all(|(a, b)| is_same_classification(*a, *b));
        let members = [
            ("labels", wanted.labels == found.labels || labels(wanted) == labels(found)),
            ("classifications", has_tags),
            ("businessAttributes", is_equal(wanted.business, found.business)),
            ("customAttributes", is_equal(wanted.custom, found.custom)),
        ];
        let members = members.into_iter().filter(|(_, is_equal)| !is_equal).map(|(member, _)| Cow::from(member));
        self.changed_attributes()
            .into_iter()
            .chain(self.added_attributes())
            .chain(members)
            .map(Cow::into_owned)
            .collect()
    }

    fn is_plain(&self, name: &str, value: JsonText<'_>) -> bool {
        !self.model.of(&self.wanted.type_name).ends.contains_key(name) && !has_links(value)
    }

    fn changed_attributes(&self) -> Vec<Cow<'t, str>> {
        if self.wanted.attributes == self.found.attributes {
            return Vec::new();
        }
        let there: Members<'_> = self.found.attributes.members().collect();
        let differing = self.wanted.attributes.members().filter(|(name, value)| {
            let found = there.get(name).copied().unwrap_or_default();
            self.is_plain(name, *value) && !has_links(found) && !is_equal(*value, found)
        });
        differing.map(|(name, _)| name).take(self.schema.columns.len()).collect()
    }

    /// The attributes that the snapshot's type had, and that have a value only in the target.
    pub(crate) fn added_attributes(&self) -> Vec<Cow<'t, str>> {
        let known = |entity: &Entity<'t>| -> Members<'t> {
            entity.attributes.members().filter(|(name, _)| self.schema.column_named(name).is_some()).collect()
        };
        let (wanted, defaults) = (known(&self.wanted), &self.model.of(&self.wanted.type_name).defaults);
        // Atlas fills these in for a missing value (`EntityGraphMapper.mapAttribute`).
        let is_default = |name: &str, value: JsonText<'_>| {
            ["null", "0", "0.0", "false"].contains(&&*essence(value, 0))
                || defaults.get(name).is_some_and(|it| value.text() == *it)
        };
        let added = known(&self.found).into_iter().filter(|(name, _)| !wanted.contains_key(name));
        added
            .filter(|(name, value)| self.is_plain(name, *value) && !is_default(name, *value))
            .map(|(name, _)| name)
            .collect()
    }

    /// The wanted propagation settings of a link: `null` for the defaults, `None` if they are unknown or don't apply.
    pub(crate) fn settings(&self, link: &Link<'_>) -> Option<JsonText<'t>> {
        self.schema.column_named(PROPAGATION)?;
        self.model.end(&self.wanted, link)?.propagation.as_ref()?;
        Some(self.wanted_settings.get(link.key().as_str()).copied().unwrap_or_default())
            .filter(|it| it.as_str() != UNKNOWN)
    }

    fn is_changed(&self, wanted: &Link<'_>, found: &Link<'_>) -> bool {
        let there = self.found_settings.get(found.key().as_str()).copied().unwrap_or_default();
        let has_other_attributes = relationship_attributes(wanted).is_some_and(|attributes| {
            is_different(&attributes, relationship_attributes(found).as_deref().unwrap_or("null"))
        });
        has_other_attributes
            || there.as_str() != UNKNOWN && self.settings(wanted).is_some_and(|it| !is_equal(it, there))
    }

    /// Whether the entity had an attribute at the time of the snapshot.
    pub(crate) fn knows(&self, attribute: &str) -> bool {
        self.schema.column_named(attribute).is_some()
            || self
                .wanted
                .relationships
                .members()
                .chain(self.wanted.attributes.members())
                .any(|(name, _)| name == attribute)
    }

    /// The attributes that are to change although the relationships that they mirror are not, as with `--field inputs`.
    pub(crate) fn ignored_attributes(&self) -> Vec<Cow<'t, str>> {
        let (wanted, found) = (&self.wanted, &self.found);
        let is_unchanged = wanted.relationships == found.relationships;
        let names = wanted.relationships.members().take_while(|_| is_unchanged).map(|(name, _)| name);
        let names = names.filter(|name| self.schema.column_named(name).is_some());
        names.filter(|name| !is_equal(wanted.attributes.get(name), found.attributes.get(name))).collect()
    }

    /// How the links differ. Those of deleted entities don't count, nor attributes that the snapshot's type lacked.
    pub(crate) fn links(&self) -> Vec<LinkChange<'t>> {
        if self.wanted.is_deleted {
            return Vec::new();
        }
        let mut open: BTreeMap<String, Link<'t>> = self.wanted.links().map(|link| (link.key(), link)).collect();
        let (mut changes, values) = (Vec::new(), self.found.reference_values());
        let known: BTreeSet<_> = values.into_keys().filter(|name| self.knows(name)).collect();
        let mut seen = BTreeSet::new();
        for link in self.found.links() {
            let end = self.model.end(&self.found, &link);
            let is_repeated = !seen.insert(link.key());
            let is_member = end.map_or_else(
                || self.model.of(&self.found.type_name).owned.contains(&*link.attribute),
                |end| end.lists_members,
            );
            changes.extend(match open.remove(&link.key()) {
                _ if link.leads_to_deleted() || !known.contains(&link.attribute) => None,
                Some(wanted) => (end.is_some() && self.is_changed(&wanted, &link))
                    .then(|| LinkChange::Changed { wanted, relationship_guid: link.relationship_guid() }),
                None if is_repeated => self.is_duplicate(&link).then_some(LinkChange::Extra(link)),
                None if is_member => Some(LinkChange::NewMember(link)),
                None => Some(LinkChange::Extra(link)),
            });
        }
        open.into_values().map(LinkChange::Missing).chain(changes).collect()
    }

    /// Whether a relationship that the target lists again is one too many. Reviving an entity revives all its deleted
    /// relationships with a neighbour, also those that were replaced.
    fn is_duplicate(&self, link: &Link<'_>) -> bool {
        let same = self.wanted.links().filter(|it| it.attribute == link.attribute && it.guid == link.guid);
        link.guid != self.found.guid && self.model.end(&self.found, link).is_some() && same.count() == 1
    }
}

/// The JSON of a relationship's attributes; `None` for a reference that does not record them.
pub(crate) fn relationship_attributes(link: &Link<'_>) -> Option<String> {
    let attributes = link.json.get(RELATIONSHIPS);
    // Atlas adds this one when it reads a reference to a glossary category.
    let stored = attributes.get("attributes").members().filter(|(name, _)| name != "parentCategoryGuid");
    (!attributes.is_null() || !link.relationship_guid().is_empty()).then(|| JsonText::object(stored))
}

/// A switch that the snapshot lacks gets the server's default.
pub(crate) fn is_same_classification(wanted: JsonText<'_>, found: JsonText<'_>) -> bool {
    let is_same = |member: &str| is_equal(wanted.get(member), found.get(member));
    ["attributes", "validityPeriods"].into_iter().all(is_same)
        && ["propagate", "removePropagationsOnEntityDelete"]
            .into_iter()
            .all(|it| wanted.get(it).is_null() || is_same(it))
}

pub(crate) fn is_equal(one: JsonText<'_>, other: JsonText<'_>) -> bool {
    one == other || essence(one, 0) == essence(other, 0)
}

fn is_different(one: &str, other: &str) -> bool {
    !is_equal(JsonText::new(one), JsonText::new(other))
}

/// A value without null members and empty collections, with sorted keys, and with references reduced to their GUIDs.
fn essence(value: JsonText<'_>, depth: usize) -> Cow<'_, str> {
    let reduced = if depth < DEPTH_MAX && value.is_array() {
        JsonText::array(value.items().map(|item| essence(item, depth + 1)))
    } else if depth >= DEPTH_MAX || !value.is_object() {
        return value.as_str().into();
    } else if is_reference(value) {
        return value.get(GUID).as_str().into();
    } else {
        JsonText::object(
            value.members().map(|(name, it)| (name, essence(it, depth + 1))).filter(|(_, it)| it != "null"),
        )
    };
    match reduced.as_str() {
        "[]" | "{}" => "null".into(),
        // A revert merges members without sorting them.
        _ if depth == 0 => JsonText::new(&reduced).canonical().into(),
        _ => reduced.into(),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::entities::{schema, to_document};
    use crate::types::Types;

    fn differences(wanted: &Value, found: &Value) -> Vec<String> {
        let schema = schema("t", &Types::default(), false, None);
        let [wanted, found] = [wanted, found].map(|it| to_document(&schema, &Entity::new(&it.to_string())));
        comparing(&Model::default(), &schema, &wanted, &found, |it| {
            it.fields().into_iter().chain(it.links().iter().map(|change| change.link().key())).collect()
        })
    }

    #[test]
    fn derived_values_are_no_difference_but_links_and_tags_are() {
        let link = |guid: &str| json!({"guid": guid, "typeName": "t"});
        let wanted = json!({"guid": "a", "attributes": {"x": null, "db": link("d"), "inputs": [link("i"), link("j")]}});
        let mut found = json!({
            "guid": "a", "version": 7, "attributes": {"x": [], "added": 1}, "labels": [],
            "relationshipAttributes": {"db": {"guid": "d", "typeName": "t", "displayText": "D"}, "inputs": [link("j"), link("i")]},
            "classifications": [{"typeName": "PII", "entityGuid": "upstream"}],
        });
        assert_eq!(differences(&wanted, &found), [""; 0]);
        found["attributes"]["name"] = json!("set since");
        found["classifications"][0]["entityGuid"] = json!("a");
        found["relationshipAttributes"]["inputs"][0]["relationshipStatus"] = json!("DELETED");
        assert_eq!(differences(&wanted, &found), ["name", "classifications", "inputs:j"]);
    }

    #[test]
    fn each_setting_of_a_classification_counts() {
        let tag = json!({"typeName": "PII", "propagate": true, "removePropagationsOnEntityDelete": true, "validityPeriods": [{"endTime": "x"}]});
        let wanted = json!({"guid": "a", "classifications": [tag]});
        for member in ["propagate", "removePropagationsOnEntityDelete", "validityPeriods"] {
            let mut found = wanted.clone();
            found["classifications"][0][member] = json!(false);
            assert_eq!(differences(&wanted, &found), ["classifications"]);
        }
    }
}
