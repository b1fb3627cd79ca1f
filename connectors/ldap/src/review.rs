//! What the plan of a restore says about its writes: reopened access, and passwords and groups that are not restored.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::document::{Document, field};
use strongroom_api::store::{RestoreKind, Write};
use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};
use strongroom_core::error::Code;

use crate::access::{has_password, is_account, reopened, requires_password};
use crate::active_directory::ids::by_guid;
use crate::active_directory::write::{Location, NO_TOMBSTONE, locate, moved_away, name_in, primary_group, resolved};
use crate::directory::{Directory, Search};
use crate::dn::{normalised, split};
use crate::entries::{DN, GUID, Layout, MEMBER, MEMBER_OF, PATH, attributes, guids};
use crate::notes::Notes;
use crate::openldap::{Writer, unusable_password};
use crate::wire::{Attributes, any_of, texts};

/// The attributes in which groups list the DNs of their members.
const MEMBER_LISTS: [&str; 3] = [MEMBER, "uniqueMember", "roleOccupant"];

/// The accounts whose groups one search looks for.
const ACCOUNTS_AT_ONCE: usize = 100;

fn display(value: &[u8]) -> String {
    let text = std::str::from_utf8(value).ok().filter(|text| !text.contains(char::is_control));
    text.unwrap_or("a binary value").to_owned()
}

/// The wanted and the current state of the entries that are created or changed.
fn states(writes: &[Write]) -> impl Iterator<Item = (&Document, Option<&Document>)> {
    writes.iter().filter_map(|write| match write {
        Write::Create(wanted) => Some((wanted, None)),
        Write::Update { wanted, found } => Some((wanted, Some(found))),
        Write::Delete(_) => None,
    })
}

/// Reviews writes to OpenLDAP.
pub(crate) fn openldap(state: &mut Writer, layout: Layout, writes: &[Write], kind: RestoreKind) {
    for (wanted, found) in states(writes) {
        let (dn, after) = (field(wanted, DN), state.storable(wanted));
        let before = found.map_or_default(|found| state.storable(found));
        let notes = &mut state.notes;
        if kind != RestoreKind::IntoEmpty {
            for way in reopened(&after, &before, &display).into_iter().chain(moved_back(wanted, found, &after)) {
                notes.add(Caveat::ReopensAccess.finding(dn, way));
            }
        }
        if found.is_some() || !is_account(&after) {
            continue;
        }
        if layout == Layout::Basic {
            let message = "this snapshot does not record account locks. Lock the account again if it was locked";
            notes.add(Finding::warning(dn, message));
        }
        if !has_password(&after) && requires_password(&after) {
            notes.add(unusable_password(dn));
        } else if !has_password(&after) && kind != RestoreKind::IntoEmpty {
            notes.add(Finding::warning(dn, "is re-created without a password. Set one with ldappasswd"));
        }
    }
}

/// Names the entries that have taken the DN of a deleted one, and that a full restore therefore overwrites.
pub(crate) fn namesakes(directory: &mut Directory, writes: &[Write], notes: &mut Notes) -> Result<(), SourceError> {
    for dn in states(writes).filter(|(_, found)| found.is_none()).map(|(wanted, _)| field(wanted, DN)) {
        if directory.first(Search::entry(dn, &["1.1"]))?.is_some() {
            notes.add(Finding::warning(dn, "is now another entry, which is overwritten and loses any password"));
        }
    }
    Ok(())
}

/// Accounts are often closed by moving them to a container in which applications don't search.
fn moved_back(wanted: &Document, found: Option<&Document>, account: &Attributes) -> Option<String> {
    let [to, from] = [wanted, found?].map(|it| split(field(it, PATH)).1);
    (to != from && is_account(account)).then(|| format!("the account moves back from {from}"))
}

