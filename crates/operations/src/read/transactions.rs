//! Lists the transactions and the gaps in the journal of a continuous source.
//!
//! Intervals are read from the newest backwards, until the limit or the start of the period is reached.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::snapshot::erasure::Eraser;
use strongroom_backup::snapshot::replay::{
    Base, ClassCounts, History, IntervalSummary, RecordFilter, Transaction, TransactionSummary, summarize,
};
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_backup::snapshot::view::SnapshotView;
use strongroom_core::error::Code;
use strongroom_core::time::{Interval, WallTime};
use strongroom_journal::TransactionId;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::manifests::selector::refuse_url;
use strongroom_repository::store::DepotStore;
use strongroom_retention::journal::JournalStatus;

use crate::Client;
use crate::installation::coordinator::{Coordinator, rows};
use crate::installation::observer::Operation;
use crate::installation::stored_policy::read_source;
use crate::read::reader::SnapshotReader;
use crate::read::reader::journal::SourceJournal;
use crate::read::record_names::class_failure;
use crate::read::record_selector::RecordMatcher;

const NO_JOURNAL: &str = "no journal is stored for this time";

/// Which transactions to list.
#[derive(Clone, Copy, Debug, Default)]
pub struct LogRequest<'a> {
    /// The source's name.
    pub source: &'a str,
    /// The start of the period: a time, or a duration before now.
    pub from: Option<&'a str>,
    /// Its end.
    pub until: Option<&'a str>,
    /// Only those that change one of these classes, unless it is empty.
    pub classes: &'a [String],
    /// Only those that change this record: `CLASS:KEY`, `CLASS:NAME` or `CLASS:COLUMN=VALUE`.
    pub record: Option<&'a str>,
    /// Only the newest so many; 0 for all.
    pub limit: usize,
}

/// The transactions of a source.
#[derive(Clone, Debug, Default, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct TransactionLog {
    /// The source's name.
    pub source: String,
    /// The selected transactions, in commit order.
    pub transactions: Vec<LoggedTransaction>,
    /// The gaps in the period that is listed, the oldest first.
    pub gaps: Vec<LogGap>,
    /// Whether the limit has left out earlier transactions.
    pub has_more: bool,
    /// The time until which the journal was read; null if none is stored for the period.
    #[serde(serialize_with = "text::time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub until: Option<WallTime>,
}

/// A committed transaction.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct LoggedTransaction {
    /// Its id, for `restore --before` and `revert --transaction`.
    pub id: String,
    /// Its commit time, corrected for the server's clock.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub time: WallTime,
    /// The error bound of that time.
    pub uncertainty_ms: u64,
    /// Whether replaying its interval reproduced the next snapshot.
    pub checked: bool,
    /// Whether it changed the catalog, as DDL does.
    pub changes_catalog: bool,
    /// Whether it can't be replayed. Its changes are then not listed, and only the point before it can be restored.
    pub opens_gap: bool,
    /// Its changes, by class.
    pub classes: BTreeMap<String, ClassCounts>,
    /// With a record filter: up to ten matching records, each as `CLASS:KEY`.
    pub records: BTreeSet<String>,
}

/// A period in which only snapshots can be restored.
#[derive(Clone, Debug, Serialize, schemars::JsonSchema)]
#[non_exhaustive]
pub struct LogGap {
    /// The last recovery point before it.
    #[serde(serialize_with = "text::rfc3339")]
    #[schemars(with = "String", extend("format" = "date-time"))]
    pub from: WallTime,
    /// The first recovery point after it; null until a snapshot ends the gap.
    #[serde(serialize_with = "text::time_or_null")]
    #[schemars(with = "Option<String>", extend("format" = "date-time"))]
    pub until: Option<WallTime>,
    /// Its cause.
    pub reason: String,
}

