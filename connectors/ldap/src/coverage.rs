//! Finds out what a backup lacks: by design, or because access rules hide it from the login.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_connector::caveat::Caveat;
use strongroom_connector::source::{Finding, SourceError};

use crate::access::{ACCOUNT_CLASSES, requires_password};
use crate::directory::{Directory, INSUFFICIENT_ACCESS, Search};
use crate::dn::{normalised, split};
use crate::endpoint::Endpoint;
use crate::entries::{LOCK, Layout, PASSWORD, UUID};
use crate::notes::Notes;
use crate::wire::{Entry, any_of, number, texts};

const HAS_CHILDREN: &str = "hasSubordinates";
const HISTORY: &str = "pwdHistory";

/// The attributes that [`Census::see`] needs and removes.
pub(crate) const CENSUS_ATTRIBUTES: [&str; 2] = [HAS_CHILDREN, HISTORY];

/// The login, as an access rule or a limit of OpenLDAP names it.
pub(crate) fn login(endpoint: &Endpoint) -> String {
    endpoint.bind_dn.as_ref().map_or_else(|| "anonymous".to_owned(), |dn| format!("dn.exact=\"{dn}\""))
}

/// How to let the login read an attribute, or everything.
pub(crate) fn grant(endpoint: &Endpoint, attribute: Option<&str>) -> String {
    let attribute = attribute.map_or_default(|name| format!(" attrs={name}"));
    format!(
        "In OpenLDAP, add: olcAccess: {{0}}to dn.subtree=\"{}\"{attribute} by {} read by * break",
        endpoint.base,
        login(endpoint)
    )
}

/// What is known before the entries are read.
pub(crate) fn limits(directory: &mut Directory, layout: Layout) -> Result<Vec<Finding>, SourceError> {
    let endpoint = directory.endpoint.clone();
    let base = &endpoint.base;
    if layout == Layout::ActiveDirectory {
        let message = "passwords, which Active Directory does not reveal, and the entries' security descriptors";
        return Ok(vec![Caveat::NotCaptured.note(base, message)]);
    }
    let message = "passwords. Add with_hashes=true to the URL to include them";
    let mut findings = Vec::from_iter((!endpoint.passwords).then(|| Caveat::NotCaptured.note(base, message)));
    // A login can often read more of its own entry than of others.
    let own = endpoint.bind_dn.as_deref().map(normalised);
    let (accounts, _) = directory.fetch(Search::subtree(base, &any_of("objectClass", &ACCOUNT_CLASSES), &[UUID]), 2)?;
    let Some(account) = accounts.iter().find(|it| Some(normalised(&it.dn)) != own) else { return Ok(findings) };
    let mut hidden = |what: &str, attribute: &str| {
        let next = grant(&endpoint, Some(attribute));
        let message = format!("that {what} are captured, because the login can't read {attribute}. {next}");
        findings.push(Caveat::NotConfirmed.finding(base, message));
    };
    if !account.attributes.contains_key(UUID) {
        hidden("all entries", UUID);
    }
    if directory.compare(&account.dn, LOCK, "000001010000Z")? == INSUFFICIENT_ACCESS {
        hidden("account locks", LOCK);
    }
    // Comparing a password would count as a failed login. This filter is true unless the attribute is hidden.
    let filter = format!("(|({PASSWORD}=*)(!({PASSWORD}=*)))");
    if endpoint.passwords
        && directory.first(Search { filter: &filter, ..Search::entry(&account.dn, &["1.1"]) })?.is_none()
    {
        hidden("passwords", PASSWORD);
    }
    Ok(findings)
}

/// The number of entries according to OpenLDAP's monitor, if the login may read it and the subtree is a whole database.
pub(crate) fn monitored_count(directory: &mut Directory) -> Result<Option<u64>, SourceError> {
    // The container of all databases lists their suffixes too, but has no count.
    let filter = format!("(&(olmMDBEntries=*){})", any_of("namingContexts", &[&directory.endpoint.base]));
    let database = directory.first(Search::subtree("cn=Databases,cn=Monitor", &filter, &["olmMDBEntries"]))?;
    Ok(database.and_then(|it| number(&it.attributes, "olmMDBEntries")?.try_into().ok()))
}

/// Observes the entries of a backup.
#[derive(Default)]
pub(crate) struct Census {
    pub(crate) entries: u64,
    /// The DNs of entries that have children according to the server, by their normal form.
    containers: BTreeMap<String, String>,
    /// The parents of the entries that were returned.
    parents: BTreeSet<String>,
}

impl Census {
    pub(crate) fn see(&mut self, entry: &mut Entry, endpoint: &Endpoint, notes: &mut Notes) {
        let path = normalised(&entry.dn);
        self.entries += 1;
        self.parents.insert(split(&path).1.to_owned());
        if texts(&entry.attributes, HAS_CHILDREN).any(|it| it == "TRUE") {
            self.containers.insert(path, entry.dn.clone());
        }
        entry.attributes.remove(HAS_CHILDREN);
        if entry.attributes.remove(HISTORY).is_some() && endpoint.passwords {
            notes.add(Caveat::NotCaptured.note(&endpoint.base, "former passwords (pwdHistory)"));
        }
        if !endpoint.passwords && requires_password(&entry.attributes) {
            let message =
                "simpleSecurityObject requires a password; a restore re-creates the entry with an unusable one";
            notes.add(Finding::note(&entry.dn, message));
        }
    }

    /// After a search that was not cut short: reports the entries that it did not return.
    pub(crate) fn report_hidden(&self, counted: Option<u64>, endpoint: &Endpoint, notes: &mut Notes) {
        let next = grant(endpoint, None);
        for (_, dn) in self.containers.iter().filter(|(path, _)| !self.parents.contains(*path)) {
            notes.add(Finding::incomplete(dn, format!("has entries below it that the login can't read. {next}")));
        }
        if let Some(counted) = counted.filter(|counted| *counted > self.entries) {
            let message =
                format!("the server counts {counted} entries, and the login can read {}. {next}", self.entries);
            notes.add(Finding::incomplete(&endpoint.base, message));
        }
    }
}
