//! Writes entries to Active Directory. A client can't choose a GUID or a SID, so a missing entry is revived from its
//! tombstone. References are written by GUID, so they follow a renamed entry and never lead to a namesake.

use std::slice::from_ref;

use ldap3::controls::RawControl;
use strongroom_api::document::{Document, field};
use strongroom_api::store::Write;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::record::ClassSchema;

use super::ids::{by_guid, guid_text};
use crate::directory::{ALREADY_EXISTS, Directory, NO_SUCH_OBJECT, Search, refusal};
use crate::dn::split;
use crate::entries::{ACCOUNT_CONTROL, DN, GUID, MEMBER, MEMBER_OF, PRIMARY_GROUP, SID, attributes, changed, guids};
use crate::notes::Notes;
use crate::subtree::Subtree;
use crate::wire::{Attributes, add, added, critical, delete, replace, replacements, texts, values};

/// The members that one request adds or removes.
const MEMBERS_AT_ONCE: usize = 500;

/// Why an entry without a tombstone is not restored.
pub(crate) const NO_TOMBSTONE: &str = "the domain has no deleted object with its objectGUID that the login can read. The \
                                       tombstone has expired, the login is not an administrator, or this is another domain";

fn show_deleted() -> RawControl {
    critical("1.2.840.113556.1.4.417", None)
}

/// Where an entry is that the subtree lacks.
pub(crate) enum Location {
    /// The DN of its tombstone.
    Deleted(String),
    /// Its DN elsewhere in the domain.
    Moved(String),
}

pub(crate) fn locate(directory: &mut Directory, wanted: &Document) -> Result<Option<Location>, SourceError> {
    let (dn, controls) = (by_guid(field(wanted, GUID)), [show_deleted()]);
    let found = directory.first(Search { controls: &controls, ..Search::entry(&dn, &["isDeleted"]) })?;
    Ok(found.map(|it| if it.attributes.is_empty() { Location::Moved(it.dn) } else { Location::Deleted(it.dn) }))
}

/// Why an entry that has left the subtree is not restored. The restore would have no copy of it, and an undo would
/// delete it.
pub(crate) fn moved_away(dn: &str) -> String {
    format!(
        "it has moved out of the subtree, to {dn}. Restore it with --record, and the domain as the target's base DN"
    )
}

/// The attributes of a record, with references in the form `<GUID=…>`. `other` supplies the GUIDs that it lacks.
pub(crate) fn resolved(document: &Document, other: &Document) -> Attributes {
    let (known, mut all) = ([guids(document), guids(other)], attributes(document));
    for (name, values) in &mut all {
        for value in values.iter_mut() {
            let dn = String::from_utf8_lossy(value);
            if let Some(guid) = known.iter().map(|it| it.get(name).get(&dn)).find(|it| !it.is_null()) {
                *value = by_guid(guid.text()).into_bytes();
            }
        }
        values.sort();
    }
    all
}

/// The attributes to write. A rename sets the naming attribute, and memberships are attributes of the groups.
pub(crate) fn changes(wanted: &Document, found: &Document) -> Attributes {
    let naming = split(field(wanted, DN)).0.split('=').next().unwrap_or_default();
    let mut changes = changed(&resolved(wanted, found), &resolved(found, found));
    changes.retain(|name, _| name != MEMBER_OF && !name.eq_ignore_ascii_case(naming));
    changes
}

/// The DN that a value of [`resolved`] has in a record.
pub(crate) fn name_in(document: &Document, attribute: &str, value: &[u8]) -> String {
    let known = guids(document);
    let found = known.get(attribute).members().find(|(_, guid)| by_guid(guid.text()).as_bytes() == value);
    found.map_or_else(|| String::from_utf8_lossy(value).into_owned(), |(dn, _)| dn.to_owned())
}

/// The primary group of an account, as a DN of the form `<SID=…>`.
pub(crate) fn primary_group(account: &Attributes) -> Option<String> {
    let (domain, _) = texts(account, SID).next()?.rsplit_once('-')?;
    Some(format!("<SID={domain}-{}>", texts(account, PRIMARY_GROUP).next()?))
}

/// Makes a change, and returns why the server refused all or a part of it.
pub(crate) fn write(
    subtree: &mut Subtree,
    schema: &ClassSchema,
    write: &Write,
    notes: &mut Notes,
) -> Result<Option<String>, SourceError> {
    match write {
        Write::Create(wanted) => revive(subtree, schema, wanted, notes),
        Write::Update { wanted, found } => update(&mut subtree.directory, wanted, found),
        Write::Delete(found) => Ok(refusal(&subtree.directory.delete(field(found, DN), Vec::new())?)),
    }
}