/// Refuses a snapshot's selector where `user`, a command or an option, needs a source.
pub(crate) fn source_name<'a>(source: &'a str, user: &str) -> Result<&'a str, Failure> {
    refuse_url(source)?;
    let Some((name, _)) = source.split_once('@') else { return Ok(source) };
    Err(Failure::new(Code::Usage, format!("{user} needs a source, but {source} selects a snapshot"))
        .advise(format!("Write only the source's name: {name}")))
}

/// The recoverable range of a source; `None` if it is not continuous. It needs no key.
pub fn status(client: &Client, source: &str) -> Result<Option<JournalStatus>, Failure> {
    Ok(rows::journal(&read_source(&mut Coordinator::look(client)?, source)?.0))
}

/// Lists transactions.
pub fn log(client: &Client, request: &LogRequest<'_>) -> Result<TransactionLog, Failure> {
    let period = crate::installation::period::parse(client, request.from, request.until)?;
    let selector = format!("{}@latest", source_name(request.source, "`log`")?);
    let reader = SnapshotReader::open(&selector, client)?;
    let (manifests, source) = (reader.manifests(), reader.manifests().select(&selector)?.head().source);
    let progress = Arc::default();
    let _tracker = client.track(Operation::Query, format!("reading the journal of {}", request.source), &progress);
    let journal = SourceJournal::open(client, &reader, source)?.heeding(Arc::clone(&progress));
    let scratch = reader.spool(client)?;
    let mut listing = Listing {
        request,
        period,
        journal: &journal,
        eraser: reader.decryptor().eraser(manifests, source)?,
        spool: scratch.spill_area(client)?,
        log: TransactionLog { source: journal.name(), ..TransactionLog::default() },
        names: BTreeMap::new(),
        next: None,
        next_transactions: BTreeMap::new(),
    };
    for sequence in journal.sequences().into_iter().rev() {
        let base = journal.base(sequence)?;
        if base.taken > period.hi {
            listing.next = Some(base);
            continue;
        }
        let interval = IntervalSummary::read(&journal, &base, listing.next.as_ref())?;
        // The first snapshot is opened in any case, so that a misspelled name is reported.
        if (!interval.transactions.is_empty() || interval.cause.is_some() || listing.has_unchecked_names())
            && let Some(manifest) = manifests.range(source, sequence..=sequence)?.pop()
        {
            let mut snapshot = reader.decryptor().stored_snapshot(manifests, manifest)?;
            snapshot.heed(Arc::clone(&progress));
            listing.add_transactions(&snapshot.view()?, sequence, &interval)?;
        }
        let is_done = listing.log.has_more || base.taken < period.lo;
        listing.add_extent(base, interval);
        if is_done {
            break;
        }
    }
    listing.finish()
}

/// Whether two intervals have read one transaction. After a failover, the new primary gives its id to another one.
const fn is_same(one: &Transaction, other: &Transaction) -> bool {
    const TOLERANCE_US: u64 = 1_000_000;
    one.time.0.abs_diff(other.time.0) <= one.error_us.saturating_add(other.error_us).saturating_add(TOLERANCE_US)
}

/// A log that is being collected, with the newest entries first.
struct Listing<'a> {
    request: &'a LogRequest<'a>,
    period: Interval,
    journal: &'a dyn History,
    eraser: Arc<Eraser>,
    spool: Arc<SpillArea>,
    log: TransactionLog,
    /// The filter's names, each with an error unless some snapshot knows it. A class may have been created or dropped.
    names: BTreeMap<&'a str, Option<Failure>>,
    /// The snapshot after the current interval, and the transactions in its own interval, which overlaps.
    next: Option<Base>,
    next_transactions: BTreeMap<TransactionId, Transaction>,
}

impl<'a> Listing<'a> {
    fn has_unchecked_names(&self) -> bool {
        self.names.is_empty() && (self.request.record.is_some() || !self.request.classes.is_empty())
    }

    fn resolved<T>(&mut self, name: &'a str, result: Result<T, Failure>) -> Option<T> {
        match result {
            Ok(found) => {
                self.names.insert(name, None);
                Some(found)
            }
            Err(failure) => {
                self.names.entry(name).or_insert(Some(failure));
                None
            }
        }
    }

