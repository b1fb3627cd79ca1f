//! Finds the transaction at which suspicious changes of the catalog end the interval, by reading ahead in the stream. Pure.
//!
//! The stream shows DDL only as a transaction, often one without rows. The catalog names the writers of its present rows.

use std::collections::BTreeSet;

use strongroom_core::time::WallTime;
use strongroom_journal::Gap;

use super::suspicion::{Kind, Suspicion};

/// How far below the id of a subtransaction that of its parent is looked for.
const PARENT_DISTANCE_MAX: u64 = 1024;

/// How long the commit of `ANALYZE`, or of a transaction that waited for DDL, may follow its cause.
const DELAY_US: i64 = 500_000;

/// Autovacuum analyses a table at most once in this time, and the server keeps only the last time.
const ANALYSIS_INTERVAL_US: u64 = 30_000_000;

/// Where an interval ends.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Cut {
    Before(u64, Gap),
    /// The change can't be dated. All rows fit up to this transaction, the last one that was surveyed.
    After(u64, Gap),
}

/// A streamed transaction.
#[derive(Clone)]
pub(super) struct Surveyed {
    pub(super) xid: u64,
    pub(super) time: WallTime,
    pub(super) has_rows: bool,
    /// Whether it wrote to a table that was dropped since.
    pub(super) wrote_to_dropped: bool,
    /// The printed names of the tables that it truncated.
    pub(super) truncated: Vec<Vec<u8>>,
}

impl Default for Surveyed {
    fn default() -> Self {
        Self { xid: 0, time: WallTime(0), has_rows: false, wrote_to_dropped: false, truncated: Vec::new() }
    }
}

/// The transactions between the reader's position and a look at the catalog.
pub(super) struct Survey {
    suspicions: Vec<Suspicion>,
    writers: BTreeSet<u64>,
    /// In commit order: the first one, and those that can matter.
    kept: Vec<Surveyed>,
    /// The number of kept transactions before the last write to a dropped table.
    before_last_write: usize,
    last: Option<(u64, WallTime)>,
}

impl Survey {
    pub(super) fn new(suspicions: Vec<Suspicion>) -> Self {
        let writers = suspicions.iter().flat_map(|it| it.writers.iter().copied()).collect();
        Self { suspicions, writers, kept: Vec::new(), before_last_write: 0, last: None }
    }

    pub(super) fn is_dropped(&self, table: &[u8]) -> bool {
        self.suspicions.iter().any(|it| matches!(&it.kind, Kind::Dropped(name) if name == table))
    }

    pub(super) fn add(&mut self, transaction: Surveyed) {
        let xid = transaction.xid;
        if transaction.wrote_to_dropped {
            self.before_last_write = self.kept.len();
        }
        let may_be_writer = self.writers.range(xid..=xid + PARENT_DISTANCE_MAX).next().is_some();
        if self.last.replace((xid, transaction.time)).is_none() || may_be_writer || !transaction.has_rows {
            self.kept.push(transaction);
        }
    }

    /// `None` if all suspicions are unfounded. `harmless` has the writers of all present catalog rows, and `analysed` the
    /// time at which each table was last analysed.
    pub(super) fn cut(&self, harmless: &BTreeSet<u64>, analysed: &[WallTime]) -> Option<Cut> {
        let (dated, undated): (Vec<_>, Vec<_>) =
            self.suspicions.iter().partition(|it| it.may_be_earlier || !it.writers.is_empty());
        let first = dated.into_iter().filter_map(|it| Some((self.date(it)?, it))).min_by_key(|(at, _)| *at);
        if let Some((at, suspicion)) = first {
            return Some(Cut::Before(self.kept.get(at)?.xid, suspicion.gap.clone()));
        }
        let dropped = undated.iter().find(|it| matches!(it.kind, Kind::Dropped(_)));
        let (gap, (last, _)) = (dropped.or(undated.first())?.gap.clone(), self.last?);
        Some(match self.only_removal(harmless, analysed) {
            Some(xid) => Cut::Before(xid, gap),
            None => Cut::After(last, gap),
        })
    }

