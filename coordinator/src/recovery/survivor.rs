//! Inspects a stopped member's directory, up to its last log entry, to find what a recovery could use.
//!
//! The inspection changes nothing. It works through an *overlay*, a `Disk` wrapper that keeps all writes away from the
//! real directory, including the cleanup of a normal start. It sends no message, and does not increment the member's
//! count of starts. It holds the directory's lock so that the member can't run meanwhile, unless the medium is
//! read-only.
//!
//! The inspection also tries to start the member, on a second overlay. Failures are handled as follows:
//!
//! - If that start fails, the member counts as damaged, whatever its files contain. The cause is recorded.
//! - A corrupt log is read up to the corruption. It can then be compared with other logs, and used if none is better.
//! - An access error, such as a missing permission, fails the inspection and never counts as damage.

mod replay;

use std::collections::BTreeSet;
use std::sync::Arc;

use replay::Replay;
use strongroom_core::entropy::{Entropy, EntropyError};
use strongroom_platform::disk::{Disk, DiskError, OverlayDisk};

use super::chain;
use super::survey::{LogSurvey, Survey};
use crate::id::Term;
use crate::member::{
    FolderLock, Member, MemberConfig, MemberError, MemberIdentity, OpenError, RecoveredState, is_environment_error,
};
use crate::raft::ReadLog;
use crate::raft::log::LogIdentity;
use crate::state::base::counters::{Counter, count};
use crate::state::base::rows::RawRows;
use crate::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;
use crate::state::{Base, Machine, Rows, Unreadable};
use crate::store::{self, Store};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::InspectionError as LookError;

/// Number of rows per page.
const ROWS_AT_ONCE: usize = 4_096;

/// Why a directory can't be inspected.
#[derive(Debug, thiserror::Error)]
pub enum InspectionError {
    /// The directory contains no member.
    #[error("there is no member in this directory")]
    Absent,
    /// The directory is in use, so the data read would be inconsistent.
    #[error("the member in this directory is running")]
    Running,
    /// The directory has no state that can be opened.
    #[error("no state in this directory can be opened")]
    NoState(#[source] Option<MemberError>),
    /// Permissions, file descriptors or an I/O error prevent reading the directory. It may be intact.
    #[error("the directory can't be read, so its contents are unknown")]
    Hindered(#[source] OpenError),
    /// The directory's contents are not a valid member.
    #[error(transparent)]
    Open(OpenError),
}

impl From<OpenError> for InspectionError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::InUse => Self::Running,
            error if is_environment_error(&error) => Self::Hindered(error),
            error => Self::Open(error),
        }
    }
}

impl From<DiskError> for InspectionError {
    fn from(error: DiskError) -> Self {
        OpenError::from(error).into()
    }
}

impl From<MemberError> for InspectionError {
    fn from(error: MemberError) -> Self {
        OpenError::from(error).into()
    }
}

impl From<Unreadable> for InspectionError {
    fn from(error: Unreadable) -> Self {
        OpenError::from(error).into()
    }
}

/// The contents of a member's directory.
pub struct Survivor {
    identity: MemberIdentity,
    quarantine: Option<String>,
    damage: Option<String>,
    log: Option<LogSurvey>,
    machine: Machine,
    taken: Replay,
    /// Locks the member's directory, so that it can't change while its state is still being read.
    _lock: FolderLock,
}

