//! Tests of agents and depots against a running member, with real sockets, real certificates and a simulated clock.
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
mod compromised_agent;
mod world;
