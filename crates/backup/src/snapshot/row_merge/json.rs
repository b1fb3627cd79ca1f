//! A three-way merge of JSON texts. Whatever it does not change keeps its order and notation.
//!
//! Objects are merged by member. So are arrays of objects that have names; any other array is one value.

use std::collections::{HashMap, HashSet};
use std::fmt;

use serde::Deserializer as _;
use serde::de::{MapAccess, Visitor};
use serde_json::value::RawValue;

use crate::snapshot::values::fits_as_tree;

/// Deeper values are compared as text.
const DEPTH_MAX: usize = 64;

/// The members that may identify the objects of an array, in order of preference.
const ITEM_NAMES: [&str; 10] = ["id", "guid", "urn", "fieldPath", "tagFQN", "tag", "owner", "key", "name", "typeName"];

/// Gets each field that could be written and whether it has been edited since, and decides whether it is written.
pub(crate) type Decide<'d> = dyn FnMut(&str, bool) -> bool + 'd;

/// A member of an object, or an item of an array.
#[derive(Clone)]
struct Member<'t> {
    name: String,
    /// The quoted name and the colon; empty in an array.
    label: &'t str,
    value: &'t str,
}

/// An object or an array.
struct Container<'t> {
    text: &'t str,
    members: Vec<Member<'t>>,
}

struct Pairs;

impl<'t> Visitor<'t> for Pairs {
    type Value = Vec<(&'t RawValue, &'t RawValue)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        std::iter::from_fn(|| map.next_entry().transpose()).collect()
    }
}

/// The position of a slice within its text.
fn offset(text: &str, slice: &str) -> usize {
    slice.as_ptr().addr() - text.as_ptr().addr()
}

impl<'t> Container<'t> {
    fn object(text: &'t str) -> Option<Self> {
        text.trim_start().strip_prefix('{').filter(|_| fits_as_tree(text))?;
        let mut reader = serde_json::Deserializer::from_str(text);
        let pairs = reader.deserialize_map(Pairs).ok()?;
        reader.end().ok()?;
        let member = |(name, value): (&'t RawValue, &'t RawValue)| {
            let label = text.get(offset(text, name.get())..offset(text, value.get()))?;
            Some(Member { name: serde_json::from_str(name.get()).ok()?, label, value: value.get() })
        };
        Self::distinct(text, pairs.into_iter().map(member).collect::<Option<_>>()?)
    }

    /// An array whose items are identified by one of their members.
    fn array(text: &'t str, identifier: &str) -> Option<Self> {
        let member = |value: &'t str| {
            let name = Self::object(value)?.members.into_iter().find(|it| it.name == identifier)?.value.to_owned();
            Some(Member { name, label: "", value })
        };
        Self::distinct(text, items(text)?.into_iter().map(member).collect::<Option<_>>()?)
    }

    fn distinct(text: &'t str, members: Vec<Member<'t>>) -> Option<Self> {
        let this = Self { text, members };
        (this.values().len() == this.members.len()).then_some(this)
    }

    fn values(&self) -> HashMap<&str, &'t str> {
        self.members.iter().map(|it| (it.name.as_str(), it.value)).collect()
    }

    /// The text before the member at a position, or after the last one.
    fn gap(&self, at: usize) -> Option<&'t str> {
        let previous = at.checked_sub(1).and_then(|at| self.members.get(at));
        let from = previous.map_or(0, |it| offset(self.text, it.value) + it.value.len());
        let to = self.members.get(at).map_or(self.text.len(), |it| offset(self.text, it.value) - it.label.len());
        self.text.get(from..to)
    }

    /// Other members, in this container's layout.
    fn render(&self, members: &[String]) -> Option<String> {
        let (open, close) = (self.gap(0)?, self.gap(self.members.len())?);
        let separator = match self.members.as_slice() {
            [] => return None,
            _ if members.is_empty() => return Some(format!("{}{}", open.trim(), close.trim())),
            [only] if only.label.ends_with(' ') => ", ",
            [_] => ",",
            _ => self.gap(1)?,
        };
        Some(format!("{open}{}{close}", members.join(separator)))
    }

    /// Its members with those that only `other` has, each after its predecessor there.
    fn joined<'c>(&'c self, other: &'c Self) -> Vec<&'c Member<'t>> {
        let own: HashSet<&str> = self.members.iter().map(|it| it.name.as_str()).collect();
        let (mut following, mut anchor) = (HashMap::<_, Vec<_>>::new(), None);
        for member in &other.members {
            if own.contains(member.name.as_str()) {
                anchor = Some(member.name.as_str());
            } else {
                following.entry(anchor).or_default().push(member);
            }
        }
        let mut all = following.remove(&None).unwrap_or_default();
        for member in &self.members {
            all.push(member);
            all.extend(following.remove(&Some(member.name.as_str())).unwrap_or_default());
        }
        all
    }
}

