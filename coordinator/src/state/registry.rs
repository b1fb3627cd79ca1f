//! The cluster's registry: places, hosts, operators, and sources with their backup policies.

pub mod places;
pub mod members;
pub mod access;
pub mod operators;
pub mod agents;
pub mod depots;
pub mod subjects;
pub mod contracts;
pub mod settings;
pub(crate) mod residency;
pub mod policies;
pub mod sources;
