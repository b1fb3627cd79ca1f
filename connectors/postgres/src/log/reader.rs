//! Turns the stream of a slot into journal entries, one row at a time.
//!
//! A transaction is returned only after a look at the catalog that contains it, so the interval can end exactly before a
//! schema change. Each look covers all transactions up to then; the stream waits between two looks.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use strongroom_connector::log::{Bookmark, CATALOG_KEY, FollowOptions, LogReader};
use strongroom_connector::server_clock::ServerClock;
use strongroom_connector::source::SourceError;
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_journal::{Change, Commit, Coverage, Entry, Gap, Mark, Operation, Position, TransactionId, Visibility};
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::types::PgLsn;

use super::history::{REWOUND, Seen, Server};
use super::location::Location;
use super::monitor::{Accepted, Monitor, check_settings};
use super::replication::{Event, Stream};
use super::shape::Shape;
use super::survey::{Cut, Survey, Surveyed};
use super::tables::{ChangeEncoder, Tables};
use super::test_decoding::{Decoded, is_row, parse, table_of};
use super::{Stop, slot, stamp};
use crate::endpoint::Endpoint;
use crate::metadata;
use crate::open::BEGIN;
use crate::place::{self, Place};
use crate::session::{Session, pause};

/// Interval between pings and checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The shortest time between two looks at the catalog, unless a mark is requested.
const LOOK_INTERVAL: Duration = Duration::from_secs(3);

/// Pause before another attempt at a look.
const LOOK_RETRY: Duration = Duration::from_millis(200);

const NOT_UNDERSTOOD: &str = "the server sent a message that this release does not understand";

/// The transaction that is being streamed.
#[derive(Default)]
struct OpenTransaction {
    xid: u64,
    is_in_base: bool,
    /// Whether it changed any row, also of a table that is not followed.
    has_rows: bool,
    has_changes: bool,
    /// Why it ends the interval. It is still read, for its commit time.
    gap: Option<Gap>,
}

/// What the last look at the catalog has shown about the transactions in its view.
#[derive(Default)]
struct Window {
    view: Option<Visibility>,
    at: Option<MonotonicTime>,
    is_changed: bool,
    /// The writers of new catalog rows.
    writers: BTreeSet<u64>,
    /// Whether the catalog has changed, and no transaction has been reported for that yet.
    is_unreported: bool,
    first_commit: Option<WallTime>,
    cut: Option<Cut>,
}

impl OpenTransaction {
    fn push(&mut self, entries: &mut VecDeque<Entry>, change: Change) {
        if !std::mem::replace(&mut self.has_changes, true) {
            entries.push_back(Entry::Begin(TransactionId::Xid(self.xid)));
        }
        entries.push_back(Entry::Change(change));
    }
}

/// Follows a slot on top of one base snapshot.
pub(super) struct Reader {
    stream: Stream,
    monitor: Monitor,
    location: Location,
    tables: Tables,
    encoder: ChangeEncoder,
    base: Visibility,
    /// The server's time just after the base snapshot's view was opened, if the server has restarted since.
    base_time: Option<WallTime>,
    /// Every transaction that was committed before this position has been read.
    position: Position,
    seen: Seen,
    transaction: Option<OpenTransaction>,
    window: Window,
    /// A transaction that has begun, and waits for a look at the catalog.
    waiting: Option<u64>,
    /// The entries of the last message that have not been returned yet.
    entries: VecDeque<Entry>,
    requested: Option<Mark>,
    checked: MonotonicTime,
}

impl Reader {
    /// Checks that the slot continues the base snapshot and the bookmark, and starts streaming.
    pub(super) fn open(
        mut session: Session,
        endpoint: &Endpoint,
        options: &FollowOptions,
        bookmark: &Bookmark,
    ) -> Result<Self, Stop> {
        let name = slot::name(options.source);
        check_settings(&mut session, endpoint, &name)?;
        let place = Place::read(&mut session)?;
        let confirmed =
            require_history(Server { session: &mut session, endpoint, slot: &name, place: &place }, options, bookmark)?;
        let base = Visibility::of(&options.base).ok_or_else(no_position)?;
        let has_restarted = options.base.get(place::STARTED).is_some_and(|started| *started != place.started);
        let base_time = ServerClock::reported_time(&options.base).filter(|_| has_restarted);
        let stamp = options.base.get(stamp::CATALOG).cloned().unwrap_or_default();
        let recorded = options.base.get(CATALOG_KEY).and_then(|it| serde_json::from_str(it).ok());
        let shape = recorded.map_or_else(|| unchanged_shape(&mut session, &stamp), Ok)?;
        let tables = Tables::new(&shape, &options.schemas);
        let encoder = ChangeEncoder::new(&mut session)?;
        let location = Location::new(&mut session, endpoint.clone(), place)?;
        let accepted = Accepted { view: base.clone(), stamp, shape };
        let monitor = Monitor::new(session, name.clone(), options.schemas.clone(), accepted)?;
        // A commit before the snapshot's LSN may still be invisible to the snapshot, so that LSN is no starting point.
        let position = options.resume.unwrap_or(confirmed);
        Ok(Self {
            stream: Stream::start(&monitor.session, endpoint, &name, position)?,
            monitor,
            location,
            tables,
            encoder,
            base,
            base_time,
            position,
            seen: Seen::of(bookmark).unwrap_or(Seen::starting_at(position)),
            transaction: None,
            window: Window::default(),
            waiting: None,
            entries: VecDeque::new(),
            requested: None,
            checked: SystemClock.reading().monotonic,
        })
    }

