//! The depot role: receives packs from agents, signs receipts, replicates, scrubs, and serves readers.
//!
//! It stores its files through `strongroom-repository`, and can't decrypt them. Packs and manifests are written once, and
//! only [`gc`] deletes them, on the coordinator's order.
//!
//! `server` handles uploads, reads and replication, and `integrity` checks the stored copies. `daemon` runs the server as
//! a program, and `embedded` runs it inside a command.

pub mod daemon;
pub mod embedded;
pub mod gc;
pub mod integrity;
pub mod server;
mod codes;
mod delay;
#[cfg(test)]
#[path = "../../crates/repository/src/testing.rs"]
mod testing;

pub use depot::{Depot, DepotError, PackUpload};
pub use format::{DepotFormat, FormatError};
pub use opened::{DepotKeys, OpenDepot};
pub use strongroom_repository::{backend, discover, index, reader, store, tombstones, verify};
pub(crate) use strongroom_repository::{depot, format, opened, shared, storage};