    fn add_transactions(
        &mut self,
        view: &SnapshotView<'_, DepotStore>,
        sequence: u64,
        interval: &IntervalSummary,
    ) -> Result<(), Failure> {
        let LogRequest { classes: names, record, limit, .. } = *self.request;
        let classes = names.iter().filter_map(|name| self.resolved(name, class_failure(view.class(name.trim()))));
        let classes: Vec<&str> = classes.map(|class| class.name()).collect();
        let selector = record.and_then(|record| self.resolved(record, RecordMatcher::new(view, record)));
        let selector = selector.map(|it| it.without_erased(&self.eraser));
        if selector.is_some() != record.is_some() || classes.is_empty() != names.is_empty() {
            return Ok(());
        }
        let matches = &|row: &[u8]| selector.as_ref().is_some_and(|it| it.matches(row));
        let keys =
            selector.as_ref().map(RecordMatcher::existing_keys).transpose().attempt(|| "can't look up the record")?;
        let filter =
            selector.as_ref().zip(keys).map(|(it, keys)| RecordFilter { schema: it.class.schema(), keys, matches });
        let mut newest = VecDeque::new();
        let mut visit = |TransactionSummary { transaction, classes: counts, records, .. }| {
            let is_in_next = self.next.as_ref().is_some_and(|next| next.contains(transaction.id));
            let is_listed =
                !is_in_next && self.next_transactions.get(&transaction.id).is_some_and(|it| is_same(it, &transaction));
            let has_class = classes.is_empty() || classes.iter().any(|class| counts.contains_key(*class));
            if is_listed || !has_class || !(self.period.lo..=self.period.hi).contains(&transaction.time) {
                return;
            }
            newest.push_front(LoggedTransaction {
                id: transaction.id.to_string(),
                time: transaction.time,
                uncertainty_ms: transaction.error_us.div_ceil(1_000),
                checked: interval.is_checked && is_in_next,
                changes_catalog: transaction.changes_catalog,
                opens_gap: interval.cause == Some(transaction),
                classes: counts,
                records,
            });
            if limit > 0 && self.log.transactions.len() + newest.len() > limit {
                newest.pop_back();
                self.log.has_more = true;
            }
        };
        summarize(view, self.journal.interval(sequence)?.parts, interval, filter, &self.spool, &mut visit)?;
        self.log.transactions.extend(newest);
        Ok(())
    }

    /// Notes how far an interval reaches, and moves on to the one before it.
    fn add_extent(&mut self, base: Base, interval: IntervalSummary) {
        let (from, until) = (interval.until.unwrap_or(base.taken), self.next.as_ref().map(|next| next.taken));
        if until.map_or(interval.gap.is_some(), |until| from < until) && from < self.period.hi {
            let reason = interval.gap.unwrap_or_else(|| NO_JOURNAL.to_owned());
            match self.log.gaps.last_mut().filter(|later| Some(later.from) == until && later.reason == reason) {
                Some(later) => later.from = from,
                None => self.log.gaps.push(LogGap { from, until, reason }),
            }
        }
        self.log.until = self.log.until.max(interval.until.map(|until| until.min(self.period.hi)));
        self.next_transactions = interval.transactions.iter().chain(&interval.cause).map(|it| (it.id, *it)).collect();
        self.next = Some(base);
    }

    fn finish(self) -> Result<TransactionLog, Failure> {
        let Self { mut log, names, next, request, .. } = self;
        // The time before the journal began is a gap only for someone who asks about it.
        let oldest = next.map(|base| base.taken).filter(|_| request.from.is_none());
        log.gaps.pop_if(|gap| gap.reason == NO_JOURNAL && Some(gap.from) == oldest);
        log.gaps.reverse();
        log.transactions.reverse();
        let Some(failure) = names.into_values().flatten().next() else { return Ok(log) };
        let command = format!("`strongroom ls {}@latest`", text::quoted(&log.source));
        let advice = failure.next().replace("`ls`", &command);
        Err(failure.advise(advice))
    }
}
