//! Turns the stream of a slot into journal entries, one row at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use strongroom_connector::log::{Bookmark, FollowOptions, LogReader};
use strongroom_connector::source::SourceError;
use strongroom_core::time::{MonotonicTime, WallTime};
use strongroom_journal::{Change, Commit, Coverage, Entry, Gap, Mark, Operation, Position, TransactionId, Visibility};
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::types::PgLsn;

use super::history::{Seen, Server};
use super::location::Location;
use super::monitor::{Monitor, check_settings};
use super::replication::{Event, Stream};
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

/// Pause before another attempt at a mark.
const MARK_RETRY: Duration = Duration::from_millis(200);

/// The transaction that is being streamed.
#[derive(Default)]
struct OpenTransaction {
    xid: u64,
    is_in_base: bool,
    /// Whether it changed any row, also of a table that is not followed.
    has_rows: bool,
    has_changes: bool,
    truncated: BTreeSet<u32>,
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
    /// Every transaction that was committed before this position has been read.
    position: Position,
    seen: Seen,
    transaction: Option<OpenTransaction>,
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
        session.batch(BEGIN)?;
        let stamp = stamp::read(&mut session)?;
        if options.base.get(stamp::CATALOG) != Some(&stamp) {
            return Err(Gap::new(stamp::SCHEMA_CHANGED).into());
        }
        let base = Visibility::of(&options.base).ok_or_else(no_position)?;
        let tables = Tables::read(&mut session, &options.schemas)?;
        let encoder = ChangeEncoder::new(&mut session)?;
        let location = Location::new(&mut session, endpoint.clone(), place)?;
        let monitor = Monitor::new(session, name.clone(), stamp, tables.classes())?;
        // A commit before the snapshot's LSN may still be invisible to the snapshot, so that LSN is no starting point.
        let position = options.resume.unwrap_or(confirmed);
        Ok(Self {
            stream: Stream::start(&monitor.session, endpoint, &name, position)?,
            monitor,
            location,
            tables,
            encoder,
            base,
            position,
            seen: Seen::of(bookmark).unwrap_or(Seen::starting_at(position)),
            transaction: None,
            entries: VecDeque::new(),
            requested: None,
            checked: SystemClock.reading().monotonic,
        })
    }

    fn read(&mut self, timeout: Duration) -> Result<Option<Entry>, Stop> {
        let mut started = None;
        while self.entries.is_empty() {
            let is_mark_due =
                self.transaction.is_none() && self.requested.as_ref().is_some_and(|it| it.position <= self.position);
            if is_mark_due {
                if let Some(blob) = self.monitor.sample()? {
                    let complete = |mark| Entry::Mark(Mark { position: self.position, sequences: Some(blob), ..mark });
                    return Ok(self.requested.take().map(complete));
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
            if is_mark_due {
                pause(remaining.min(MARK_RETRY));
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

    fn handle(&mut self, event: Event) -> Result<(), Stop> {
        let (position, text, is_complete) = match event {
            Event::Data { position, text, is_complete } => (position, text, is_complete),
            Event::Progress(position) => {
                self.reach(position, None);
                return Ok(());
            }
        };
        if let Some(open) = self.transaction.as_mut().filter(|_| is_row(&text)) {
            open.has_rows = true;
            if open.is_in_base {
                return Ok(());
            }
        }
        if !is_complete && let Some(name) = table_of(&text) {
            let gap = self.tables.get(name)?.map(|table| table.gap("a row is too large for the journal"));
            return gap.map_or(Ok(()), |gap| Err(gap.into()));
        }
        match (parse(&text), &mut self.transaction) {
            (Some(Decoded::Custom), _) => {}
            (Some(Decoded::Begin(xid)), None) => {
                let xid = self.monitor.widen(xid);
                let is_in_base = self.base.contains(TransactionId::Xid(xid));
                self.transaction = Some(OpenTransaction { xid, is_in_base, ..OpenTransaction::default() });
            }
            (Some(Decoded::Row(name, change)), Some(open)) => {
                if let Some(table) = self.tables.get(name)? {
                    open.push(&mut self.entries, self.encoder.encode(&mut self.monitor.session, table, change)?);
                }
            }
            (Some(Decoded::Truncate(names)), Some(open)) => {
                for name in names {
                    let Some(table) = self.tables.get(name)? else { continue };
                    open.truncated.insert(table.oid);
                    open.push(&mut self.entries, table.change(Operation::Truncate));
                }
            }
            (Some(Decoded::Commit(time)), Some(open)) => {
                if !open.is_in_base {
                    self.monitor.committed(open.xid, std::mem::take(&mut open.truncated))?;
                }
                if open.has_changes {
                    self.entries.push_back(Entry::Commit(Commit { position, time }));
                }
                let commit = open.has_rows.then_some(time);
                self.reach(position, commit);
                self.transaction = None;
            }
            _ => return Err(Gap::new("the server sent a message that this release does not understand").into()),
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
