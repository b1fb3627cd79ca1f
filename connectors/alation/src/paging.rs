//! Reads a list to its end, without missing an object that exists throughout.
//!
//! Most lists can be paged only by offset, where a deletion moves unread objects into pages that were already read.
//! So pages overlap, and a page counts only if it starts with an object that was already seen. An edit can also move an
//! object within the list, so a list that has shifted is read a second time.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use strongroom_api::document::{Document, field};
use strongroom_api::store::DocumentVisitor;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;

use crate::kinds::Kind;
use crate::records;

/// The size of a page if an endpoint ignores `limit`.
const DEFAULT_LIMIT: usize = 100;
/// Consecutive pages without a new object after which a list is given up.
const STALLS_MAX: usize = 1_000;

pub(crate) struct Page {
    pub(crate) records: Vec<Document>,
    /// Whether it has the header `X-Next-Page`, which not every endpoint sends.
    pub(crate) has_next: bool,
}

/// Fetches the page at an offset, or after an id.
pub(crate) type Fetch<'a, P> = dyn FnMut(P) -> Result<Page, SourceError> + 'a;

#[derive(Clone, Copy)]
pub(crate) struct Pager {
    pub(crate) kind: Kind,
    pub(crate) limit: usize,
}

impl Pager {
    pub(crate) fn by_id(
        self,
        fetch: &mut Fetch<'_, Option<u64>>,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let mut last = None;
        loop {
            let page = fetch(last)?;
            let is_last = self.is_last(&page);
            for record in page.records {
                let id = field(&record, "id").parse().ok();
                if id <= last {
                    return Err(self.error("the server ignores order_by or id__gt"));
                }
                last = id;
                visit(record)?;
            }
            if is_last {
                return Ok(());
            }
        }
    }

    pub(crate) fn by_offset(
        self,
        fetch: &mut Fetch<'_, usize>,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<(), SourceError> {
        let mut seen = HashMap::new();
        if self.pass(1, &mut seen, fetch, visit)? {
            self.pass(2, &mut seen, fetch, visit)?;
        }
        Ok(())
    }

    /// Returns whether the list has shifted. `seen` has the last pass in which each key occurred.
    fn pass(
        self,
        pass: u8,
        seen: &mut HashMap<[u8; 12], u8>,
        fetch: &mut Fetch<'_, usize>,
        visit: &mut DocumentVisitor<'_>,
    ) -> Result<bool, SourceError> {
        let (mut skip, mut overlap, mut stalls, mut repeats) = (0_usize, 0, 0, 0);
        let (mut has_shifted, mut expected, mut previous) = (false, None, Vec::new());
        while stalls < STALLS_MAX {
            stalls += 1;
            let page = fetch(skip)?;
            let keys: Vec<_> = page.records.iter().map(|record| self.digest(record)).collect();
            repeats = if keys == previous { repeats + 1 } else { 0 };
            if repeats == 3 {
                // An endpoint without paging returns everything each time.
                let is_truncated = page.has_next || keys.len() == self.limit;
                return if is_truncated { Err(self.error("the server ignores skip")) } else { Ok(false) };
            }
            has_shifted |= expected.is_some_and(|key| keys.first() != Some(&key));
            if skip > 0 && overlap > 0 && keys.first().and_then(|key| seen.get(key)) != Some(&pass) {
                (skip, overlap) = (skip.saturating_sub(overlap), overlap * 2);
                continue;
            }
            let is_last = self.is_last(&page);
            for (key, record) in keys.iter().zip(page.records) {
                let last_pass = seen.insert(*key, pass);
                if last_pass != Some(pass) {
                    stalls = 0;
                }
                if last_pass.is_none() {
                    visit(record)?;
                }
            }
            if is_last {
                return Ok(has_shifted);
            }
            overlap = overlap.max(keys.len().div_ceil(20)).min(keys.len() - 1);
            let step = keys.len() - overlap;
            (skip, expected) = (skip + step, keys.get(step).copied());
            // A wide overlap narrows again while the list is at rest.
            overlap -= overlap / 8;
            previous = keys;
        }
        Err(self.error("the list changes faster than it can be read"))
    }

    fn is_last(self, page: &Page) -> bool {
        page.records.is_empty() || (!page.has_next && page.records.len() < self.limit.min(DEFAULT_LIMIT))
    }

    fn digest(self, record: &Document) -> [u8; 12] {
        let (key, mut hasher) = (records::key(self.kind, record), DefaultHasher::new());
        let mut bytes = std::iter::repeat_with(|| {
            key.hash(&mut hasher);
            hasher.finish().to_le_bytes()
        })
        .flatten();
        std::array::from_fn(|_| bytes.next().unwrap_or_default())
    }

    fn error(self, message: &str) -> SourceError {
        SourceError::engine(Code::SourceFailed, self.kind.class(), message)
            .advise("Try again when no bulk job is running. To check the server's paging: strongroom source test NAME")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ids that are read from a list of 500, which `change` edits before each request.
    fn read(has_header: bool, mut change: impl FnMut(usize, &mut Vec<usize>)) -> (Vec<usize>, Vec<usize>) {
        let (mut list, mut found, mut requests): (Vec<usize>, Vec<usize>, _) = ((0..500).collect(), Vec::new(), 0);
        let mut fetch = |skip: usize| {
            requests += 1;
            change(requests, &mut list);
            let records = list.iter().skip(skip).take(40).map(|id| Document::from([("id".to_owned(), id.to_string())]));
            Ok(Page { records: records.collect(), has_next: has_header && skip + 40 < list.len() })
        };
        let mut visit = |record: Document| {
            found.push(record["id"].parse().unwrap());
            Ok(())
        };
        Pager { kind: Kind::Document, limit: 40 }.by_offset(&mut fetch, &mut visit).unwrap();
        (found, list)
    }

    #[test]
    fn every_object_that_stays_is_read_once() {
        let changes: [fn(usize, &mut Vec<usize>); 6] = [
            |_, _| {},
            |_, list| drop(list.drain(..5)),
            |request, list| list.insert(0, 1_000 + request),
            |request, list| list.retain(|id| request != 8 || *id > 300),
            |request, list| list.retain(|id| id % 97 != request),
            |request, list| list.rotate_right(usize::from(request == 3)),
        ];
        for (number, change) in changes.into_iter().enumerate() {
            for has_header in [true, false] {
                let (found, list) = read(has_header, change);
                for id in list.iter().filter(|id| **id < 500) {
                    assert_eq!(found.iter().filter(|it| *it == id).count(), 1, "change {number}, id {id}");
                }
            }
        }
    }

    #[test]
    fn a_server_that_ignores_the_position_is_an_error_unless_it_sent_everything() {
        let page = |has_next| {
            let records = (0..150).map(|id| Document::from([("id".to_owned(), id.to_string())]));
            Ok(Page { records: records.collect(), has_next })
        };
        let pager = Pager { kind: Kind::Document, limit: 1_000 };
        assert!(pager.by_offset(&mut |_| page(false), &mut |_| Ok(())).is_ok());
        assert!(pager.by_offset(&mut |_| page(true), &mut |_| Ok(())).is_err());
        assert!(pager.by_id(&mut |_| page(true), &mut |_| Ok(())).is_err());
    }
}
