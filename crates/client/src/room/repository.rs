//! The repository that the backup engine sees in a room: it writes to the spool, and looks up snapshots in the depot.
//!
//! A daemon looks them up in its spool. A room can ask the depot, which also reveals a checkpoint from an old copy.

use strongroom_agent::spool::SourceSpool;
use strongroom_backup::repository::{PackSink, Repository, RepositoryError};
use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SnapshotId, SourceId};
use strongroom_depot::Depot;

use crate::failure::Coded;

/// A source's depot, and the spool in front of it.
pub(crate) struct RoomRepository<'a> {
    /// The depot.
    pub(crate) depot: &'a Depot,
    /// `None` for a job that stores nothing.
    pub(crate) spool: Option<&'a SourceSpool>,
}

impl RoomRepository<'_> {
    fn spool(&self) -> Result<&SourceSpool, RepositoryError> {
        let what = || "a job that only reads tried to store data".to_owned();
        self.spool.ok_or_else(|| RepositoryError { code: Code::Internal, what: what(), source: None })
    }
}

impl Repository for RoomRepository<'_> {
    fn pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, RepositoryError> {
        self.spool()?.pack(pack)
    }

    fn put_manifest(
        &self,
        source: SourceId,
        sequence: u64,
        snapshot: SnapshotId,
        bytes: &[u8],
    ) -> Result<(), RepositoryError> {
        self.spool()?.put_manifest(source, sequence, snapshot, bytes)
    }

    fn snapshot_at(&self, source: SourceId, sequence: u64) -> Result<Option<SnapshotId>, RepositoryError> {
        let found = self.depot.snapshot_at(source, sequence);
        found.map_err(|error| failed(&format!("the depot can't identify manifest {sequence}"), error))
    }
}

/// An error of the depot, for the backup engine.
pub(super) fn failed(what: &str, error: impl Coded) -> RepositoryError {
    RepositoryError { code: error.stable_code(), what: what.to_owned(), source: Some(Box::new(error)) }
}
