//! Saves the state of the runs across restarts.
//!
//! One small file holds the start counter, and the accepted runs whose results the leader has not acknowledged. It is
//! replaced atomically and synced before a run starts. An unreadable file stops the agent: an empty state could repeat
//! a run, and its start counter would be refused by the coordinator.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use strongroom_platform::disk::{Disk, DiskError, durable_replace};

use super::run_table::RunTable;

/// A run takes a few hundred bytes, so a full [`RunTable`] fits.
const FILE_BYTES_MAX: u64 = 1 << 20;
const VERSION: u32 = 1;

/// The file can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum OrdersError {
    /// The disk failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The file is of a later version.
    #[error("the saved run orders have unsupported format version {found}")]
    UnknownVersion {
        /// The version.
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
    /// Opens the file, increments the start counter, and returns the state that the previous process left.
    pub fn open(disk: Arc<dyn Disk>, path: &str) -> Result<(Self, RunTable), OrdersError> {
        let (last, book) = if disk.exists(path)? { read(disk.as_ref(), path)? } else { (0, RunTable::default()) };
        let book = book.after_restart();
        let memory = Self { disk, path: path.to_owned(), boot: last.saturating_add(1) };
        memory.keep(&book)?;
        Ok((memory, book))
    }

    /// Creates the file of an agent that replaces one with the same id, whose last start had the number `boot`.
    pub(crate) fn create_after(disk: Arc<dyn Disk>, path: &str, boot: u64) -> Result<(), OrdersError> {
        Self { disk, path: path.to_owned(), boot }.keep(&RunTable::default())
    }

    /// The number of this start, from 1.
    pub const fn boot(&self) -> u64 {
        self.boot
    }

    /// Saves the state durably.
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
