//! Lists a snapshot's classes, and the records of one class with filters.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use strongroom_backup::repair::changeset::ChangedClass;
use strongroom_backup::snapshot::names::{NameColumns, Needle, Rank};
use strongroom_backup::snapshot::profile::current_profile_of;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::view::{ClassView, ViewError};
use strongroom_connector::row::{Row, key_columns};
use strongroom_core::error::Code;
use strongroom_core::record::Column;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_repository::store::DepotStore;

use crate::Client;
use crate::installation::observer::Operation;
use crate::read::disclosure::{self, Details};
use crate::read::reader::{SelectedSnapshot, note_omitted_columns};
use crate::read::record_names::class_failure;
use crate::read::secret_columns;
use crate::read::vocabulary::{ClassTerms, Described, Labels, Named, ShownValue, Vocabulary, is_boolean};

/// The columns that a page has beside the name, and the records from which they are chosen.
const COLUMNS_SHOWN: usize = 5;
const SAMPLE_RECORDS: u64 = 50;
const SHORT_VALUE_BYTES: usize = 60;

/// Receives the header of a table, and then each row.
pub type WriteRow<'a> = dyn FnMut(&[&str]) -> Result<(), Failure> + 'a;

/// A class of a snapshot.
#[non_exhaustive]
pub struct ClassLine {
    /// Its name in the source.
    pub class: String,
    /// What people call its records.
    pub label: String,
    /// Their number.
    pub records: u64,
    /// Why the snapshot leaves it out, if it does.
    pub exclusion: Option<String>,
}

/// The labels of a snapshot's profile.
pub fn labels(selected: &SelectedSnapshot) -> Result<Labels, Failure> {
    current_profile_of(&selected.snapshot.view()?).map(Labels).attempt(|| "can't read the snapshot's profile")
}

/// The classes, in the order of their labels.
pub fn classes(selected: &SelectedSnapshot) -> Result<Vec<ClassLine>, Failure> {
    let (labels, mut lines) = (labels(selected)?, Vec::new());
    for it in &selected.snapshot.body.classes {
        let exclusion = (!it.captured).then(|| it.reason.clone().unwrap_or_default());
        lines.push(ClassLine { class: it.name.clone(), label: labels.many(&it.name), records: it.records, exclusion });
    }
    lines.sort_by_cached_key(|it| it.label.to_lowercase());
    Ok(lines)
}

/// Which records to list. Case is ignored.
#[derive(Clone, Debug, Default)]
pub struct Query {
    /// Their class.
    pub class: String,
    /// A text that the name or any field must contain.
    pub text: Option<String>,
    /// Columns, each with the value that it must have. A reference also matches by the name of its record.
    pub conditions: Vec<(String, String)>,
}

/// Some of the records that match.
#[non_exhaustive]
pub struct RecordPage {
    /// What people call the class.
    pub label: String,
    /// The number of its records.
    pub total: u64,
    /// How many of them match.
    pub matching: usize,
    /// All columns.
    pub columns: Vec<String>,
    /// Those that the records have values for.
    pub shown: Vec<String>,
    /// The records, in key order.
    pub records: Vec<(Named, Vec<ShownValue>)>,
}

/// One part of a query.
struct Test {
    needle: Needle,
    /// The worst match that counts.
    rank: Rank,
    columns: Vec<Column>,
    /// Those of them whose records' names count too.
    references: Vec<String>,
    /// Rules most records out before they are decoded.
    quick: NameColumns,
}

impl Test {
    fn passes(&self, record: &Described<'_, '_>) -> bool {
        let fits = |text: String| self.needle.rank(text.as_bytes()).is_some_and(|rank| rank <= self.rank);
        self.references.iter().filter_map(|it| record.reference(it)?.name).any(fits)
            || self.columns.iter().any(|it| {
                let ShownValue { text, truth, .. } = record.plain(it);
                let (text, truth) = (text.unwrap_or_default(), truth.filter(|_| self.rank == Rank::Equal));
                (text.is_empty() && self.wants_empty()) || fits(text) || truth.map(str::to_owned).is_some_and(fits)
            })
    }

