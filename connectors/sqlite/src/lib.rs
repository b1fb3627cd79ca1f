//! The connector for SQLite 3, as a source and as a target.
//!
//! All SQLite calls that capture or restore a database are here. The source opens the file read-only and reads all
//! classes from one state. It never copies the file itself, because a copy without the write-ahead log lacks the latest
//! commits. The target loads into a new file next to the destination and renames it at the end.
//!
//! ```text
//!  source   open read-only ─► [VACUUM INTO a copy] ─► BEGIN, first SELECT ─► catalog ─► classes ─► COMMIT
//!  target   PATH.strongroom-TOKEN: tables ─► rows ─► indexes, views, triggers ─► check ─► sync ─► link, rename
//!  live     BEGIN IMMEDIATE ─► rows read ─► rows written ─► rows read back ─► COMMIT
//! ```
//!
//! **Parallel reads.** Several connections read in parallel when they provably see the same state. Large tables are
//! read in ranges of row numbers.
//!
//! **Locks.** In WAL mode, readers do not block writers; the log's growth is monitored while the view is open. With a
//! rollback journal, a reader blocks commits, so a `VACUUM INTO` copy is read instead if a directory is available for
//! it. The time that writers were blocked is reported.
//!
//! **Classes.** Every table that stores rows is a class: ordinary, WITHOUT ROWID, STRICT, and the shadow tables of
//! virtual tables. A virtual table itself is restored from its definition alone. `sqlite_sequence` is a blob;
//! `sqlite_stat*` tables are omitted and regenerated.
//!
//! **Values.** Each value keeps its storage class. Text is captured as the bytes in the file, valid UTF-8 or not. Text
//! of a UTF-16 database is stored as UTF-8, with each unpaired surrogate in its three-byte form.
//!
//! **Keys.** The key is the INTEGER PRIMARY KEY, a declared primary key, or else a unique index on NOT NULL columns,
//! provided that no row has NULL in it. Because `VACUUM` renumbers rows, row numbers are not keys unless a search index
//! depends on them.

mod catalog;
mod checks;
mod connect;
mod connector;
mod copy;
mod counters;
mod delta;
mod export;
mod consistent_view;
mod omission;
mod findings;
mod insert;
mod keys;
mod connections;
mod live;
mod load;
mod location;
mod math;
mod native;
mod occupancy;
mod plan;
mod publish;
mod query;
mod quote;
mod row_numbers;
mod rows;
mod schema;
mod sandbox;
mod source;
mod staging;
mod stand_ins;
mod target;
mod wal;
mod utf16;

pub use checks::broken_references;
pub use connector::SqliteConnector;
pub use live::SqliteLive;
pub use location::SqliteLocation;
pub use native::{DdlObject, Pragmas, parse_ddl};
pub use source::SqliteSource;
pub use strongroom_connector::BrokenReferences;
pub use target::SqliteTarget;
