//! Agents and depots against a member that runs: real sockets, real certificates, time that a test lets pass.
#![expect(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "the helpers of tests are tests too"
)]

mod authority;
mod clocks;
mod outlook;
mod refusals;
mod runs;
mod script;
mod stolen;
mod world;
