//! The first pass over an interval, which finds the transactions that count: those with a commit and a later mark.

use std::collections::BTreeSet;

use strongroom_core::time::WallTime;
use strongroom_journal::{Entries, Entry, TransactionId};
use strongroom_model::failure::Failure;

use super::error::ReplayError;

/// The decrypted parts of one interval, in order.
pub type Parts<'a> = Box<dyn Iterator<Item = Result<Vec<u8>, Failure>> + 'a>;

/// A committed transaction that a mark has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction {
    /// Its id on the server.
    pub id: TransactionId,
    /// Its commit time, corrected for the server's clock.
    pub time: WallTime,
    /// The error bound of that time, in microseconds.
    pub error_us: u64,
    /// Its place among all transactions that begin in the interval, from 1.
    pub(super) number: u64,
}

/// The transactions of an interval that are applied, by number.
#[derive(Clone, Debug, Default)]
pub(super) struct Selection {
    pub(super) last: u64,
    pub(super) skipped: BTreeSet<u64>,
}

impl Selection {
    /// Adds a later transaction.
    pub(super) fn push(&mut self, transaction: &Transaction) {
        self.skipped.extend(self.last + 1..transaction.number);
        self.last = transaction.number;
    }

    pub(super) fn contains(&self, number: u64) -> bool {
        number <= self.last && !self.skipped.contains(&number)
    }

    pub(super) fn count(&self) -> u64 {
        self.last - self.skipped.len() as u64
    }
}

/// How far an interval reaches.
#[derive(Debug, Default)]
pub(super) struct Outline {
    /// The corrected time of its last mark.
    pub(super) until: Option<WallTime>,
    pub(super) error_us: u64,
    /// Why it ends early.
    pub(super) gap: Option<String>,
}

impl Outline {
    /// Reads an interval, and passes each confirmed transaction to `visit`, in commit order.
    pub(super) fn read(parts: Parts<'_>, visit: &mut dyn FnMut(Transaction)) -> Result<Self, Failure> {
        let (mut outline, mut begun, mut open, mut committed) = (Self::default(), 0, None, Vec::new());
        for part in parts {
            for entry in Entries::new(&part?) {
                match entry.map_err(ReplayError::from)? {
                    Entry::Start(_) | Entry::Change(_) => {}
                    Entry::Begin(id) => (begun, open) = (begun + 1, Some(id)),
                    Entry::Commit(commit) => committed.extend(open.take().map(|id| (begun, id, commit.time))),
                    Entry::Mark(mark) => {
                        for (number, id, time) in committed.drain(..) {
                            visit(Transaction { id, time: mark.correct(time), error_us: mark.error_us, number });
                        }
                        (outline.until, outline.error_us, open) = (Some(mark.until()), mark.error_us, None);
                    }
                    Entry::Gap(gap) => return Ok(Self { gap: Some(gap.to_string()), ..outline }),
                }
            }
        }
        Ok(outline)
    }
}
