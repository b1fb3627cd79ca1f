//! Simulations and fault tests that span several packages.
//!
//! - [`world`] simulates a coordinator cluster from one random seed.
//! - [`sites`] does the same for agents and their depots.
//! - [`oracle`] checks that the clients' recorded operations are linearizable.
//! - [`invariants`] has the conditions that are checked throughout a simulation.
//! - [`processes`] runs clusters of real processes.
//! - The `tidy` test enforces the project's source tree conventions.
//!
//! This package is at the top of the dependency graph, so it may use any other.

pub mod random;
mod installation;
pub mod invariants;
pub mod oracle;
pub mod processes;
pub mod sites;
pub mod world;
mod compat;

#[doc(hidden)]
pub use compat::*;
