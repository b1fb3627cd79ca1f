//! The entries of an interval.

use std::collections::BTreeMap;

use strongroom_core::record::ColumnId;
use strongroom_core::time::WallTime;

use crate::id::{Position, TransactionId};

/// One entry of an interval. A transaction is a run of entries, so it never has to fit in memory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The first entry of an interval.
    Start(Coverage),
    /// Begins a transaction, and discards one that is still open.
    Begin(TransactionId),
    /// A change in the open transaction.
    Change(Change),
    /// Commits the open transaction.
    Commit(Commit),
    /// Confirms the transactions before it.
    Mark(Mark),
    /// Ends the interval. Nothing after the last mark can be recovered, until the next snapshot.
    Gap(Gap),
}

/// What the server's log leaves out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The classes whose changes are not logged, each with a reason such as "unlogged table". They are restored from the
    /// base snapshot.
    pub uncovered: BTreeMap<String, String>,
    /// The foreign keys whose actions are not logged, so that replay has to perform them.
    pub foreign_keys: Vec<ForeignKey>,
}

/// A foreign key between two captured classes, whose values are equal exactly if their bytes are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForeignKey {
    /// The referencing class.
    pub child: String,
    /// The referencing columns.
    pub child_columns: Vec<ColumnId>,
    /// The referenced class.
    pub parent: String,
    /// The referenced columns, in the same order.
    pub parent_columns: Vec<ColumnId>,
    /// What happens to the children of a deleted row.
    pub on_delete: Action,
    /// What happens to the children of a row whose referenced columns change.
    pub on_update: Action,
}

/// A referential action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// `RESTRICT` or `NO ACTION`.
    Restrict = 0,
    /// `CASCADE`.
    Cascade = 1,
    /// `SET NULL`.
    SetNull = 2,
}

/// A change to one class.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The name of the class in the base snapshot.
    pub class: String,
    /// What changed.
    pub operation: Operation,
    /// Whether the server performed the actions of [`Coverage::foreign_keys`] for this change.
    pub cascades: bool,
}

/// An operation on rows.
///
/// A *row* is a canonical record in the base snapshot's schema with its large values inline, as [`crate::RowEncoder`]
/// writes it. An `old` row has at least the key columns. In a keyless class it is complete, and identifies any one of
/// the equal records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Adds a row.
    Insert {
        /// The new row.
        row: Vec<u8>,
    },
    /// Replaces a row.
    Update {
        /// Identifies the replaced row. `None` if `row` has the same key.
        old: Option<Vec<u8>>,
        /// The new row, without the `unchanged` columns.
        row: Vec<u8>,
        /// The columns that keep the replaced row's values, such as TOAST values that the log omits.
        unchanged: Vec<ColumnId>,
    },
    /// Removes a row.
    Delete {
        /// Identifies the removed row.
        old: Vec<u8>,
    },
    /// Removes all rows.
    Truncate,
}

/// The end of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commit {
    /// Where reading resumes after this transaction.
    pub position: Position,
    /// The commit time by the server's clock. The next mark corrects it. Commit times are not monotonic.
    pub time: WallTime,
}

/// Confirms that all earlier transactions of the interval fit the base snapshot's tables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mark {
    /// Where reading resumes after this mark.
    pub position: Position,
    /// Every transaction that was committed by this time, on the server's clock, precedes the mark.
    pub time: WallTime,
    /// How far the server's clock is ahead, in microseconds. A log reader measures it against its host's clock, and the
    /// agent adds the host's own offset.
    pub ahead_us: i64,
    /// The error bound of that offset, in microseconds.
    pub error_us: u64,
    /// The native blob `sequences`, sampled after all earlier transactions. `None` keeps that of the previous mark, or
    /// of the base snapshot.
    pub sequences: Option<Vec<u8>>,
}

impl Mark {
    /// Corrects a time that the server reported.
    pub const fn correct(&self, server_time: WallTime) -> WallTime {
        WallTime(server_time.0.saturating_sub(self.ahead_us))
    }

    /// The corrected time until which the interval is complete.
    pub const fn until(&self) -> WallTime {
        self.correct(self.time)
    }
}

/// Why an interval ends early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// A clause such as "the schema changed". It names no class and no value, so the coordinator may see it.
    pub reason: String,
    /// The affected class, if there is one. It must not reach the coordinator.
    pub class: Option<String>,
    /// Whether the position in the log is lost too, so that a new slot and a full scan are needed.
    pub is_log_lost: bool,
}

impl Gap {
    /// The reason for a gap that DDL causes, or its beginning.
    #[doc(hidden)]
    pub const SCHEMA_CHANGED: &'static str = "the schema changed";

    /// A gap that the next snapshot ends.
    pub fn new(reason: impl Into<String>) -> Self {
        Self { reason: reason.into(), class: None, is_log_lost: false }
    }

    /// A gap after which the log can't be followed from the same position.
    pub fn log_lost(reason: impl Into<String>) -> Self {
        Self { is_log_lost: true, ..Self::new(reason) }
    }

    /// Names the transaction that can't be replayed. The gap must follow a mark that directly precedes that transaction.
    #[doc(hidden)]
    #[must_use]
    pub fn at(self, transaction: TransactionId) -> Self {
        Self { reason: format!("at transaction {transaction}, {}", self.reason), ..self }
    }

    /// The transaction that [`Self::at`] has named.
    #[doc(hidden)]
    pub fn transaction(&self) -> Option<TransactionId> {
        self.reason.strip_prefix("at transaction ")?.split_once(", ")?.0.parse().ok()
    }

    /// Names the affected class.
    #[must_use]
    pub fn in_class(self, class: impl Into<String>) -> Self {
        Self { class: Some(class.into()), ..self }
    }
}

/// The reason with its class.
impl std::fmt::Display for Gap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.reason)?;
        self.class.iter().try_for_each(|class| write!(f, " ({class})"))
    }
}
