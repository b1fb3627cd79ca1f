//! The connector for the CMDB of ServiceNow, through its Table, Aggregate and Attachment APIs. A class is a table
//! without the rows of the tables that extend it.
//!
//! ```text
//!   dictionary ─► families of tables ─► classes ─┬─► full scan by sys_id ──────────────────┬─► count check
//!                                                └─► changed rows + the preceding snapshot ┘
//! ```

mod access;
mod amounts;
mod assets;
mod attached;
mod catalog;
mod checks;
mod connector;
mod endpoint;
mod file_fields;
mod files;
mod increment;
mod instance;
mod selection;
mod source;
mod store;

pub use connector::ServiceNowConnector;

/// The engine name in snapshots.
const ENGINE: &str = "servicenow";
