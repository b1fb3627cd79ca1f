//! Pages through a list by offset, without missing an object while others are inserted and deleted.
//!
//! A deletion moves all later objects to lower offsets. Pages therefore overlap, and one is accepted only if it starts
//! with an object that was read before. Otherwise the cursor steps back. The order must be stable, but can be any.

use std::collections::HashSet;

use crate::search::{Item, Page};

/// The most consecutive pages without a new object.
const IDLE_PAGES_MAX: u32 = 40;

/// A position in a list, and the ids before it.
pub(crate) struct Cursor {
    offset: Option<u64>,
    seen: HashSet<Box<str>>,
    overlap: u64,
    step_back: u64,
    idle_pages: u32,
    /// After a page of one object, which can't overlap with the next: the total that the next one must have.
    unchanged_total: Option<u64>,
    /// The smallest total of any page. No more objects than that have existed throughout.
    total: u64,
    has_ended: bool,
}

impl Cursor {
    pub(crate) fn new() -> Self {
        Self {
            offset: Some(0),
            seen: HashSet::new(),
            overlap: 1,
            step_back: 1,
            idle_pages: 0,
            unchanged_total: None,
            total: u64::MAX,
            has_ended: false,
        }
    }

    /// The offset of the next page, if another is worth requesting.
    pub(crate) fn offset(&self) -> Option<u64> {
        self.offset.filter(|_| self.idle_pages < IDLE_PAGES_MAX)
    }

    /// Takes the page at [`Self::offset`], and returns its new objects.
    pub(crate) fn advance(&mut self, Page { total, mut items }: Page) -> Vec<Item> {
        let (offset, length) = (self.offset.unwrap_or_default(), items.len() as u64);
        self.total = self.total.min(total);
        self.idle_pages += 1;
        if length == 0 && offset < total {
            self.offset = None;
            return items;
        }
        let is_continuous = self.unchanged_total.take() == Some(total)
            || offset == 0
            || items.first().is_some_and(|item| self.seen.contains(item.id.as_str()));
        if !is_continuous {
            self.overlap = self.overlap.saturating_mul(2);
            self.step_back = self.step_back.saturating_mul(2).max(length / 2);
            self.offset = Some(offset.min(total).saturating_sub(self.step_back));
            return Vec::new();
        }
        items.retain(|item| self.seen.insert(item.id.as_str().into()));
        if !items.is_empty() {
            self.idle_pages = 0;
        }
        self.step_back = 1;
        self.unchanged_total = (length == 1).then_some(total);
        self.has_ended = offset + length >= total;
        self.offset = (!self.has_ended).then(|| offset + length - self.overlap.min(length / 2));
        items
    }

    /// Describes what is missing, if the objects that were read do not account for the server's total.
    pub(crate) fn shortfall(&self) -> Option<String> {
        let (read, total) = (self.seen.len() as u64, self.total);
        if read < total {
            return Some(format!("the server counts {total} objects, and returned {read}"));
        }
        (!self.has_ended).then(|| format!("the end of the list was not reached after {read} objects"))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    fn page(ids: &BTreeSet<u32>, offset: u64, limit: usize) -> Page {
        let listed = ids.iter().skip(offset.try_into().unwrap()).take(limit);
        Page {
            total: ids.len() as u64,
            items: listed.map(|id| Item { id: id.to_string(), ..Item::default() }).collect(),
        }
    }

    fn read(mut fetch: impl FnMut(u64) -> Page) -> (BTreeSet<u32>, Option<String>) {
        let (mut cursor, mut ids) = (Cursor::new(), BTreeSet::new());
        while let Some(offset) = cursor.offset() {
            assert!(cursor.advance(fetch(offset)).iter().all(|item| ids.insert(item.id.parse().unwrap())));
        }
        (ids, cursor.shortfall())
    }

    proptest! {
        #[test]
        fn no_object_that_exists_throughout_is_missed(
            mut ids in prop::collection::btree_set(0_u32..300, 0..200),
            mut changes in prop::collection::vec(prop::collection::vec(0_u32..300, 0..6), 0..20),
            limit in 4_usize..40,
        ) {
            let mut throughout = ids.clone();
            let (found, shortfall) = read(|offset| {
                for id in changes.pop().unwrap_or_default() {
                    throughout.remove(&id);
                    if !ids.remove(&id) {
                        ids.insert(1_000 - u32::try_from(changes.len()).unwrap());
                    }
                }
                page(&ids, offset, limit)
            });
            prop_assert_eq!(shortfall, None);
            prop_assert!(found.is_superset(&throughout));
        }
    }

    #[test]
    fn a_server_that_withholds_objects_is_noticed() {
        let ids: BTreeSet<u32> = (0..100).collect();
        assert_eq!(read(|offset| page(&ids, offset, 1)), (ids.clone(), None));
        assert!(read(|_| page(&ids, 0, 10)).1.is_some(), "the offset is ignored");
        assert!(read(|offset| page(&ids, offset, if offset < 50 { 10 } else { 0 })).1.is_some(), "a result window");
        let (found, shortfall) = read(|offset| Page { total: 101, ..page(&ids, offset, 10) });
        assert_eq!((found, shortfall.unwrap().as_str()), (ids, "the server counts 101 objects, and returned 100"));
    }
}
