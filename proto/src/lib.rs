//! The wire between agents, depots, coordinators and operators.
//!
//! This package owns the versioned message definitions and the code generated from them, and the one client that all who
//! ask the group share, and the framing of uploads. There is no other logic in it:
//! whoever takes a message checks it and turns it into types of its own, and the conversion can fail.

pub mod agents;
pub mod client;
pub mod clocks;
pub mod common;
pub mod depots;
pub mod discovery;
pub mod enrolment;
pub mod incidents;
pub mod operators;
pub mod peers;
pub mod uploads;
