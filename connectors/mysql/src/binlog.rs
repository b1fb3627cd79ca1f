//! Reads the server's binlog over the replication protocol.
//!
//! The reader yields statements and row changes. It never skips an event that it does not know: whatever interrupts the
//! history is a [`Gap`].

pub(crate) mod cascades;
mod compression;
pub(crate) mod encoding;
pub(crate) mod images;
mod json;
mod numbers;
pub(crate) mod replicas;
pub(crate) mod state;
pub(crate) mod statements;
mod times;

use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;

use mysql_async::BinlogStreamRequest;
use mysql_async::binlog::BinlogChecksumAlg;
use mysql_async::binlog::events::{self, EventData, GtidEvent, RowsEventData};
use strongroom_connector::log::Prerequisite;
use strongroom_core::time::WallTime;

use self::compression::Lookahead;
use self::images::TableMap;
use crate::failure::Failure;
use crate::place::gtid::Gtid;
use crate::session::{Dump, Session};

/// Event types. Those from 160 are MariaDB's own, which the driver does not name.
mod kind {
    pub(super) const QUERY: u8 = 2;
    pub(super) const STOP: u8 = 3;
    pub(super) const ROTATE: u8 = 4;
    pub(super) const FORMAT: u8 = 15;
    pub(super) const XID: u8 = 16;
    pub(super) const TABLE_MAP: u8 = 19;
    pub(super) const INCIDENT: u8 = 26;
    pub(super) const XA_PREPARE: u8 = 38;
    pub(super) const ROWS: [u8; 7] = [23, 24, 25, 30, 31, 32, 39];
    /// The variables and files of a write that is logged as a statement.
    pub(super) const STATEMENT_INPUT: [u8; 7] = [5, 9, 11, 13, 14, 17, 18];
    pub(super) const COMPRESSED: [u8; 8] = [40, 165, 166, 167, 168, 169, 170, 171];
    /// One of these starts each transaction, even if GTIDs are off.
    pub(super) const GTID: [u8; 4] = [33, 34, 42, 162];
    pub(super) const HEARTBEAT: [u8; 2] = [27, 41];
    /// Annotations, lists of GTIDs, group membership, checkpoints and the start of encryption.
    pub(super) const BOOKKEEPING: [u8; 7] = [29, 35, 37, 160, 161, 163, 164];
}

/// Marks an event that the server generates for the reader, and that is not in a file.
const ARTIFICIAL: u16 = 0x20;

/// Marks a GTID of MariaDB that no commit follows.
const STANDALONE: u8 = 1;

/// The offset of a file's first event.
const FIRST_OFFSET: u32 = 4;

/// Heartbeats, in nanoseconds, make an idle server notice a closed connection. The timeout ends a stalled one, which
/// would keep the server from purging its log.
const FOLLOW_SETTINGS: &str =
    "SET @master_heartbeat_period = 1000000000, @source_heartbeat_period = 1000000000, net_write_timeout = 600";

pub(crate) const RESTARTED: &str = "the server was restarted";
pub(crate) const RESET: &str = "the binlog was reset";
const XA: &str = "the binlog has an XA transaction";
const STATEMENT: &str = "the binlog has a statement instead of its rows. Set binlog_format = ROW in all sessions";

/// Why the binlog does not account for all changes, with the remedy if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap(pub(crate) String);

impl Gap {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }

    pub(crate) fn another_server() -> Self {
        Self::new("the source's address leads to another server than before, as after a switchover or failover")
    }

    fn unreadable(cause: impl Display) -> Self {
        Self(format!("the binlog can't be read: {cause}"))
    }
}

impl From<Prerequisite> for Gap {
    fn from(missing: Prerequisite) -> Self {
        Self(format!("{}. {}", missing.problem, missing.remedy))
    }
}

impl From<Failure> for Gap {
    fn from(failure: Failure) -> Self {
        Self::unreadable(failure.server.map_or_else(|| failure.error.to_string(), |(_, message)| message))
    }
}

