//! Finds the facets, fields and relationships that a server offers, by searching for one object of each.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::HttpClient;
use strongroom_api::document::schema;
use strongroom_connector::caveat::{Caveat, UNREADABLE};
use strongroom_connector::source::{Finding, SourceClass, SourceError};
use strongroom_core::record::ClassSchema;

use crate::endpoint::Endpoint;
use crate::facets::{BY, EMBEDDED, ID, LINK_KEY, MAIN, are_related, common_fields, own_fields};
use crate::search::{Answer, Cause, Hits, Rejection, Scope, default_fields, search};

const EXCLUDED: &str = "the URL excludes it";

/// The search that lists a class.
#[derive(Clone)]
pub(crate) struct Listing {
    pub(crate) facet: String,
    pub(crate) related: Option<String>,
    /// The fields besides the id: of the related facet, if there is one.
    pub(crate) fields: Vec<String>,
}

impl Listing {
    fn name(&self) -> String {
        self.related.as_ref().map_or_else(|| self.facet.clone(), |related| format!("{}{BY}{related}", self.facet))
    }

    const fn key(&self) -> &'static [&'static str] {
        if self.related.is_some() { &LINK_KEY } else { &[ID] }
    }
}

/// What a server offers.
#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) classes: BTreeMap<String, (SourceClass, Listing)>,
    pub(crate) findings: Vec<Finding>,
}

impl Catalog {
    pub(crate) fn read(
        http: &HttpClient,
        endpoint: &Endpoint,
        earlier: &BTreeMap<String, ClassSchema>,
    ) -> Result<Self, SourceError> {
        let mut probe = Probe { http, endpoint, earlier, catalog: Self::default(), rejected: Vec::new() };
        endpoint.facets.iter().try_for_each(|facet| probe.facet(facet))?;
        let reasons: Option<BTreeSet<&str>> =
            probe.catalog.classes.values().map(|it| it.0.skipped.as_deref()).collect();
        if let Some(reason) = reasons.and_then(|all| all.first().copied()) {
            let next = "Check the URL's port, path and exclude, and that the user can use Unison search in a browser.";
            return Err(http.error(format!("no facet can be searched; for the first, {reason}")).advise(next));
        }
        for facet in &endpoint.facets {
            let mut all = endpoint.facets.iter().map(String::as_str).chain(EMBEDDED);
            all.try_for_each(|related| probe.relationship(facet, related))?;
        }
        let Probe { mut catalog, rejected, .. } = probe;
        if !rejected.is_empty() {
            let message = format!("the server rejects searches for these relationships: {}", rejected.join(", "));
            catalog.findings.push(Caveat::NotCaptured.note("Axon", message));
        }
        catalog.findings.extend(endpoint.excluded.iter().map(|name| Caveat::NotCaptured.note(name, EXCLUDED)));
        let message = "other facets, and custom fields that the server does not return by default. Add them to the URL, \
                       as in facets=POLICY,PROCESS&fields=GLOSSARY.Steward";
        catalog.findings.push(Caveat::NotCaptured.note("Axon", message));
        Ok(catalog)
    }
}

struct Probe<'a> {
    http: &'a HttpClient,
    endpoint: &'a Endpoint,
    earlier: &'a BTreeMap<String, ClassSchema>,
    catalog: Catalog,
    /// The relationship classes that the server does not offer.
    rejected: Vec<String>,
}

