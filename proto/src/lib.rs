//! The wire between agents, depots, coordinators and operators.
//!
//! Each gRPC service has a module with the code that is generated from its versioned messages. `client` finds the
//! coordinator's leader, and `uploads` has the framing of uploads. There is no other logic: the receiver of a message
//! validates it and converts it into its own types.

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