fn revive(
    subtree: &mut Subtree,
    schema: &ClassSchema,
    wanted: &Document,
    notes: &mut Notes,
) -> Result<Option<String>, SourceError> {
    let (guid, dn) = (field(wanted, GUID), field(wanted, DN));
    let tombstone = match locate(&mut subtree.directory, wanted)? {
        Some(Location::Deleted(tombstone)) => tombstone,
        Some(Location::Moved(elsewhere)) => return Ok(Some(moved_away(&elsewhere))),
        None => return Ok(Some(NO_TOMBSTONE.to_owned())),
    };
    let name = [dn.as_bytes().to_vec()];
    let undelete = vec![delete("isDeleted", &[]), replace("distinguishedName", &name)];
    if let Some(why) = refusal(&subtree.directory.modify(&tombstone, undelete, vec![show_deleted()])?) {
        return Ok(Some(why));
    }
    let found = subtree.by_keys(schema, &[guid.to_owned()])?;
    let refused = found.first().map(|found| update(&mut subtree.directory, wanted, found)).transpose()?.flatten();
    for group in texts(&resolved(wanted, wanted), MEMBER_OF) {
        let result = subtree.directory.modify(group, vec![add(MEMBER, &name)], Vec::new())?;
        // A deleted group gets its members when it is revived.
        if let Some(why) = refusal(&result).filter(|_| ![ALREADY_EXISTS, NO_SUCH_OBJECT].contains(&result.rc)) {
            let group = name_in(wanted, MEMBER_OF, group.as_bytes());
            notes.add(Finding::incomplete(dn, format!("was not added to {group}: {why}")));
        }
    }
    Ok(refused)
}

fn update(directory: &mut Directory, wanted: &Document, found: &Document) -> Result<Option<String>, SourceError> {
    let (dn, old_dn) = (field(wanted, DN), field(found, DN));
    if dn != old_dn
        && let Some(why) = refusal(&directory.rename(old_dn, dn, Vec::new())?)
    {
        return Ok(Some(why));
    }
    let (mut changes, mut refused) = (changes(wanted, found), Vec::new());
    let [has_members, has_primary_group] = [MEMBER, PRIMARY_GROUP].map(|name| changes.remove(name).is_some());
    // One rejected attribute does not stop the others.
    if !changes.is_empty() && directory.modify(dn, replacements(&changes), Vec::new())?.rc != 0 {
        for (name, values) in &changes {
            let hint =
                if name == ACCOUNT_CONTROL { " (an account may need a password before it is enabled)" } else { "" };
            let result = directory.modify(dn, vec![replace(name, values)], Vec::new())?;
            refused.extend(refusal(&result).map(|why| format!("{name}{hint}: {why}")));
        }
    }
    if has_members {
        refused.extend(set_members(directory, wanted, found)?);
    }
    if has_primary_group {
        refused.extend(set_primary_group(directory, wanted, found)?.map(|why| format!("{PRIMARY_GROUP}: {why}")));
    }
    Ok((!refused.is_empty()).then(|| refused.join("; ")))
}

/// Adds and removes the members that differ, and describes those that the server refuses.
fn set_members(directory: &mut Directory, wanted: &Document, found: &Document) -> Result<Vec<String>, SourceError> {
    let (dn, after, before) = (field(wanted, DN), resolved(wanted, found), resolved(found, found));
    let mut refused = Vec::new();
    for (is_added, members) in [(false, added(&before, &after, MEMBER)), (true, added(&after, &before, MEMBER))] {
        let mut send = |members: &[Vec<u8>]| {
            directory.modify(
                dn,
                vec![if is_added { add(MEMBER, members) } else { delete(MEMBER, members) }],
                Vec::new(),
            )
        };
        for batch in members.chunks(MEMBERS_AT_ONCE) {
            if send(batch)?.rc == 0 {
                continue;
            }
            for member in batch {
                let name = || name_in(if is_added { wanted } else { found }, MEMBER, member);
                refused.extend(refusal(&send(from_ref(member))?).map(|why| format!("{MEMBER} {}: {why}", name())));
            }
        }
    }
    Ok(refused)
}

/// An account must join a group before that can be its primary one. The server then makes it an ordinary member of the
/// former primary group, which it leaves unless the snapshot has that membership.
fn set_primary_group(
    directory: &mut Directory,
    wanted: &Document,
    found: &Document,
) -> Result<Option<String>, SourceError> {
    let (dn, after) = (field(wanted, DN), resolved(wanted, found));
    let Some((new, old)) = primary_group(&after).zip(primary_group(&attributes(found))) else { return Ok(None) };
    let member = [dn.as_bytes().to_vec()];
    let joined = directory.modify(&new, vec![add(MEMBER, &member)], Vec::new())?;
    let set = directory.modify(dn, vec![replace(PRIMARY_GROUP, values(&after, PRIMARY_GROUP))], Vec::new())?;
    if set.rc != 0 {
        return Ok(refusal(if [0, ALREADY_EXISTS].contains(&joined.rc) { &set } else { &joined }));
    }
    let former = directory.first(Search::entry(&old, &[GUID]))?.unwrap_or_default();
    let former = guid_text(&values(&former.attributes, GUID).concat()).map(|guid| by_guid(&guid));
    if texts(&after, MEMBER_OF).any(|group| Some(group) == former.as_deref()) {
        return Ok(None);
    }
    Ok(refusal(&directory.modify(&old, vec![delete(MEMBER, &member)], Vec::new())?))
}
