//! The backup engine, in three layers. Each imports only those that are listed before it.
//!
//! | layer | what is in it |
//! |---|---|
//! | [`snapshot`] | views of snapshots, profiles, journal replay, erasure, record trees, full restore and export |
//! | [`repair`] | change sets, and the planner that restores, reverts and undoes single records |
//! | [`capture`] | a backup: the scan, the upload, anomaly detection, the manifest and the cache update |
//!
//! It works with any connector, and knows neither the coordinator nor where packs are stored.

pub mod snapshot;
pub mod repair;
pub mod capture;
mod codes;
mod compat;

#[doc(hidden)]
pub use compat::*;
