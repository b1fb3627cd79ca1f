//! Compares this host's source checkpoints with the depot.
//!
//! ```text
//!   host  1 ── 2             depot  1 ── 2             in step: the next snapshot is 3
//!   host  1                  depot  1 ── 2             behind: lost, restored from an old copy, or there is a clone
//!   host  1 ── 2 ── 3        depot  1 ── 2             ahead: the depot has lost snapshots
//! ```
//!
//! The comparison is read-only and needs no passphrase. Each backup repeats it before reading the source.

use std::sync::Arc;

use strongroom_backup::capture::backup::Remembered;
use strongroom_backup::capture::checkpoint::CheckpointStore;
use strongroom_core::error::Code;
use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_model::failure::{Attempt as _, Failure};

use super::Room;
use super::repository::{Output, RoomRepository};

/// A source's checkpoint, and its newest snapshot in the depot.
#[derive(Debug)]
pub(crate) struct CheckpointStatus {
    remembered: Remembered,
    /// The depot's highest sequence number; 0 if it has no snapshot.
    newest: u64,
    /// Whether the depot has the checkpoint's snapshot under the same sequence number.
    is_shared: bool,
}

impl Room {
    /// The store of a source's checkpoint.
    pub(crate) fn checkpoint_store(&self, source: SourceId) -> Result<CheckpointStore, Failure> {
        let store = CheckpointStore::new(Arc::clone(self.disk()), &self.agent_dir(source), self.host().clone(), source);
        store.attempt(|| format!("can't use this host's checkpoint of source {source}"))
    }

    /// Reads a source's checkpoint and compares it with the depot.
    pub(crate) fn checkpoint_status(&self, source: SourceId, name: &str) -> Result<CheckpointStatus, Failure> {
        let what = || format!("can't read this host's checkpoint of {name}");
        let (remembered, depot) = (self.remembered(source, name)?, self.depot());
        let newest = depot.sequences(source).attempt(what)?.last().copied().unwrap_or_default();
        let is_shared = match remembered {
            Remembered::Snapshot { sequence, snapshot } if sequence <= newest => {
                depot.snapshot_at(source, sequence).attempt(what)? == Some(snapshot)
            }
            _ => false,
        };
        Ok(CheckpointStatus { remembered, newest, is_shared })
    }

    /// Whether the checkpoint is ahead of the catalog's newest sequence number, `committed`, so that the next snapshot can't
    /// be committed. Fails if the depot lacks the checkpoint's snapshot too: nothing could ever show what the next one follows.
    pub(super) fn is_ahead_of_catalog(&self, source: SourceId, name: &str, committed: u64) -> Result<bool, Failure> {
        match self.remembered(source, name)? {
            Remembered::Snapshot { sequence, .. } if sequence > committed => {}
            _ => return Ok(false),
        }
        let checkpoint_status = self.checkpoint_status(source, name)?;
        let Some(fault) = checkpoint_status.fault(name).filter(|fault| fault.code() == Code::SnapshotLost) else {
            return Ok(true);
        };
        let way = match checkpoint_status.newest {
            0 => format!("remove the source with `strongroom source rm {name}`, and register it again"),
            _ => format!("run `strongroom source readopt {name}`, which continues from the depot's newest snapshot"),
        };
        Err(fault.advise(format!("Restore the depot's files from a copy that verifies. If there is none, {way}.")))
    }

    fn remembered(&self, source: SourceId, name: &str) -> Result<Remembered, Failure> {
        let read = Remembered::read(
            &self.checkpoint_store(source)?,
            &RoomRepository { depot: self.depot(), output: Output::Nowhere },
        );
        read.attempt(|| format!("can't read this host's checkpoint of {name}"))
    }
}

impl CheckpointStatus {
    /// The checkpoint's snapshot and sequence number.
    pub(crate) const fn snapshot(&self) -> Option<(u64, SnapshotId)> {
        match self.remembered {
            Remembered::Snapshot { sequence, snapshot } => Some((sequence, snapshot)),
            Remembered::Nothing | Remembered::Unreadable(_) => None,
        }
    }

    /// The depot's highest sequence number; 0 if it has no snapshot.
    pub(crate) const fn newest(&self) -> u64 {
        self.newest
    }

    /// Why the next snapshot can't follow the newest one, if it can't.
    pub(crate) fn fault(&self, name: &str) -> Option<Failure> {
        let newest = self.newest;
        let remembers = match &self.remembered {
            Remembered::Nothing if newest == 0 => return None,
            Remembered::Nothing => format!("this host has no checkpoint of {name}"),
            Remembered::Unreadable(_) => format!("this host's checkpoint of {name} can't be decrypted"),
            Remembered::Snapshot { sequence, .. } if *sequence == newest && self.is_shared => return None,
            Remembered::Snapshot { sequence, .. } if *sequence > newest => {
                let what = format!(
                    "this host's checkpoint is at snapshot {sequence} of {name}, which the depot does not hold"
                );
                return Some(Failure::new(Code::SnapshotLost, what));
            }
            Remembered::Snapshot { sequence, .. } if self.is_shared => {
                format!("this host's checkpoint is at snapshot {sequence} of {name}")
            }
            Remembered::Snapshot { sequence, .. } => {
                format!("snapshot {sequence} of {name} differs between this host's checkpoint and the depot")
            }
        };
        if newest == 0 {
            let what = format!("{remembers}, and the depot holds no snapshot of it");
            return Some(Failure::new(Code::LedgerBehind, what).advise(format!(
                "Nothing is lost: remove the source with `strongroom source rm {name}`, and register it again."
            )));
        }
        let what = format!("{remembers}, and the depot's newest is snapshot {newest}");
        Some(Failure::new(Code::LedgerBehind, what).advise(format!(
            "Stop any clone of this host that backs up the source, then run `strongroom source readopt {name}`."
        )))
    }
}
