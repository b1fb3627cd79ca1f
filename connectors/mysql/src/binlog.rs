//! Reads the server's binlog over the replication protocol.
//!
//! The reader yields statements and row changes. It never skips an event that it does not know: whatever interrupts the
//! history is a [`Gap`].

pub(crate) mod images;
pub(crate) mod state;
pub(crate) mod statements;

use std::collections::BTreeMap;
use std::fmt::Display;

use mysql_async::BinlogStreamRequest;
use mysql_async::binlog::BinlogChecksumAlg;
use mysql_async::binlog::events::{self, EventData, RowsEventData, TableMapEvent};

use crate::failure::Failure;
use crate::session::{Dump, Session};

/// Event types. Those from 160 are MariaDB's own, which the driver does not name.
mod kind {
    pub(super) const QUERY: u8 = 2;
    pub(super) const STOP: u8 = 3;
    pub(super) const ROTATE: u8 = 4;
    pub(super) const FORMAT: u8 = 15;
    pub(super) const TABLE_MAP: u8 = 19;
    pub(super) const INCIDENT: u8 = 26;
    pub(super) const XA_PREPARE: u8 = 38;
    pub(super) const ROWS: [u8; 7] = [23, 24, 25, 30, 31, 32, 39];
    /// The variables and files of a write that is logged as a statement.
    pub(super) const STATEMENT_INPUT: [u8; 7] = [5, 9, 11, 13, 14, 17, 18];
    pub(super) const COMPRESSED: [u8; 8] = [40, 165, 166, 167, 168, 169, 170, 171];
    /// Commits, heartbeats, annotations, GTIDs, group membership, checkpoints and the start of encryption.
    pub(super) const BOOKKEEPING: [u8; 14] = [16, 27, 29, 33, 34, 35, 37, 41, 42, 160, 161, 162, 163, 164];
}

/// Marks an event that the server generates for the reader, and that is not in a file.
const ARTIFICIAL: u16 = 0x20;

const RESTARTED: &str = "the server was restarted";
const RESET: &str = "the binlog was reset";
const XA: &str = "the binlog has an XA transaction";
const STATEMENT: &str = "the binlog has a statement instead of its rows. Set binlog_format = ROW in all sessions";

/// Why the binlog does not account for all changes, with the remedy if there is one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Gap(pub(crate) String);

impl Gap {
    pub(crate) fn new(reason: impl Into<String>) -> Self {
        Self(reason.into())
    }

    fn unreadable(cause: impl Display) -> Self {
        Self(format!("the binlog can't be read: {cause}"))
    }

    fn compressed(is_mariadb: bool) -> Self {
        let setting = if is_mariadb { "log_bin_compress" } else { "binlog_transaction_compression" };
        Self(format!("the binlog is compressed. Set {setting} = OFF"))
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
}

/// An event that may change data.
pub(crate) enum Event<'a> {
    /// A statement, with its session's default database.
    Statement { database: &'a [u8], sql: &'a [u8] },
    /// Rows of one table. Their transaction may have been rolled back.
    Rows { table: &'a TableMapEvent<'a>, rows: &'a RowsEventData<'a> },
}

/// Reads from a position to the current end of the log.
pub(crate) struct Reader {
    dump: Dump,
    is_mariadb: bool,
    /// After the last event.
    pub(crate) position: Position,
    /// The size of the events so far.
    pub(crate) bytes: u64,
    /// Until the first file's header is read: a time at which that file existed.
    existed_at: Option<u64>,
    is_between_files: bool,
}

impl Reader {
    /// Starts at a position that was recorded at `recorded_at`, in Unix seconds of the server's clock.
    pub(crate) fn start(mut session: Session, from: &Position, recorded_at: u64) -> Result<Self, Gap> {
        let is_mariadb = session.server.is_mariadb;
        let request = BinlogStreamRequest::new(identify(&mut session)?)
            .with_hostname(b"strongroom.invalid")
            .with_filename(from.file.as_bytes())
            .with_pos(from.offset.into())
            .with_non_blocking();
        let (dump, position) = (session.dump(request)?, from.clone());
        Ok(Self { dump, is_mariadb, position, bytes: 0, existed_at: Some(recorded_at), is_between_files: true })
    }

