//! The rules that apply to sources and snapshots, and the evidence that they were kept.
//!
//! Each module imports only those that are listed before it.

pub mod policy;
pub mod residency_plan;
pub mod approval_batch;
pub mod policy_change;
pub mod residency;
pub mod keys;
pub mod access;
pub mod retention;
pub mod erasure;
pub mod audit;
pub mod events;
