//! Fuzz targets for the decoders of bytes that come from outside: whatever they are given, they read or refuse.
//!
//! A target may claim more than that nothing panics: what is decoded is encoded to the same bytes, what is applied has
//! ascending keys. `tests/replay.rs` runs each target on the corpus; `scripts/fuzz.sh` searches for new inputs.
#![expect(clippy::expect_used, clippy::indexing_slicing, reason = "a target reports a finding by panicking")]

mod targets;

pub use targets::{ALL, Target};
