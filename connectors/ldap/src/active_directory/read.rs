//! Reads entries of Active Directory: all ranges of their values, without what the server maintains itself.

use std::collections::BTreeSet;

use ldap3::LdapResult;
use ldap3::controls::RawControl;
use strongroom_connector::source::SourceError;

use super::ids::{guid_text, sid_text, split_extended};
use crate::directory::{Directory, EntryVisitor, Search, refusal};
use crate::entries::{GUID, MEMBER, MEMBER_OF, SID};
use crate::wire::{Entry, critical, number, texts};

/// The capability by which a domain controller identifies itself.
const CAPABILITY: &str = "1.2.840.113556.1.4.800";

/// The `systemFlags` of attributes that are not replicated, or are constructed.
const LOCAL_OR_CONSTRUCTED: i64 = 0b101;

/// The `searchFlags` of attributes such as LAPS passwords and disk recovery keys.
const CONFIDENTIAL: i64 = 0x80;

/// The `attributeSyntax` of DNs: alone, after binary data, and after a string.
const DN_SYNTAXES: [&str; 3] = ["2.5.5.1", "2.5.5.7", "2.5.5.14"];

/// Attributes that the server maintains although the schema does not say so. Writing an old value fails, or does harm:
/// an old RID pool would issue SIDs twice.
const MAINTAINED: [&str; 14] = [
    "creationTime",
    "fSMORoleOwner",
    "isCriticalSystemObject",
    "lastKnownParent",
    "lastLogonTimestamp",
    "lockoutTime",
    "modifiedCountAtLastProm",
    "mS-DS-CreatorSID",
    "nextRid",
    "nTSecurityDescriptor",
    "pwdLastSet",
    "rIDAvailablePool",
    "sAMAccountType",
    "sIDHistory",
];

/// Attributes that are captured although the schema reserves them for the system.
const CAPTURED: [&str; 5] = ["objectClass", GUID, SID, MEMBER_OF, "msDS-AllowedToActOnBehalfOfOtherIdentity"];

/// Attributes in which 0 means the same as no value. A revival sets them.
const OPTIONAL_COUNTS: [&str; 2] = ["adminCount", "operatorCount"];

/// What the schema says about attributes.
#[derive(Default)]
pub(crate) struct Domain {
    maintained: BTreeSet<String>,
    confidential: BTreeSet<String>,
    references: BTreeSet<String>,
}

/// Asks for DNs with their GUIDs, in text form.
pub(crate) fn extended_dns() -> RawControl {
    critical("1.2.840.113556.1.4.529", Some(&[0x30, 3, 2, 1, 1]))
}

impl Domain {
    /// Reads the schema; `None` if the server is not a domain controller.
    pub(crate) fn detect(directory: &mut Directory) -> Result<Option<Self>, SourceError> {
        let root = directory.first(Search::entry("", &["supportedCapabilities", "schemaNamingContext"]))?;
        let root = root.unwrap_or_default().attributes;
        if !texts(&root, "supportedCapabilities").any(|it| it == CAPABILITY) {
            return Ok(None);
        }
        let base: String = texts(&root, "schemaNamingContext").collect();
        let requested = ["lDAPDisplayName", "systemOnly", "systemFlags", "searchFlags", "linkID", "attributeSyntax"];
        let filter = "(&(attributeSyntax=*)(|(systemOnly=TRUE)(systemFlags:1.2.840.113556.1.4.804:=5)\
                      (searchFlags:1.2.840.113556.1.4.804:=128)(oMSyntax=127)))";
        let mut domain = Self { maintained: MAINTAINED.map(str::to_owned).into(), ..Self::default() };
        let result = directory.search(Search::subtree(&base, filter, &requested), &mut |_, definition| {
            domain.define(&definition);
            Ok(())
        })?;
        if result.rc != 0 || domain.references.is_empty() {
            let next = format!("Set bind_dn in the URL to an account of the domain that may read {base}.");
            return Err(directory.search_failed(&result).about("the schema").advise(next));
        }
        Ok(Some(domain))
    }

