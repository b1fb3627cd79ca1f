//! Checks what the connector assumes of Unison search, for `source test`.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::{HttpClient, Side};
use strongroom_connector::checks::{Checks, Outcome};
use strongroom_connector::source::SourceError;

use crate::catalog::{Catalog, Listing};
use crate::endpoint::Endpoint;
use crate::search::{Hits, Page, Scope, search};

/// The objects in a sample.
const SAMPLE: u64 = 10;

pub(crate) fn run(endpoint: &Endpoint, checks: &mut Checks) -> Result<(), SourceError> {
    let http = HttpClient::new(&endpoint.http, Side::Source)?;
    let catalog = Catalog::read(&http, endpoint, &BTreeMap::new())?;
    let captured = || catalog.classes.values().filter(|(class, _)| class.skipped.is_none());
    let largest = captured().filter(|(_, it)| it.related.is_none()).max_by_key(|(class, _)| class.records_estimate);
    let Some((_, Listing { facet, fields, .. })) = largest else { return Ok(()) };
    let scope = Scope { facet, fields, offset: 0, limit: SAMPLE };
    let page = |scope: Scope<'_>| hits(&http, scope, None).map(|hits| hits.main);
    let sample = page(scope)?;
    let mut check = |id, title, test: &dyn Fn() -> Result<Outcome, SourceError>| {
        let too_small = Outcome::NotRun("needs a facet with at least two objects");
        checks.run(id, title, || if sample.items.len() < 2 { Ok(too_small) } else { test() });
    };
    check("axon.order", "Objects are sorted by id", &|| {
        let is_sorted = sample.ids().is_sorted() || sample.ids().is_sorted_by_key(|id| (id.len(), id));
        Ok(Outcome::require(is_sorted, "the order is another one, so a backup can miss objects that are being edited"))
    });
    check("axon.paging", "Offset and limit select a page", &|| {
        let is_second = page(Scope { offset: 1, limit: 1, ..scope })?.ids().eq(sample.ids().skip(1).take(1));
        Ok(Outcome::require(is_second, "another page was returned, so backups of large facets are incomplete"))
    });
    check("axon.total", "The list ends where totalHits says", &|| {
        let offset = sample.total.saturating_sub(1);
        let last = page(Scope { offset, ..scope })?;
        Ok(Outcome::count(last.total, offset + last.items.len() as u64))
    });
    check("axon.field_order", "Values follow the order of the fields", &|| {
        let reversed: Vec<String> = fields.iter().rev().cloned().collect();
        let other = page(Scope { fields: &reversed, ..scope })?;
        let is_same = other.items.iter().map(|it| &it.values).eq(sample.items.iter().map(|it| &it.values));
        Ok(Outcome::require(is_same, "the values depend on the request, so snapshots can have them in wrong fields"))
    });
    checks.run("axon.related_paging", "Related objects are paged within a page of their facet", || {
        let mut outcomes = captured().filter_map(|(_, listing)| related_paging(&http, listing).transpose());
        outcomes.next().unwrap_or(Ok(Outcome::NotRun("needs two relationships among the first objects of a facet")))
    });
    Ok(())
}

fn hits(http: &HttpClient, main: Scope<'_>, related: Option<Scope<'_>>) -> Result<Hits, SourceError> {
    search(http, main, related)?.map_err(|rejection| http.error(rejection.reason))
}

/// `None` if the sample has fewer than two related objects.
fn related_paging(http: &HttpClient, listing: &Listing) -> Result<Option<Outcome>, SourceError> {
    let Some(related) = listing.related.as_deref().map(Scope::first) else { return Ok(None) };
    let main = Scope { limit: SAMPLE, ..Scope::first(&listing.facet) };
    let both = hits(http, main, Some(Scope { limit: 2, ..related }))?;
    if both.related.items.len() < 2 {
        return Ok(None);
    }
    let Hits { main: Page { items, .. }, related } = hits(http, main, Some(Scope { offset: 1, ..related }))?;
    let ends: BTreeSet<&str> = items.iter().flat_map(|item| &item.links).map(|link| link.related.as_str()).collect();
    let is_second = related.ids().eq(both.related.ids().skip(1)) && related.ids().all(|id| ends.contains(id));
    Ok(Some(Outcome::require(is_second, "another page was returned, so backups can lack relationships")))
}
