//! Strongroom's interfaces to its environment: time, randomness, the disk, key services, identity and transport.
//!
//! This crate makes it possible to replay a failing simulation from its seed. Every input that could differ between two
//! executions comes through one of the crate's traits. Each trait has a simulated implementation, whose behaviour is
//! determined by the seed. Higher layers never call the operating system directly: `clippy.toml` bans the calls.
//!
//! The main traits that the depot, agent, coordinator and CLI use, and the modules that implement them:
//!
//! ```text
//!   trait     in production        in a simulation           for fault injection
//!   Clock     system               sim
//!   Entropy   system               sim (seeded)
//!   Disk      real (a directory)   sim (seeded, in memory)   failpoint (wraps either disk; fails the N-th operation)
//! ```
//!
//! Other modules:
//!
//! - [`tls`] authenticates peers by certificates. The certificates' keys come from the cryptographic library's own
//!   random generator, which ignores the seed. Replay still works, because no decision depends on a key's bytes.
//! - [`transport`] carries bulk data between hosts. A simulation replaces it with an in-memory pipe.
//! - [`threads`] runs blocking work.
//!
//! This crate holds no backup logic: it does not know what a pack, a snapshot or a depot is.

pub mod clock;
pub mod disk;
pub mod keys;
pub mod mutant;
pub mod rng;
pub mod text_file;
pub mod threads;
pub mod tls;
pub mod transport;