    fn define(&mut self, Entry { attributes, .. }: &Entry) {
        let name: String = texts(attributes, "lDAPDisplayName").collect();
        let has_flag = |flags, mask: i64| number(attributes, flags).is_some_and(|it| it & mask != 0);
        let is_back_link = has_flag("linkID", 1);
        let is_reserved = texts(attributes, "systemOnly").any(|it| it == "TRUE");
        if (is_reserved || is_back_link || has_flag("systemFlags", LOCAL_OR_CONSTRUCTED)) && !CAPTURED.contains(&&*name)
        {
            self.maintained.insert(name.clone());
        }
        if has_flag("searchFlags", CONFIDENTIAL) {
            self.confidential.insert(name.clone());
        }
        if texts(attributes, "attributeSyntax").any(|it| DN_SYNTAXES.contains(&it)) {
            self.references.insert(name);
        }
    }

    /// Visits the entries of the subtree that match. One whose values can't all be read goes to `unreadable` instead, as
    /// its DN and the server's result.
    pub(crate) fn search(
        &self,
        directory: &mut Directory,
        filter: &str,
        unreadable: &mut Vec<(String, LdapResult)>,
        visit: &mut EntryVisitor<'_>,
    ) -> Result<LdapResult, SourceError> {
        // Windows splits any large attribute into ranges, and Samba only on request.
        let (base, members) = (directory.endpoint.base.clone(), range(directory, MEMBER, 0));
        let (requested, controls) = (["*", members.as_str()], [extended_dns()]);
        let search = Search { controls: &controls, ..Search::subtree(&base, filter, &requested) };
        directory.search(search, &mut |directory, mut entry| {
            if let Some(plain) = split_extended(&entry.dn).map(|(_, dn)| dn.to_owned()) {
                entry.dn = plain;
            }
            entry.attributes.retain(|name, values| {
                let name = name.split(';').next().unwrap_or(name);
                !(self.maintained.contains(name) || OPTIONAL_COUNTS.contains(&name) && *values == [b"0"])
            });
            if let Some(failure) = read_ranges(directory, &mut entry)? {
                unreadable.push((entry.dn, failure));
                return Ok(());
            }
            visit(directory, self.decode(entry))
        })
    }

    /// Turns binary ids into text, and separates DNs from their GUIDs.
    fn decode(&self, mut entry: Entry) -> Entry {
        for (name, values) in &mut entry.attributes {
            entry.confidential.extend(self.confidential.get(name).cloned());
            for value in values.iter_mut() {
                let text = match name.as_str() {
                    GUID => guid_text(value),
                    SID => sid_text(value),
                    _ if self.references.contains(name) => std::str::from_utf8(value).ok().and_then(|text| {
                        let (data, extended) = text.split_at(text.rfind("<GUID=")?);
                        let (guid, dn) = split_extended(extended)?;
                        if name != "objectCategory" {
                            entry.guids.entry(name.clone()).or_default().set(dn, guid.into());
                        }
                        Some(format!("{data}{dn}"))
                    }),
                    _ => None,
                };
                if let Some(text) = text {
                    *value = text.into_bytes();
                }
            }
            // Ranges overlap if values are added while they are read.
            values.sort();
            values.dedup();
        }
        entry
    }
}

fn range(directory: &Directory, name: &str, first: i64) -> String {
    format!("{name};range={first}-{}", first.saturating_add(i64::from(directory.endpoint.page_size) - 1))
}

/// Splits `member;range=0-1499` into the name and the start of the next range. The last range ends with `*`.
fn split_range(description: &str) -> (&str, Option<i64>) {
    let Some((name, bounds)) = description.split_once(";range=") else { return (description, None) };
    (name, bounds.split_once('-').and_then(|(_, last)| last.parse::<i64>().ok()?.checked_add(1)))
}

/// Replaces each ranged attribute with all its values. Returns the result of a request that failed.
fn read_ranges(directory: &mut Directory, entry: &mut Entry) -> Result<Option<LdapResult>, SourceError> {
    let mut pending = Vec::from_iter(std::mem::take(&mut entry.attributes));
    while let Some((description, values)) = pending.pop() {
        let (name, next) = split_range(&description);
        entry.attributes.entry(name.to_owned()).or_default().extend(values);
        let Some(next) = next else { continue };
        let (requested, controls) = (range(directory, name, next), [extended_dns()]);
        let (found, result) =
            directory.fetch(Search { controls: &controls, ..Search::entry(&entry.dn, &[&requested]) }, 0)?;
        if refusal(&result).is_some() {
            return Ok(Some(result));
        }
        pending.extend(found.into_iter().flat_map(|it| it.attributes));
    }
    Ok(None)
}
