//! Detects corruption of a member's state, which is stored as rows in a redb database file.
//!
//! A member with a corrupt state is *quarantined*: it stops for good, and the other members still have the state. The
//! corrupt state is thus never used further, sent to a peer or reopened in a crash loop. There are three signs:
//!
//! - A row fails its checksum when it is read.
//! - redb reports that its file is corrupt.
//! - An incremental scan finds that the rows do not match their stored digest. This covers rows that nothing else
//!   reads.
//!
//! An error of the environment (a missing permission, a full disk, a transient I/O error) is not corruption. It stops
//! the member without quarantine.
//!
//! **A corrupt copy.** The state file is copied to make a Raft snapshot. A corrupt copy does not prove that the
//! original is corrupt, so it only triggers a full scan without pauses. That scan may miss the corruption, because redb
//! may serve it from cached pages. So if the next copy is corrupt too, the state counts as corrupt even after a clean
//! scan.
//!
//! **A sole voter** has the only replica, so it is not quarantined for corruption that it can work around. Instead:
//!
//! - It logs the corruption once, and stops scanning.
//! - It sends no Raft snapshots and promotes no learner.
//! - It rejects any request that needs a corrupt row. Once in the Raft log, such a request would be replayed at every
//!   start, and make the start fail.

use std::sync::Arc;

use super::event::Outbox;
use super::job::{CountJob, Job};
use super::open_error::is_environment_error;
use super::{Core, Member, MemberError};
use crate::state::Unreadable;
use crate::store::{Counted, StoreError};

/// The pause between two integrity scans of the state, as a multiple of the pause between the steps of a scan. At one
/// step a second the pause is a minute, so that a small state is not read constantly.
const IDLE_FACTOR: u32 = 60;

/// The factor by which the first integrity scan after startup runs faster than later scans. Corruption that occurred
/// while the member was stopped is then found within minutes, even among millions of state rows. Until it is found,
/// corruption can hide a row from readers.
const FIRST_SCAN_SPEEDUP: u32 = 20;

/// The progress of the integrity scan since the member was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScanPhase {
    /// The first integrity scan since the member was opened is running.
    First,
    /// An integrity scan other than the first is running.
    Repeat,
    /// An integrity scan has finished, and the next scan has not started.
    Idle,
}

/// Whether the state store's rows are known or suspected to be corrupt.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Integrity {
    /// No corruption is known.
    #[default]
    Intact,
    /// A copy of the state file, made for a Raft snapshot, was corrupt, so the original must be scanned. `is_counted`
    /// is set once that scan has started.
    Suspect { is_counted: bool },
    /// A copy of the state file was corrupt, but a subsequent scan of the original found no corruption.
    Rescanned,
    /// The state rows are corrupt, but the member keeps running because no other voter has a replica.
    Corrupt,
}

/// Whether an error means that the state's file is corrupt.
pub(super) fn is_damage(error: &MemberError) -> bool {
    match error {
        MemberError::Rotten => true,
        MemberError::Store(StoreError::NoSpace) => false,
        MemberError::Store(_) | MemberError::Unreadable(Unreadable::Base(_)) => !is_environment_error(error),
        // A state row that is intact but can't be decoded is not corrupt: another version of Strongroom wrote it.
        _ => false,
    }
}

impl Member {
    /// Starts the next step of the integrity scan if it is due.
    pub(super) fn scan_rows_if_due(&mut self, out: &mut dyn Outbox) {
        self.count_ticks = self.count_ticks.saturating_add(1);
        let pause = match self.scan_phase {
            ScanPhase::First => self.config.count_ticks / FIRST_SCAN_SPEEDUP,
            ScanPhase::Repeat => self.config.count_ticks,
            ScanPhase::Idle => self.config.count_ticks.saturating_mul(IDLE_FACTOR),
        };
        let is_due = match self.core.integrity {
            Integrity::Intact | Integrity::Rescanned => self.count_ticks >= pause,
            Integrity::Suspect { .. } => true,
            // A sole voter stops scanning once it knows of corruption. Resume when there is another voter, whose state
            // may be intact.
            Integrity::Corrupt => self.count_ticks >= self.config.count_ticks && !self.core.is_sole_voter(),
        };
        if self.core.is_scanning || !is_due {
            return;
        }
        if self.scan_phase == ScanPhase::Idle {
            self.scan_phase = ScanPhase::Repeat;
        }
        (self.core.is_scanning, self.count_ticks) = (true, 0);
        let core = &mut self.core;
        let is_restart = core.integrity == Integrity::Suspect { is_counted: false };
        if is_restart {
            core.integrity = Integrity::Suspect { is_counted: true };
        }
        let (store, lock) = (Arc::clone(&core.store), core.lock.clone());
        out.work(Job::Count(CountJob { store, generation: core.generation, is_restart, lock }));
    }

    pub(super) fn counted(
        &mut self,
        generation: u64,
        result: Result<Option<Counted>, Unreadable>,
    ) -> Result<(), MemberError> {
        self.core.is_scanning = false;
        if generation != self.core.generation {
            return Ok(());
        }
        match result.map_err(MemberError::from) {
            Ok(None) => Ok(()),
            Ok(Some(counted)) if counted.is_right() => {
                self.scan_phase = ScanPhase::Idle;
                self.core.integrity = match self.core.integrity {
                    // This scan started before a copy of the state file was found corrupt, so its clean result does not
                    // show that the state is intact.
                    doubted @ Integrity::Suspect { is_counted: false } => doubted,
                    Integrity::Suspect { is_counted: true } | Integrity::Rescanned => Integrity::Rescanned,
                    Integrity::Intact | Integrity::Corrupt => Integrity::Intact,
                };
                Ok(())
            }
            Ok(Some(_)) => self.core.handle_corruption(MemberError::Rotten),
            Err(error) if is_damage(&error) => self.core.handle_corruption(error),
            Err(error) => Err(error),
        }
    }
}

impl Core {
    /// Handles corrupt state rows: quarantines the member, unless it is the sole voter.
    fn handle_corruption(&mut self, error: MemberError) -> Result<(), MemberError> {
        if !self.is_sole_voter() {
            return Err(self.quarantine(error));
        }
        if self.integrity != Integrity::Corrupt {
            tracing::error!(
                %error,
                until_restart = true,
                "rows of this member's state are corrupt, and no other member has them: recover the \
                 cluster from a backup"
            );
            self.integrity = Integrity::Corrupt;
        }
        Ok(())
    }

    /// Updates `integrity` according to whether the latest copy of the state file, made for a Raft snapshot, was
    /// intact.
    pub(super) fn record_copy_result(&mut self, is_sound: bool) -> Result<(), MemberError> {
        self.integrity = match self.integrity {
            Integrity::Rescanned if !is_sound => return self.handle_corruption(MemberError::Rotten),
            Integrity::Rescanned => Integrity::Intact,
            Integrity::Intact if !is_sound => Integrity::Suspect { is_counted: false },
            integrity => integrity,
        };
        Ok(())
    }

    /// Quarantines the member if `error` indicates a corrupt state and the member is not the sole voter. Returns the
    /// error to report.
    pub(super) fn quarantine_if_corrupt(&self, error: MemberError) -> MemberError {
        if is_damage(&error) && !self.is_sole_voter() { self.quarantine(error) } else { error }
    }

    pub(super) fn is_sole_voter(&self) -> bool {
        self.machine.configuration().has_no_voter_but(self.identity.member)
    }
}
