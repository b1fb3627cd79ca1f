//! Writes entries to OpenLDAP. The Relax Rules control lets a login with `manage` access set their `entryUUID` and the
//! age of their passwords.

use std::collections::{BTreeMap, BTreeSet};

use ldap3::LdapResult;
use ldap3::controls::{ManageDsaIt, RawControl, RelaxRules};
use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use crate::directory::{ALREADY_EXISTS, Directory, INSUFFICIENT_ACCESS, Search, UNDEFINED_ATTRIBUTE, refusal};
use crate::dn::normalised;
use crate::entries::{
    ACCOUNT_STATE, DN, LOCK, Layout, MEMBER, MEMBER_OF, PASSWORD, PASSWORD_AGE, UUID, attributes, changed,
};
use crate::notes::Notes;
use crate::subtree::Subtree;
use crate::wire::{Attributes, add, added, any_of, attribute, delete, replace, replacements, values};

/// A salted hash whose digest is all zeros, so that no known password matches it.
const UNUSABLE_PASSWORD: &[u8] = b"{SSHA}AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA";

const OBJECT_CLASS_VIOLATION: u32 = 65;

/// The attributes from which the `memberof` overlay computes `memberOf`.
const MEMBERSHIPS: [&str; 2] = [MEMBER, "uniqueMember"];

/// The finding for an entry that gets [`UNUSABLE_PASSWORD`].
pub(crate) fn unusable_password(dn: &str) -> Finding {
    let message = "the entry requires a password and the snapshot has none, so it gets an unusable one. Set a new one \
                   with ldappasswd";
    Caveat::Adapted.finding(dn, message)
}

/// The state of one restore.
#[derive(Default)]
pub(crate) struct Writer {
    /// The operational attributes that the server does not know, because it lacks their overlay.
    unknown: Vec<&'static str>,
    /// By `entryUUID`, the attributes of which only the order was written. If it still differs, the server sorts them.
    reordered: BTreeMap<String, BTreeSet<String>>,
    /// The entries in which the login may not set the age of the password.
    unmanaged: BTreeSet<String>,
    /// The groups that listed an entry before it was created.
    stale_groups: BTreeSet<String>,
    pub(crate) notes: Notes,
}

impl Writer {
    pub(crate) fn new(directory: &mut Directory) -> Result<Self, SourceError> {
        let mut unknown = Vec::new();
        for name in ACCOUNT_STATE.into_iter().chain(PASSWORD_AGE).chain([MEMBER_OF]) {
            unknown.extend((directory.compare("", name, "0")? == UNDEFINED_ATTRIBUTE).then_some(name));
        }
        Ok(Self { unknown, ..Self::default() })
    }

    /// The attributes of a record that the server can store. An unusable password counts as none.
    pub(crate) fn storable(&mut self, document: &Document) -> Attributes {
        let (dn, mut all) = (field(document, DN), attributes(document));
        all.retain(|name, values| name != PASSWORD || *values != [UNUSABLE_PASSWORD]);
        for name in self.unknown.iter().filter(|name| all.remove(**name).is_some()) {
            self.notes.add(Caveat::LeftOut.finding(dn, format!("{name}, which the target does not know")));
            if [LOCK, "nsAccountLock", "pwdEndTime"].contains(name) {
                let message =
                    format!("the target can't enforce {name}. Give it the source's password policy overlay first");
                self.notes.add(Caveat::ReopensAccess.finding(dn, message));
            }
        }
        all
    }

    /// The attributes to write, without those that an earlier pass found impossible to write.
    pub(crate) fn changes(&mut self, wanted: &Document, found: &Document) -> Attributes {
        let (key, dn) = (field(wanted, UUID), field(wanted, DN));
        let (wanted, found) = (self.storable(wanted), self.storable(found));
        let mut changes = changed(&wanted, &found);
        for name in self.reordered.get(key).into_iter().flatten() {
            if has_same_values(&wanted, &found, name) && changes.remove(name).is_some() {
                self.notes.add(
                    Caveat::Adapted.finding(dn, format!("the server keeps the values of {name} in another order")),
                );
            }
        }
        changes.retain(|name, _| !(self.unmanaged.contains(key) && PASSWORD_AGE.contains(&name.as_str())));
        changes
    }