    fn read(&mut self, timeout: Duration) -> Result<Option<Entry>, Stop> {
        let mut started = None;
        while self.entries.is_empty() {
            let is_between = self.transaction.is_none() && self.waiting.is_none();
            if let Some(mark) = self.requested.take_if(|it| is_between && it.position <= self.position) {
                self.mark(&mark)?;
                break;
            }
            if let Some(xid) = self.waiting {
                if self.look(xid)? {
                    continue;
                }
            } else if let Some(event) = self.stream.buffered()? {
                self.handle(event)?;
                continue;
            }
            let now = SystemClock.reading().monotonic;
            if now.since(self.checked) >= CHECK_INTERVAL {
                self.checked = now;
                self.monitor.check_server(&self.location.endpoint)?;
                self.stream.ping()?;
            }
            let Some(remaining) = timeout.checked_sub(now.since(*started.get_or_insert(now))) else { break };
            if self.waiting.is_some() {
                pause(remaining.min(LOOK_RETRY));
            } else {
                self.stream.fill(remaining.min(CHECK_INTERVAL))?;
            }
        }
        Ok(self.entries.pop_front())
    }

    fn reach(&mut self, position: Position, commit: Option<WallTime>) {
        self.position = self.position.max(position);
        self.seen.reach(position, commit);
    }

    fn mark(&mut self, mark: &Mark) -> Result<(), Stop> {
        let sequences = self.monitor.sequences()?;
        self.report_unknown_change();
        self.entries.push_back(Entry::Mark(Mark { position: self.position, sequences, ..*mark }));
        Ok(())
    }

    /// Ends the interval. Everything up to a time remains a recovery point.
    fn end(&mut self, time: WallTime, gap: Gap) -> Result<(), Stop> {
        let now = self.monitor.end_of_wal()?;
        self.mark(&Mark { time, ..now })?;
        self.entries.push_back(Entry::Gap(gap));
        Ok(())
    }

    fn report_change(&mut self, id: TransactionId, time: WallTime) {
        self.window.is_unreported = false;
        self.entries.extend([Entry::Begin(id), Entry::Commit(Commit { position: self.position, time })]);
    }

    fn report_unknown_change(&mut self) {
        if let Some(time) = self.window.first_commit.filter(|_| self.window.is_unreported) {
            self.report_change(TransactionId::UNKNOWN, time);
        }
    }

    /// Looks at the catalog for a waiting transaction, and returns whether reading can go on.
    fn look(&mut self, xid: u64) -> Result<bool, Stop> {
        let now = SystemClock.reading().monotonic;
        let is_due = self.requested.is_some() || self.window.at.is_none_or(|at| now.since(at) >= LOOK_INTERVAL);
        let Some(mut look) = is_due.then(|| self.monitor.look(xid)).transpose()?.flatten() else { return Ok(false) };
        self.report_unknown_change();
        self.waiting = None;
        look.shape.iter().for_each(|shape| self.tables.ignore_views(shape));
        let (is_surveyed, mut cut) = (!look.suspicions.is_empty(), None);
        if is_surveyed {
            let survey = self.survey(xid, Survey::new(std::mem::take(&mut look.suspicions)), &look.view)?;
            cut = survey.cut(&look.writers, &self.monitor.analysed()?);
        }
        if cut.is_none() {
            self.monitor.accept(&look);
        }
        self.window = Window {
            view: Some(look.view),
            at: Some(now),
            is_changed: look.is_changed,
            writers: look.writers,
            is_unreported: look.is_changed && cut.is_none(),
            first_commit: None,
            cut,
        };
        if !is_surveyed {
            self.begin(xid);
        }
        Ok(true)
    }

