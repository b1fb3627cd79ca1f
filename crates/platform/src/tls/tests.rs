//! Tests of complete in-memory handshakes, and of everything that a handshake must reject.

mod forged;
mod handshake;
mod hostile;
mod lifetime;
mod renewals;
mod requests;
mod secrets;
pub(crate) mod world;
