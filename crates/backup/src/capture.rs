//! Takes snapshots. Each module imports only those that are listed before it.
//!
//! ```text
//!  profiled_source ─► tree_builder ─► upload ─► repository       backup runs these steps in a crash-safe order
//!                         │ ▲
//!                         ▼ │
//!                        cache ─► anomaly ─► comparison          whether the snapshot is suspect
//! ```
//!
//! [`drift`], [`inspection`] and [`source_test`] read a source in the same way, and store nothing.

pub mod scan;
mod filtered_view;
pub mod profiled_source;
pub mod chain;
pub mod comparison;
pub mod repository;
pub mod checkpoint;
pub mod upload;
pub mod anomaly;
#[doc(hidden)]
pub mod settings;
pub mod backup;
pub mod summary;
pub mod drift;
pub mod inspection;
pub mod source_test;
mod compat;

#[doc(hidden)]
pub use compat::*;
