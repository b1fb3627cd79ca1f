//! The rows of the file, counted anew while it is in use.
//!
//! ```text
//!   first key ───────── counted ─────────► next ─────── not yet ───────► last key: compared with what the notes promise
//!                          ▲
//!                flushes change it here, too
//! ```
//!
//! A row that rotted is noticed when it is read, which may be never; one that a rotten key hides is not. Owns a count that
//! goes through all rows a few at a time, whatever is flushed meanwhile: a change of a row that was counted already changes
//! the count as it changes the digest that is kept.

use std::ops::ControlFlow;

use super::page::{Room, walk};
use super::{Store, unreadable, unsealed, value_in};
use crate::state::base::rows::count_change;
use crate::state::machine::promised_digest;
use crate::state::{StateDigest, Unreadable};

/// How far a count has come.
#[derive(Clone, Default)]
pub(super) struct Count {
    /// Rows before this key are counted.
    next: Vec<u8>,
    digest: StateDigest,
}

impl Count {
    /// Whether the row of a key is counted already.
    pub(super) fn has(&self, key: &[u8]) -> bool {
        key < self.next.as_slice()
    }

    /// Takes the change of a row in that is counted already.
    pub(super) fn change(&mut self, key: &[u8], old: Option<&[u8]>, new: Option<&[u8]>) {
        count_change(&mut self.digest, key, old, new);
    }
}

/// What all rows came to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Counted {
    /// The digest of the rows that are there.
    pub found: StateDigest,
    /// The digest that was kept as they changed.
    pub kept: StateDigest,
}

impl Counted {
    /// Whether the rows are those that were written.
    pub fn is_right(&self) -> bool {
        self.found == self.kept
    }
}

impl Store {
    /// Forgets what was counted so far.
    pub fn count_anew(&self) {
        *self.lock_changes() = Count::default();
    }

    /// Counts at most `rows` more, and fewer if they are long; what all came to, once the last one is counted. The next
    /// call begins anew then.
    pub fn count_on(&self, rows: usize) -> Result<Option<Counted>, Unreadable> {
        let mut count = self.lock_changes();
        let (mut digest, mut room) = (count.digest, Room::of_page(rows));
        let counted = self.ask(|view| {
            walk(view, &count.next, |key, value| {
                if room.take(key, value).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
                count_change(&mut digest, key, None, Some(unsealed(key, value)?));
                Ok(ControlFlow::Continue(()))
            })
        })?;
        if let Some(next) = counted.map_err(unreadable)? {
            *count = Count { next, digest };
            return Ok(None);
        }
        *count = Count::default();
        let found = digest;
        let kept = promised_digest(|key| self.ask(|view| value_in(view, key))?.map_err(unreadable))?;
        self.view().doubt_if(found != kept);
        Ok(Some(Counted { found, kept }))
    }
}