    /// Makes a change, and returns why the server refused it.
    pub(crate) fn write(
        &mut self,
        subtree: &mut Subtree,
        layout: Layout,
        write: &Write,
    ) -> Result<Option<String>, SourceError> {
        match write {
            Write::Create(wanted) => self.create(subtree, layout, wanted),
            Write::Update { wanted, found } => self.update(&mut subtree.directory, wanted, found),
            Write::Delete(found) => Ok(refusal(&subtree.directory.delete(field(found, DN), controls(found))?)),
        }
    }

    fn create(
        &mut self,
        subtree: &mut Subtree,
        layout: Layout,
        wanted: &Document,
    ) -> Result<Option<String>, SourceError> {
        let (dn, mut all) = (field(wanted, DN), self.storable(wanted));
        all.insert(UUID.to_owned(), vec![field(wanted, UUID).into()]);
        let result = self.supplying_password(dn, all, |all| {
            let list = all.iter().map(|(name, values)| attribute(name, values)).collect();
            let controls = [controls(wanted), vec![RelaxRules.into()]].concat();
            subtree.directory.call(|connection| connection.with_controls(controls).add(dn, list))
        })?;
        if result.rc != ALREADY_EXISTS {
            return Ok(refusal(&result));
        }
        // Another entry has the DN. Its owner's password must not open the restored entry, unless the restore needs it.
        let is_login = subtree.directory.endpoint.bind_dn.as_deref().is_some_and(|it| normalised(it) == normalised(dn));
        match subtree.by_dns(&layout.schema(!is_login, None), &[dn.to_owned()])?.first() {
            Some(other) => self.modify(&mut subtree.directory, wanted, other),
            None => Ok(refusal(&result)),
        }
    }

    fn update(
        &mut self,
        directory: &mut Directory,
        wanted: &Document,
        found: &Document,
    ) -> Result<Option<String>, SourceError> {
        let (dn, old_dn) = (field(wanted, DN), field(found, DN));
        if dn != old_dn
            && let Some(why) = refusal(&directory.rename(old_dn, dn, controls(found))?)
        {
            return Ok(Some(why));
        }
        self.modify(directory, wanted, found)
    }

    fn modify(
        &mut self,
        directory: &mut Directory,
        wanted: &Document,
        found: &Document,
    ) -> Result<Option<String>, SourceError> {
        let (key, dn) = (field(wanted, UUID), field(wanted, DN));
        // The overlay stamps a new password, so the age is written afterwards.
        let (age, mut changes): (Attributes, Attributes) =
            self.changes(wanted, found).into_iter().partition(|(name, _)| PASSWORD_AGE.contains(&name.as_str()));
        let (after, before, mut controls) = (attributes(wanted), attributes(found), controls(found));
        let reordered: Vec<String> =
            changes.keys().filter(|it| has_same_values(&after, &before, it)).cloned().collect();
        if key != field(found, UUID) {
            changes.insert(UUID.to_owned(), vec![key.into()]);
            controls.push(RelaxRules.into());
        }
        if !changes.is_empty() {
            let result =
                self.supplying_password(dn, changes, |it| replace_keeping_lock(directory, dn, it, &controls))?;
            if result.rc != 0 {
                return Ok(refusal(&result));
            }
        }
        if !reordered.is_empty() {
            self.reordered.entry(key.to_owned()).or_default().extend(reordered);
        }
        if age.is_empty() {
            return Ok(None);
        }
        let result = directory.modify(dn, replacements(&age), vec![RelaxRules.into()])?;
        if result.rc != INSUFFICIENT_ACCESS {
            return Ok(refusal(&result));
        }
        self.unmanaged.insert(key.to_owned());
        self.notes.add(Caveat::LeftOut.finding(dn, "the age of the password, because the login lacks manage access"));
        Ok(None)
    }

