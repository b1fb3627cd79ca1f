//! Reads the entries of a subtree in the form of a class, from either kind of server.

use ldap3::LdapResult;
use ldap3::controls::{ManageDsaIt, RawControl};
use strongroom_api::Side;
use strongroom_api::document::Document;
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::SourceError;
use strongroom_core::record::ClassSchema;

use crate::active_directory::ids::guid_filter;
use crate::active_directory::read::Domain;
use crate::directory::{Directory, EntryVisitor, NO_SUCH_OBJECT, Search};
use crate::endpoint::Endpoint;
use crate::entries::{ACCOUNT_STATE, ADMINISTRATIVE, Layout, PASSWORD_AGE, UUID, has_passwords, to_document};
use crate::wire::{any_of, critical};

/// The control of RFC 3672 that makes a search return subentries instead of ordinary entries.
const SUBENTRIES: &str = "1.3.6.1.4.1.4203.1.10.1";

/// The result code for a control that the server does not support.
const UNSUPPORTED_CONTROL: u32 = 12;

/// How a search ended.
pub(crate) struct Outcome {
    pub(crate) result: LdapResult,
    /// The DNs of entries that were found but could not be read, each with the server's result.
    pub(crate) unreadable: Vec<(String, LdapResult)>,
}

pub(crate) struct Subtree {
    pub(crate) directory: Directory,
    domain: Option<Domain>,
}

impl Subtree {
    pub(crate) fn connect(endpoint: &Endpoint, side: Side) -> Result<Self, SourceError> {
        let mut directory = Directory::connect(endpoint, side)?;
        Ok(Self { domain: Domain::detect(&mut directory)?, directory })
    }

    pub(crate) const fn is_active_directory(&self) -> bool {
        self.domain.is_some()
    }

    /// The layout of a new snapshot.
    pub(crate) const fn layout(&self) -> Layout {
        if self.is_active_directory() { Layout::ActiveDirectory } else { Layout::Complete }
    }

    /// Visits the entries that match, with the attributes of a class. Other servers than Active Directory are also asked
    /// for those in `extra`.
    pub(crate) fn entries(
        &mut self,
        schema: &ClassSchema,
        filter: &str,
        extra: &[&str],
        visit: &mut EntryVisitor<'_>,
    ) -> Result<Outcome, SourceError> {
        let mut unreadable = Vec::new();
        if let Some(domain) = &self.domain {
            let result = domain.search(&mut self.directory, filter, &mut unreadable, visit)?;
            return Ok(Outcome { result, unreadable });
        }
        let (base, is_complete) = (self.directory.endpoint.base.clone(), Layout::of(schema) == Layout::Complete);
        let mut requested = [&["*", UUID, "ref"], extra].concat();
        if is_complete {
            requested.extend(ACCOUNT_STATE.iter().chain(&ADMINISTRATIVE));
            requested.extend(PASSWORD_AGE.iter().filter(|_| has_passwords(schema)));
        }
        // With this control, referrals are entries like any other, and dynamic groups are not expanded.
        let controls = [RawControl::from(ManageDsaIt)];
        let search = Search { controls: &controls, ..Search::subtree(&base, filter, &requested) };
        let mut result = self.directory.search(search, visit)?;
        if is_complete && result.rc == 0 {
            let filter = format!("(&(objectClass=subentry){filter})");
            let controls = [ManageDsaIt.into(), critical(SUBENTRIES, Some(&[1, 1, 0xff]))];
            let second = self.directory.search(Search { filter: &filter, controls: &controls, ..search }, visit)?;
            if second.rc != UNSUPPORTED_CONTROL {
                result = second;
            }
        }
        Ok(Outcome { result, unreadable })
    }

    /// Visits the records that match; there are none if the base does not exist yet.
    pub(crate) fn documents(
        &mut self,
        schema: &ClassSchema,
        filter: &str,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let outcome = self.entries(schema, filter, &[], &mut |directory, entry| {
            visit(to_document(schema, &directory.endpoint.base, entry))
        })?;
        let mut results = outcome.unreadable.iter().map(|(_, result)| result).chain([&outcome.result]);
        results
            .find(|it| ![0, NO_SUCH_OBJECT].contains(&it.rc))
            .map_or(Ok(()), |it| Err(self.directory.search_failed(it)))
    }

    fn matching(&mut self, schema: &ClassSchema, filter: &str) -> Result<Vec<Document>, SourceError> {
        let mut found = Vec::new();
        // Active Directory rejects an empty disjunction.
        if filter != "(|)" {
            self.documents(schema, filter, &mut |document| {
                found.push(document);
                Ok(())
            })?;
        }
        Ok(found)
    }

    pub(crate) fn by_keys(&mut self, schema: &ClassSchema, keys: &[String]) -> Result<Vec<Document>, SourceError> {
        let filter = if self.is_active_directory() {
            format!("(|{})", keys.iter().filter_map(|key| guid_filter(key)).collect::<String>())
        } else {
            any_of(UUID, keys)
        };
        self.matching(schema, &filter)
    }

    pub(crate) fn by_dns(&mut self, schema: &ClassSchema, dns: &[String]) -> Result<Vec<Document>, SourceError> {
        self.matching(schema, &any_of(if self.is_active_directory() { "distinguishedName" } else { "entryDN" }, dns))
    }

    /// The entries that have one of some values in an attribute.
    pub(crate) fn by_attribute(
        &mut self,
        schema: &ClassSchema,
        attribute: &str,
        values: &[String],
    ) -> Result<Vec<Document>, SourceError> {
        self.matching(schema, &any_of(attribute, values))
    }
}
