//! Backup, restore, verification, status and the other operations of Strongroom, as library calls.
//!
//! Each operation takes a [`Client`] and a request, and returns a plan or a report. It reaches the coordinator, the depots
//! and the agents through an [`installation::Installation`], and can't see how they are hosted. Nothing is printed; warnings
//! and progress go to the client's [`Observer`].
//!
//! Each group imports only those that are listed before it.
//!
//! | group | what is in it |
//! |---|---|
//! | [`installation`] | the client, requests to the coordinator and to agents, and the logins of sources |
//! | [`read`] | opening snapshots; list, search, diff, timeline and export |
//! | [`network`] | the implementation of an installation whose roles are daemons |
//! | [`govern`] | backup policies, residency, keys, access, retention, erasure and the audit log |
//! | [`sources`] | adding, testing, changing and removing sources and recovery sets |
//! | [`restore`] | full and partial restores, revert, undo, verification and rescue |
//! | [`protect`] | backups, imports, bundles, failover and status |

pub mod installation;
pub mod read;
pub mod network;
pub mod govern;
pub mod sources;
pub mod restore;
pub mod protect;
mod compat;

#[doc(hidden)]
pub use compat::*;
pub use installation::client::{Client, Location};
pub use installation::observer::Observer;