    /// Sends attributes, and again with an unusable password if an object class requires one.
    fn supplying_password(
        &mut self,
        dn: &str,
        mut attributes: Attributes,
        mut send: impl FnMut(&Attributes) -> Result<LdapResult, SourceError>,
    ) -> Result<LdapResult, SourceError> {
        let result = send(&attributes)?;
        let is_required = result.rc == OBJECT_CLASS_VIOLATION && result.text.contains(PASSWORD);
        if !is_required || !values(&attributes, PASSWORD).is_empty() {
            return Ok(result);
        }
        attributes.insert(PASSWORD.to_owned(), vec![UNUSABLE_PASSWORD.to_vec()]);
        let result = send(&attributes)?;
        if result.rc == 0 {
            self.notes.add(unusable_password(dn));
        }
        Ok(result)
    }

    /// Remembers the groups that list some new entries. The `memberof` overlay does not update such entries.
    pub(crate) fn created(&mut self, directory: &mut Directory, dns: &[&str]) -> Result<(), SourceError> {
        if dns.is_empty() || self.unknown.contains(&MEMBER_OF) {
            return Ok(());
        }
        let (base, classes) =
            (directory.endpoint.base.clone(), ["groupOfNames", "groupOfUniqueNames", "groupOfMembers"]);
        let filter =
            format!("(&{}(|{}))", any_of("objectClass", &classes), MEMBERSHIPS.map(|it| any_of(it, dns)).concat());
        directory.search(Search::subtree(&base, &filter, &["1.1"]), &mut |_, group| {
            self.stale_groups.insert(group.dn);
            Ok(())
        })?;
        Ok(())
    }

    /// Writes the members of those groups again, unchanged, so that the server sets `memberOf`.
    pub(crate) fn refresh_groups(&mut self, directory: &mut Directory) -> Result<(), SourceError> {
        for dn in std::mem::take(&mut self.stale_groups) {
            let stored = [RawControl::from(ManageDsaIt)];
            let group = directory.first(Search { controls: &stored, ..Search::entry(&dn, &MEMBERSHIPS) })?;
            for (name, members) in &group.unwrap_or_default().attributes {
                // Unlike a replacement, this can't undo a concurrent change.
                let result = directory.modify(&dn, vec![delete(name, members), add(name, members)], Vec::new())?;
                if let Some(why) = refusal(&result) {
                    self.notes.add(Caveat::LeftOut.finding(&dn, format!("memberOf in its re-created members: {why}")));
                }
            }
        }
        Ok(())
    }
}

fn has_same_values(one: &Attributes, other: &Attributes, name: &str) -> bool {
    values(one, name).len() == values(other, name).len() && added(one, other, name).is_empty()
}

/// Without a control, the server answers a change of a referral with that referral.
fn controls(document: &Document) -> Vec<RawControl> {
    Vec::from_iter(attributes(document).contains_key("ref").then(|| ManageDsaIt.into()))
}

/// Replaces attributes. The `ppolicy` overlay unlocks an account whose password changes, unless the request deletes the
/// lock itself. So the request sets the lock, deletes it and adds it, and the account is never open.
fn replace_keeping_lock(
    directory: &mut Directory,
    dn: &str,
    changes: &Attributes,
    controls: &[RawControl],
) -> Result<LdapResult, SourceError> {
    let live = if changes.contains_key(PASSWORD) { directory.first(Search::entry(dn, &[LOCK]))? } else { None };
    let live = live.unwrap_or_default().attributes;
    let mut list = replacements(changes);
    if let Some(current) = live.get(LOCK) {
        let lock = changes.get(LOCK).unwrap_or(current);
        list.extend([replace(LOCK, current), delete(LOCK, &[])]);
        list.extend((!lock.is_empty()).then(|| add(LOCK, lock)));
    }
    directory.modify(dn, list, controls.to_vec())
}
