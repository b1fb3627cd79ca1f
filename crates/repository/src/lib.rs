//! Stores and reads repositories: storage backends, manifests, selectors, decryption, verification, bundles and rescue.
//!
//! ```text
//!   writer ──packs, manifests──►  Depot ──► Backend ──► disk or bucket    packs are written before their manifest
//!                                   ▲
//!   reader ──object id──► Index ────┘                                     derived; rebuilt from the packs if it is lost
//! ```
//!
//! A repository holds packs, manifests, journal segments, keyrings, tombstones and its `format` file. The reader supplies the keys.
//!
//! `backend` and `depot` store the files. `manifests` lists snapshots without a key, and `decryptor`, `index` and
//! `reader` read them with one. `verify`, `bundle` and `rescue` build on these.

pub mod backend;
pub mod depot;
pub mod discover;
pub mod format;
pub mod index;
pub mod opened;
pub mod reader;
pub mod scratch;
pub mod segments;
pub mod shared;
#[doc(hidden)]
pub mod host_files;
pub mod storage;
pub mod store;
pub mod tombstones;
mod erasures;
mod undeleted;
pub mod verify;
pub mod key_revision;
pub mod manifests;
pub mod decryptor;
pub mod trust;
pub mod bundle;
pub mod decrypted;
mod codes;
pub mod context;
pub mod rescue;

#[cfg(test)]
mod testing;

pub use depot::{Depot, DepotError, PackUpload};
pub use format::{DepotFormat, FormatError};
pub use opened::{DepotKeys, OpenDepot};
