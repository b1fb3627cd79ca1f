//! The connector for Apache Atlas and its export archives. A class is an entity type, and a record is an entity.
//!
//! ```text
//!   server ─► Export API ─┐
//!   archive ──────────────┴─► entities, in an encrypted temporary file ─► records
//!   records ─┬─► archive in memory ─► Import API ─┬─► read back by GUID
//!            └─► Entity and Relationship APIs ────┘
//! ```

mod archive;
mod capture;
mod cascade;
mod checks;
mod compare;
mod connector;
mod encrypted_file;
mod endpoint;
mod entities;
mod export;
mod kerberos;
mod model;
mod payload;
mod propagation;
mod relationships;
mod server;
mod source;
mod spool;
mod store;
mod types;

pub use connector::AtlasConnector;

/// The engine name in snapshots.
const ENGINE: &str = "atlas";
