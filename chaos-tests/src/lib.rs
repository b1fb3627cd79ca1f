//! Simulations and fault tests that span several packages.
//!
//! This package is at the top of the dependency graph, so it may use any other. Its library simulates coordinator
//! clusters ([`world`]) and agents with their depots ([`sites`]) from one seed, checks client histories for
//! linearizability ([`oracle`]), checks [`invariants`] throughout a run, and runs clusters of real processes
//! ([`processes`]). Its `tidy` test enforces the project's source tree conventions.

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