/// Says of each account that a partial restore re-creates in OpenLDAP which groups list it afterwards.
pub(crate) fn memberships(directory: &mut Directory, writes: &[Write], notes: &mut Notes) -> Result<(), SourceError> {
    let created = states(writes).filter(|(wanted, found)| found.is_none() && is_account(&attributes(wanted)));
    let accounts: Vec<&str> = created.map(|(wanted, _)| field(wanted, DN)).collect();
    let mut groups: BTreeMap<String, BTreeSet<String>> =
        accounts.iter().map(|dn| (normalised(dn), BTreeSet::new())).collect();
    let mut see = |dn: &str, group: &Attributes| {
        for member in MEMBER_LISTS.iter().flat_map(|name| texts(group, name)) {
            groups.entry(normalised(member)).and_modify(|all| all.extend([dn.to_owned()]));
        }
    };
    states(writes).for_each(|(wanted, _)| see(field(wanted, DN), &attributes(wanted)));
    let base = directory.endpoint.base.clone();
    let planned: BTreeSet<&str> = writes.iter().map(|write| field(write.document(), DN)).collect();
    for batch in accounts.chunks(ACCOUNTS_AT_ONCE) {
        let filter = format!("(|{})", MEMBER_LISTS.map(|name| any_of(name, batch)).concat());
        directory.search(Search::subtree(&base, &filter, &MEMBER_LISTS), &mut |_, group| {
            if !planned.contains(group.dn.as_str()) {
                see(&group.dn, &group.attributes);
            }
            Ok(())
        })?;
    }
    for dn in accounts {
        let listing = Vec::from_iter(groups.remove(&normalised(dn)).unwrap_or_default()).join("; ");
        notes.add(if listing.is_empty() {
            let message = "no group lists its DN after this restore. Memberships are stored in the groups: restore them too \
                           with --record ldap_entry:cn=GROUP, or take the deletion back with `strongroom revert`";
            Finding::warning(dn, message)
        } else {
            Finding::warning(dn, format!("is a member of {listing} after this restore. Restore any other group too"))
        });
    }
    Ok(())
}

/// Reviews writes to Active Directory. A partial restore fails if none of them is possible.
pub(crate) fn active_directory(
    directory: &mut Directory,
    writes: &[Write],
    kind: RestoreKind,
    notes: &mut Notes,
) -> Result<(), SourceError> {
    let revived: BTreeSet<String> = states(writes).map(|(wanted, _)| by_guid(field(wanted, GUID))).collect();
    let mut impossible = Vec::new();
    for (wanted, found) in states(writes) {
        let (dn, mut after) = (field(wanted, DN), resolved(wanted, found.unwrap_or(wanted)));
        if found.is_none() {
            let obstacle = match locate(directory, wanted)? {
                Some(Location::Deleted(_)) => None,
                Some(Location::Moved(elsewhere)) => Some(moved_away(&elsewhere)),
                None => Some(NO_TOMBSTONE.to_owned()),
            };
            if let Some(why) = obstacle {
                impossible.push(Finding::warning(dn, format!("can't be restored: {why}")));
                continue;
            }
            revival(directory, wanted, &revived, notes)?;
        }
        after.remove(MEMBER_OF);
        let known = guids(wanted);
        let names: BTreeMap<Vec<u8>, &str> = known
            .members()
            .flat_map(|(_, it)| it.members())
            .map(|(dn, guid)| (by_guid(guid.text()).into_bytes(), dn))
            .collect();
        let show = |value: &[u8]| display(names.get(value).map_or(value, |dn| dn.as_bytes()));
        let before = found.map_or_default(|found| resolved(found, found));
        for way in reopened(&after, &before, &show).into_iter().chain(moved_back(wanted, found, &after)) {
            notes.add(Caveat::ReopensAccess.finding(dn, way));
        }
    }
    if let Some(first) = impossible.first().filter(|_| kind == RestoreKind::Partial && impossible.len() == writes.len())
    {
        let next = "Use an administrator of the snapshot's domain. If the tombstone has expired, create a new entry from \
                    the attributes that `strongroom export` prints.";
        return Err(SourceError::engine(Code::TargetFailed, &first.subject, &first.message).advise(next));
    }
    for finding in impossible {
        notes.add(finding);
    }
    Ok(())
}

/// Names the groups that a revived entry joins. `revived` has the other entries of the plan, as far as they are known.
fn revival(
    directory: &mut Directory,
    wanted: &Document,
    revived: &BTreeSet<String>,
    notes: &mut Notes,
) -> Result<(), SourceError> {
    let (dn, after) = (field(wanted, DN), resolved(wanted, wanted));
    let primary = primary_group(&after);
    for group in texts(&after, MEMBER_OF).chain(primary.as_deref()) {
        if let Some(live) = directory.first(Search::entry(group, &["1.1"]))? {
            notes.add(Caveat::ReopensAccess.finding(dn, format!("rejoins the group {}", live.dn)));
        } else if !revived.contains(group) {
            let name = name_in(wanted, MEMBER_OF, group.as_bytes());
            notes.add(Finding::warning(dn, format!("rejoins the deleted group {name} only if that is restored too")));
        }
    }
    if is_account(&after) {
        notes.add(Finding::warning(dn, "needs a new password, unless the domain's Recycle Bin has kept the old one"));
    }
    Ok(())
}
