//! The binlog as a transaction log. Its entries are applied to the rows of a scan, and compared with a later scan.

mod traps;
mod values;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::log::{FollowOptions, Following, LogReader, TransactionLog};
use strongroom_connector::row::{Row, key_columns};
use strongroom_connector::source::{ConsistentView, RowWriter};
use strongroom_connector::{ConnectOptions, Connector as _};
use strongroom_connector_mysql::{MysqlConnector, MysqlOptions, MysqlSource};
use strongroom_core::id::SourceId;
use strongroom_core::record::Encoded;
use strongroom_journal::{Change, Entry, Gap, Operation};
use strongroom_platform::clock::SystemClock;
use strongroom_testkit::mysql::Server;

use crate::conformance::agent::ids;
use crate::conformance::reading::open;

const SOURCE: SourceId = SourceId([1; 16]);
const TIMEOUT: Duration = Duration::from_secs(40);

type Rows = BTreeMap<String, Vec<Row>>;

fn log(url: &str) -> Box<dyn TransactionLog> {
    MysqlConnector.transaction_log(url, &ConnectOptions::new(Arc::new(SystemClock))).unwrap()
}

fn view(url: &str) -> Box<dyn ConsistentView> {
    open(&MysqlSource::new(url, MysqlOptions::default()).unwrap())
}

fn options(view: &dyn ConsistentView) -> FollowOptions {
    let schemas = view.classes().iter().map(|class| (class.schema.name.clone(), class.schema.clone())).collect();
    FollowOptions { source: SOURCE, base: view.facts().position.clone(), schemas, resume: None }
}

fn scan(view: &dyn ConsistentView) -> Rows {
    let mut all = Rows::new();
    for (at, class) in view.classes().iter().enumerate() {
        let rows = all.entry(class.schema.name.clone()).or_default();
        let mut consume = |row: &Encoded<'_>| {
            rows.push(Row::of_encoded(row).unwrap());
            Ok(())
        };
        view.read(0, at, 0, &mut RowWriter::new(ids(), &class.schema, &mut consume)).unwrap();
    }
    all
}

fn follow(url: &str, options: &FollowOptions) -> Result<Box<dyn LogReader>, Gap> {
    match log(url).follow(options).unwrap() {
        Following::Reader(reader) => Ok(reader),
        Following::Gap(gap) => Err(gap),
    }
}

fn read_until(reader: &mut dyn LogReader, is_last: impl Fn(&Entry) -> bool) -> Vec<Entry> {
    let mut entries = Vec::new();
    while !entries.last().is_some_and(|last| is_last(last) || matches!(last, Entry::Gap(_))) {
        entries.push(reader.next(TIMEOUT).unwrap().unwrap());
    }
    entries
}

fn changes(entries: &[Entry]) -> impl Iterator<Item = &Change> {
    entries.iter().filter_map(|entry| if let Entry::Change(change) = entry { Some(change) } else { None })
}

/// A reader, and the rows that its entries lead to without foreign key actions.
struct Journal<'s> {
    server: &'s Server,
    database: &'static str,
    options: FollowOptions,
    reader: Box<dyn LogReader>,
    rows: Rows,
}

impl<'s> Journal<'s> {
    fn new(server: &'s Server, database: &'static str) -> Self {
        let url = server.url(database);
        let view = view(&url);
        let options = options(view.as_ref());
        Self { server, database, reader: follow(&url, &options).unwrap(), options, rows: scan(view.as_ref()) }
    }

    fn reconnect(&mut self) {
        self.reader = follow(&self.server.url(self.database), &self.options).unwrap();
    }

    /// Runs a script, and returns its entries and a mark.
    #[track_caller]
    fn read(&mut self, sql: &str) -> Vec<Entry> {
        self.server.query(self.database, format!("SET sql_mode = 'ALLOW_INVALID_DATES', time_zone = '+05:30'; {sql}"));
        self.reader.request_mark().unwrap();
        let entries = read_until(self.reader.as_mut(), |entry| matches!(entry, Entry::Mark(_)));
        assert!(matches!(entries.last(), Some(Entry::Mark(_))), "{sql:.200}: {:?}", entries.last());
        assert_eq!(self.reader.next(Duration::ZERO).unwrap(), None, "{sql:.200}");
        entries
    }

    /// The same, and compares each covered class with a scan.
    #[track_caller]
    fn assert_follows(&mut self, sql: &str) -> Vec<Entry> {
        let entries = self.read(sql);
        changes(&entries).for_each(|change| self.apply(change));
        let (uncovered, mut differences) = (self.reader.coverage().uncovered, Vec::new());
        for (class, rows) in scan(view(&self.server.url(self.database)).as_ref()) {
            let [scanned, mut logged] = [rows, self.rows[&class].clone()];
            let mut is_logged =
                |row: &Row| logged.iter().position(|it| it == row).map(|at| logged.remove(at)).is_some();
            let missing: Vec<Row> = scanned.into_iter().filter(|row| !is_logged(row)).collect();
            for (side, rows) in
                [("scan", missing), ("log", logged)].into_iter().filter(|_| !uncovered.contains_key(&class))
            {
                let texts = rows.iter().take(3).map(|row| row.as_bytes().escape_ascii().to_string());
                differences.extend(texts.map(|text| format!("{class}, only in the {side}: {text:.900}")));
            }
        }
        assert!(differences.is_empty(), "{sql:.200}\n{}", differences.join("\n"));
        entries
    }

    fn apply(&mut self, change: &Change) {
        let (schema, rows) = (&self.options.schemas[&change.class], self.rows.get_mut(&change.class).unwrap());
        if let Operation::Delete { old } | Operation::Update { old: Some(old), .. } = &change.operation {
            let key = |row: &Row| row.only(|column| schema.is_keyless() || key_columns(schema).contains(&column));
            let at = rows.iter().position(|row| key(row).as_bytes() == old);
            rows.remove(at.unwrap_or_else(|| panic!("no row for {change:?}")));
        }
        if let Operation::Insert { row } | Operation::Update { row, .. } = &change.operation {
            rows.push(Row::from_bytes(row).unwrap());
        }
    }

    /// Runs a script, and returns its entries up to the gap.
    #[track_caller]
    fn assert_gap(mut self, sql: &str, reason: &str) -> Vec<Entry> {
        self.server.query(self.database, sql);
        self.reader.request_mark().unwrap();
        let mut entries = read_until(self.reader.as_mut(), |entry| matches!(entry, Entry::Mark(_)));
        if let Some(Entry::Mark(_)) = entries.last() {
            entries.extend(self.reader.next(Duration::ZERO).unwrap());
        }
        assert!(matches!(entries.last(), Some(Entry::Gap(gap)) if gap.reason.contains(reason)), "{sql}: {entries:?}");
        entries
    }
}
