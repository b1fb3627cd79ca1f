//! Builds the entities and requests that a restore sends. Pure.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::{JsonText, Request};

use crate::cascade::PRODUCERS;
use crate::compare::{Comparison, is_equal, is_same_classification};
use crate::entities::{Entity, Link, RELATIONSHIPS};
use crate::model::Model;
use crate::server::{request, request_with};

/// New values by attribute. `None` leaves the attribute out.
type Replacements<'t> = BTreeMap<Cow<'t, str>, Option<String>>;

/// An entity that the target lacks, or has as `earlier` with the other status.
///
/// An import makes every reference an active relationship, whatever its status or that of the other entity.
pub(crate) fn for_creation(model: &Model, wanted: &Entity<'_>, earlier: &Entity<'_>) -> String {
    let kind = model.of(&wanted.type_name);
    let deleted: BTreeSet<_> = earlier.all_links().filter(Link::leads_to_deleted).map(|link| link.guid).collect();
    let replacement = |(name, value)| {
        let is_sent = |link: &Link<'_>| {
            if wanted.is_deleted {
                // Atlas creates the entity and then deletes it, which must not take others along.
                !kind.owned.contains(&*link.attribute) && link.attribute != PRODUCERS
            } else {
                link.is_active && !deleted.contains(&link.guid)
            }
        };
        let sent = references(value, Link::all(Cow::clone(&name), value).filter(is_sent));
        let sent = if sent == "null" && kind.mandatory.contains(&*name) { value.to_string() } else { sent };
        (name, Some(sent))
    };
    let replacements = wanted.reference_values().into_iter().map(replacement).collect();
    assemble(wanted, earlier, &replacements)
}

/// An entity that the target has. Its relationships stay as they are: the Relationship API changes them.
pub(crate) fn for_update(pair: &Comparison<'_>) -> String {
    let (wanted, found) = (&pair.wanted, &pair.found);
    let (kind, values, there) = (pair.model.of(&wanted.type_name), wanted.reference_values(), found.reference_values());
    let mut replacements: Replacements<'_> =
        pair.added_attributes().into_iter().map(|name| (name, Some("null".to_owned()))).collect();
    let optional = kind.ends.keys().filter(|name| !kind.mandatory.contains(*name));
    replacements.extend(optional.map(|name| (name.into(), None)));
    for name in values.keys().chain(there.keys()).collect::<BTreeSet<_>>() {
        let [value, current] = [&values, &there].map(|values| values.get(name).copied().unwrap_or_default());
        let active = |value| Link::all(name.clone(), value).filter(|link| link.is_active);
        let sent = if !kind.ends.contains_key(&**name) {
            if !pair.knows(name) {
                continue;
            }
            // Atlas would delete an owned entity that the list lacks.
            let listed: BTreeSet<_> = active(value).map(|link| link.guid).collect();
            let members = active(current).filter(|link| kind.owned.contains(&**name) && !listed.contains(&link.guid));
            references(if value.is_null() { current } else { value }, active(value).chain(members))
        } else if !kind.mandatory.contains(&**name) {
            continue;
        } else if current.is_array() {
            references(current, active(current))
        } else {
            if current.is_null() { value } else { current }.to_string()
        };
        replacements.insert(name.clone(), Some(sent));
    }
    assemble(wanted, found, &replacements)
}

/// Links in the form of `like`: an array, or a single value.
fn references<'t>(like: JsonText<'_>, links: impl Iterator<Item = Link<'t>>) -> String {
    let mut links = links.map(|link| link.json);
    if like.is_array() { JsonText::array(links) } else { links.next().unwrap_or_default().to_string() }
}

fn assemble(wanted: &Entity<'_>, found: &Entity<'_>, replacements: &Replacements<'_>) -> String {
    let mut unused: BTreeMap<&str, &str> =
        replacements.iter().filter_map(|(name, it)| Some((&**name, it.as_deref()?))).collect();
    let [attributes, relationships] = [wanted.attributes, wanted.relationships].map(|object| {
        JsonText::object(object.members().filter_map(|(name, value)| {
            unused.remove(&*name);
            let value = replacements.get(&*name).map_or(Some(value.as_str()), Option::as_deref)?;
            Some((name, value))
        }))
    });
    let attributes =
        if unused.is_empty() { attributes } else { JsonText::new(&attributes).with(&Vec::from_iter(unused)) };
    let classifications = JsonText::array(wanted.own_classifications().into_values());
    let mut members = vec![
        ("attributes", attributes.as_str()),
        (RELATIONSHIPS, &relationships),
        ("classifications", &classifications),
    ];
    // For Atlas, an absent member is unchanged.
    members.extend((wanted.custom.is_null() && !found.custom.is_null()).then_some(("customAttributes", "{}")));
    members.extend((wanted.labels.is_null() && !found.labels.is_null()).then_some(("labels", "[]")));
    wanted.json.with(&members)
}

/// Whether an update must avoid the Import API. That deletes and re-creates the entity's classifications, and a
/// relationship downstream that blocks one of them would not block the new one.
pub(crate) fn needs_entity_api(found: &Entity<'_>) -> bool {
    !found.is_deleted && found.own_classifications().values().any(|it| it.get("propagate").text() == "true")
}

/// An update through the Entity API.
pub(crate) fn entity_requests(pair: &Comparison<'_>) -> Vec<Request> {
    let (wanted, found) = (&pair.wanted, &pair.found);
    let part = |method, name, body| request_with(method, &["v2", "entity", "guid", &wanted.guid, name], body);
    let mut requests = vec![request_with("POST", &["v2", "entity"], JsonText::object([("entity", for_update(pair))]))];
    if !is_equal(wanted.labels, found.labels) {
        requests.push(part("POST", "labels", JsonText::array(wanted.labels.items())));
    }
    if !is_equal(wanted.business, found.business) {
        // An empty object is refused.
        requests.push(
            part("POST", "businessmetadata", cleared(wanted.business, found.business, "{}"))
                .query("isOverwrite", "true"),
        );
    }
    let mut there = found.own_classifications();
    for (name, classification) in wanted.own_classifications() {
        match there.remove(&name) {
            None => requests.push(part("POST", "classifications", JsonText::array([classification]))),
            Some(current) if is_same_classification(classification, current) => {}
            Some(current) => {
                let attributes = cleared(classification.get("attributes"), current.get("attributes"), "null");
                let periods = JsonText::array(classification.get("validityPeriods").items());
                let changed = classification.with(&[("attributes", &attributes), ("validityPeriods", &periods)]);
                requests.push(part("PUT", "classifications", JsonText::array([changed])));
            }
        }
    }
    requests.extend(
        there.keys().map(|name| request("DELETE", &["v2", "entity", "guid", &wanted.guid, "classification", name])),
    );
    requests
}

/// The object `wanted`, with the value `empty` for each member that only `found` has.
pub(crate) fn cleared(wanted: JsonText<'_>, found: JsonText<'_>, empty: &str) -> String {
    let mut members: BTreeMap<_, _> = found.members().map(|(name, _)| (name, empty)).collect();
    members.extend(wanted.members().map(|(name, value)| (name, value.as_str())));
    JsonText::object(members)
}
