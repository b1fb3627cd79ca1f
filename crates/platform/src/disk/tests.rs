//! Tests of disk conformance and crash durability. They also check that the simulated disk exposes code that skips a
//! step of a durable write.

mod conformance;
mod crash;
mod failpoint;
mod real;
