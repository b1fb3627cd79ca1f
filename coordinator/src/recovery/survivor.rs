//! A member's folder, looked at without being opened: what it holds, as of its last entry.
//!
//! Owns the look. The folder is read through an overlay, so that not even the clean-up of an ordinary start reaches it;
//! no boot is counted and nothing is said in the member's name. The member must not run meanwhile: its lock is held until
//! the look is over, where the medium can be written at all.
//!
//! Whether the member could be started is tried, in another overlay. Why it could not is the survivor's damage: one that
//! can't be started is never taken for sound, whatever its files show. Of a damaged log, what stands before the damage is
//! read like any other, so that it can be compared and, if there is nothing better, kept. What hinders the look itself is
//! an error, and never damage.

mod taken;

use std::collections::BTreeSet;
use std::sync::Arc;

use strongroom_core::entropy::{Entropy, EntropyError};
use strongroom_platform::disk::{Disk, DiskError, OverlayDisk};
use taken::Taken;

use super::chain;
use super::survey::{LogSurvey, Survey};
use crate::id::Term;
use crate::member::{FolderLock, Heritage, Member, MemberConfig, MemberError, MemberIdentity, OpenError, is_hindrance};
use crate::raft::ReadLog;
use crate::raft::log::LogIdentity;
use crate::state::base::counters::{Counter, count};
use crate::state::base::rows::RawRows;
use crate::state::cluster::forced_bootstrap::RefoundedFrom;
use crate::state::{Base, Machine, Rows, Unreadable};
use crate::store::{self, Store};

/// Rows that are read at once.
const ROWS_AT_ONCE: usize = 4_096;

/// Why a folder can't be looked at.
#[derive(Debug, thiserror::Error)]
pub enum LookError {
    /// The folder holds no member.
    #[error("there is no member in this directory")]
    Absent,
    /// The folder is in use: what is read of it would be a mixture.
    #[error("the member in this directory is running")]
    Running,
    /// The folder has no state that can be opened.
    #[error("no state in this directory can be opened")]
    NoState(#[source] Option<MemberError>),
    /// Rights, descriptors or the medium keep the folder from being read: it may be whole.
    #[error("the directory can't be read, so its contents are unknown")]
    Hindered(#[source] OpenError),
    /// What was read is no member's.
    #[error(transparent)]
    Open(OpenError),
}

impl From<OpenError> for LookError {
    fn from(error: OpenError) -> Self {
        match error {
            OpenError::InUse => Self::Running,
            error if is_hindrance(&error) => Self::Hindered(error),
            error => Self::Open(error),
        }
    }
}

impl From<DiskError> for LookError {
    fn from(error: DiskError) -> Self {
        OpenError::from(error).into()
    }
}

impl From<MemberError> for LookError {
    fn from(error: MemberError) -> Self {
        OpenError::from(error).into()
    }
}

impl From<Unreadable> for LookError {
    fn from(error: Unreadable) -> Self {
        OpenError::from(error).into()
    }
}

/// What a folder holds.
pub struct Survivor {
    identity: MemberIdentity,
    quarantine: Option<String>,
    damage: Option<String>,
    log: Option<LogSurvey>,
    machine: Machine,
    taken: Taken,
    /// What is read later is what was found.
    _lock: FolderLock,
}

impl Survivor {
    /// Looks at a member's folder.
    pub fn look(disk: &Arc<dyn Disk>, config: &MemberConfig) -> Result<Self, LookError> {
        let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::clone(disk)));
        let identity = MemberIdentity::read(overlay.as_ref())?.ok_or(LookError::Absent)?;
        let lock = FolderLock::take(overlay.as_ref())?;
        let quarantine = crate::member::quarantine_of(&overlay)?;
        let unstarted = try_to_start(disk, config)?;
        let (log, broken) = read_log(&overlay, &identity, config)?;
        let (mut machine, lost) = open_state(&overlay, log.as_ref().map(|log| log.floor().generation))?;
        let mut taken = Taken::none(&machine);
        let gap = match &log {
            Some(log) if lost.is_none() => taken.take_in(&mut machine, log, &identity)?,
            Some(log) => {
                taken.list(log);
                None
            }
            None => None,
        };
        let damage = broken.or(lost.map(|error| chain(&error))).or(gap.map(|gap| chain(&gap))).or(unstarted);
        let log = log.map(|log| LogSurvey { term: log.hard().term, last: taken::last_of(&log) });
        Ok(Self { identity, quarantine, damage, log, machine, taken, _lock: lock })
    }

