//! Reads all objects of a facet, or all relationships between two, and checks them against the server's totals.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_api::HttpClient;
use strongroom_api::document::Document;
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::SourceError;

use crate::catalog::Listing;
use crate::facets::{ID, LINK_KEY};
use crate::paging::Cursor;
use crate::search::{Cause, Hits, Item, Link, Page, Scope, search};

/// How often a page is read again if its objects change between the pages of its relationships.
const REPEATS_MAX: u32 = 10;

/// The reader of one class.
pub(crate) struct Reader<'a> {
    pub(crate) http: &'a HttpClient,
    pub(crate) listing: &'a Listing,
    /// It is halved when the server rejects a page.
    pub(crate) page_size: u64,
}

/// A page with all of its relationships.
struct LinkedPage {
    page: Page,
    /// The fields of the related objects, by id.
    related: BTreeMap<String, Document>,
    shortfall: Option<String>,
    has_moved: bool,
}

impl Reader<'_> {
    /// Visits the records, and describes what is missing, if anything.
    pub(crate) fn read(mut self, visit: &mut DocumentVisitor<'_>) -> Result<Option<String>, SourceError> {
        if self.listing.related.is_some() {
            return self.relationships(visit);
        }
        let mut cursor = Cursor::new();
        while let Some(offset) = cursor.offset() {
            for Item { id, mut values, .. } in cursor.advance(self.search(offset, u64::MAX, 0)?.main) {
                values.insert(ID.to_owned(), id);
                visit(values)?;
            }
        }
        Ok(cursor.shortfall())
    }

    fn relationships(&mut self, visit: &mut DocumentVisitor<'_>) -> Result<Option<String>, SourceError> {
        let (mut cursor, mut shortfall) = (Cursor::new(), None);
        while let Some(offset) = cursor.offset() {
            let (mut linked, mut repeats) = (self.linked_page(offset, u64::MAX)?, 0);
            while linked.has_moved && repeats < REPEATS_MAX {
                // Fewer objects have fewer pages of relationships.
                linked = self.linked_page(offset, (linked.page.items.len() as u64 / 2).max(2))?;
                repeats += 1;
            }
            let items = cursor.advance(linked.page);
            if !items.is_empty() && shortfall.is_none() {
                shortfall = linked.shortfall.map(|what| format!("among the relationships of one page, {what}"));
            }
            for item in items {
                for Link { related, kind, direction } in BTreeSet::from_iter(item.links) {
                    let mut record = linked.related.get(&related).cloned().unwrap_or_default();
                    let key = [item.id.clone(), related, kind, direction];
                    record.extend(LINK_KEY.map(str::to_owned).into_iter().zip(key));
                    visit(record)?;
                }
            }
        }
        Ok(shortfall.or_else(|| cursor.shortfall()))
    }

    /// A response may list all relationships of its objects, or only those to its page of related objects.
    fn linked_page(&mut self, offset: u64, limit: u64) -> Result<LinkedPage, SourceError> {
        let Hits { main: mut page, related: first } = self.search(offset, limit, 0)?;
        let ends: BTreeSet<&str> = page.items.iter().flat_map(|it| &it.links).map(|it| it.related.as_str()).collect();
        let known = if self.listing.fields.is_empty() { ends.len().max(first.items.len()) } else { first.items.len() };
        let by_id = |items: Vec<Item>| items.into_iter().map(|item| (item.id, item.values)).collect();
        if known as u64 >= first.total {
            return Ok(LinkedPage { page, related: by_id(first.items), shortfall: None, has_moved: false });
        }
        let (mut cursor, mut has_moved) = (Cursor::new(), false);
        let mut related = cursor.advance(first);
        while let Some(related_offset) = cursor.offset() {
            let hits = self.search(offset, limit, related_offset)?;
            has_moved = !hits.main.ids().eq(page.ids());
            if has_moved {
                break;
            }
            for (item, again) in page.items.iter_mut().zip(hits.main.items) {
                item.links.extend(again.links);
                item.links.sort();
                item.links.dedup();
            }
            related.extend(cursor.advance(hits.related));
        }
        Ok(LinkedPage { page, related: by_id(related), shortfall: cursor.shortfall(), has_moved })
    }

    fn search(&mut self, offset: u64, limit: u64, related_offset: u64) -> Result<Hits, SourceError> {
        let Listing { facet, related, fields } = self.listing;
        loop {
            let size = self.page_size;
            let related = related.as_deref().map(|facet| Scope { facet, fields, offset: related_offset, limit: size });
            let fields = if related.is_some() { &[] } else { fields.as_slice() };
            match search(self.http, Scope { facet, fields, offset, limit: limit.min(size) }, related)? {
                Ok(hits) => return Ok(hits),
                Err(rejection) if size >= 4 && matches!(rejection.cause, Cause::Unsupported | Cause::Failed) => {
                    self.page_size /= 2;
                }
                Err(rejection) => return Err(self.http.error(rejection.reason).class_only()),
            }
        }
    }
}
