//! The types that operations and the three roles share: names, audit events, the error type, and text formats.
//!
//! The coordinator stores some of them in its log and its state, so their encodings must not change.
#![allow(missing_docs)]

pub mod failure;
pub mod text;
pub mod names;
pub mod registry;
pub mod restores;
pub mod drills;
pub mod runs;
pub mod constants;