impl Survivor {
    /// Inspects a member's directory.
    pub fn look(disk: &Arc<dyn Disk>, config: &MemberConfig) -> Result<Self, InspectionError> {
        let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::clone(disk)));
        let identity = MemberIdentity::read(overlay.as_ref())?.ok_or(InspectionError::Absent)?;
        let lock = FolderLock::take(overlay.as_ref())?;
        let quarantine = crate::member::quarantine_of(&overlay)?;
        let unstarted = try_to_start(disk, config)?;
        let (log, broken) = read_log(&overlay, &identity, config)?;
        let (mut machine, lost) = open_state(&overlay, log.as_ref().map(|log| log.floor().generation))?;
        let mut taken = Replay::none(&machine);
        let gap = match &log {
            Some(log) if lost.is_none() => taken.replay_log(&mut machine, log, &identity)?,
            Some(log) => {
                taken.list(log);
                None
            }
            None => None,
        };
        let damage = broken.or(lost.map(|error| chain(&error))).or(gap.map(|gap| chain(&gap))).or(unstarted);
        let log = log.map(|log| LogSurvey { term: log.hard().term, last: replay::last_of(&log) });
        Ok(Self { identity, quarantine, damage, log, machine, taken, _lock: lock })
    }

    /// Returns the summary by which survivors are compared.
    pub fn survey(&self) -> Result<Survey, Unreadable> {
        let rows = self.machine.rows();
        Ok(Survey {
            cluster: self.identity.cluster.to_string(),
            epoch: self.identity.epoch.0,
            founder: self.identity.founder,
            member: self.identity.member,
            boot: self.identity.boot,
            quarantine: self.quarantine.clone(),
            log: self.log,
            damage: self.damage.clone(),
            agreed: self.taken.agreed,
            stands: self.machine.position(),
            state_digest: self.machine.digest().to_string(),
            configurations: self.taken.configurations.clone(),
            unsettled: self.taken.unsettled.clone(),
            terms: self.taken.terms.clone(),
            audit_events: count(rows, Counter::AuditEvents)?,
            snapshots: count(rows, Counter::Snapshots)?,
        })
    }

    /// Describes the state from which a cluster starts if it is recovered from this member's directory.
    pub fn heritage(&self) -> Result<RecoveredState, Unreadable> {
        Ok(RecoveredState {
            cluster: self.identity.cluster,
            epoch: self.identity.epoch,
            from: ForcedBootstrapOrigin::Survivor(self.identity.member),
            last: self.machine.position(),
            committed: self.taken.agreed,
            term: self.log.map_or(Term::default(), |log| log.term),
            digest: self.machine.digest(),
            notes: self.machine.notes_digest()?,
            forsaken: BTreeSet::new(),
        })
    }

    /// The member's identity.
    pub const fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// The state's rows after the log is applied.
    pub const fn rows(&self) -> &Rows {
        self.machine.rows()
    }

    /// All rows of the state in key order, for export.
    pub fn pages(&mut self) -> impl Iterator<Item = Result<RawRows, Unreadable>> {
        // `freeze` writes the state machine's metadata (position, time and membership) into the state rows, so that it
        // is exported too.
        drop(self.machine.freeze());
        self.machine.rows().pages(ROWS_AT_ONCE)
    }
}

/// Tries to open the member in an overlay that discards all changes. Returns the cause if that fails.
fn try_to_start(disk: &Arc<dyn Disk>, config: &MemberConfig) -> Result<Option<String>, InspectionError> {
    let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::clone(disk)));
    // The inspection already holds the real lock, so the trial start gets its own lock file in the overlay.
    FolderLock::forget(overlay.as_ref())?;
    Ok(match Member::open(&overlay, *config, &ZeroEntropy) {
        // A quarantine is reported separately.
        Ok(_) | Err(OpenError::Quarantined { .. }) => None,
        Err(error) if is_environment_error(&error) => return Err(InspectionError::Hindered(error)),
        Err(error) => Some(chain(&error)),
    })
}

/// Reads the log, or the part before its corruption. Also returns a description of any corruption.
fn read_log(
    disk: &Arc<dyn Disk>,
    identity: &MemberIdentity,
    config: &MemberConfig,
) -> Result<(Option<ReadLog>, Option<String>), InspectionError> {
    let of = LogIdentity { cluster: identity.cluster, member: identity.member };
    let error = match ReadLog::read(disk, of, config.segment_bytes) {
        Ok(log) => return Ok((Some(log), None)),
        Err(error) => OpenError::from(error),
    };
    if is_environment_error(&error) {
        return Err(InspectionError::Hindered(error));
    }
    let damage = chain(&error);
    match ReadLog::salvage(disk.as_ref(), of) {
        Ok(salvaged) => Ok((salvaged, Some(damage))),
        Err(error) if is_environment_error(&error) => Err(InspectionError::Hindered(error.into())),
        // The Raft log has no segment files to salvage.
        Err(_) => Ok((None, Some(damage))),
    }
}

/// An entropy source of zeros. The member uses entropy only for election timeouts, which do not matter in a trial
/// start.
struct ZeroEntropy;

impl Entropy for ZeroEntropy {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError> {
        bytes.fill(0);
        Ok(())
    }
}

/// Opens the state file of generation `named`, to which the Raft log refers, or else the newest readable state file.
/// Also returns the first error encountered, if any.
fn open_state(disk: &Arc<dyn Disk>, named: Option<u64>) -> Result<(Machine, Option<MemberError>), InspectionError> {
    let mut others = store::generations(disk.as_ref())?;
    others.retain(|generation| Some(*generation) != named);
    let mut lost: Option<MemberError> = None;
    for generation in named.into_iter().chain(others.into_iter().rev()) {
        let opened = Store::open(disk.as_ref(), &store::path(generation)).map_err(MemberError::from);
        match opened.and_then(|store| Ok(Machine::open(Arc::new(store) as Arc<dyn Base>)?)) {
            Ok(machine) => return Ok((machine, lost)),
            Err(error) if is_environment_error(&error) => return Err(InspectionError::Hindered(error.into())),
            Err(error) => lost = lost.or(Some(error)),
        }
    }
    Err(InspectionError::NoState(lost))
}
