//! Log positions, transaction ids, and which transactions a snapshot contains.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A position in one server's log: an LSN, or a binlog file's number and an offset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Position(pub u64);

impl Position {
    /// A position in the binlog file with this number.
    pub const fn binlog(file: u32, offset: u32) -> Self {
        Self(((file as u64) << 32) | offset as u64)
    }

    /// The file number and the offset of a binlog position.
    pub const fn file_and_offset(self) -> (u32, u32) {
        ((self.0 >> 32) as u32, (self.0 & 0xffff_ffff) as u32)
    }
}

/// Identifies a transaction on one server. The order of ids is not the commit order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum TransactionId {
    /// The 64-bit id of a top-level transaction, written `7421`.
    Xid(u64),
    /// The position of the transaction's first event, written `FILE:OFFSET`.
    Binlog(Position),
}

impl TransactionId {
    /// Stands for a change of the catalog whose transaction is not known. No server issues this id.
    #[doc(hidden)]
    pub const UNKNOWN: Self = Self::Xid(0);
}

impl fmt::Display for TransactionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Xid(xid) => write!(f, "{xid}"),
            Self::Binlog(position) => {
                let (file, offset) = position.file_and_offset();
                write!(f, "{file}:{offset}")
            }
        }
    }
}

/// A text that is not a transaction id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a transaction id, such as 7421 or 12:3456")]
pub struct InvalidTransactionId(String);

/// Also accepts the name of a binlog file in place of its number.
impl FromStr for TransactionId {
    type Err = InvalidTransactionId;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let id = match text.trim().split_once(':') {
            Some((file, offset)) => binlog_position(file, offset).map(Self::Binlog),
            None => text.trim().parse().ok().map(Self::Xid),
        };
        id.ok_or_else(|| InvalidTransactionId(text.to_owned()))
    }
}

fn binlog_position(file: &str, offset: &str) -> Option<Position> {
    Some(Position::binlog(file.rsplit('.').next()?.parse().ok()?, offset.parse().ok()?))
}

/// The committed transactions that a consistent view contains. It applies only to ids from the same server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Visibility {
    /// By transaction id. An LSN can't decide it, because transactions don't become visible in log order.
    Xids {
        /// This id and all later ones are invisible.
        xmax: u64,
        /// The earlier ids that were in progress.
        running: BTreeSet<u64>,
    },
    /// The transactions that begin before a binlog position.
    Before(Position),
}

impl Visibility {
    /// Reads a snapshot's `source_position`. `None` if it has no exact position, and so can't be a base.
    pub fn of(position: &BTreeMap<String, String>) -> Option<Self> {
        if let Some(snapshot) = position.get("snapshot") {
            return Self::of_xids(snapshot);
        }
        position.get("binlog_position_is_exact").filter(|is_exact| *is_exact == "true")?;
        binlog_position(position.get("binlog_file")?, position.get("binlog_position")?).map(Self::Before)
    }

    /// Parses `xmin:xmax:xid,…`, the text of `pg_current_snapshot()`.
    pub fn of_xids(snapshot: &str) -> Option<Self> {
        let (xmax, running) = snapshot.split_once(':')?.1.split_once(':')?;
        let running = running.split_terminator(',').map(|xid| xid.parse().ok()).collect::<Option<_>>()?;
        Some(Self::Xids { xmax: xmax.parse().ok()?, running })
    }

    /// Whether the view contains a committed transaction.
    pub fn contains(&self, id: TransactionId) -> bool {
        match (self, id) {
            (Self::Xids { xmax, running }, TransactionId::Xid(xid)) => xid < *xmax && !running.contains(&xid),
            (Self::Before(end), TransactionId::Binlog(start)) => start < *end,
            _ => false,
        }
    }
}
