//! Generates a sample CMDB for trying out Strongroom.
//!
//! It has sites, racks, devices, interfaces, applications, services, owners, their relations and a change history. All
//! data is determined by a seed and a size. The same rows are written to SQLite or emitted as SQL for PostgreSQL, so
//! the two can be compared. The data has the features that make a CMDB hard to back up: generic references that no
//! database checks, JSON attributes, triggers that write history, and non-ASCII names.
//!
//! ```text
//!  site ◄── rack ◄── device ◄── interface          relation (class, id) ──kind──► (class, id)
//!                      ▲  │
//!        application ◄─┴── service                 history  ◄── triggers on every change
//!  owner ◄── device, application
//! ```
//!
//! Backup and restore code must not depend on this crate.
//!
//! `rows` generates the data, `sqlite` and `postgres` write it, and `day` and `damage` change it.

mod damage;
mod day;
mod draw;
mod error;
mod items;
mod links;
mod postgres;
mod rows;
mod sqlite;
mod words;

pub use damage::{Damage, damage, postgres_damage};
pub use day::{apply_day, postgres_day};
pub use error::SampleError;
pub use postgres::postgres_sql;
pub use rows::SampleSize;
pub use sqlite::create_sqlite;

/// How much a sample holds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SampleCounts {
    /// Configuration items of all classes.
    pub items: u64,
    /// Relations between them.
    pub relations: u64,
    /// Entries of their history.
    pub history: u64,
}
