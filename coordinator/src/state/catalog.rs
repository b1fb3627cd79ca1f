//! The backup catalog: upload sessions, snapshots, packs, and the copies that depots have confirmed.

pub mod uploads;
pub mod heads;
pub mod copies;
pub mod holdings;
pub(crate) mod residency;
pub mod packs;
pub mod pending;
pub mod snapshots;
pub mod receipts;
pub mod retention;
pub mod damage;
mod policy_change;
