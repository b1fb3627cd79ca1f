//! The connector for Apache Atlas and its export archives. A class is an entity type, and a record is an entity.
//!
//! ```text
//!   server ─► Export API ─┐
//!   archive ──────────────┴─► entities, sorted by type in a temporary file ─► records
//!   records ─► archive ─► Import API ─► read back by GUID
//! ```

mod archive;
mod compare;
mod connector;
mod entities;
mod export;
mod server;
mod source;
mod spool;
mod store;
mod types;

pub use connector::AtlasConnector;

/// The engine name in snapshots.
const ENGINE: &str = "atlas";
