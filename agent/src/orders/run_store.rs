//! Saves the state of the runs across restarts.
//!
//! One small file records how often the agent has started. It also lists each accepted run until the leader has
//! acknowledged that run's result. The file is replaced atomically and synced before a run starts.
//!
//! If the file is unreadable, the agent stops instead of continuing with an empty state. With an empty state it could
//! repeat a run.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_platform::disk::{Disk, DiskError, durable_replace};

use super::run_table::RunTable;

/// The size limit of the saved run orders. A run takes a few hundred bytes, so a full [`RunTable`] fits.
const FILE_BYTES_MAX: u64 = 1 << 20;
const VERSION: u32 = 1;

/// The file with the agent's saved run orders can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum OrdersError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file has a newer format version than this release supports.
    #[error("the saved run orders have unsupported format version {found}")]
    UnknownVersion {
        /// The format version found in the file.
        found: u32,
    },
    /// The contents are not valid run state.
    #[error("failed to read the agent's saved run orders")]
    Json(#[source] serde_json::Error),
}

#[derive(Serialize, Deserialize)]
struct StoredOrders {
    version: u32,
    boot: u64,
    book: RunTable,
}

/// The file that stores the [`RunTable`].
pub struct RunStore {
    disk: Arc<dyn Disk>,
    path: String,
    boot: u64,
}

impl RunStore {
    /// Opens the file of saved run orders, increments the count of agent starts, and returns the run table that the
    /// previous process left.
    pub fn open(disk: Arc<dyn Disk>, path: &str) -> Result<(Self, RunTable), OrdersError> {
        let (last, book) = if disk.exists(path)? { read(disk.as_ref(), path)? } else { (0, RunTable::default()) };
        let book = book.after_restart();
        let memory = Self { disk, path: path.to_owned(), boot: last.saturating_add(1) };
        memory.keep(&book)?;
        Ok((memory, book))
    }

    /// Creates an empty store for an agent that replaces an earlier agent with the same id. The count of agent starts
    /// continues from `boot`, the earlier agent's last value.
    pub(crate) fn create_after(disk: Arc<dyn Disk>, path: &str, boot: u64) -> Result<(), OrdersError> {
        Self { disk, path: path.to_owned(), boot }.keep(&RunTable::default())
    }

    /// How many times the agent has started, including this start.
    pub const fn boot(&self) -> u64 {
        self.boot
    }

    /// Takes the count that the coordinator has. A directory that was put back is then accepted again, and a clone can't
    /// keep the original out unnoticed: the two replace each other's streams, which the leader reports.
    pub(crate) fn continue_from(&mut self, recorded: u64, book: &RunTable) -> Result<(), OrdersError> {
        self.boot = self.boot.max(recorded);
        self.keep(book)
    }

    /// Saves the run table durably.
    pub fn keep(&self, book: &RunTable) -> Result<(), OrdersError> {
        let stored = StoredOrders { version: VERSION, boot: self.boot, book: book.clone() };
        let bytes = serde_json::to_vec(&stored).map_err(OrdersError::Json)?;
        Ok(durable_replace(&self.disk, &self.path, &bytes)?)
    }
}

fn read(disk: &dyn Disk, path: &str) -> Result<(u64, RunTable), OrdersError> {
    #[derive(Deserialize)]
    struct Version {
        version: u32,
    }
    let bytes = disk.read(path, FILE_BYTES_MAX)?;
    let Version { version } = serde_json::from_slice(&bytes).map_err(OrdersError::Json)?;
    if version != VERSION {
        return Err(OrdersError::UnknownVersion { found: version });
    }
    let stored: StoredOrders = serde_json::from_slice(&bytes).map_err(OrdersError::Json)?;
    Ok((stored.boot, stored.book))
}