    /// Reads on to the end of a view, beginning inside the transaction `xid`, and then streams from that transaction again.
    fn survey(&mut self, xid: u64, mut survey: Survey, view: &Visibility) -> Result<Survey, Stop> {
        let (end, mut open) = (self.monitor.end_of_wal()?.position, Some(Surveyed { xid, ..Surveyed::default() }));
        let mut reached = self.position;
        while open.is_some() || reached < end {
            let (position, text) = match self.stream.buffered()? {
                None => {
                    self.stream.ping().and_then(|()| self.stream.fill(LOOK_RETRY))?;
                    continue;
                }
                Some(Event::Progress(position)) => {
                    reached = position;
                    continue;
                }
                Some(Event::Data { position, text, .. }) => (position, text),
            };
            if let Some(open) = open.as_mut().filter(|_| is_row(&text)) {
                open.has_rows = true;
                open.wrote_to_dropped |= table_of(&text).is_some_and(|table| survey.is_dropped(table));
            }
            match (parse(&text), &mut open) {
                (Some(Decoded::Begin(xid)), _) => {
                    open = Some(Surveyed { xid: self.monitor.widen(xid), ..Surveyed::default() });
                }
                (Some(Decoded::Truncate(names)), Some(open)) => {
                    open.truncated.extend(names.iter().map(|it| it.to_vec()));
                }
                (Some(Decoded::Commit(time)), _) => {
                    let is_new = |id| view.contains(id) && !self.base.contains(id);
                    if let Some(ended) = open.take().filter(|it| is_new(TransactionId::Xid(it.xid))) {
                        survey.add(Surveyed { time, ..ended });
                    }
                    reached = position;
                }
                _ => {}
            }
        }
        self.stream.close();
        let Monitor { session, slot, .. } = &mut self.monitor;
        slot::confirmed(session, slot)?;
        self.stream = Stream::start(session, &self.location.endpoint, slot, self.position)?;
        Ok(survey)
    }

    fn begin(&mut self, xid: u64) {
        let id = TransactionId::Xid(xid);
        let is_in_base = self.base.contains(id);
        if !is_in_base && !self.window.view.as_ref().is_some_and(|view| view.contains(id)) {
            self.waiting = Some(xid);
            return;
        }
        let gap = match &self.window.cut {
            Some(Cut::Before(first, gap)) if *first == xid => Some(gap.clone()),
            _ => None,
        };
        self.transaction = Some(OpenTransaction { xid, is_in_base, gap, ..OpenTransaction::default() });
    }

    fn commit(&mut self, open: OpenTransaction, commit: Commit) -> Result<(), Stop> {
        let (id, time) = (TransactionId::Xid(open.xid), commit.time);
        if let Some(gap) = open.gap {
            return self.end(WallTime(time.0 - 1), gap.at(id));
        }
        // A server that was put back to before the snapshot uses its transaction ids again. If this database had no
        // commit in between, nothing else shows that.
        if open.is_in_base && self.base_time.is_some_and(|base| time > base) {
            return Err(Gap::log_lost(REWOUND).into());
        }
        self.entries.extend(open.has_changes.then_some(Entry::Commit(commit)));
        self.reach(commit.position, open.has_rows.then_some(time));
        if open.is_in_base {
            return Ok(());
        }
        self.window.first_commit.get_or_insert(time);
        if self.window.writers.contains(&open.xid) || (self.window.is_changed && !open.has_rows) {
            self.report_change(id, time);
        }
        match self.window.cut.take_if(|cut| matches!(cut, Cut::After(last, _) if *last == open.xid)) {
            Some(Cut::After(_, gap)) => {
                self.window.is_unreported = true;
                self.end(time, gap)
            }
            _ => Ok(()),
        }
    }

    fn handle(&mut self, event: Event) -> Result<(), Stop> {
        let (position, text, is_complete) = match event {
            Event::Data { position, text, is_complete } => (position, text, is_complete),
            Event::Progress(position) => {
                self.reach(position, None);
                return Ok(());
            }
        };
        if let Some(mut open) = self.transaction.take_if(|_| is_row(&text)) {
            open.has_rows = true;
            if !open.is_in_base && open.gap.is_none() {
                open.gap = self.add_rows(&mut open, &text, is_complete).err().map(Stop::into_gap).transpose()?;
            }
            self.transaction = Some(open);
            return Ok(());
        }
        match (parse(&text), self.transaction.take()) {
            (Some(Decoded::Custom), open) => self.transaction = open,
            (Some(Decoded::Begin(xid)), None) => self.begin(self.monitor.widen(xid)),
            (Some(Decoded::Commit(time)), Some(open)) => self.commit(open, Commit { position, time })?,
            _ => return Err(Gap::new(NOT_UNDERSTOOD).into()),
        }
        Ok(())
    }

