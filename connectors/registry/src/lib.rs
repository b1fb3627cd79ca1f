//! The connectors that are built into Strongroom. The conformance suite that all of them pass is in this crate's tests.

mod builtin;

pub use builtin::builtin;
