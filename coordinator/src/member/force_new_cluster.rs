//! Creates the first member of a cluster that replaces one that has lost its quorum or all its disks.
//!
//! As in a bootstrap, the state is written first, then the identity file, then the log. A member exists only once its
//! log does, so a crash before that leaves a reusable directory. The old state is never modified.
//!
//! The member gets a new id, because the old ids have cast votes and acknowledged entries. The *cluster epoch*, which
//! counts these replacements, is incremented so that all messages from the old cluster are ignored.

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_core::entropy::Entropy;
use strongroom_core::time::WallTime;
use strongroom_platform::disk::Disk;
use strongroom_platform::disk::durable::clear_temporaries;

use super::config::MemberConfig;
use super::error::OpenError;
use super::identity::{MemberIdentity, MemberOrigin};
use super::open::log_identity;
use super::{FolderLock, Member, MemberError};
use crate::id::{ClusterEpoch, ClusterId, MemberId, Position, Term};
use crate::raft::log::{CompactionPoint, DurableRaftState, Log};
use crate::state::base::rows::RawRows;
use crate::state::base::transfer::{MetadataDigest, TransferDigests};
use crate::state::cluster::forced_bootstrap::{ForcedBootstrapOrigin, Refound};
use crate::state::registry::members::MemberDetails;
use crate::state::{
    Actor, Base, Configuration, Decision, Layer, Machine, Outcome, Refusal, Request, Sequence, Stamp, StateDigest,
    Unreadable,
};
use crate::store::{self, StateBuilder, StoreError};

/// Describes the old cluster's state, from which a forced new cluster starts.
#[derive(Clone, Debug)]
pub struct RecoveredState {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The old cluster's epoch. Forcing a new cluster increments the cluster epoch.
    pub epoch: ClusterEpoch,
    /// Where the state comes from.
    pub from: ForcedBootstrapOrigin,
    /// The position of the last Raft log entry applied to the recovered state.
    pub last: Position,
    /// The position of the last Raft log entry that the old cluster is known to have committed.
    pub committed: Position,
    /// The highest Raft term known from the old cluster.
    pub term: Term,
    /// The state's digest.
    pub digest: StateDigest,
    /// The digest of the state machine's metadata: log position, cluster time and Raft configuration.
    pub notes: MetadataDigest,
    /// The old members that the operator has explicitly given up, although they are numerous enough to elect a leader
    /// on their own.
    pub forsaken: BTreeSet<MemberId>,
}

