//! The format of bundles: encrypted snapshots in a set of fixed-size volumes.

pub mod backend;
pub mod copy;
pub mod directory;
pub mod index;
pub mod volume;
