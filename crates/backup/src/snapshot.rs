//! Reads snapshots, and restores them whole. Each module imports only those that are listed before it.
//!
//! ```text
//!  packs ─► view ─┬─► replay ─► the view at a point of the journal
//!                 ├─► erasure, masking ─► the view without personal data
//!                 ├─► names, entity, change_log, integrity       questions about its records
//!                 ├─► export
//!                 └─► restore ─► target ─► tree_builder          reads the target back, and compares the roots
//! ```
//!
//! [`tree_builder`], and the files of the [`cache`] that it compares with, are in this layer because a restore needs them too.

pub mod rate_limit;
pub mod progress;
pub mod spill;
pub mod caveats;
pub mod recovery_set;
pub(crate) mod naming;
pub mod view;
pub(crate) mod values;
pub(crate) mod field;
#[doc(hidden)]
pub mod soft_deletion;
pub mod names;
pub mod secrets;
pub mod identity;
pub mod entity;
pub mod row_merge;
pub mod profile;
pub mod masking;
pub mod change_log;
pub mod key_changes;
pub mod replay;
pub mod erasure;
pub mod integrity;
pub mod definitions;
pub mod cache;
pub mod tree_builder;
pub mod restore;
pub mod export;
#[doc(hidden)]
pub mod version_order;
