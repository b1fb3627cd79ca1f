//! Tests of disk conformance, crash durability, and the simulated disk's detection of writers that skip a step.

mod conformance;
mod crash;
mod failpoint;
mod real;
