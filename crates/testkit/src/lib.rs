//! Test servers, fixtures and sweep helpers that the tests of several crates share. No shipped program links it.
#![expect(
    clippy::unwrap_used,
    clippy::missing_panics_doc,
    clippy::print_stdout,
    reason = "a helper fails its test by panicking, and prints into the test's output"
)]
//!
//! Each server has a module of its name, such as `postgres`. `engine` and `installation` run backups in memory, `sweep`
//! injects faults, `wait` polls for a condition, and `not_run` reports a missing prerequisite.

pub mod certificates;
pub mod copy_dir;
pub mod corpora;
pub mod emulator;
#[cfg(feature = "installation")]
#[doc(hidden)]
pub mod engine;
pub mod faketime;
pub mod forwarder;
pub mod http;
#[cfg(feature = "installation")]
pub mod installation;
pub mod mysql;
pub mod noise;
pub mod not_run;
pub mod opensearch;
pub mod patroni;
pub mod port;
pub mod postgres;
pub mod simplesamlphp;
pub mod slapd;
pub mod softhsm;
pub mod standin;
pub mod sweep;
pub mod vault;
pub mod wait;
