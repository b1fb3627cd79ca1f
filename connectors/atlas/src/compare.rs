//! Compares an imported entity with the snapshot's, leaving out what the server derives: display texts, the order of
//! relationships, propagated classifications, and empty values.

use std::collections::BTreeSet;

use strongroom_api::Json;

use crate::entities::{DELETED, class_of, links, own_classifications};
use crate::types::Types;

/// How an entity differs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Differences {
    /// Attributes and members.
    pub(crate) fields: Vec<String>,
    /// Links that it lacks, by attribute and GUID. They count only if the other entity exists.
    pub(crate) missing_links: Vec<(String, String)>,
}

pub(crate) fn differences(types: &Types, wanted: &Json, found: &Json) -> Differences {
    let (wanted_links, found_links) = (links(wanted), links(found));
    let is_plain = |name: &str| !wanted_links.contains_key(name) && !found_links.contains_key(name);
    let attributes = wanted.get("attributes").members().filter(|(name, _)| is_plain(name));
    let attributes = attributes.filter(|(name, value)| essence(value) != essence(found.get("attributes").get(name)));
    let mut fields: Vec<String> = attributes.map(|(name, _)| name.to_owned()).collect();
    let set = |items: &mut dyn Iterator<Item = Json>| items.map(|item| item.to_string()).collect::<BTreeSet<String>>();
    let labels = |entity: &Json| set(&mut entity.get("labels").items().iter().cloned());
    let tag = |tag: &Json| [tag.get("typeName").clone(), essence(tag.get("attributes"))].into_iter().collect();
    let tags = |entity: &Json| set(&mut own_classifications(entity).map(tag));
    let is_equal = |member: &str| essence(wanted.get(member)) == essence(found.get(member));
    let members = [
        ("labels", labels(wanted) == labels(found)),
        ("classifications", tags(wanted) == tags(found)),
        ("businessAttributes", is_equal("businessAttributes")),
        ("customAttributes", is_equal("customAttributes")),
    ];
    fields.extend(members.into_iter().filter(|(_, is_equal)| !is_equal).map(|(member, _)| member.to_owned()));
    let mut missing_links = Vec::new();
    for (name, targets) in wanted_links.iter().filter(|_| class_of(wanted) != DELETED) {
        let there = found_links.get(name).cloned().unwrap_or_default();
        let missing = targets.keys().filter(|guid| !there.contains_key(*guid));
        missing_links.extend(missing.map(|guid| ((*name).to_owned(), (*guid).to_owned())));
        if there.keys().any(|guid| !targets.contains_key(guid))
            && !types.is_container(wanted.get("typeName").text(), name)
        {
            fields.push((*name).to_owned());
        }
    }
    Differences { fields, missing_links }
}

/// A value without null members and empty collections, and with references reduced to their GUIDs.
fn essence(value: &Json) -> Json {
    let reduced = match value {
        _ if crate::entities::is_reference(value) => return value.get("guid").clone(),
        Json::Array(items) => items.iter().map(essence).collect(),
        Json::Object(_) => {
            Json::object(value.members().map(|(name, it)| (name, essence(it))).filter(|(_, it)| !it.is_null()))
        }
        other => return other.clone(),
    };
    if reduced == Json::Array(Vec::new()) || reduced == Json::object::<&str>([]) { Json::Null } else { reduced }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn derived_values_are_no_difference_but_links_and_tags_are() {
        let link = |guid: &str| json!({"guid": guid, "typeName": "t"});
        let wanted = json!({"guid": "a", "attributes": {"x": null, "db": link("d"), "inputs": [link("i"), link("j")]}});
        let mut found = json!({
            "guid": "a", "version": 7, "attributes": {"x": [], "added": 1}, "labels": [],
            "relationshipAttributes": {"db": {"guid": "d", "typeName": "t", "displayText": "D"}, "inputs": [link("j"), link("i")]},
            "classifications": [{"typeName": "PII", "entityGuid": "upstream"}],
        });
        let compare =
            |found: &serde_json::Value| differences(&Types::default(), &wanted.clone().into(), &found.clone().into());
        assert_eq!(compare(&found), Differences::default());
        found["classifications"][0]["entityGuid"] = json!("a");
        found["relationshipAttributes"]["inputs"][0]["relationshipStatus"] = json!("DELETED");
        let missing_links = vec![("inputs".to_owned(), "j".to_owned())];
        assert_eq!(compare(&found), Differences { fields: vec!["classifications".to_owned()], missing_links });
    }
}
