//! Maps entries to records.
//!
//! Common attributes have their own columns. A value is text, or `{"base64": …}` if it is binary, and several values are
//! a sorted array. `_path` and `_links` hold DNs in a normal form, so that a profile's rules can follow them.
//!
//! The order of values and the operational attributes have columns of their own. So the other columns are equal in
//! snapshots with and without them, and an entry is always read in the form of the snapshot that it is compared with.

use std::collections::{BTreeMap, BTreeSet};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use strongroom_api::Json;
use strongroom_api::document::{self, Document, collect, field, spread};
use strongroom_connector::annotation::ANNOTATION;
use strongroom_core::record::ClassSchema;

use crate::dn::{is_within, normalised, split};
use crate::wire::{Attributes, Entry, texts};

pub(crate) const CLASS: &str = "ldap_entry";
pub(crate) const UUID: &str = "entryUUID";
pub(crate) const GUID: &str = "objectGUID";
pub(crate) const DN: &str = "dn";
pub(crate) const PATH: &str = "_path";
const LINKS: &str = "_links";
const OTHER: &str = "_other";
pub(crate) const HASHES: &str = "_hashes";
pub(crate) const ORDER: &str = "_order";
pub(crate) const OPERATIONAL: &str = "_operational";
const GUIDS: &str = "_guids";

pub(crate) const PASSWORD: &str = "userPassword";
pub(crate) const LOCK: &str = "pwdAccountLockedTime";
pub(crate) const MEMBER: &str = "member";
pub(crate) const MEMBER_OF: &str = "memberOf";
pub(crate) const SID: &str = "objectSid";
pub(crate) const ACCOUNT_CONTROL: &str = "userAccountControl";
pub(crate) const PRIMARY_GROUP: &str = "primaryGroupID";

/// Operational attributes that decide whether an account can log in.
pub(crate) const ACCOUNT_STATE: [&str; 6] =
    [LOCK, "pwdPolicySubentry", "pwdReset", "pwdStartTime", "pwdEndTime", "nsAccountLock"];

/// Operational attributes that make a password expire. They are captured together with it.
pub(crate) const PASSWORD_AGE: [&str; 2] = ["pwdChangedTime", "pwdGraceUseTime"];

/// The operational attributes of subentries.
pub(crate) const ADMINISTRATIVE: [&str; 2] = ["subtreeSpecification", "administrativeRole"];

/// Further columns for Active Directory.
const DOMAIN_COLUMNS: [&str; 5] = ["sAMAccountName", "userPrincipalName", ACCOUNT_CONTROL, SID, MEMBER_OF];

pub(crate) const COLUMNS: [&str; 16] = [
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

/// Which columns a class has besides the common ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// None, as in the snapshots of earlier releases. These have no subentries either.
    Basic,
    /// The order of values, and operational attributes.
    Complete,
    /// Those of Active Directory, which keeps no order.
    ActiveDirectory,
}

impl Layout {
    pub(crate) fn of(schema: &ClassSchema) -> Self {
        match (schema.column_named(GUID), schema.column_named(ORDER)) {
            (Some(_), _) => Self::ActiveDirectory,
            (None, Some(_)) => Self::Complete,
            (None, None) => Self::Basic,
        }
    }

    pub(crate) const fn key(self) -> &'static str {
        if matches!(self, Self::ActiveDirectory) { GUID } else { UUID }
    }

    pub(crate) fn schema(self, has_passwords: bool, earlier: Option<&ClassSchema>) -> ClassSchema {
        let own = match self {
            Self::Basic => Vec::new(),
            Self::Complete => vec![ORDER, OPERATIONAL],
            Self::ActiveDirectory => DOMAIN_COLUMNS.into_iter().chain([GUIDS]).collect(),
        };
        let common = [self.key(), DN].into_iter().chain(COLUMNS).chain([OTHER, PATH, LINKS]);
        let names = common.chain(has_passwords.then_some(HASHES)).chain(own);
        let kind = |name| if [ORDER, GUIDS].contains(&name) { ANNOTATION } else { "text" };
        document::schema(CLASS, &[self.key()], names.map(|name| (name.to_owned(), kind(name).to_owned())), earlier)
    }
}

pub(crate) fn has_passwords(schema: &ClassSchema) -> bool {
    schema.column_named(HASHES).is_some()
}

pub(crate) fn is_secret(name: &str) -> bool {
    SECRETS.iter().any(|it| it.eq_ignore_ascii_case(name.split(';').next().unwrap_or(name)))
}

pub(crate) fn is_operational(name: &str) -> bool {
    ACCOUNT_STATE.contains(&name) || PASSWORD_AGE.contains(&name) || ADMINISTRATIVE.contains(&name)
}

fn is_column(name: &str) -> bool {
    COLUMNS.contains(&name) || DOMAIN_COLUMNS.contains(&name)
}