    /// Reads one event, and passes it on if it may change data. Returns false at the end of the log.
    pub(crate) fn advance(&mut self, visit: impl FnOnce(&Event<'_>) -> Result<(), Gap>) -> Result<bool, Gap> {
        let Some(event) = self.dump.next_event()? else { return Ok(false) };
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
            kind::QUERY | kind::ROTATE | kind::TABLE_MAP => self.decode(&event, visit)?,
            other if kind::ROWS.contains(&other) => self.decode(&event, visit)?,
            other if kind::BOOKKEEPING.contains(&other) => {}
            other => return Err(gap_for(other, self.is_mariadb)),
        }
        Ok(true)
    }

    fn decode(&mut self, event: &events::Event, visit: impl FnOnce(&Event<'_>) -> Result<(), Gap>) -> Result<(), Gap> {
        let computed = || event.calc_checksum(BinlogChecksumAlg::BINLOG_CHECKSUM_ALG_CRC32);
        if event.checksum().is_some_and(|stored| u32::from_le_bytes(stored) != computed()) {
            return Err(Gap::unreadable(format!("an event in {} has a wrong checksum", self.position.file)));
        }
        match event.read_data().map_err(Gap::unreadable)? {
            Some(EventData::QueryEvent(query)) => {
                visit(&Event::Statement { database: query.schema_raw(), sql: query.query_raw() })
            }
            Some(EventData::RowsEvent(rows)) => {
                let table = self.dump.table(rows.table_id()).ok_or_else(|| Gap::unreadable("rows have no table"))?;
                visit(&Event::Rows { table, rows: &rows })
            }
            Some(EventData::RotateEvent(next)) => {
                self.position = Position { file: next.name().into_owned(), offset: 0 };
                self.is_between_files = true;
                Ok(())
            }
            // The driver keeps the table maps.
            Some(EventData::TableMapEvent(_)) => Ok(()),
            _ => Err(gap_for(event.header().event_type_raw(), self.is_mariadb)),
        }
    }
}

fn gap_for(event_type: u8, is_mariadb: bool) -> Gap {
    match event_type {
        kind::STOP => Gap::new(RESTARTED),
        kind::INCIDENT => Gap::new("the server reported that its binlog lacks changes"),
        kind::XA_PREPARE => Gap::new(XA),
        other if kind::STATEMENT_INPUT.contains(&other) => Gap::new(STATEMENT),
        other if kind::COMPRESSED.contains(&other) => Gap::compressed(is_mariadb),
        other => Gap(format!("the binlog has an event of the unknown type {other}")),
    }
}

/// Chooses the reader's server id. A server disconnects the replica whose identity a new reader presents.
fn identify(session: &mut Session) -> Result<u32, Failure> {
    if session.server.is_mariadb {
        // The capability announces that MariaDB's own events are understood. Id 0 never matches a replica.
        session.execute("SET @mariadb_slave_capability = 4")?;
        return Ok(0);
    }
    // MySQL matches by UUID if there is one. It would list id 0 as a replica until its next restart.
    session.execute("SET @replica_uuid = UUID(), @slave_uuid = @replica_uuid")?;
    let listed = session.rows("SHOW REPLICAS").or_else(|_| session.rows("SHOW SLAVE HOSTS"))?;
    let taken: Vec<u32> = listed.iter().filter_map(|row| row.number(0)).collect();
    let mut id = session.value("SELECT CRC32(@replica_uuid) | 1 << 31")?.parse().unwrap_or(u32::MAX);
    while taken.contains(&id) {
        id -= 1;
    }
    Ok(id)
}

/// The size of the log from a position to its end.
pub(crate) fn bytes_since(session: &mut Session, from: &Position) -> Result<u64, Gap> {
    let files = session.rows("SHOW BINARY LOGS")?;
    let later = files.iter().skip_while(|row| row.text(0) != from.file);
    let sizes: Vec<u64> = later.map(|row| row.number(1).unwrap_or(0)).collect();
    match sizes.first() {
        None => Err(Gap(format!(
            "the binlog file {} was purged. Set binlog_expire_logs_seconds above the time between backups",
            from.file
        ))),
        Some(size) if *size < u64::from(from.offset) => Err(Gap::new(RESET)),
        Some(_) => Ok(sizes.iter().sum::<u64>() - u64::from(from.offset)),
    }
}
