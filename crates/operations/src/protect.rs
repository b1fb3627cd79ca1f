//! Makes and moves copies of sources, and reports how well they are protected.
//!
//! Each module imports only those that are listed before it.

pub mod backup;
pub mod import;
pub mod bundle;
pub mod runs;
pub mod failover;
pub mod status;
pub mod dashboard;
pub mod simulate;
