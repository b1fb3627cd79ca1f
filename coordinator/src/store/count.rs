//! The integrity scan, which finds corrupt or missing rows in the state store while the store is in use.
//!
//! Ordinary reads are not enough. They detect a corrupt value only if its row is read, which may never happen. They
//! can't detect a row that is hidden by a corrupt key.
//!
//! The store keeps a digest of all its rows. The scan recomputes that digest, a few rows at a time in key order. After
//! the last key, it compares the two digests.
//!
//! Writes (flushes) continue during the scan. If a write changes a row that has already been scanned, it updates the
//! scan's digest in the same way as it updates the stored digest.

use std::ops::ControlFlow;

use super::page::{Budget, walk};
use super::{Store, unreadable, value_in, verified};
use crate::state::base::rows::count_change;
use crate::state::machine::promised_digest;
use crate::state::{StateDigest, Unreadable};

/// The progress of an integrity scan, which recomputes the digest of all state rows.
#[derive(Clone, Default)]
pub(super) struct Count {
    /// Rows before this key have been scanned.
    next: Vec<u8>,
    digest: StateDigest,
}

impl Count {
    /// Whether the row with this key has been scanned.
    pub(super) fn has(&self, key: &[u8]) -> bool {
        key < self.next.as_slice()
    }

    /// Updates the integrity scan's digest for a change to a row that the scan has already passed.
    pub(super) fn change(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        count_change(&mut self.digest, key, old, new);
    }
}

/// The result of a complete integrity scan of the state rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counted {
    /// The digest of the rows that were found.
    pub found: StateDigest,
    /// The stored digest, which is updated with every change.
    pub kept: StateDigest,
}

impl Counted {
    /// Whether the rows match the stored digest.
    pub fn is_right(&self) -> bool {
        self.found == self.kept
    }
}

impl Store {
    /// Restarts the integrity scan from the first row.
    pub fn count_anew(&self) {
        *self.lock_changes() = Count::default();
    }

    /// Advances the integrity scan by up to `rows` rows, or fewer if they are large. Returns the result after the last
    /// row; the next call then starts a new scan.
    pub fn count_on(&self, rows: usize) -> Result<Option<Counted>, Unreadable> {
        let mut count = self.lock_changes();
        let (mut digest, mut budget) = (count.digest, Budget::of_page(rows));
        let counted = self.try_read(|view| {
            walk(view, &count.next, |key, value| {
                if budget.take(key, value).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                count_change(&mut digest, key, None, Some(verified(key, value)?));
                Ok(ControlFlow::Continue(()))
            })
        })?;
        if let Some(next) = counted.map_err(unreadable)? {
            *count = Count { next, digest };
            return Ok(None);
        }
        *count = Count::default();
        let found = digest;
        let kept = promised_digest(|key| self.try_read(|view| value_in(view, key))?.map_err(unreadable))?;
        self.view().mark_corrupt_if(found != kept);
        Ok(Some(Counted { found, kept }))
    }
}
