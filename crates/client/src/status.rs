//! The health of an installation.

pub mod clocks;
pub mod findings;
mod gather;
pub mod model;

pub use gather::gather;
