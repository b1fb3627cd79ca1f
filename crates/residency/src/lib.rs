//! Decides where a source may be stored and decrypted, without clocks, files or sockets.
//!
//! ```text
//!   backup policy ──► rules ──┬──► the coordinator assigns depots
//!         │ `policy lock`     ├──► the agent checks each depot before it uploads
//!         ▼                   └──► the depot checks its own site, and each reader's
//!   signed lock, which agents and depots pin
//!
//!   a depot's signed inventories ──► audit events ──► the placement at any past time
//! ```
//!
//! The coordinator persists several of these types by position, so their fields and variants may only be appended.
//!
//! `rules` and `lock` are the inputs of the decision in `residency`. `inventory`, `events` and `history` are the
//! evidence.

pub mod events;
pub mod history;
pub mod inventory;
pub mod local;
pub mod lock;
pub mod messages;
mod residency;
pub mod rules;
#[cfg(test)]
mod tests;

pub use residency::{Residency, Ruling};
pub use rules::{Countries, Location, Policy};
