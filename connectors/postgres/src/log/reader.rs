//! Turns the stream of a slot into journal entries, one row at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use strongroom_connector::log::{FollowOptions, LogReader};
use strongroom_connector::source::SourceError;
use strongroom_core::time::MonotonicTime;
use strongroom_journal::{Change, Commit, Coverage, Entry, Gap, Mark, Operation, Position, TransactionId, Visibility};
use strongroom_platform::clock::{Clock as _, SystemClock};
use tokio_postgres::types::PgLsn;

use super::monitor::{Monitor, check_settings};
use super::replication::{Event, Stream};
use super::tables::{ChangeEncoder, Tables};
use super::test_decoding::{Decoded, parse, table_of};
use super::{Stop, slot, stamp};
use crate::endpoint::Endpoint;
use crate::metadata;
use crate::open::BEGIN;
use crate::session::{Session, pause};

/// Interval between pings and checks of the server.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Pause before another attempt at a mark.
const MARK_RETRY: Duration = Duration::from_millis(200);

/// The transaction that is being streamed.
struct OpenTransaction {
    xid: u64,
    is_in_base: bool,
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
    tables: Tables,
    encoder: ChangeEncoder,
    base: Visibility,
    /// Every transaction that was committed before this position has been read.
    position: Position,
    transaction: Option<OpenTransaction>,
    /// The entries of the last message that have not been returned yet.
    entries: VecDeque<Entry>,
    requested: Option<Mark>,
    checked: MonotonicTime,
}

impl Reader {
    /// Checks that the slot continues the base snapshot, and starts streaming.
    pub(super) fn open(mut session: Session, endpoint: &Endpoint, options: &FollowOptions) -> Result<Self, Stop> {
        let name = slot::name(options.source);
        check_settings(&mut session, &name)?;
        let confirmed = slot::confirmed(&mut session, &name)?;
        session.batch(BEGIN)?;
        let mut now = metadata::position(&mut session)?;
        stamp::try_record(&mut session, &mut now)?;
        if let Some(gap) = stamp::compare(&options.base, &now) {
            return Err(gap.into());
        }
        let known = options.resume.map_or_else(|| lsn(&options.base), Ok)?;
        if confirmed > known {
            return Err(Gap::log_lost("the replication slot was recreated, or advanced by another client").into());
        }
        if known > lsn(&now)? {
            return Err(Gap::log_lost("the server was reset to an earlier state").into());
        }
        let base = Visibility::of(&options.base).ok_or_else(no_position)?;
        let tables = Tables::read(&mut session, &options.schemas)?;
        let encoder = ChangeEncoder::new(&mut session)?;
        let stamp = now.remove(stamp::CATALOG).unwrap_or_default();
        let monitor = Monitor::new(session, name.clone(), stamp, tables.classes())?;
        // A commit before the snapshot's LSN may still be invisible to the snapshot, so that LSN is no starting point.
        let position = options.resume.unwrap_or(confirmed);
        Ok(Self {
            stream: Stream::start(&monitor.session, endpoint, &name, position)?,
            monitor,
            tables,
            encoder,
            base,
            position,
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
                self.monitor.check_server()?;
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

    fn handle(&mut self, event: Event) -> Result<(), Stop> {
        let (position, text, is_complete) = match event {
            Event::Data { position, text, is_complete } => (position, text, is_complete),
            Event::Progress(position) => {
                self.position = self.position.max(position);
                return Ok(());
            }
        };
        if text.starts_with(b"table ") && self.transaction.as_ref().is_some_and(|open| open.is_in_base) {
            return Ok(());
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
                self.transaction =
                    Some(OpenTransaction { xid, is_in_base, has_changes: false, truncated: BTreeSet::new() });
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
                self.position = self.position.max(position);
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
        self.requested = Some(self.monitor.end_of_wal()?);
        self.stream.ping()
    }

    fn acknowledge(&mut self, position: Position) -> Result<(), SourceError> {
        self.stream.acknowledge(position)
    }
}

/// The end of the written WAL when a view was opened.
fn lsn(position: &BTreeMap<String, String>) -> Result<Position, Gap> {
    let lsn: PgLsn = position.get("lsn").and_then(|text| text.parse().ok()).ok_or_else(no_position)?;
    Ok(Position(lsn.into()))
}

fn no_position() -> Gap {
    Gap::new("the snapshot has no position in the WAL")
}
