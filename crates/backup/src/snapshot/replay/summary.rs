//! Summarises the transactions of an interval, including the effects of foreign key actions that are not logged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::Serialize;
use strongroom_core::manifest::JournalCheck;
use strongroom_core::record::ClassSchema;
use strongroom_core::time::WallTime;
use strongroom_model::failure::Failure;

use super::error::ReplayError;
use super::fold::{Effect, Fold, Purpose};
use super::locate::{Base, History, Span};
use super::outline::{Parts, Selection, Transaction};
use crate::snapshot::spill::SpillArea;
use crate::snapshot::view::{ObjectStore, SnapshotView, key_text};

/// The most matching records that a summary names.
const RECORDS_MAX: usize = 10;

/// The changes of one transaction in one class.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct ClassCounts {
    /// Rows that were inserted.
    pub inserted: u64,
    /// Updates of rows.
    pub updated: u64,
    /// Rows that were deleted.
    pub deleted: u64,
    /// Whether the class was truncated.
    pub truncated: bool,
}

/// What one transaction changed.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TransactionSummary {
    /// The transaction.
    pub transaction: Transaction,
    /// Its changes, by class.
    pub classes: BTreeMap<String, ClassCounts>,
    /// The first of its records that match the filter, each as `CLASS:KEY`.
    pub records: BTreeSet<String>,
    is_match: bool,
}

/// Selects the transactions that change certain records of one class. A record is followed when its key changes.
pub struct RecordFilter<'a> {
    /// The class.
    pub schema: &'a ClassSchema,
    /// The encoded keys of the records in the base snapshot.
    pub keys: BTreeSet<Vec<u8>>,
    /// Whether an inserted or updated row is one of the records. It may lack unchanged columns.
    pub matches: &'a dyn Fn(&[u8]) -> bool,
}

impl RecordFilter<'_> {
    fn observe(&mut self, effect: &Effect<'_>, summary: &mut TransactionSummary) -> Result<(), ReplayError> {
        let Some(row) = effect.new.or(effect.old) else {
            summary.is_match |= !std::mem::take(&mut self.keys).is_empty();
            return Ok(());
        };
        let was_followed =
            effect.old.map(|old| effect.table.key(old)).transpose()?.is_some_and(|it| self.keys.remove(&it));
        if was_followed || effect.new.is_some_and(self.matches) {
            self.keys.extend(effect.new.map(|new| effect.table.key(new)).transpose()?);
            summary.is_match = true;
            if summary.records.len() < RECORDS_MAX {
                summary.records.extend(key_text(self.schema, row)?.map(|key| format!("{}:{key}", self.schema.name)));
            }
        }
        Ok(())
    }
}

/// The extent and the transactions of one interval.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct IntervalSummary {
    /// The last recoverable time; `None` if there is no journal.
    pub until: Option<WallTime>,
    /// Why the interval ends early.
    pub gap: Option<String>,
    /// Whether the next snapshot has confirmed it.
    pub is_checked: bool,
    /// Its transactions, in commit order.
    pub transactions: Vec<Transaction>,
    /// The transaction after them that can't be replayed, if it is known.
    #[doc(hidden)]
    pub cause: Option<Transaction>,
}

impl IntervalSummary {
    /// Reads the interval between a snapshot and the next one that is kept.
    pub fn read(history: &dyn History, base: &Base, next: Option<&Base>) -> Result<Self, Failure> {
        let mut transactions = Vec::new();
        let span = Span::read(history, base, next, &mut |transaction| transactions.push(transaction))?;
        let (until, is_checked) = (span.has_journal.then_some(span.until), span.check == JournalCheck::Passed);
        Ok(Self { until, gap: span.gap, is_checked, transactions, cause: span.cause })
    }
}

/// Passes on the summary of each transaction that changes something and matches the filter, in commit order. The cause of
/// a gap comes last, without its changes.
pub fn summarize<S: ObjectStore>(
    base: &SnapshotView<'_, S>,
    parts: Parts<'_>,
    interval: &IntervalSummary,
    mut filter: Option<RecordFilter<'_>>,
    spool: &Arc<SpillArea>,
    visit: &mut dyn FnMut(TransactionSummary),
) -> Result<(), Failure>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut selection = Selection::default();
    interval.transactions.iter().for_each(|transaction| selection.push(transaction));
    let (mut transactions, mut open) = (interval.transactions.iter(), None::<TransactionSummary>);
    let is_match = filter.is_none();
    let summary_of = |transaction: &Transaction| TransactionSummary {
        transaction: *transaction,
        classes: BTreeMap::new(),
        records: BTreeSet::new(),
        is_match,
    };
    let without_rows = |transaction: &Transaction| transaction.changes_catalog.then(|| summary_of(transaction));
    let mut close =
        |summary: Option<TransactionSummary>| summary.into_iter().filter(|it| it.is_match).for_each(&mut *visit);
    let mut observe = |effect: &Effect<'_>| {
        if open.as_ref().is_none_or(|it| it.transaction.number != effect.transaction) {
            close(open.take());
            for transaction in transactions.by_ref() {
                if transaction.number == effect.transaction {
                    open = Some(summary_of(transaction));
                    break;
                }
                close(without_rows(transaction));
            }
        }
        let (Some(summary), class) = (&mut open, effect.table.name()) else { return Ok(()) };
        let counts = summary.classes.entry(class.to_owned()).or_default();
        match (effect.old, effect.new) {
            (None, Some(_)) => counts.inserted += 1,
            (Some(_), Some(_)) => counts.updated += 1,
            (Some(_), None) => counts.deleted += 1,
            (None, None) => counts.truncated = true,
        }
        filter.as_mut().filter(|it| it.schema.name == class).map_or(Ok(()), |it| it.observe(effect, summary))
    };
    Fold::new(base, Purpose::Effects(&mut observe), spool).run(parts, &selection)?;
    close(open);
    transactions.for_each(|it| close(without_rows(it)));
    close(interval.cause.as_ref().map(summary_of));
    Ok(())
}