/// An error from forcing a new cluster.
#[derive(Debug, thiserror::Error)]
pub enum ForceNewClusterError {
    /// The directory already contains a member.
    #[error("the directory already contains a member")]
    Occupied,
    /// The state rows that were read do not match their description in `RecoveredState`.
    #[error("the rows that were read do not match the expected state")]
    OtherState,
    /// The state machine rejected the command that starts the new cluster epoch.
    #[error("bootstrapping the cluster was rejected: {0}")]
    Refused(Refusal),
    /// The old cluster's state rows can't be read.
    #[error("the old state can't be read")]
    Rows(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The new directory can't be written.
    #[error(transparent)]
    Open(#[from] OpenError),
}

impl From<MemberError> for ForceNewClusterError {
    fn from(error: MemberError) -> Self {
        Self::Open(error.into())
    }
}

impl From<StoreError> for ForceNewClusterError {
    fn from(error: StoreError) -> Self {
        MemberError::from(error).into()
    }
}

impl Member {
    /// Creates the first member of a forced new cluster. `pages` must yield the old cluster's state rows in key order.
    /// The directory must not contain a member.
    pub fn refound<E>(
        disk: &Arc<dyn Disk>,
        heritage: &RecoveredState,
        pages: impl Iterator<Item = Result<RawRows, E>>,
        details: Option<MemberDetails>,
        wall: WallTime,
        config: &MemberConfig,
        entropy: &dyn Entropy,
    ) -> Result<MemberIdentity, ForceNewClusterError>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let _lock = FolderLock::take(disk.as_ref())?;
        let identity = prepare(disk, heritage, entropy)?;
        let building = StateBuilder::begin(disk, store::staged_path("new"), &Layer::default())?;
        building.fill(pages.map(|page| page.map_err(|error| ForceNewClusterError::Rows(Box::new(error)))))?;
        let at = begin(&building, heritage, &identity, details, wall)?;
        building.finish(&store::path(1)).map_err(MemberError::from)?;
        identity.write_new(disk).map_err(MemberError::from)?;
        let hard = DurableRaftState { term: at.term, vote: None, commit: at.index };
        let floor = CompactionPoint { position: at, generation: 1 };
        Log::create(disk, log_identity(&identity), config.segment_bytes, hard, floor).map_err(MemberError::from)?;
        Ok(identity)
    }
}

/// Removes the files of an interrupted attempt, and generates the new member's identity.
fn prepare(
    disk: &Arc<dyn Disk>,
    heritage: &RecoveredState,
    entropy: &dyn Entropy,
) -> Result<MemberIdentity, ForceNewClusterError> {
    let write = || -> Result<(), MemberError> {
        disk.create_dir_all(store::DIR)?;
        clear_temporaries(disk.as_ref(), "")?;
        clear_temporaries(disk.as_ref(), store::DIR)?;
        Ok(())
    };
    write()?;
    let found = MemberIdentity::read(disk.as_ref())?;
    let has_log = Log::exists(disk.as_ref()).map_err(MemberError::from)?;
    if has_log || found.is_some_and(|identity| identity.boot > 0) {
        return Err(ForceNewClusterError::Occupied);
    }
    for entry in disk.list(store::DIR).map_err(MemberError::from)? {
        store::discard(disk, &format!("{}/{}", store::DIR, entry.name)).map_err(MemberError::from)?;
    }
    let founding = MemberOrigin::Anew(heritage.cluster, heritage.epoch.next());
    MemberIdentity::renew(disk, founding, entropy).map_err(ForceNewClusterError::from)
}

/// Applies the `Refound` command as the first log entry of the forced new cluster, and returns the entry's position.
fn begin(
    building: &StateBuilder,
    heritage: &RecoveredState,
    identity: &MemberIdentity,
    details: Option<MemberDetails>,
    wall: WallTime,
) -> Result<Position, ForceNewClusterError> {
    let unreadable = |error: Unreadable| ForceNewClusterError::from(MemberError::from(error));
    let mut machine = Machine::open(Arc::clone(building.store()) as Arc<dyn Base>).map_err(unreadable)?;
    let mut carried = TransferDigests::default();
    for page in building.store().pages() {
        carried.count(&page.map_err(unreadable)?);
    }
    let is_same = machine.position() == heritage.last && machine.digest() == heritage.digest;
    if !is_same || carried.digest() != heritage.digest || carried.notes() != heritage.notes {
        return Err(ForceNewClusterError::OtherState);
    }
    let at = Position { index: heritage.last.index.next(), term: heritage.term.max(heritage.last.term).next() };
    let refound = Refound {
        epoch: identity.epoch,
        member: identity.member,
        details,
        from: heritage.from,
        last: heritage.last,
        committed: heritage.committed,
        forsaken: heritage.forsaken.clone(),
    };
    let request = Request {
        session: None,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp { accrued_ms: machine.stamp().accrued_ms, wall },
        command: refound.into(),
    };
    // Encoding fails only for an oversized request. That can't happen here, because the command holds only a few ids
    // and names.
    let bytes = request.encode().map_err(|_| ForceNewClusterError::Refused(Refusal::Malformed))?;
    let configuration = Configuration::single(identity.member);
    if let Outcome::Rejected(refusal) = machine.apply_configuration(at, configuration, &bytes).map_err(unreadable)? {
        return Err(ForceNewClusterError::Refused(refusal));
    }
    if let Some(frozen) = machine.freeze() {
        building.store().flush(&frozen.layer).map_err(MemberError::from)?;
    }
    Ok(at)
}
