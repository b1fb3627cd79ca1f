//! Whole handshakes in memory, and everything that must not get through one.

mod forged;
mod handshake;
mod hostile;
mod lifetime;
mod renewals;
mod requests;
mod secrets;
pub(crate) mod world;
