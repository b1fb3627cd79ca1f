//! Reads snapshots without changing anything. Each module imports only those that are listed before it.
//!
//! [`reader`] opens a snapshot, and [`disclosure`] records that in the audit log. The modules from [`find`] on are one
//! operation each.

pub mod point;
pub mod reader_site;
pub(crate) mod erasure_cache;
pub mod reader;
pub mod profiles;
pub mod masking;
pub mod disclosure;
pub mod secret_columns;
pub(crate) mod record_names;
mod qualified_names;
pub(crate) mod entities;
pub(crate) mod record_selector;
pub mod vocabulary;
#[doc(hidden)]
pub mod events;
pub mod find;
pub mod browse;
pub mod upload_route;
pub mod search;
pub mod change_filter;
pub mod diff;
pub mod incident;
pub mod timeline;
pub mod transactions;
pub mod suspect;
pub mod list;
pub mod export;
