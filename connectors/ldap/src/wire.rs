//! Converts to and from the types of `ldap3` without losing the order of an attribute's values.
#![expect(clippy::mutable_key_type, reason = "the hash of a `Slot` does not depend on its mutable part")]

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::hash::{Hash, Hasher};

use ldap3::asn1::StructureTag;
use ldap3::controls::RawControl;
use ldap3::{Mod, ResultEntry, ldap_escape};
use strongroom_api::Json;

/// Attribute values by name.
pub(crate) type Attributes = BTreeMap<String, Vec<Vec<u8>>>;

/// An entry, with its values in the server's order.
#[derive(Clone, Debug, Default)]
pub(crate) struct Entry {
    pub(crate) dn: String,
    pub(crate) attributes: Attributes,
    /// In Active Directory, the `objectGUID` for each value that is a DN, by attribute and DN.
    pub(crate) guids: BTreeMap<String, Json>,
    /// In Active Directory, the attributes that the schema marks as confidential.
    pub(crate) confidential: BTreeSet<String>,
}

impl Entry {
    /// `None` if it is malformed. The parser of `ldap3` would put binary values before text.
    pub(crate) fn parse(entry: ResultEntry) -> Option<Self> {
        let named_list = |tag: StructureTag| {
            let mut parts = tag.expect_constructed()?.into_iter();
            Some((String::from_utf8(parts.next()?.expect_primitive()?).ok()?, parts.next()?.expect_constructed()?))
        };
        let (dn, list) = named_list(entry.0)?;
        let mut attributes = Attributes::new();
        for attribute in list {
            let (name, values) = named_list(attribute)?;
            for value in values {
                attributes.entry(name.clone()).or_default().push(value.expect_primitive()?);
            }
        }
        Some(Self { dn, attributes, ..Self::default() })
    }
}

/// The values of an attribute.
pub(crate) fn values<'a>(attributes: &'a Attributes, name: &str) -> &'a [Vec<u8>] {
    attributes.get(name).map_or(&[], Vec::as_slice)
}

/// Those values of an attribute that are text.
pub(crate) fn texts<'a>(attributes: &'a Attributes, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    values(attributes, name).iter().filter_map(|value| std::str::from_utf8(value).ok())
}

/// The first value of an integer attribute.
pub(crate) fn number(attributes: &Attributes, name: &str) -> Option<i64> {
    texts(attributes, name).next()?.parse().ok()
}

/// The values of an attribute that `other` lacks.
pub(crate) fn added(attributes: &Attributes, other: &Attributes, name: &str) -> Vec<Vec<u8>> {
    let known: BTreeSet<&Vec<u8>> = values(other, name).iter().collect();
    values(attributes, name).iter().filter(|value| !known.contains(value)).cloned().collect()
}

/// The filter for entries that have one of some values.
pub(crate) fn any_of(attribute: &str, values: &[impl AsRef<str>]) -> String {
    let alternatives: Vec<String> =
        values.iter().map(|it| format!("({attribute}={})", ldap_escape(it.as_ref()))).collect();
    format!("(|{})", alternatives.concat())
}

/// A control that the server must not ignore.
pub(crate) fn critical(oid: &str, value: Option<&[u8]>) -> RawControl {
    RawControl { ctype: oid.to_owned(), crit: true, val: value.map(<[u8]>::to_vec) }
}

/// A name or a value in a request. `ldap3` takes values as a `HashSet` and sends them in its order of iteration, so the
/// set is built from numbered slots, which are then filled in that order.
#[derive(Debug)]
pub(crate) struct Slot<'a> {
    number: usize,
    bytes: Cell<&'a [u8]>,
}

impl PartialEq for Slot<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.number == other.number
    }
}

impl Eq for Slot<'_> {}

impl Hash for Slot<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.number.hash(state);
    }
}

impl AsRef<[u8]> for Slot<'_> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.get()
    }
}

/// One change of an attribute.
pub(crate) type Modification<'a> = Mod<Slot<'a>>;

/// An attribute whose values are sent in the given order.
pub(crate) fn attribute<'a>(name: &'a str, values: &'a [Vec<u8>]) -> (Slot<'a>, HashSet<Slot<'a>>) {
    let slots: HashSet<Slot<'a>> = (0..values.len()).map(|number| Slot { number, bytes: Cell::default() }).collect();
    slots.iter().zip(values).for_each(|(slot, value)| slot.bytes.set(value));
    (Slot { number: 0, bytes: Cell::new(name.as_bytes()) }, slots)
}

pub(crate) fn add<'a>(name: &'a str, values: &'a [Vec<u8>]) -> Modification<'a> {
    let (name, values) = attribute(name, values);
    Mod::Add(name, values)
}

/// Deletes some values, or the whole attribute if there are none.
pub(crate) fn delete<'a>(name: &'a str, values: &'a [Vec<u8>]) -> Modification<'a> {
    let (name, values) = attribute(name, values);
    Mod::Delete(name, values)
}

pub(crate) fn replace<'a>(name: &'a str, values: &'a [Vec<u8>]) -> Modification<'a> {
    let (name, values) = attribute(name, values);
    Mod::Replace(name, values)
}

pub(crate) fn replacements(attributes: &Attributes) -> Vec<Modification<'_>> {
    attributes.iter().map(|(name, values)| replace(name, values)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_set_yields_its_values_in_the_given_order() {
        for count in [0, 1, 2, 17, 5_000_u32] {
            let values: Vec<Vec<u8>> = (0..count).map(|it| it.to_le_bytes().to_vec()).collect();
            let sent: Vec<Vec<u8>> = attribute("mail", &values).1.into_iter().map(|it| it.as_ref().to_vec()).collect();
            assert_eq!(sent, values);
        }
    }
}
