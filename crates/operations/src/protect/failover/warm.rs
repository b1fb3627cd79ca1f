//! Warm standbys: the standby's host keeps its database restored, so that a failover applies only the rest.
//!
//! The host keeps the setting and the state of the database in a file (`store`). The coordinator only records that a
//! source has a warm standby, and the result of each refresh. It records both as for a scheduled drill named [`NAME`].

pub mod change;
mod refresh;
pub mod reported;
mod store;

pub use refresh::refresh_if_due;
pub(super) use store::{Progress, WarmStandby};
pub use store::{SavedAccess, sources};

/// The name and the kind of a warm standby among a source's drills.
pub const NAME: &str = crate::sources::standby::WARM_DRILL;
