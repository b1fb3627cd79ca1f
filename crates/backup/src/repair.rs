//! Writes single records into a database that is in use.
//!
//! [`changeset`] computes what changed between snapshots, and `events` groups those changes by their cause. [`partial`] plans
//! and applies record restores, reverts and undos.

pub mod changeset;
#[doc(hidden)]
pub mod events;
pub mod partial;