    fn add_rows(&mut self, open: &mut OpenTransaction, text: &[u8], is_complete: bool) -> Result<(), Stop> {
        if !is_complete && let Some(name) = table_of(text) {
            let gap = self.tables.get(name)?.map(|table| table.gap("a row is too large for the journal"));
            return gap.map_or(Ok(()), |gap| Err(gap.into()));
        }
        match parse(text) {
            Some(Decoded::Row(name, change)) => {
                if let Some(table) = self.tables.get(name)? {
                    open.push(&mut self.entries, self.encoder.encode(&mut self.monitor.session, table, change)?);
                }
            }
            Some(Decoded::Truncate(names)) => {
                for name in names {
                    let Some(table) = self.tables.get(name)? else { continue };
                    open.push(&mut self.entries, table.change(Operation::Truncate));
                }
            }
            _ => return Err(Gap::new(NOT_UNDERSTOOD).into()),
        }
        Ok(())
    }
}

impl LogReader for Reader {
    fn coverage(&self) -> Coverage {
        self.tables.coverage.clone()
    }

    fn next(&mut self, timeout: Duration) -> Result<Option<Entry>, SourceError> {
        self.read(timeout).or_else(|stop| Ok(Some(Entry::Gap(stop.into_gap()?))))
    }

    fn request_mark(&mut self) -> Result<(), SourceError> {
        let mark = self.monitor.end_of_wal()?;
        self.location.check(&mut self.monitor.session)?;
        self.requested = Some(mark);
        self.stream.ping()
    }

    fn bookmark(&self) -> Bookmark {
        self.seen.bookmark(&self.location.place)
    }

    fn acknowledge(&mut self, position: Position) -> Result<(), SourceError> {
        self.stream.acknowledge(position)
    }
}

/// The shape for a base snapshot that has not recorded one. The catalog must still have its stamp.
fn unchanged_shape(session: &mut Session, stamp: &str) -> Result<Shape, Stop> {
    session.batch(BEGIN)?;
    if stamp::read(session)? != stamp {
        return Err(Gap::new(Gap::SCHEMA_CHANGED).into());
    }
    let shape = Shape::read_with_sequences(session)?;
    session.batch("COMMIT")?;
    Ok(shape)
}

/// Requires the server and its slot to have everything that the base snapshot and earlier readers have seen. Returns the
/// position up to which the slot has been acknowledged.
fn require_history(mut server: Server<'_>, options: &FollowOptions, bookmark: &Bookmark) -> Result<Position, Stop> {
    let (base, seen) = (&options.base, Seen::of(bookmark));
    if server.is_unrelated_to(base) || server.is_unrelated_to(&bookmark.place) {
        return Err(Gap::log_lost("the server was replaced").into());
    }
    let is_promoted = !server.is_on_timeline_of(if seen.is_some() { &bookmark.place } else { base });
    let confirmed = match slot::confirmed(server.session, server.slot) {
        Err(Stop::Gap(_)) if is_promoted => return Err(server.promoted().into()),
        Ok(_) if is_promoted && seen.is_none() => return Err(server.promoted().into()),
        confirmed => confirmed?,
    };
    let end = lsn(&metadata::position(server.session)?)?;
    let is_running_since = |earlier: &BTreeMap<String, String>| {
        earlier.get(place::STARTED).is_none_or(|started| *started == server.place.started)
    };
    let (has_base_server, has_bookmark_server) = (is_running_since(base), is_running_since(&bookmark.place));
    if let Some(seen) = &seen {
        server.require_wal(&bookmark.place, seen.until, end)?;
    }
    if !base.contains_key(stamp::CATALOG) {
        return Err(Gap::new("the snapshot was taken from a standby, or before the replication slot existed").into());
    }
    if base.get(place::DATABASE) != Some(&server.place.database) {
        return Err(Gap::log_lost("the database was replaced").into());
    }
    let known = options.resume.map_or_else(|| lsn(base), Ok)?;
    if confirmed > known {
        return Err(Gap::log_lost("the replication slot was recreated, or advanced by another client").into());
    }
    server.require_wal(base, if seen.is_some() { lsn(base)? } else { known }, end)?;
    if let Some(seen) = seen.as_ref().filter(|_| !has_bookmark_server) {
        server.require_commits(seen, confirmed)?;
    }
    if options.resume.is_none() && !has_base_server && seen.is_none_or(|it| it.until < known) {
        return Err(Gap::new("the server restarted before the journal had reached the snapshot").into());
    }
    Ok(confirmed)
}

/// The end of the written WAL when a view was opened.
fn lsn(position: &BTreeMap<String, String>) -> Result<Position, Gap> {
    let lsn: PgLsn = position.get("lsn").and_then(|text| text.parse().ok()).ok_or_else(no_position)?;
    Ok(Position(lsn.into()))
}

fn no_position() -> Gap {
    Gap::new("the snapshot has no position in the WAL")
}