    fn wants_empty(&self) -> bool {
        self.needle.is_empty()
    }

    fn may_pass(&self, record: &[u8]) -> bool {
        self.wants_empty()
            || !self.references.is_empty()
            || self.columns.iter().all(is_boolean)
            || self.quick.best_match(record, &self.needle).map_or(true, |it| it.is_some_and(|it| it.0 <= self.rank))
    }
}

struct Listing<'r, 'a> {
    class: ClassView<'a, DepotStore>,
    vocabulary: &'r Vocabulary<'a>,
    terms: ClassTerms,
    tests: Vec<Test>,
}

impl<'r, 'a> Listing<'r, 'a> {
    fn new(class: ClassView<'a, DepotStore>, vocabulary: &'r Vocabulary<'a>, query: &Query) -> Result<Self, Failure> {
        let (schema, terms) = (class.schema(), vocabulary.terms(class.schema()));
        let test = |text: &str, rank, columns: Vec<Column>, mut references: Vec<String>| {
            references.retain(|column| vocabulary.is_reference(&schema.name, column));
            Test {
                needle: Needle::new(text),
                rank,
                quick: NameColumns::searching(columns.clone()),
                columns,
                references,
            }
        };
        let mut tests = Vec::new();
        for (name, value) in &query.conditions {
            let column = schema.column_ignoring_case(name).ok_or_else(|| {
                Failure::new(Code::Usage, format!("{} has no field {name} in this snapshot", schema.name))
                    .advise("Open the class again, and choose one of its fields.")
            })?;
            tests.push(test(value, Rank::Equal, vec![column.clone()], vec![column.name.clone()]));
        }
        tests.extend(
            query.text.iter().map(|it| test(it, Rank::Contains, schema.columns.clone(), terms.display.clone())),
        );
        Ok(Self { class, vocabulary, terms, tests })
    }

    fn scan(&self, client: &Client, mut take: impl FnMut(Row) -> Result<(), Failure>) -> Result<(), Failure> {
        let (Self { class, tests, .. }, progress) = (self, Arc::new(Progress::default()));
        progress.expected.store(class.entry().records, Ordering::Relaxed);
        let _tracker = client.track(Operation::Query, "reading the records".to_owned(), &progress);
        let select = |record: &[u8]| {
            progress.records.fetch_add(1, Ordering::Relaxed);
            tests.iter().all(|it| it.may_pass(record)).then(|| class.row(record)).transpose()
        };
        let mut outcome = Ok(());
        let scanned = class.scan(select, |row| {
            if outcome.is_ok() && tests.iter().all(|it| it.passes(&self.vocabulary.describe(&self.terms, &row))) {
                outcome = take(row);
            }
        });
        scanned.attempt(|| format!("can't read {}", class.name())).and(outcome)
    }

    fn slice(&self, positions: Range<u64>) -> Result<Vec<Row>, Failure> {
        let rows =
            |records: Vec<Vec<u8>>| records.iter().map(|it| self.class.row(it)).collect::<Result<_, ViewError>>();
        self.class.slice(positions).and_then(rows).attempt(|| format!("can't read {}", self.class.name()))
    }

