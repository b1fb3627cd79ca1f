//! Writes single records into a database that is in use.
//!
//! [`changeset`] computes what changed between snapshots. [`partial`] plans and applies record restores, reverts and undos.

pub mod changeset;
pub mod partial;
