//! What the coordinator tells a depot to delete of a source, and what the depot reports back.

use serde::{Deserialize, Serialize};
use strongroom_core::time::WallTime;

use crate::Sequences;

/// Marks snapshots as forgotten, so that their absence is not taken for damage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tombstones {
    /// The forgotten snapshots.
    pub forgotten: Sequences,
    /// Those of them whose packs are deleted.
    pub collected: Sequences,
}

/// What a depot is to do with a source.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Order {
    /// The version of the tombstones; 0 if nothing was ever forgotten.
    pub version: u64,
    /// The forgotten snapshots.
    pub tombstones: Tombstones,
    /// The source's newest snapshot.
    pub newest: u64,
    /// What the depot's copy is for.
    pub role: Role,
    /// Cluster time.
    pub cluster_ms: u64,
    /// The trash period, which orphaned packs and surplus copies wait too.
    pub trash_ms: u64,
    /// Every pack that was uploaded before this cluster time is committed, or never will be. `None` if orphaned packs are
    /// not to be deleted.
    pub settled_ms: Option<u64>,
    /// If set, the Object Lock of retained snapshots is renewed, and lasts at least this many days from their time.
    pub lock_days_min: Option<u32>,
    /// What the depot last reported.
    pub reported: Option<Report>,
}

/// What a depot's copy of a source is for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// It stays, if the depot has one.
    #[default]
    Existing,
    /// The depot is to hold the source.
    Replica,
    /// Other depots provide all required copies.
    Surplus,
    /// The source is erased.
    Erased,
}

/// How far a depot has carried out an order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    /// The order's version.
    pub version: u64,
    /// When the last Object Lock ends that prevented a deletion.
    pub locked_until: Option<WallTime>,
    /// The number of the error code with which it failed.
    pub failure: Option<u16>,
}

impl Report {
    /// Whether everything that a version orders is deleted.
    pub fn completes(&self, version: u64) -> bool {
        *self == Self { version, locked_until: None, failure: None }
    }
}
