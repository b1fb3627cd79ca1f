//! The first pass over an interval, which finds the transactions that count: those with a commit and a later mark.

use std::collections::BTreeSet;

use strongroom_core::time::WallTime;
use strongroom_journal::{Entries, Entry, Gap, TransactionId};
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
    /// Whether it changed the catalog.
    #[doc(hidden)]
    pub changes_catalog: bool,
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
    /// The transaction that can't be replayed, if it directly follows the last mark.
    pub(super) cause: Option<Transaction>,
    /// The time from which the catalog may have changed, by a transaction that is not known.
    pub(super) unknown_change: Option<WallTime>,
}

impl Outline {
    /// Reads an interval, and passes each confirmed transaction to `visit`, in commit order.
    pub(super) fn read(parts: Parts<'_>, visit: &mut dyn FnMut(Transaction)) -> Result<Self, Failure> {
        let (mut outline, mut begun, mut open) = (Self::default(), 0, None::<Transaction>);
        let mut committed: Vec<Transaction> = Vec::new();
        for part in parts {
            for entry in Entries::new(&part?) {
                match entry.map_err(ReplayError::from)? {
                    Entry::Start(_) => {}
                    Entry::Begin(id) => {
                        begun += 1;
                        let time = WallTime(0);
                        open = Some(Transaction { id, time, error_us: 0, changes_catalog: true, number: begun });
                    }
                    Entry::Change(_) => open.iter_mut().for_each(|it| it.changes_catalog = false),
                    Entry::Commit(commit) => match (open.take(), committed.last_mut()) {
                        (Some(ended), Some(last)) if ended.changes_catalog && ended.id == last.id => {
                            last.changes_catalog = true;
                        }
                        (ended, _) => committed.extend(ended.map(|it| Transaction { time: commit.time, ..it })),
                    },
                    Entry::Mark(mark) => {
                        for it in committed.drain(..) {
                            let time = mark.correct(it.time);
                            if it.id == TransactionId::UNKNOWN {
                                outline.unknown_change.get_or_insert(time);
                            } else {
                                visit(Transaction { time, error_us: mark.error_us, ..it });
                            }
                        }
                        (outline.until, outline.error_us, open) = (Some(mark.until()), mark.error_us, None);
                    }
                    Entry::Gap(gap) => return Ok(outline.ended_by(&gap)),
                }
            }
        }
        Ok(outline)
    }

    fn ended_by(self, gap: &Gap) -> Self {
        let cause = gap.transaction().zip(self.until).map(|(id, until)| Transaction {
            id,
            time: WallTime(until.0.saturating_add(1)),
            error_us: self.error_us,
            changes_catalog: gap.reason.contains(Gap::SCHEMA_CHANGED),
            number: 0,
        });
        Self { gap: Some(gap.to_string()), cause, ..self }
    }
}