/// The record of an entry below `base`. It has passwords only if the schema does.
pub(crate) fn to_document(schema: &ClassSchema, base: &str, entry: Entry) -> Document {
    let Entry { dn, mut attributes, guids, confidential } = entry;
    let (layout, path) = (Layout::of(schema), normalised(&dn));
    let key: String = texts(&attributes, layout.key()).collect();
    attributes.remove(layout.key());
    let links = links(&attributes, &path, &normalised(base)).to_string();
    let mut document: Document =
        [(layout.key(), key), (DN, dn), (PATH, path), (LINKS, links)].map(|(name, it)| (name.to_owned(), it)).into();
    let mut objects: BTreeMap<&str, Json> = BTreeMap::new();
    for (name, values) in attributes {
        let column = match name.as_str() {
            name if is_secret(name) || confidential.contains(name) => HASHES,
            name if layout == Layout::Complete && is_operational(name) => OPERATIONAL,
            _ => OTHER,
        };
        if column == HASHES && !has_passwords(schema) {
            continue;
        }
        if layout == Layout::Complete && !values.is_sorted() {
            objects.entry(ORDER).or_default().set(&name, positions(&values));
        }
        objects.entry(column).or_default().set(&name, to_json(values));
    }
    objects.insert(GUIDS, Json::Object(guids));
    for (column, object) in objects {
        let has_column = |name: &str| column == OTHER && is_column(name) && schema.column_named(name).is_some();
        spread(&mut document, object, has_column, column);
    }
    document
}

fn links(attributes: &Attributes, path: &str, base: &str) -> Json {
    let named = REFERENCES.iter().flat_map(|(name, kind)| texts(attributes, name).map(|dn| (*kind, normalised(dn))));
    let mut links: BTreeMap<&str, BTreeSet<String>> = BTreeMap::new();
    for (kind, target) in named.chain([("parent", split(path).1.to_owned())]) {
        if is_within(&target, base) {
            links.entry(kind).or_default().insert(target);
        }
    }
    Json::object(links.into_iter().map(|(kind, all)| (kind, all.into_iter().map(Json::String).collect())))
}

/// For each value in sorted order, its position on the server.
fn positions(values: &[Vec<u8>]) -> Json {
    let mut positions: Vec<usize> = (0..values.len()).collect();
    positions.sort_by_key(|at| values.get(*at));
    positions.into_iter().map(|at| Json::Raw(at.to_string())).collect()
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

/// The attributes of a record without its key. Values are in the server's order, if that is known.
pub(crate) fn attributes(document: &Document) -> Attributes {
    let bytes = |value: &Json| match value {
        Json::String(text) => text.clone().into_bytes(),
        Json::Raw(number) => number.as_bytes().to_vec(),
        binary => STANDARD.decode(binary.get("base64").text()).unwrap_or_default(),
    };
    let [order, hashes, operational] = [ORDER, HASHES, OPERATIONAL].map(|name| Json::from_cell(field(document, name)));
    let ordered = |(name, values): (String, Json)| {
        let (mut values, positions): (Vec<_>, _) =
            (values.items().iter().enumerate().collect(), order.get(&name).items());
        if positions.len() == values.len() {
            values.sort_by_key(|(at, _)| positions.get(*at).and_then(Json::count));
        }
        (name, values.into_iter().map(|(_, value)| bytes(value)).collect())
    };
    [collect(document, is_column, OTHER), hashes, operational]
        .into_iter()
        .flat_map(Json::into_members)
        .map(ordered)
        .collect()
}

/// The `objectGUID` of each entry that a record of Active Directory refers to, by attribute and DN.
pub(crate) fn guids(document: &Document) -> Json {
    Json::from_cell(field(document, GUIDS))
}

/// The attributes that differ, with their wanted values; no values for one that should be removed.
pub(crate) fn changed(wanted: &Attributes, found: &Attributes) -> Attributes {
    let names = wanted.keys().chain(found.keys()).filter(|name| wanted.get(*name) != found.get(*name));
    names.map(|name| (name.clone(), wanted.get(name).cloned().unwrap_or_default())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry() -> Entry {
        let values = vec![b"m".to_vec(), vec![0xff], b"a".to_vec(), b"z".to_vec()];
        let attributes = ["mail", "audio", PASSWORD].map(|name| (name.to_owned(), values.clone())).into();
        Entry { dn: "uid=ann,dc=x".to_owned(), attributes, ..Entry::default() }
    }

    #[test]
    fn text_and_binary_values_keep_their_order() {
        let document = to_document(&Layout::Complete.schema(true, None), "dc=x", entry());
        assert_eq!(attributes(&document), entry().attributes);
    }

    #[test]
    fn the_order_changes_no_column_of_earlier_releases() {
        let [basic, mut complete] =
            [Layout::Basic, Layout::Complete].map(|layout| to_document(&layout.schema(false, None), "dc=x", entry()));
        assert_eq!(complete.remove(ORDER).unwrap(), r#"{"audio":[2,0,3,1],"mail":[2,0,3,1]}"#);
        assert_eq!(complete, basic);
    }
}