    /// The filtered columns, then those that tell most about the class's first records. All pages get the same.
    fn shown_columns(&self, query: &Query) -> Result<Vec<String>, Failure> {
        let (schema, rows) = (self.class.schema(), self.slice(0..SAMPLE_RECORDS)?);
        let sample: Vec<_> = rows.iter().map(|row| self.vocabulary.describe(&self.terms, row)).collect();
        let (rules, name) =
            (ChangedClass::new(schema, self.vocabulary.profile(), None), sample.first().and_then(|it| it.named().name));
        let rank = |column: &Column| {
            let texts: Vec<String> =
                sample.iter().filter_map(|it| it.plain(column).text).filter(|it| !it.is_empty()).collect();
            let is_short = |text: &String| text.len() <= SHORT_VALUE_BYTES && !text.starts_with(['{', '[']);
            let is_reference = self.vocabulary.is_reference(&schema.name, &column.name);
            let is_repeated = self.terms.display.contains(&column.name)
                || (name.is_some() && texts.first() == name.as_ref())
                || (key_columns(schema).contains(&column.id) && !is_reference);
            let is_internal =
                column.name.starts_with('_') || column.name.starts_with("created") || rules.is_automatic(&column.name);
            match column.name.as_str() {
                own if query.conditions.iter().any(|(field, _)| field == own) => Some(0),
                _ if is_repeated => None,
                _ if is_internal || texts.is_empty() || !texts.iter().all(is_short) => Some(4),
                "status" | "type" | "description" => Some(1),
                _ => Some(if is_reference { 2 } else { 3 }),
            }
        };
        let mut ranked: Vec<_> = schema.columns.iter().filter_map(|it| Some((rank(it)?, it.name.clone()))).collect();
        ranked.sort_by_key(|(rank, _)| *rank);
        Ok(ranked.into_iter().take(COLUMNS_SHOWN).map(|(_, name)| name).collect())
    }
}

/// The matching records at some positions. Without a filter, only those are read.
pub fn page(
    client: &Client,
    selected: &SelectedSnapshot,
    query: &Query,
    positions: Range<usize>,
) -> Result<RecordPage, Failure> {
    let view = selected.snapshot.view()?;
    let vocabulary = Vocabulary::new(&view, secret_columns::of(&selected.reader, &selected.snapshot)?)?;
    let listing = Listing::new(class_failure(view.class(&query.class))?, &vocabulary, query)?;
    note_omitted_columns(client, &selected.snapshot, |it| it == listing.class.name());
    let (total, mut rows, mut matching) = (listing.class.entry().records, Vec::new(), 0);
    if listing.tests.is_empty() {
        rows = listing.slice(positions.start as u64..positions.end as u64)?;
        matching = usize::try_from(total).unwrap_or(usize::MAX);
    } else {
        listing.scan(client, |row| {
            rows.extend(positions.contains(&matching).then_some(row));
            matching += 1;
            Ok(())
        })?;
    }
    let shown = listing.shown_columns(query)?;
    let described = rows.iter().map(|row| vocabulary.describe(&listing.terms, row));
    let records = described.map(|it| (it.named(), shown.iter().map(|column| it.value(column)).collect())).collect();
    let columns = listing.class.schema().columns.iter().map(|it| it.name.clone()).collect();
    Ok(RecordPage { label: vocabulary.labels.many(listing.class.name()), total, matching, columns, shown, records })
}

/// Writes all matching records with all their columns. The audit log records it as an export.
pub fn write_table(
    client: &Client,
    selected: &SelectedSnapshot,
    query: &Query,
    write: &mut WriteRow<'_>,
) -> Result<(), Failure> {
    let view = selected.snapshot.view()?;
    let vocabulary = Vocabulary::new(&view, secret_columns::of(&selected.reader, &selected.snapshot)?)?;
    let listing = Listing::new(class_failure(view.class(&query.class))?, &vocabulary, query)?;
    record_download(client, selected, listing.class.name())?;
    let columns = &listing.class.schema().columns;
    write(&columns.iter().map(|it| it.name.as_str()).collect::<Vec<_>>())?;
    listing.scan(client, |row| {
        let record = vocabulary.describe(&listing.terms, &row);
        let texts: Vec<String> = columns.iter().map(|it| record.plain(it).text.unwrap_or_default()).collect();
        write(&texts.iter().map(String::as_str).collect::<Vec<_>>())
    })
}

/// Records in the audit log that contents of a snapshot leave as a CSV file.
pub fn record_download(client: &Client, selected: &SelectedSnapshot, what: &str) -> Result<(), Failure> {
    disclosure::export(
        client,
        selected,
        "csv",
        None,
        Details { target: format!("download of {what}"), ..Details::default() },
    )
}
