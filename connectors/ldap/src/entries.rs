//! Maps entries to records.
//!
//! Common attributes have their own columns. A value is text, or `{"base64": …}` if it is binary, and several values are
//! a sorted array. `_path` and `_links` hold DNs in a normal form, so that a profile's rules can follow them.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ldap3::SearchEntry;
use strongroom_api::Json;
use strongroom_api::document::{self, Document, collect, field, spread};
use strongroom_core::record::ClassSchema;

pub(crate) const CLASS: &str = "ldap_entry";
pub(crate) const UUID: &str = "entryUUID";
pub(crate) const DN: &str = "dn";
pub(crate) const PATH: &str = "_path";
const LINKS: &str = "_links";
const OTHER: &str = "_other";
pub(crate) const HASHES: &str = "_hashes";

/// What a search asks for.
pub(crate) const REQUESTED: [&str; 3] = ["*", UUID, "ref"];

const COLUMNS: [&str; 16] = [
    "objectClass",
    "cn",
    "uid",
    "ou",
    "sn",
    "givenName",
    "displayName",
    "mail",
    "description",
    "uidNumber",
    "gidNumber",
    "member",
    "uniqueMember",
    "memberUid",
    "manager",
    "owner",
];

/// Attributes that hold passwords, their hashes or private keys.
const SECRETS: [&str; 14] = [
    "userPassword",
    "authPassword",
    "pwdHistory",
    "passwordHistory",
    "sambaNTPassword",
    "sambaLMPassword",
    "sambaPasswordHistory",
    "krbPrincipalKey",
    "krb5Key",
    "ipaNTHash",
    "unicodePwd",
    "userPKCS12",
    "oathSecret",
    "olcRootPW",
];

/// Attributes whose values are DNs, each with the kind of link.
const REFERENCES: [(&str, &str); 5] = [
    ("member", "member"),
    ("uniqueMember", "member"),
    ("roleOccupant", "member"),
    ("manager", "contact"),
    ("owner", "contact"),
];

/// Attribute values by name.
pub(crate) type Attributes = BTreeMap<String, BTreeSet<Vec<u8>>>;

pub(crate) fn schema(has_passwords: bool, earlier: Option<&ClassSchema>) -> ClassSchema {
    let names =
        [UUID, DN].into_iter().chain(COLUMNS).chain([OTHER, PATH, LINKS]).chain(has_passwords.then_some(HASHES));
    document::schema(CLASS, &[UUID], names.map(|name| (name.to_owned(), "text".to_owned())), earlier)
}

/// The record of an entry below `base`. It has passwords only if the schema does.
pub(crate) fn to_document(schema: &ClassSchema, base: &str, entry: SearchEntry) -> Document {
    let SearchEntry { dn, attrs: mut texts, bin_attrs: binaries } = entry;
    let uuid = texts.remove(UUID).unwrap_or_default().concat();
    let (path, base) = (normalised(&dn), normalised(base));
    let named = REFERENCES
        .iter()
        .flat_map(|(name, kind)| texts.get(*name).into_iter().flatten().map(|dn| (*kind, normalised(dn))));
    let mut links: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (kind, target) in named.chain([("parent", split(&path).1.to_owned())]) {
        if target == base || target.ends_with(&format!(",{base}")) {
            links.entry(kind).or_default().insert(target);
        }
    }
    let links = Json::object(links.into_iter().map(|(kind, all)| (kind, all.into_iter().map(Json::String).collect())));
    let mut document: Document = [(UUID, uuid), (DN, dn), (PATH, path), (LINKS, links.to_string())]
        .map(|(name, it)| (name.to_owned(), it))
        .into();
    let texts = texts.into_iter().map(|(name, values)| (name, values.into_iter().map(String::into_bytes).collect()));
    let is_secret =
        |name: &str| SECRETS.iter().any(|it| it.eq_ignore_ascii_case(name.split(';').next().unwrap_or(name)));
    let (secrets, others): (Vec<_>, Vec<_>) =
        texts.chain(binaries).map(|(name, it)| (name, to_json(it))).partition(|(name, _)| is_secret(name));
    spread(&mut document, Json::object(others), |name| COLUMNS.contains(&name), OTHER);
    if schema.column_named(HASHES).is_some() {
        spread(&mut document, Json::object(secrets), |_| false, HASHES);
    }
    document
}

/// Whether an entry is a group with members in the subtree.
pub(crate) fn has_members(document: &Document) -> bool {
    !Json::from_cell(field(document, LINKS)).get("member").is_null()
}

fn to_json(mut values: Vec<Vec<u8>>) -> Json {
    values.sort();
    let binary =
        |error: std::string::FromUtf8Error| Json::object([("base64", Json::String(STANDARD.encode(error.as_bytes())))]);
    let values: Vec<Json> =
        values.into_iter().map(|value| String::from_utf8(value).map_or_else(binary, Json::String)).collect();
    <[Json; 1]>::try_from(values).map_or_else(Json::Array, |[only]| only)
}

/// The attributes of a record, without `entryUUID`.
pub(crate) fn attributes(document: &Document) -> Attributes {
    let bytes = |value: &Json| match value {
        Json::String(text) => text.clone().into_bytes(),
        binary => STANDARD.decode(binary.get("base64").text()).unwrap_or_default(),
    };
    let all = collect(document, |name| COLUMNS.contains(&name), OTHER).into_members().into_iter();
    let all = all.chain(Json::from_cell(field(document, HASHES)).into_members());
    all.map(|(name, values)| (name, values.items().iter().map(bytes).collect())).collect()
}

/// The first component of a DN, and its parent.
pub(crate) fn split(dn: &str) -> (&str, &str) {
    let mut is_escaped = false;
    let comma = dn.find(|character| {
        let is_end = character == ',' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        is_end
    });
    comma.map_or((dn, ""), |at| (dn.split_at(at).0, dn.split_at(at + 1).1))
}

/// A DN in lower case, without spaces around its separators.
pub(crate) fn normalised(mut dn: &str) -> String {
    let mut components = Vec::new();
    while !dn.is_empty() {
        let (first, rest) = split(dn);
        let (name, value) = first.split_once('=').unwrap_or((first, ""));
        components.push(format!("{}={}", name.trim(), value.trim()));
        dn = rest;
    }
    components.join(",").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_escaped_comma_does_not_end_a_component() {
        assert_eq!(split(r"cn=Doe\, Jo\\,dc=x"), (r"cn=Doe\, Jo\\", "dc=x"));
        assert_eq!(normalised(r"CN = Doe\, Jo, DC=X"), r"cn=doe\, jo,dc=x");
    }
}