impl Probe<'_> {
    fn facet(&mut self, facet: &str) -> Result<(), SourceError> {
        let mut listing = Listing { facet: facet.to_owned(), related: None, fields: Vec::new() };
        if self.endpoint.excluded.contains(facet) {
            self.add(listing, Err(EXCLUDED.to_owned()));
            return Ok(());
        }
        let is_expected = !MAIN.contains(&facet) || !self.earlier_fields(&listing).is_empty();
        let state = self.examine(&mut listing)?.map_err(|rejection| {
            if is_expected || rejection.cause != Cause::Unsupported {
                return self.unreadable(facet, &rejection);
            }
            let reason = format!("the server does not offer it ({})", rejection.reason);
            self.unconfirmed(facet, &reason);
            reason
        });
        self.add(listing, state);
        Ok(())
    }

    fn relationship(&mut self, facet: &str, related: &str) -> Result<(), SourceError> {
        let mut listing = Listing { facet: facet.to_owned(), related: Some(related.to_owned()), fields: Vec::new() };
        let name = listing.name();
        let was_listed = self.earlier.contains_key(&name);
        let is_excluded = [name.as_str(), related].iter().any(|it| self.endpoint.excluded.contains(*it));
        let of_an_end = || [facet, related].iter().find_map(|end| self.catalog.classes.get(*end)?.0.skipped.clone());
        if let Some(reason) = is_excluded.then(|| EXCLUDED.to_owned()).or_else(of_an_end) {
            // A class that is no longer listed would count as deleted.
            if was_listed {
                self.add(listing, Err(reason));
            }
            return Ok(());
        }
        let is_fault = |cause: &Cause| match cause {
            Cause::Unsupported | Cause::Omitted(_) => false,
            Cause::Failed => are_related(facet, related),
            Cause::Forbidden | Cause::Unavailable => true,
        };
        match self.examine(&mut listing)? {
            Ok(_) => self.add(listing, Ok(0)),
            Err(rejection) if was_listed || is_fault(&rejection.cause) => {
                let reason = self.unreadable(&name, &rejection);
                self.add(listing, Err(reason));
            }
            Err(rejection) if are_related(facet, related) => {
                self.unconfirmed(&name, &format!("the server does not offer it ({})", rejection.reason));
            }
            Err(_) => self.rejected.push(name),
        }
        Ok(())
    }

    /// Sets a listing's fields, and returns the number of objects in its main facet.
    fn examine(&mut self, listing: &mut Listing) -> Answer<u64> {
        let total = match self.first(listing, &[])? {
            Ok(hits) => hits.main.total,
            Err(rejection) => return Ok(Err(rejection)),
        };
        let owner = listing.related.as_deref().unwrap_or(&listing.facet);
        let mut fields: Vec<String> = match listing.related {
            None => common_fields()
                .map(str::to_owned)
                .chain(default_fields(self.http, owner).into_iter().flatten())
                .collect(),
            Some(_) if EMBEDDED.contains(&owner) => vec!["name".to_owned()],
            Some(_) => return Ok(Ok(total)),
        };
        let named = self.endpoint.fields.iter().filter(|(facet, _)| facet == owner).map(|(_, field)| field.clone());
        let is_wanted = |field: &String| !self.endpoint.excluded.contains(&format!("{owner}.{field}"));
        let expected: BTreeSet<String> = named.chain(self.earlier_fields(listing)).filter(is_wanted).collect();
        fields.extend(own_fields(owner).map(str::to_owned).chain(expected.iter().cloned()));
        let mut listed: BTreeSet<String> = listing.key().iter().chain(&[ID]).map(|it| (*it).to_owned()).collect();
        fields.retain(|field| is_wanted(field) && listed.insert(field.clone()));
        let mut pending = vec![fields];
        while let Some(mut fields) = pending.pop() {
            match self.first(listing, &fields)? {
                Ok(_) => listing.fields.append(&mut fields),
                Err(Rejection { cause: Cause::Omitted(omitted), .. }) => {
                    fields.retain(|field| !omitted.contains(field));
                    pending.push(fields);
                }
                Err(rejection) if rejection.cause == Cause::Unavailable => return Ok(Err(rejection)),
                Err(_) if fields.len() > 1 => pending.extend([fields.split_off(fields.len() / 2), fields]),
                Err(rejection) if rejection.cause == Cause::Unsupported => {}
                Err(Rejection { cause, reason }) => {
                    let lost = fields.iter().filter(|field| cause == Cause::Forbidden || expected.contains(*field));
                    let finding = |field| {
                        let next = format!("To accept that, add exclude={owner}.{field} to the URL");
                        Finding::incomplete(listing.name(), format!("{field} can't be read: {reason}. {next}"))
                    };
                    self.catalog.findings.extend(lost.map(finding));
                }
            }
        }
        if listing.related.is_none() && listing.fields.is_empty() {
            return Ok(Err(Rejection { cause: Cause::Failed, reason: "the server returns only ids".to_owned() }));
        }
        for field in expected.iter().filter(|it| *it != ID && !listing.fields.contains(it)) {
            self.unconfirmed(&format!("{owner}.{field}"), "the server does not return this field");
        }
        Ok(Ok(total))
    }

    /// Searches for the first object. A server error is tried twice, because it decides what is captured.
    fn first(&self, listing: &Listing, fields: &[String]) -> Answer<Hits> {
        let related = listing.related.as_deref().map(|facet| Scope { fields, ..Scope::first(facet) });
        let main = Scope { fields: if related.is_some() { &[] } else { fields }, ..Scope::first(&listing.facet) };
        match search(self.http, main, related)? {
            Err(rejection) if rejection.cause == Cause::Failed => search(self.http, main, related),
            answer => Ok(answer),
        }
    }

    fn earlier_fields(&self, listing: &Listing) -> Vec<String> {
        let columns = self.earlier.get(&listing.name()).into_iter().flat_map(|schema| &schema.columns);
        columns.map(|column| column.name.clone()).filter(|name| !listing.key().contains(&name.as_str())).collect()
    }

    /// Reports something that the server either lacks or withholds. Its answer does not say which.
    fn unconfirmed(&mut self, name: &str, reason: &str) {
        let message = format!("{reason}. To accept that, add exclude={name} to the URL");
        self.catalog.findings.push(Caveat::NotConfirmed.finding(name, message));
    }

    /// Makes the snapshot incomplete, and returns the reason for skipping the class.
    fn unreadable(&mut self, class: &str, Rejection { cause, reason }: &Rejection) -> String {
        let remedy = if *cause == Cause::Forbidden { "Let the user view it in Axon" } else { "Check Axon's log" };
        let message = format!("can't be read: {reason}. {remedy}, or add exclude={class} to the URL");
        self.catalog.findings.push(Finding::incomplete(class, message));
        format!("{UNREADABLE}: {reason}")
    }

    /// Lists a class with its estimated size, or with the reason for skipping it.
    fn add(&mut self, mut listing: Listing, state: Result<u64, String>) {
        if state.is_err() {
            listing.fields = self.earlier_fields(&listing);
        }
        let (name, key) = (listing.name(), listing.key());
        let names = key.iter().copied().chain(listing.fields.iter().map(String::as_str));
        let schema = schema(&name, key, names.map(|it| (it.to_owned(), "text".to_owned())), self.earlier.get(&name));
        let records_estimate = state.as_ref().copied().unwrap_or_default();
        let class = SourceClass { schema, parts: 1, records_estimate, bytes_estimate: 0, skipped: state.err() };
        self.catalog.classes.insert(name, (class, listing));
    }
}
