//! The JSON documents about residency that the coordinator exchanges with agents, depots and operators.

use serde::{Deserialize, Serialize};
use strongroom_core::contract::{DefaultScope, Label, ResidencyDefault};
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::incident::Suspect;

use crate::Location;
use crate::inventory::Holding;
use crate::local::PolicyCopy;
use crate::lock::{LockFault, SignedLock};

/// A source's policy, for one agent or depot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PolicyUpdate {
    /// The rules and the lock.
    pub copy: PolicyCopy,
    /// The host's own location. It keeps the first one that it receives.
    pub location: Location,
    /// What the host last reported.
    pub reported: HostReport,
}

/// The result of a host's own check of a source's policy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HostReport {
    /// The version of the lock that it has pinned; 0 for none.
    pub lock_version: u64,
    /// Why it rejects the coordinator's lock.
    pub rejected: Option<LockFault>,
    /// A depot that the coordinator allows, and that the host refuses.
    pub refused: Option<DepotId>,
}

/// What a depot is to do about the residency of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub struct Directive {
    /// Whether the coordinator allows copies in this depot.
    pub is_allowed: bool,
    /// Whether the compliant depots are up, so that this one should try to release a forbidden copy.
    pub may_remove: bool,
    /// Whether the coordinator lists a copy in this depot.
    pub is_listed: bool,
    /// Whether it needs a new inventory.
    pub is_due: bool,
    /// The revision that an inventory must name.
    pub revision: u64,
    /// The sequence number of the source's newest snapshot.
    pub newest: u64,
}

/// An operator's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Has the depots fetch their policies. Like any other change, it enables the feature level.
    Activate,
    /// Stores a default. Each source's policy has its own copy, which the client updates.
    SetDefault(ResidencyDefault),
    /// Removes a default.
    RemoveDefault(DefaultScope),
    /// Stores a source's lock.
    Lock {
        /// The source.
        source: SourceId,
        /// The lock.
        lock: SignedLock,
        /// Whether it may have another key than the stored lock. Agents and depots still insist on theirs.
        replaces_key: bool,
    },
    /// Records that a snapshot is about to be restored into another environment.
    CrossEnvironment {
        /// The source.
        source: SourceId,
        /// The snapshot.
        snapshot: SnapshotId,
        /// The source's environment.
        from: Label,
        /// The target's.
        to: Label,
    },
}

/// All that the coordinator knows about the residency of a source.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SourceResidency {
    /// The rules and the lock.
    pub copy: PolicyCopy,
    /// Whether placement is recorded, and agents and depots receive policies.
    pub is_active: bool,
    /// Its copies, present and removed.
    pub holdings: Vec<(DepotId, Holding)>,
    /// What agents and depots have reported.
    pub reports: Vec<(Suspect, HostReport)>,
}
