//! The pack store of one site.
//!
//! ```text
//!   agent ──packs, manifests──►  Depot ──► Backend ──► Disk            writes: packs before their manifest
//!                                  ▲
//!   reader ──object id──► Index ───┘                                    derived: rebuilt from packs when lost
//!             │             hint → pack, frame, slot
//!             └──► cache of opened frames (bounded)           store: the objects of one snapshot, ids recomputed
//!
//!   server: what agents bring over the network, checked, made durable and signed for
//!   verify: heads → packs there, of the right size, with a footer that opens     scrub: every byte, no key
//! ```
//!
//! A depot holds packs, manifests, keyrings, tombstones and its `format` file. It can't open what it stores: the reader
//! brings the keys. Packs and manifests are written once, and only [`gc`] deletes them, on the coordinator's order.

pub mod backend;
pub mod daemon;
mod depot;
pub mod discover;
pub mod embedded;
mod format;
pub mod gc;
pub mod integrity;
pub mod index;
mod opened;
pub mod reader;
pub mod server;
mod shared;
mod storage;
pub mod store;
#[cfg(test)]
mod testing;
pub mod tombstones;
pub mod verify;

pub use depot::{Depot, DepotError, PackUpload};
pub use format::{DepotFormat, FormatError};
pub use opened::{DepotKeys, OpenDepot};
