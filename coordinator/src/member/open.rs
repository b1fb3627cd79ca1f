//! Creates a member, and opens one after a clean stop or a crash.
//!
//! Creation writes the state, then the identity, then the log; a directory without a log contains no member. Opening
//! checks that the three are consistent.

use std::sync::Arc;

use strongroom_core::entropy::{Entropy, random_array};
use strongroom_platform::disk::Disk;
use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::mutant::{self, Mutant};

use super::config::MemberConfig;
use super::corruption::is_damage;
use super::error::{MemberError, OpenError};
use super::identity::{MemberIdentity, MemberOrigin};
use super::job::SCAN_STEP_ROWS;
use super::{Core, FolderLock, Member, quarantine};
use crate::id::{LogIndex, Position, Term};
use crate::raft::log::{CompactionPoint, DurableRaftState, Log, LogError, LogIdentity};
use crate::raft::{Group, OpenedLog};
use crate::state::{Base, Configuration, Layer, Machine};
use crate::store::{self, Store};

/// The initial log position of a new cluster. It stands for the entry that added the first member.
const BOOTSTRAP_POSITION: Position = Position { index: LogIndex(1), term: Term(1) };

impl Member {
    /// Creates a member in a directory that has none. Files left by an interrupted attempt are removed.
    pub fn create(
        disk: &Arc<dyn Disk>,
        founding: MemberOrigin,
        config: &MemberConfig,
        entropy: &dyn Entropy,
    ) -> Result<MemberIdentity, OpenError> {
        let _lock = FolderLock::take(disk.as_ref())?;
        if Self::exists(disk.as_ref())? {
            return Err(OpenError::IsMember);
        }
        disk.create_dir_all(store::DIR)?;
        clear_temporaries(disk.as_ref(), "")?;
        clear_temporaries(disk.as_ref(), store::DIR)?;
        let (identity, is_new) = match MemberIdentity::read(disk.as_ref())? {
            // A member has run under this id, but its Raft log is gone, and with it the record of its votes and
            // acknowledgements. The id must therefore not be reused.
            Some(identity) if identity.boot > 0 && !mutant::is_active(Mutant::IdReused) => {
                return Err(OpenError::LogGone { member: identity.member });
            }
            Some(identity) => (identity, false),
            None => (MemberIdentity::mint(founding, entropy).map_err(|_| OpenError::NoIdentity)?, true),
        };
        let (position, configuration) = match founding {
            MemberOrigin::Group => (BOOTSTRAP_POSITION, Configuration::single(identity.member)),
            MemberOrigin::Anew(..) | MemberOrigin::Joining(..) => (Position::default(), Configuration::default()),
        };
        for entry in disk.list(store::DIR)? {
            disk.remove(&format!("{}/{}", store::DIR, entry.name))?;
        }
        let mut rows = Layer::default();
        Machine::found(&mut rows, position, &configuration)?;
        Store::create(disk, &store::path(1), &rows)?;
        if is_new {
            identity.write_new(disk)?;
        }
        let hard = DurableRaftState { term: position.term, vote: None, commit: position.index };
        Log::create(
            disk,
            log_identity(&identity),
            config.segment_bytes,
            hard,
            CompactionPoint { position, generation: 1 },
        )?;
        Ok(identity)
    }

    /// Whether a directory contains a member.
    pub fn exists(disk: &dyn Disk) -> Result<bool, OpenError> {
        Ok(MemberIdentity::read(disk)?.is_some() && Log::exists(disk)?)
    }