fn items(text: &str) -> Option<Vec<&str>> {
    text.trim_start().strip_prefix('[').filter(|_| fits_as_tree(text))?;
    Some(serde_json::from_str::<Vec<&RawValue>>(text).ok()?.into_iter().map(RawValue::get).collect())
}

/// Whether two values are equal but for white space, escapes and the order of members. Numbers are compared as text,
/// because they may be more precise than a float.
pub(super) fn is_equal(one: Option<&str>, other: Option<&str>, depth: usize) -> bool {
    let Some((one, other)) = one.zip(other).filter(|_| one != other && depth < DEPTH_MAX) else { return one == other };
    if let Some((one, other)) = Container::object(one).zip(Container::object(other)) {
        let values = other.values();
        let is_shared = |it: &Member<'_>| is_equal(Some(it.value), values.get(it.name.as_str()).copied(), depth + 1);
        return one.members.len() == values.len() && one.members.iter().all(is_shared);
    }
    if let Some((one, other)) = items(one).zip(items(other)) {
        return one.len() == other.len()
            && one.into_iter().zip(other).all(|(a, b)| is_equal(Some(a), Some(b), depth + 1));
    }
    let decoded = |text: &str| serde_json::from_str::<String>(text).ok();
    depth > 0 && decoded(one).is_some_and(|one| Some(one) == decoded(other))
}

/// The three states as containers of one kind. A container that was wiped and then filled again counts as emptied.
fn containers([wanted, expected, live]: [Option<&str>; 3]) -> Option<[Container<'_>; 3]> {
    // An added object that has gained members since loses only those that came with it.
    let wanted = wanted.or_else(|| (!is_equal(expected, live, 0)).then_some("{}"));
    let (wanted, expected, live) = (wanted?, expected.filter(|it| *it != "null"), live?);
    if let Some(wanted) = Container::object(wanted) {
        return Some([wanted, Container::object(expected.unwrap_or("{}"))?, Container::object(live)?]);
    }
    let by = |identifier: &&str| {
        let array = |text| Container::array(text, identifier);
        Some([array(wanted)?, array(expected.unwrap_or("[]"))?, array(live)?])
    };
    // A new order is a change of the whole array.
    ITEM_NAMES.iter().find_map(by).filter(|[wanted, expected, _]| {
        let shared = |own: &Container<'_>, other: &Container<'_>| {
            let other = other.values();
            own.members
                .iter()
                .map(|it| it.name.clone())
                .filter(|it| other.contains_key(it.as_str()))
                .collect::<Vec<_>>()
        };
        shared(wanted, expected) == shared(expected, wanted)
    })
}