/// A place between two events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Position {
    pub(crate) file: String,
    pub(crate) offset: u32,
}

impl Position {
    /// The position of a snapshot, if it is exact and the protocol can express it.
    pub(crate) fn of(position: &BTreeMap<String, String>) -> Option<Self> {
        position.get("binlog_position_is_exact").filter(|is_exact| *is_exact == "true")?;
        Some(Self {
            file: position.get("binlog_file")?.clone(),
            offset: position.get("binlog_position")?.parse().ok()?,
        })
    }

    /// The current end of the log.
    pub(crate) fn end(session: &mut Session) -> Result<Option<Self>, Failure> {
        let rows = session.rows(session.server.binlog_status())?;
        Ok(rows.first().map(|row| Self { file: row.text(0), offset: row.number(1).unwrap_or(u32::MAX) }))
    }

    /// The form in which positions are ordered and stored in a journal.
    pub(crate) fn numbered(&self) -> strongroom_journal::Position {
        let number = self.file.rsplit('.').next().and_then(|number| number.parse().ok());
        strongroom_journal::Position::binlog(number.unwrap_or(0), self.offset)
    }

    /// Another position in the same log.
    pub(crate) fn moved_to(&self, position: strongroom_journal::Position) -> Self {
        let (number, offset) = position.file_and_offset();
        Self { file: format!("{}{number:06}", self.file.trim_end_matches(|it: char| it.is_ascii_digit())), offset }
    }
}

/// When a transaction was first committed, by the clock of the server that did so.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LoggedTime {
    Exact(WallTime),
    /// The second in which the committing statement began, by a clock that its session can set. MariaDB logs no more.
    Second(WallTime),
    /// The same for a transaction that was replicated, and may have reached this server at any later time.
    SecondOnPrimary(WallTime),
}

/// The first event of a transaction.
#[derive(Clone, Debug)]
pub(crate) struct Begin {
    /// `None` on MySQL without `gtid_mode`.
    pub(crate) gtid: Option<Gtid>,
    pub(crate) time: LoggedTime,
    /// When this server committed it, if the log shows that.
    pub(crate) local_time: Option<WallTime>,
    /// Otherwise one statement follows; on MySQL that may be `BEGIN`.
    pub(crate) has_several_events: bool,
}

/// An event that may change data, or that delimits a transaction.
pub(crate) enum Event<'a> {
    Begin(Begin),
    /// A transaction can also end with the statement `COMMIT` or `ROLLBACK`.
    Commit,
    /// A statement, with its session's default database.
    Statement {
        database: &'a [u8],
        sql: &'a [u8],
    },
    /// Rows of one table. Their transaction may have been rolled back.
    Rows {
        table: &'a TableMap,
        rows: &'a RowsEventData<'a>,
    },
}

/// What a reader does at the end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AtEnd {
    Stop,
    Wait,
}

/// Reads the log from a position.
pub(crate) struct Reader {
    dump: Dump,
    is_mariadb: bool,
    /// Events with another id were replicated.
    server_id: u32,
    /// After the last event.
    pub(crate) position: Position,
    /// The size of the events so far.
    pub(crate) bytes: u64,
    /// Until the first file's header is read: a time at which that file existed.
    existed_at: Option<u64>,
    is_between_files: bool,
    /// The tables of the current transaction, by id.
    tables: BTreeMap<u64, TableMap>,
    lookahead: Lookahead,
}

impl Reader {
    /// Starts at a position that was recorded at `recorded_at`, in Unix seconds of the server's clock.
    pub(crate) fn start(
        mut session: Session,
        from: &Position,
        recorded_at: u64,
        at_end: AtEnd,
    ) -> Result<Self, Failure> {
        let is_mariadb = session.server.is_mariadb;
        let server_id = session.value("SELECT @@global.server_id")?.parse().unwrap_or(0);
        if at_end == AtEnd::Wait {
            session.execute(FOLLOW_SETTINGS)?;
        }
        let request = BinlogStreamRequest::new(replicas::identify_reader(&mut session)?)
            .with_hostname(b"strongroom.invalid")
            .with_filename(from.file.as_bytes())
            .with_pos(from.offset.into());
        Ok(Self {
            dump: session.dump(if at_end == AtEnd::Stop { request.with_non_blocking() } else { request })?,
            is_mariadb,
            server_id,
            position: from.clone(),
            bytes: 0,
            existed_at: Some(recorded_at),
            is_between_files: true,
            tables: BTreeMap::new(),
            lookahead: Lookahead::default(),
        })
    }