    /// The position of the first kept transaction that may have made a change; `None` if there was none.
    fn date(&self, suspicion: &Suspicion) -> Option<usize> {
        let found: Vec<Option<usize>> = suspicion.writers.iter().map(|xid| self.position(*xid)).collect();
        let first = if let Kind::NewFile(table) = &suspicion.kind {
            // A writer that is not here was accepted before the reader started.
            let is_truncation = |at: &usize| self.kept.get(*at).is_some_and(|it| it.truncated.contains(table));
            found.first()?.filter(|at| found.len() > 1 || !is_truncation(at))?;
            found.into_iter().flatten().min()
        } else {
            found.into_iter().min().flatten()
        };
        let without_rows = self.kept.iter().position(|it| suspicion.may_be_earlier && !it.has_rows);
        Some(first.unwrap_or(0).min(without_rows.unwrap_or(usize::MAX)))
    }

    /// The position of a transaction, or of the parent of a subtransaction. The parent has the nearest lower id, unless
    /// another transaction began in between and then waited for it.
    fn position(&self, xid: u64) -> Option<usize> {
        let lower =
            || self.kept.iter().enumerate().filter(|(_, it)| it.xid <= xid && xid - it.xid <= PARENT_DISTANCE_MAX);
        let (at, nearest) = lower().max_by_key(|(_, it)| it.xid)?;
        let is_certain = nearest.xid == xid || !nearest.has_rows;
        let blocker = lower().find(|(_, it)| !is_certain && !it.has_rows && it.time.0 >= nearest.time.0 - DELAY_US);
        Some(blocker.map_or(at, |(blocker, _)| blocker.min(at)))
    }

    /// The only transaction without rows that has left no trace in the catalog, and so has removed something.
    fn only_removal(&self, harmless: &BTreeSet<u64>, analysed: &[WallTime]) -> Option<u64> {
        let candidates = self.kept.iter().skip(self.before_last_write);
        let candidates = candidates.filter(|it| !it.has_rows && !harmless.contains(&it.xid));
        let is_analysis = |it: &&Surveyed| analysed.iter().any(|time| (0..DELAY_US).contains(&(it.time.0 - time.0)));
        let (automatic, others): (Vec<&Surveyed>, Vec<&Surveyed>) = candidates.partition(is_analysis);
        let [only] = others.as_slice() else { return None };
        let may_be_analysis = automatic.iter().any(|it| it.time.0.abs_diff(only.time.0) > ANALYSIS_INTERVAL_US);
        (!may_be_analysis).then_some(only.xid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;

    /// Each transaction is its id, its commit time in seconds, and whether it has rows.
    fn cut(suspicion: Suspicion, transactions: &[(u64, i64, bool)], analysed: &[i64]) -> Option<Cut> {
        let mut survey = Survey::new(vec![suspicion]);
        for &(xid, seconds, has_rows) in transactions {
            survey.add(Surveyed { xid, time: WallTime(seconds * SECOND), has_rows, ..Surveyed::default() });
        }
        survey.cut(&BTreeSet::new(), &analysed.iter().map(|it| WallTime(it * SECOND)).collect::<Vec<_>>())
    }

    fn written_by(writers: &[u64]) -> Suspicion {
        Suspicion { gap: Gap::new(""), writers: writers.to_vec(), may_be_earlier: false, kind: Kind::Altered }
    }

    fn before(xid: u64) -> Cut {
        Cut::Before(xid, Gap::new(""))
    }

    #[test]
    fn a_change_is_dated_by_its_writer_or_by_the_parent_of_that() {
        let stream = [(10, 1, true), (11, 2, false), (12, 5, false), (13, 5, true), (15, 6, true)];
        assert_eq!(cut(written_by(&[15, 13]), &stream, &[]), Some(before(13)));
        assert_eq!(cut(written_by(&[14]), &stream, &[]), Some(before(12)));
        assert_eq!(cut(written_by(&[16]), &stream, &[]), Some(before(15)));
        assert_eq!(cut(written_by(&[9]), &stream, &[]), Some(before(10)));
        assert_eq!(cut(Suspicion { may_be_earlier: true, ..written_by(&[15]) }, &stream, &[]), Some(before(11)));
    }

    #[test]
    fn a_removal_is_dated_only_if_one_transaction_can_have_made_it() {
        let stream = [(10, 1, true), (11, 2, false), (12, 5, false), (13, 6, true)];
        assert_eq!(cut(written_by(&[]), &stream, &[2]), Some(before(12)));
        assert_eq!(cut(written_by(&[]), &stream, &[]), Some(Cut::After(13, Gap::new(""))));
        let two_analyses = [(10, 1, false), (11, 30, true), (12, 61, false), (13, 70, true)];
        assert_eq!(cut(written_by(&[]), &two_analyses, &[61]), Some(Cut::After(13, Gap::new(""))));
    }
}
