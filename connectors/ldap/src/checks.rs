//! The checks of `source test`: what this connector assumes of a directory server.

use std::collections::HashSet;

use strongroom_api::document::{Document, field};
use strongroom_api::{InPlace, Side};
use strongroom_connector::checks::{Checks, Outcome, TestRecord, existing_record_lifecycle};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::directory::{NO_SUCH_OBJECT, Search, refusal};
use crate::dn::normalised;
use crate::endpoint::Endpoint;
use crate::entries::{CLASS, DN};
use crate::subtree::Subtree;
use crate::wire::texts;

pub(crate) const WRITE_PLAN: &str =
    "Creates, changes, deletes and restores one organizational unit below the base DN, and deletes it again.";

/// The control of RFC 2696.
const PAGED_RESULTS: &str = "1.2.840.113556.1.4.319";

pub(crate) fn reads(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let mut subtree = Subtree::connect(endpoint, Side::Source)?;
    checks.run("ldap.paging", "The server offers paged searches", || {
        let root = subtree.directory.first(Search::entry("", &["supportedControl"]))?;
        let Some(root) = root.filter(|root| !root.attributes.is_empty()) else {
            return Ok(Outcome::NotRun("the login may not read supportedControl in the root DSE"));
        };
        let is_offered = texts(&root.attributes, "supportedControl").any(|control| control == PAGED_RESULTS);
        Ok(Outcome::require(is_offered, "it does not, so its size limit applies to the whole subtree"))
    });
    let mut base = None;
    let is_found = checks.run("ldap.by_dn", "A filter finds an entry by its DN", || {
        base = by_dn(&mut subtree, &endpoint.base)?;
        Ok(Outcome::require(base.is_some(), "the base entry is not found, so restores can't see that a DN is in use"))
    });
    checks.run_if(is_found, "ldap.by_id", "A filter finds an entry by its entryUUID or objectGUID", || {
        let layout = subtree.layout();
        let key = field(&base.unwrap_or_default(), layout.key()).to_owned();
        Ok(Outcome::count(1, subtree.by_keys(&layout.schema(false, None), &[key])?.len() as u64))
    });
    Ok(())
}

/// The entry is added directly, because a restore into Active Directory can only revive one.
pub(crate) fn writes(endpoint: &Endpoint, marker: &str, checks: &mut Checks) -> Result<(), SourceError> {
    let mut subtree = Subtree::connect(endpoint, Side::Target)?;
    let dn = format!("ou={marker},{}", endpoint.base);
    let outcome = |refused: Option<String>| {
        refused.map_or(Ok(Outcome::Passed), |why| Err(SourceError::engine(Code::TargetFailed, &dn, why)))
    };
    let values = [("objectClass", "organizationalUnit"), ("ou", marker), ("description", "Zürich, 東京")];
    let attributes = Vec::from(values.map(|(name, value)| (name, HashSet::from([value]))));
    outcome(refusal(&subtree.directory.call(|connection| connection.add(&dn, attributes))?))?;
    if subtree.is_active_directory() {
        checks.leaves("Active Directory keeps the deleted organizational unit until its tombstone expires.");
    }
    let mut created = None;
    checks.run("write.create", "A record can be created", || {
        created = by_dn(&mut subtree, &dn)?;
        Ok(Outcome::require(created.is_some(), "the server accepted the entry, but does not return it"))
    });
    if let Some(entry) = created {
        let given = [subtree.layout().key(), DN].map(|name| (name, field(&entry, name)));
        let fields =
            given.iter().chain(values.iter().skip(1)).map(|&(name, it)| (name.to_owned(), it.to_owned())).collect();
        let record =
            TestRecord { class: CLASS.to_owned(), fields, change: ("description".to_owned(), "changed".to_owned()) };
        existing_record_lifecycle(checks, &InPlace(endpoint.clone()), &record);
    }
    // A server may have restored the entry under another id.
    checks.run("ldap.clean_up", "No entry is left at the test DN", || {
        let deleted = subtree.directory.delete(&dn, Vec::new())?;
        outcome(refusal(&deleted).filter(|_| deleted.rc != NO_SUCH_OBJECT))
    });
    Ok(())
}

fn by_dn(subtree: &mut Subtree, dn: &str) -> Result<Option<Document>, SourceError> {
    let schema = subtree.layout().schema(false, None);
    let mut found = subtree.by_dns(&schema, &[dn.to_owned()])?.into_iter();
    Ok(found.find(|entry| normalised(field(entry, DN)) == normalised(dn)))
}
