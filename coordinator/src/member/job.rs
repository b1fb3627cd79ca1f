//! Slow jobs that run outside the member's thread.
//!
//! A job owns everything that it needs, including a handle that keeps the member's directory locked, and its result
//! returns as an event. At most one job of each kind runs at a time.

use std::sync::Arc;

use strongroom_platform::disk::Disk;

use super::event::Event;
use super::lock::FolderLock;
use super::packing::PackJob;
use super::quarantine;
use super::temporary_file::TemporaryFile;
use crate::state::Frozen;
use crate::store::{self, Store};

/// The number of state rows checked in each step of the integrity scan. A concurrent flush waits for the step to
/// finish.
pub(super) const SCAN_STEP_ROWS: usize = 1_024;

/// Slow work that runs outside the member's thread.
pub enum Job {
    /// Writes applied changes to the state store. Results in [`Event::Flushed`].
    Flush(FlushJob),
    /// Copies the state file. Results in [`Event::Copied`].
    Copy(CopyJob),
    /// Converts a copy of the state file into a Raft snapshot. Results in [`Event::Packed`].
    Pack(PackJob),
    /// Runs one step of the scan for corrupt state rows. Results in [`Event::Counted`].
    Count(CountJob),
}

impl Job {
    /// Runs the job, on any thread.
    pub fn run(self) -> Event {
        match self {
            Self::Flush(job) => job.run(),
            Self::Copy(job) => job.run(),
            Self::Pack(job) => job.run(),
            Self::Count(job) => job.run(),
        }
    }

    /// Whether the job is so slow that a flush must not queue behind it.
    pub const fn is_aside(&self) -> bool {
        matches!(self, Self::Pack(_))
    }
}

/// A job that writes applied changes to the state store.
pub struct FlushJob {
    /// The disk on which to write the quarantine marker if redb panics during the flush. `None` if corruption should
    /// not quarantine the member.
    pub(super) quarantine_disk: Option<Arc<dyn Disk>>,
    pub(super) store: Arc<Store>,
    pub(super) generation: u64,
    pub(super) frozen: Frozen,
    pub(super) lock: FolderLock,
}

impl FlushJob {
    /// Runs the job.
    pub fn run(self) -> Event {
        let Self { quarantine_disk, store, generation, frozen, lock } = self;
        let flush = || store.flush(&frozen.layer);
        let result = match quarantine_disk {
            Some(disk) => store::with_panic_callback(quarantine::on_store_panic(disk), flush),
            None => flush(),
        };
        drop((store, lock));
        Event::Flushed { generation, result }
    }
}

/// Copies the state's file. No flush runs until the copy is complete.
pub struct CopyJob {
    pub(super) from: String,
    pub(super) to: TemporaryFile,
}

impl CopyJob {
    /// Runs the job.
    pub fn run(self) -> Event {
        let Self { from, to } = self;
        let copied = store::copy(to.disk(), &from, to.path());
        Event::Copied { result: copied.map(|()| to).map_err(Into::into) }
    }
}

/// One step of the integrity scan.
pub struct CountJob {
    pub(super) store: Arc<Store>,
    pub(super) generation: u64,
    /// Whether to restart the scan from the first row.
    pub(super) is_restart: bool,
    pub(super) lock: FolderLock,
}

impl CountJob {
    /// Runs the job.
    pub fn run(self) -> Event {
        let Self { store, generation, is_restart, lock } = self;
        if is_restart {
            store.count_anew();
        }
        let result = store.count_on(SCAN_STEP_ROWS);
        drop((store, lock));
        Event::Counted { generation, result }
    }
}
