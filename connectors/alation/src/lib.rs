//! The connector for the Alation data catalog, through the REST APIs that the vendor's `allie-sdk` uses.
//!
//! ```text
//!   login ─► server ─► paging ─► catalog: records of each kind ─┬─► source
//!               └────► jobs ◄─── requests ◄─── writer ◄─────────┴─► store
//! ```

mod catalog;
mod checks;
mod connector;
mod jobs;
mod kinds;
mod login;
mod paging;
mod records;
mod references;
mod requests;
mod server;
mod source;
mod store;
mod writer;

pub use connector::AlationConnector;

/// The engine name in snapshots.
const ENGINE: &str = "alation";
