//! Follows a log as an agent does, and replays it in memory for comparison with a scan.

use std::collections::BTreeMap;
use std::time::Duration;

use strongroom_connector::log::{FollowOptions, Following, LogReader, TransactionLog as _};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::{CaptureOptions, SourceError};
use strongroom_connector_postgres::{PostgresLog, PostgresOptions};
use strongroom_core::id::SourceId;
use strongroom_core::record::{Cells, ColumnId, put_cell};
use strongroom_journal::{Change, Entry, Gap, Mark, Operation};
use strongroom_testkit::wait;

use crate::postgres::harness::{Capture, options, source, text, try_capture};

pub(crate) const SOURCE: SourceId = SourceId([7; 16]);

pub(crate) const POLL: Duration = Duration::from_millis(50);

pub(crate) const DEVICES: &str = "CREATE TABLE device (id serial PRIMARY KEY, name text);
    INSERT INTO device (name) VALUES ('one'), ('two');";

pub(crate) fn log_of(url: &str) -> PostgresLog {
    PostgresLog::new(url, &PostgresOptions::default()).unwrap()
}

fn scan(url: &str) -> Capture {
    try_capture(&source(url), &CaptureOptions { records_only: true, ..options() }).unwrap()
}

fn rows_of(capture: &Capture) -> BTreeMap<String, Vec<Row>> {
    let rows = |class: &str| capture.rows[class].iter().map(|row| Row::new(&row.record, &row.large).unwrap()).collect();
    capture.rows.keys().map(|class| (class.clone(), rows(class))).collect()
}

pub(crate) struct Follower {
    url: String,
    pub(crate) options: FollowOptions,
    pub(crate) reader: Option<Box<dyn LogReader>>,
    pub(crate) entries: Vec<Entry>,
    /// The entry after a mark, which was read to see whether it is a gap.
    ahead: Option<Entry>,
    rows: BTreeMap<String, Vec<Row>>,
}

impl Follower {
    /// Creates a new slot, takes a snapshot and follows it.
    pub(crate) fn start(url: &str) -> Self {
        log_of(url).create(SOURCE).unwrap();
        Self::after_snapshot(url)
    }

    /// Takes a snapshot, and follows it with the existing slot.
    pub(crate) fn after_snapshot(url: &str) -> Self {
        let base = scan(url);
        let rows = rows_of(&base);
        let schemas = base.schemas.into_iter().map(|schema| (schema.name.clone(), schema)).collect();
        let options = FollowOptions { source: SOURCE, base: base.facts.position, schemas, resume: None };
        let mut follower = Self { url: url.into(), options, reader: None, entries: Vec::new(), ahead: None, rows };
        follower.reconnect().unwrap();
        follower
    }

    pub(crate) fn reconnect(&mut self) -> Result<(), Gap> {
        (self.reader, self.ahead) = (None, None);
        match log_of(&self.url).follow(&self.options).unwrap() {
            Following::Reader(reader) => self.reader = Some(reader),
            Following::Gap(gap) => return Err(gap),
        }
        Ok(())
    }

    pub(crate) fn reader(&mut self) -> &mut dyn LogReader {
        self.reader.as_mut().unwrap().as_mut()
    }

    pub(crate) fn read(&mut self) -> Entry {
        let next = || self.ahead.take().or_else(|| self.reader().next(POLL).unwrap());
        let entry = wait::poll(Duration::from_mins(1), next).unwrap();
        match &entry {
            Entry::Change(change) => self.apply(change),
            Entry::Commit(commit) => self.options.resume = Some(commit.position),
            Entry::Mark(mark) => self.options.resume = Some(mark.position),
            _ => {}
        }
        self.entries.push(entry.clone());
        entry
    }

    /// Reads until the reader fails, and disconnects.
    pub(crate) fn failure(&mut self) -> SourceError {
        let mut reader = self.reader.take().unwrap();
        wait::poll(Duration::from_mins(1), || reader.next(POLL).err()).unwrap()
    }

    /// Reads everything that has been committed.
    pub(crate) fn catch_up(&mut self) -> Result<Mark, Gap> {
        self.reader().request_mark().unwrap();
        loop {
            match self.read() {
                Entry::Mark(mark) => {
                    self.ahead = self.reader().next(Duration::ZERO).unwrap();
                    if !matches!(self.ahead, Some(Entry::Gap(_))) {
                        return Ok(mark);
                    }
                }
                Entry::Gap(gap) => return Err(gap),
                _ => {}
            }
        }
    }

    pub(crate) fn transactions(&self) -> usize {
        self.entries.iter().filter(|entry| matches!(entry, Entry::Commit(_))).count()
    }

    /// Checks that the replayed records and the sequences are byte for byte those of a new scan.
    #[track_caller]
    pub(crate) fn assert_equals_scan(&mut self) -> Mark {
        let (mark, scanned) = (self.catch_up().unwrap(), scan(&self.url));
        assert_eq!(text(mark.sequences.as_ref().unwrap()), text(scanned.blob("sequences")));
        let uncovered = self.reader().coverage().uncovered;
        for (class, expected) in rows_of(&scanned).iter().filter(|(class, _)| !uncovered.contains_key(*class)) {
            let [expected, found] = [expected, &self.rows[class]].map(|rows| {
                let mut rows: Vec<&[u8]> = rows.iter().map(Row::as_bytes).collect();
                rows.sort_unstable();
                rows
            });
            assert_eq!(found.len(), expected.len(), "{class}");
            for (found, expected) in found.into_iter().zip(expected) {
                assert!(found == expected, "{class}: {:.900}, not {:.900}", text(found), text(expected));
            }
        }
        mark
    }

    fn apply(&mut self, change: &Change) {
        let key = key_columns(&self.options.schemas[&change.class]);
        let rows = self.rows.get_mut(&change.class).unwrap();
        let take = |rows: &mut Vec<Row>, old: &[u8]| {
            let old = Row::from_bytes(old).unwrap();
            let is_same = |row: &Row| if key.is_empty() { *row == old } else { row.values(key) == old.values(key) };
            rows.remove(rows.iter().position(is_same).unwrap())
        };
        match &change.operation {
            Operation::Insert { row } => rows.push(Row::from_bytes(row).unwrap()),
            Operation::Delete { old } => _ = take(rows, old),
            Operation::Truncate => rows.clear(),
            Operation::Update { old, row, unchanged } => {
                let kept = take(rows, old.as_ref().unwrap_or(row)).only(|column| unchanged.contains(&column));
                let mut cells: Vec<_> =
                    Cells::new(row).chain(Cells::new(kept.as_bytes())).map(Result::unwrap).collect();
                cells.sort_by_key(|cell| cell.column);
                let (mut merged, mut previous) = (Vec::new(), ColumnId(0));
                for cell in cells {
                    put_cell(&mut merged, std::mem::replace(&mut previous, cell.column), cell);
                }
                rows.push(Row::from_bytes(&merged).unwrap());
            }
        }
    }
}
