//! Strongroom's interfaces to its environment: time, randomness, the disk, key services, identity and transport.
//!
//! Everything that could differ between two runs enters through a trait of this crate, and each trait has a simulated
//! implementation that is determined by its seed. Higher layers never call the operating system directly (`clippy.toml`
//! bans the calls), so a failing case can be replayed from its seed.
//!
//! ```text
//!        depot, agent, coordinator, cli
//!      ┌───────────┬──────────────┬─────────────────────────┐
//!      │   Clock   │   Entropy    │          Disk           │   traits
//!      ├───────────┼──────────────┼─────────────────────────┤
//!      │  system   │   system     │  real      (directory)  │   production
//!      │  sim      │   sim(seed)  │  sim(seed) (in memory)  │   simulation
//!      │           │              │  failpoint (over both)  │   fault at the N-th operation
//!      └───────────┴──────────────┴─────────────────────────┘
//! ```
//!
//! Peers are authenticated by certificates ([`tls`]). The certificates' keys come from the cryptographic library's own
//! unseeded generator, but no decision depends on a key's bytes. [`transport`] carries bulk data between hosts, and is
//! simulated by an in-memory pipe. Blocking work goes through [`threads`].
//!
//! This crate holds no policy: it does not know what a pack, a snapshot or a depot is.

pub mod clock;
pub mod disk;
pub mod keys;
pub mod mutant;
pub mod rng;
pub mod text_file;
pub mod threads;
pub mod tls;
pub mod transport;