    /// Opens a member: its log, the matching state, and the entries committed since the last flush.
    ///
    /// The directory stays locked by this process until the member and all its jobs are dropped.
    pub fn open(disk: &Arc<dyn Disk>, config: MemberConfig, entropy: &dyn Entropy) -> Result<Self, OpenError> {
        let lock = FolderLock::take(disk.as_ref())?;
        clear_temporaries(disk.as_ref(), "")?;
        if let Some(reason) = quarantine::read(disk)? {
            return Err(OpenError::Quarantined { reason });
        }
        let identity = MemberIdentity::start(disk)?;
        let log = match OpenedLog::open(disk, log_identity(&identity), config.segment_bytes) {
            Ok(log) => log,
            Err(error @ LogError::Damaged { .. }) => return Err(quarantine_on_open(disk, error.into())),
            Err(error) => return Err(error.into()),
        };
        let generation = log.floor().generation;
        let opened =
            store::with_panic_callback(quarantine::on_store_panic(Arc::clone(disk)), || open_state(disk, generation));
        let (store, machine) = match opened {
            Err(OpenError::Member(error)) if is_damage(&error) => return Err(quarantine_on_open(disk, error)),
            opened => opened?,
        };
        let applied = machine.position();
        check(&log, applied, disk)?;
        if !machine.configuration().has_no_voter_but(identity.member)
            && let Err(error) = count_rows(&store, config.rows_counted_at_start)
        {
            return Err(if is_damage(&error) { quarantine_on_open(disk, error) } else { error.into() });
        }
        let seed = u64::from_be_bytes(random_array(entropy).map_err(|_| OpenError::NoIdentity)?);
        let mut group = Group::resume(log, identity.member, applied, machine.configuration(), config.group(), seed)?;
        let core = Core {
            disk: Arc::clone(disk),
            lock,
            identity,
            machine,
            store,
            generation,
            proposals: super::Proposals::default(),
            reads: super::Reads::default(),
            snapshots: super::Snapshots::default(),
            divergence: super::Divergence::default(),
            accrual: super::ClusterClock::default(),
            boots: std::collections::BTreeMap::new(),
            flushing: None,
            flushed: applied,
            is_scanning: false,
            integrity: super::Integrity::default(),
        };
        let standing = group.standing();
        // A sole voter starts an election immediately, because the election timeout serves only to avoid disrupting an
        // existing leader. The member wins with its own vote, which is on disk before anything is sent or committed.
        // The first iteration of Raft's `Ready` loop completes the election.
        if *core.machine.configuration() == Configuration::single(core.identity.member) {
            group.campaign();
        }
        Ok(Self {
            config,
            group,
            core,
            region_rules: super::RegionRules::default(),
            preference: super::Preference::default(),
            standing,
            flush_ticks: 0,
            joint_ticks: 0,
            count_ticks: 0,
            scan_phase: super::corruption::ScanPhase::First,
        })
    }
}

/// Opens the state file with the given generation number. Removes all other state files, which are superseded or
/// incomplete.
fn open_state(disk: &Arc<dyn Disk>, generation: u64) -> Result<(Arc<Store>, Machine), OpenError> {
    clear_temporaries(disk.as_ref(), store::DIR)?;
    let ours = store::path(generation);
    for entry in disk.list(store::DIR)? {
        let path = format!("{}/{}", store::DIR, entry.name);
        if path != ours {
            store::discard(disk, &path)?;
        }
    }
    let store = Store::open(disk.as_ref(), &ours)?;
    // Flush no changes, just to rewrite the state file's header durably. The header that was read might exist only in
    // the page cache, and the Raft log is about to rely on it. The pages that the header points to need no rewrite:
    // they were durable before the header was written.
    store.flush(&Layer::default())?;
    let store = Arc::new(store);
    let machine = Machine::open(Arc::clone(&store) as Arc<dyn Base>)?;
    Ok((store, machine))
}

/// Runs the integrity scan until it is complete or has covered `most` rows.
fn count_rows(store: &Store, most: usize) -> Result<(), MemberError> {
    for _ in 0..most.div_ceil(SCAN_STEP_ROWS) {
        match store.count_on(SCAN_STEP_ROWS)? {
            None => {}
            Some(counted) if counted.is_right() => return Ok(()),
            Some(_) => return Err(MemberError::Rotten),
        }
    }
    Ok(())
}

/// Checks that the last entry applied to the state is within the Raft log and not past the commit index.
fn check(log: &OpenedLog, applied: Position, disk: &Arc<dyn Disk>) -> Result<(), OpenError> {
    let floor = log.floor().position;
    if applied.index < floor.index {
        return Err(OpenError::StateBehindLog { state: applied.index, floor: floor.index });
    }
    let is_whole = log.hard().commit <= log.last();
    let is_known = applied.index <= log.hard().commit && log.term_at(applied.index) == Some(applied.term) && is_whole;
    if is_known {
        return Ok(());
    }
    let error = OpenError::LogBehindState { state: applied.index, log: log.last() };
    quarantine::note(disk, &error)?;
    Err(error)
}

fn quarantine_on_open(disk: &Arc<dyn Disk>, error: MemberError) -> OpenError {
    match quarantine::note(disk, &error) {
        Ok(()) => OpenError::Member(error),
        Err(disk) => disk.into(),
    }
}

pub(super) const fn log_identity(identity: &MemberIdentity) -> LogIdentity {
    LogIdentity { cluster: identity.cluster, member: identity.member }
}