/// Applies the difference from the expected to the wanted text to the live one. `None` if they are not containers of one
/// kind. The items of an array share its field name.
pub(super) fn merge(field: &str, states: [Option<&str>; 3], depth: usize, decide: &mut Decide<'_>) -> Option<String> {
    let [wanted, expected, live] = containers(states).filter(|_| depth < DEPTH_MAX)?;
    let values = [&wanted, &expected, &live].map(Container::values);
    let (mut members, mut is_changed) = (Vec::new(), false);
    for member in live.joined(&wanted) {
        let states @ [to, from, now] = values.each_ref().map(|it| it.get(member.name.as_str()).copied());
        let value = if is_equal(to, from, depth + 1) || is_equal(to, now, depth + 1) {
            now.map(str::to_owned)
        } else {
            let field = if member.label.is_empty() { field.to_owned() } else { format!("{field}.{}", member.name) };
            merge(&field, states, depth + 1, decide).or_else(|| {
                let is_written = decide(&field, !is_equal(from, now, depth + 1));
                if is_written { to } else { now }.map(str::to_owned)
            })
        };
        is_changed |= value.as_deref() != now;
        members.extend(value.map(|value| format!("{}{value}", member.label)));
    }
    if !is_changed {
        return Some(live.text.to_owned());
    }
    let layout = if live.members.len() >= wanted.members.len().min(2) { &live } else { &wanted };
    let merged = layout.render(&members)?;
    Some(if is_equal(Some(&merged), Some(wanted.text), depth) { wanted.text.to_owned() } else { merged })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The merged text and the conflicts. Apostrophes stand for quotes.
    fn merged(states: [&str; 3]) -> Option<(String, String)> {
        let (states, mut conflicts) = (states.map(|it| it.replace('\'', "\"")), Vec::new());
        let text = merge("doc", states.each_ref().map(|it| Some(it.as_str())), 0, &mut |field, is_edited| {
            conflicts.extend(is_edited.then(|| field.to_owned()));
            !is_edited
        })?;
        Some((text.replace('"', "'"), conflicts.join(" ")))
    }

    #[test]
    fn members_come_back_in_place_and_later_edits_stay() {
        for [wanted, expected, live, result, conflicts] in [
            ["{'z':1,'m':2,'a':3}", "{'z':1,'a':3}", "{'z':1,'a':4}", "{'z':1,'m':2,'a':4}", ""],
            ["{'a': 1}", "{'a': 1, 'x': 0}", "{'a': 1, 'x': 0, 'b': 1.50}", "{'a': 1, 'b': 1.50}", ""],
            ["{\n 'a': 1,\n 'b': 2\n}\n", "{}", "{\n 'c': 3\n}\n", "{\n 'a': 1,\n 'b': 2,\n 'c': 3\n}\n", ""],
            ["{ 'a' : 1 }", "{'a':2}", "{'a':2}", "{ 'a' : 1 }", ""],
            ["{'o':{'a':1,'b':1}}", "{'o':{'a':2,'b':2}}", "{'o':{'a':2,'b':3}}", "{'o':{'a':1,'b':3}}", "doc.o.b"],
            ["{}", "{'n':{'x':1}}", "{'n':{'x':1,'y':2}}", "{'n':{'y':2}}", ""],
            ["{'a':1}", "null", "{'b':2}", "{'a':1,'b':2}", ""],
            ["{'a':null,'b':1}", "{'b':1}", "{}", "{'a':null}", ""],
            ["{'a':1}", "{'a':1,'x':0}", "{'x':0}", "{}", ""],
            ["{'a':'x'}", "{'a':'ö'}", "{'a':'\\u00f6'}", "{'a':'x'}", ""],
            ["{'n':1e30}", "{'n':0.1}", "{'n':0.100000000000000000001}", "{'n':0.100000000000000000001}", "doc.n"],
            ["{'l':[1,2]}", "{'l':[]}", "{'l':[3]}", "{'l':[3]}", "doc.l"],
            ["[{'id':1,'d':1}]", "[{'id':1}]", "[{'id':2},{'id':1}]", "[{'id':2},{'id':1,'d':1}]", ""],
            ["[{'tag':'a'}]", "[]", "[{'tag':'b'}]", "[{'tag':'a'},{'tag':'b'}]", ""],
        ] {
            assert_eq!(merged([wanted, expected, live]), Some((result.to_owned(), conflicts.to_owned())), "{live}");
        }
    }

    #[test]
    fn anything_else_is_one_value() {
        for text in ["{'a':1,'a':2}", "{'a':1} x", "{a,b}", "[1]", "7"] {
            assert_eq!(merged([text, "{}", "{}"]), None, "{text}");
        }
        assert_eq!(merged(["[{'id':1},{'id':2}]", "[{'id':2},{'id':1}]", "[]"]), None);
        let [one, two] = [1, 2].map(|leaf| format!("{}{leaf}{}", "{'a':".repeat(300), "}".repeat(300)));
        assert_eq!(merged([&one, &two, &two]), Some((one.clone(), String::new())));
    }
}
