//! Forces a new cluster: creates the first member of a new epoch after the loss of the quorum or of all disks.
//!
//! As in a bootstrap, the state is written first, then the identity, then the log, so a crash leaves a reusable
//! directory without a member. The source of the state is only read. The member gets a new id, because the old ids have
//! cast votes and acknowledged entries. The epoch is incremented, so that all messages from the old cluster are
//! ignored.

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

/// Describes the old state from which a new epoch starts.
#[derive(Clone, Debug)]
pub struct RecoveredState {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The previous epoch.
    pub epoch: ClusterEpoch,
    /// Where the state comes from.
    pub from: ForcedBootstrapOrigin,
    /// The state's log position.
    pub last: Position,
    /// The last position known to be committed.
    pub committed: Position,
    /// The highest term that was seen.
    pub term: Term,
    /// The state's digest.
    pub digest: StateDigest,
    /// The digest of the state machine's metadata: position, time and configuration.
    pub notes: MetadataDigest,
    /// Members that could elect a leader on their own, but that the operator has explicitly given up.
    pub forsaken: BTreeSet<MemberId>,
}

/// An error from forcing a new cluster.
#[derive(Debug, thiserror::Error)]
pub enum ForceNewClusterError {
    /// The directory already contains a member.
    #[error("the directory already contains a member")]
    Occupied,
    /// The rows do not match the expected state.
    #[error("the rows that were read do not match the expected state")]
    OtherState,
    /// The state machine rejected the new epoch.
    #[error("bootstrapping the cluster was rejected: {0}")]
    Refused(Refusal),
    /// The old rows can't be read.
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
    /// Creates the first member of a new epoch from the old state's rows, in key order. The directory must not contain
    /// a member.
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

/// Applies the `Refound` command as the first entry of the new epoch, and returns its position.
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
    // The command has only a few ids and names, so it can't be too long.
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
