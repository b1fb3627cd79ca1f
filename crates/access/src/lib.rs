//! Approvals, scopes and one-time passwords, without clocks, files or sockets.
//!
//! The coordinator persists these types by position, so their fields and variants may only be appended.
//!
//! `approval` has the requests for a second person, `people` decides who counts as one, and `protection` finds policy
//! changes that weaken protection. `scope` limits roles to sources, and `totp` checks one-time passwords.

pub mod approval;
pub mod messages;
pub mod people;
pub mod protection;
mod scope;
mod settings;
pub mod totp;

pub use scope::Scope;
pub use settings::{APPROVAL_MS_DEFAULT, APPROVAL_MS_MAX, Settings};
