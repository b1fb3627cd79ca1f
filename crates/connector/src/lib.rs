//! The interface between Strongroom and the systems that it protects.
//!
//! ```text
//!  Registry ── URL ──► Connector ─┬─► Source ──► ConsistentView ──► rows, native blobs     backup, drift, inspect
//!                                 ├─► TransactionLog ──► LogReader                         continuous protection
//!                                 ├─► Target ──► Load                                      full restore
//!                                 ├─► LiveTarget ──► LiveSession                           partial restore
//!                                 └─► Sandboxes                                            drills
//! ```
//!
//! Generic code uses these traits and never names an engine. `docs/design/adding-a-connector.md` is the guide.

mod compat;
mod connector;
mod registry;
pub mod redact;
#[doc(hidden)]
pub mod similar;
pub mod source;
pub mod changes;
pub mod log;
pub mod target;
pub mod live;
#[doc(hidden)]
pub mod delta;
#[doc(hidden)]
pub mod keyless;
#[doc(hidden)]
pub mod undrop;
#[doc(hidden)]
pub mod sql_text;
pub mod sandbox;
pub mod dump;
pub mod export;
pub mod upload;
pub mod annotation;
pub mod assigned_ids;
pub mod journal;
pub mod caveat;
pub mod checks;
pub mod comparison;
pub mod conversion;
pub mod fingerprint;
pub mod sequence;
pub mod server_clock;
pub mod time_zone;
pub mod view_time;
pub mod generated;
pub mod server_owned;
pub mod profile;
pub mod row;
pub mod key_text;
pub mod value_text;
pub mod paths;
pub mod locked_files;
pub mod login_expiry;

pub use connector::{BrokenReferences, ConnectOptions, Connector, ToolCheck, WriteAccess};
pub use registry::Registry;
