//! The backup engine on one host, with a depot in memory and generated tables as a source.
#![expect(
    clippy::pedantic,
    clippy::indexing_slicing,
    clippy::panic,
    clippy::new_without_default,
    reason = "as in the tests that use it"
)]

pub mod depot;
pub mod host;
pub mod table;
pub mod differential;