    /// What the folder holds, for those who compare survivors.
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

    /// What a new epoch takes from this folder.
    pub fn heritage(&self) -> Result<Heritage, Unreadable> {
        Ok(Heritage {
            cluster: self.identity.cluster,
            epoch: self.identity.epoch,
            from: RefoundedFrom::Survivor(self.identity.member),
            last: self.machine.position(),
            committed: self.taken.agreed,
            term: self.log.map_or(Term::default(), |log| log.term),
            digest: self.machine.digest(),
            notes: self.machine.notes_digest()?,
            forsaken: BTreeSet::new(),
        })
    }

    /// Who the member is.
    pub const fn identity(&self) -> &MemberIdentity {
        &self.identity
    }

    /// The rows of the state, with all that the log adds.
    pub const fn rows(&self) -> &Rows {
        self.machine.rows()
    }

    /// All rows of the state as they are carried elsewhere, in key order.
    pub fn pages(&mut self) -> impl Iterator<Item = Result<RawRows, Unreadable>> {
        // What the machine notes about itself joins the rows when they are frozen.
        drop(self.machine.freeze());
        self.machine.rows().pages(ROWS_AT_ONCE)
    }
}

/// Why the member could not be started, if it could not. What a start would change is forgotten with its overlay.
fn try_to_start(disk: &Arc<dyn Disk>, config: &MemberConfig) -> Result<Option<String>, LookError> {
    let overlay: Arc<dyn Disk> = Arc::new(OverlayDisk::over(Arc::clone(disk)));
    // Whoever looks holds the lock already: this start takes one of its own.
    FolderLock::forget(overlay.as_ref())?;
    Ok(match Member::open(&overlay, *config, &NoChance) {
        // The quarantine is told for itself.
        Ok(_) | Err(OpenError::Quarantined { .. }) => None,
        Err(error) if is_hindrance(&error) => return Err(LookError::Hindered(error)),
        Err(error) => Some(chain(&error)),
    })
}

/// The log, or what stands before its damage, and what the damage is.
fn read_log(
    disk: &Arc<dyn Disk>,
    identity: &MemberIdentity,
    config: &MemberConfig,
) -> Result<(Option<ReadLog>, Option<String>), LookError> {
    let of = LogIdentity { cluster: identity.cluster, member: identity.member };
    let error = match ReadLog::read(disk, of, config.segment_bytes) {
        Ok(log) => return Ok((Some(log), None)),
        Err(error) => OpenError::from(error),
    };
    if is_hindrance(&error) {
        return Err(LookError::Hindered(error));
    }
    let damage = chain(&error);
    match ReadLog::salvage(disk.as_ref(), of) {
        Ok(salvaged) => Ok((salvaged, Some(damage))),
        Err(error) if is_hindrance(&error) => Err(LookError::Hindered(error.into())),
        // There are no segments.
        Err(_) => Ok((None, Some(damage))),
    }
}

/// The member draws its election timeouts and no more, and there are no elections in an overlay.
struct NoChance;

impl Entropy for NoChance {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), EntropyError> {
        bytes.fill(0);
        Ok(())
    }
}

/// Opens the state that the log names, or the newest one that can be, and then says why it is not the named one.
fn open_state(disk: &Arc<dyn Disk>, named: Option<u64>) -> Result<(Machine, Option<MemberError>), LookError> {
    let mut others = store::generations(disk.as_ref())?;
    others.retain(|generation| Some(*generation) != named);
    let mut lost: Option<MemberError> = None;
    for generation in named.into_iter().chain(others.into_iter().rev()) {
        let opened = Store::open(disk.as_ref(), &store::path(generation)).map_err(MemberError::from);
        match opened.and_then(|store| Ok(Machine::open(Arc::new(store) as Arc<dyn Base>)?)) {
            Ok(machine) => return Ok((machine, lost)),
            Err(error) if is_hindrance(&error) => return Err(LookError::Hindered(error.into())),
            Err(error) => lost = lost.or(Some(error)),
        }
    }
    Err(LookError::NoState(lost))
}
