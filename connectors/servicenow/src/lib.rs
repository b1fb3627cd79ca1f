//! The connector for the CMDB of ServiceNow, through its Table and Aggregate APIs. A class is a table without the rows
//! of the tables that extend it.
//!
//! ```text
//!   dictionary ─► families of tables ─► classes ─┬─► full scan by sys_id ──────────────────┬─► count check
//!                                                └─► changed rows + the preceding snapshot ┘
//! ```

mod access;
mod catalog;
mod connector;
mod increment;
mod instance;
mod source;
mod store;

pub use connector::ServiceNowConnector;

/// The engine name in snapshots.
const ENGINE: &str = "servicenow";
