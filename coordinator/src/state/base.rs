//! The foundation of all commands: tables of rows, their digest, value types, outcomes and the `Effect` trait.

pub mod digest;
pub mod layer;
pub(crate) mod tables;
pub mod rows;
pub(in crate::state) mod keys;
pub mod memory;
pub mod transfer;
pub mod bytes;
pub mod outcome;
pub mod actor;
pub mod configuration;
pub(crate) mod context;
pub mod counters;
pub(crate) mod features;
pub(crate) mod effect;

pub use strongroom_model::names as text;