    /// Must be called between any two events, with another connection to the same server. A gap ends the reading.
    pub(crate) fn check_next(&mut self, other: &mut Session) -> Result<Result<(), Gap>, Failure> {
        self.lookahead.check(other, &self.position)
    }

    /// Checks, reads and interprets one event. Returns false at the end of the log.
    pub(crate) fn advance(
        &mut self,
        other: &mut Session,
        visit: impl FnOnce(&Event<'_>) -> Result<(), Gap>,
    ) -> Result<bool, Gap> {
        self.check_next(other)??;
        let Some(event) = self.dump.next_event()? else { return Ok(false) };
        self.interpret(&event, visit)?.transpose().map(|_| true)
    }

    /// Waits for an event, which must be passed to [`Self::interpret`]. It may return `None` before the timeout.
    pub(crate) fn poll(&mut self, timeout: Duration) -> Result<Option<events::Event>, Failure> {
        Ok(self.dump.poll_event(timeout)?.filter(|event| !kind::HEARTBEAT.contains(&event.header().event_type_raw())))
    }

    /// Moves past an event, and calls `visit` unless it is only bookkeeping.
    pub(crate) fn interpret<T>(
        &mut self,
        event: &events::Event,
        visit: impl FnOnce(&Event<'_>) -> T,
    ) -> Result<Option<T>, Gap> {
        let header = event.header();
        self.bytes += u64::from(header.event_size());
        self.position.offset = self.position.offset.max(header.log_pos());
        match header.event_type_raw() {
            kind::ROTATE if header.flags_raw() & ARTIFICIAL != 0 => {}
            // After a crash, a file ends without naming the next one.
            kind::FORMAT if !self.is_between_files => return Err(Gap::new(RESTARTED)),
            kind::FORMAT => {
                self.is_between_files = false;
                if self.existed_at.take().is_some_and(|time| u64::from(header.timestamp()) > time) {
                    return Err(Gap::new(RESET));
                }
            }
            kind::QUERY | kind::ROTATE | kind::TABLE_MAP | kind::XID => return self.decode(event, visit),
            other if kind::ROWS.contains(&other) || kind::GTID.contains(&other) => return self.decode(event, visit),
            other if kind::BOOKKEEPING.contains(&other) || kind::HEARTBEAT.contains(&other) => {}
            other => return Err(gap_for(other, self.is_mariadb)),
        }
        Ok(None)
    }

    fn begin(&self, event: &events::Event, mysql: Option<&GtidEvent>) -> Begin {
        let (header, data) = (event.header(), event.data());
        let second = WallTime(i64::from(header.timestamp()) * 1_000_000);
        let exact = |time: u64| (time != 0).then_some(WallTime(time.cast_signed()));
        let is_local = header.server_id() == self.server_id;
        let inexact = if is_local { LoggedTime::Second(second) } else { LoggedTime::SecondOnPrimary(second) };
        Begin {
            gtid: if self.is_mariadb {
                Gtid::of_mariadb(data, header.server_id())
            } else {
                mysql.and_then(Gtid::of_mysql)
            },
            time: mysql.and_then(|it| exact(it.original_commit_timestamp())).map_or(inexact, LoggedTime::Exact),
            local_time: mysql.and_then(|it| exact(it.immediate_commit_timestamp())).or(is_local.then_some(second)),
            // MariaDB's flags follow the sequence number and the domain.
            has_several_events: self.is_mariadb && data.get(12).is_some_and(|flags| flags & STANDALONE == 0),
        }
    }

    fn decode<T>(&mut self, event: &events::Event, visit: impl FnOnce(&Event<'_>) -> T) -> Result<Option<T>, Gap> {
        let computed = || event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32);
        if event.checksum().is_some_and(|stored| u32::from_le_bytes(stored) != computed()) {
            return Err(Gap::unreadable(format!("an event in {} has a wrong checksum", self.position.file)));
        }
        if kind::GTID.contains(&event.header().event_type_raw()) {
            self.tables.clear();
            let gtid = mysql_gtid(event);
            self.lookahead.announced_bytes = gtid.as_ref().map_or(0, GtidEvent::tx_length);
            return Ok(Some(visit(&Event::Begin(self.begin(event, gtid.as_ref())))));
        }
        Ok(match event.read_data().map_err(Gap::unreadable)? {
            Some(EventData::XidEvent(_)) => Some(visit(&Event::Commit)),
            Some(EventData::QueryEvent(query)) => {
                Some(visit(&Event::Statement { database: query.schema_raw(), sql: query.query_raw() }))
            }
            Some(EventData::RowsEvent(rows)) => {
                let table = self.tables.get(&rows.table_id()).ok_or_else(|| Gap::unreadable("rows have no table"))?;
                Some(visit(&Event::Rows { table, rows: &rows }))
            }
            Some(EventData::RotateEvent(next)) => {
                self.position = Position { file: next.name().into_owned(), offset: FIRST_OFFSET };
                self.is_between_files = true;
                None
            }
            Some(EventData::TableMapEvent(map)) => {
                let table =
                    TableMap::parse(&mut event.data()).ok_or_else(|| Gap::unreadable("a table map is truncated"))?;
                self.tables.insert(map.table_id(), table);
                None
            }
            _ => return Err(gap_for(event.header().event_type_raw(), self.is_mariadb)),
        })
    }
}

fn mysql_gtid(event: &events::Event) -> Option<GtidEvent> {
    match event.read_data().ok()?? {
        EventData::GtidEvent(gtid) => Some(gtid),
        EventData::AnonymousGtidEvent(anonymous) => Some(anonymous.0),
        _ => None,
    }
}

fn gap_for(event_type: u8, is_mariadb: bool) -> Gap {
    match event_type {
        kind::STOP => Gap::new(RESTARTED),
        kind::INCIDENT => Gap::new("the server reported that its binlog lacks changes"),
        kind::XA_PREPARE => Gap::new(XA),
        other if kind::STATEMENT_INPUT.contains(&other) => Gap::new(STATEMENT),
        other if kind::COMPRESSED.contains(&other) => state::uncompressed(is_mariadb).into(),
        other => Gap(format!("the binlog has an event of the unknown type {other}")),
    }
}

/// When the server began a file, in Unix seconds.
pub(crate) fn created_at(session: Session, file: &str) -> Result<Option<u64>, Failure> {
    let start = Position { file: file.to_owned(), offset: FIRST_OFFSET };
    let mut reader = Reader::start(session, &start, u64::MAX, AtEnd::Stop)?;
    while let Some(event) = reader.dump.next_event()? {
        if event.header().event_type_raw() == kind::FORMAT {
            return Ok(Some(event.header().timestamp().into()));
        }
    }
    Ok(None)
}

/// The size of the log from a position to its end.
pub(crate) fn bytes_since(session: &mut Session, from: &Position) -> Result<Result<u64, Gap>, Failure> {
    let files = session.rows("SHOW BINARY LOGS")?;
    let later = files.iter().skip_while(|row| row.text(0) != from.file);
    let sizes: Vec<u64> = later.map(|row| row.number(1).unwrap_or(0)).collect();
    Ok(match sizes.first() {
        None => Err(Gap(format!(
            "the binlog file {} was purged. Set binlog_expire_logs_seconds above the time between backups",
            from.file
        ))),
        Some(size) if *size < u64::from(from.offset) => Err(Gap::new(RESET)),
        Some(_) => Ok(sizes.iter().sum::<u64>() - u64::from(from.offset)),
    })
}
