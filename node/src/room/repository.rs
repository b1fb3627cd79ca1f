//! The repository that the backup engine sees in a room: it writes to the spool, and looks up snapshots in the depot.
//!
//! A daemon looks them up in its spool. A room can ask the depot, which also reveals a checkpoint from an old copy.

use std::sync::Arc;

use strongroom_agent::spool::SourceSpool;
use strongroom_backup::capture::comparison::Comparison;
use strongroom_backup::capture::repository::{PackSink, Repository, RepositoryError};
use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_core::error::Code;
use strongroom_core::id::{PackId, SnapshotId, SourceId};
use strongroom_model::failure::Coded;
use strongroom_repository::{Depot, backend};

/// A source's depot, and the way to write to it.
pub(crate) struct RoomRepository<'a> {
    /// The depot.
    pub(crate) depot: &'a Depot,
    /// Where a snapshot goes.
    pub(crate) output: Output,
}

/// Where a snapshot goes.
pub(crate) enum Output {
    /// The job stores nothing.
    Nowhere,
    /// Into the spool, from which it is uploaded and committed.
    Spool(SourceSpool),
    /// Into the depot without a commit, at a limited rate if one is given: the snapshot follows a gap in the source's chain. It
    /// can be restored, and is committed through the spool once the gap is repaired.
    Uncommitted(SourceId, Option<Arc<RateLimiter>>),
}

impl Repository for RoomRepository<'_> {
    fn pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, RepositoryError> {
        match &self.output {
            Output::Nowhere => Err(read_only()),
            Output::Spool(spool) => spool.pack(pack),
            Output::Uncommitted(source, limit) => {
                let sink = self.depot.backend().receive_pack(*source, pack, 0);
                Ok(Box::new(DepotSink(
                    sink.map_err(|error| failed("the depot can't begin a pack", error))?,
                    limit.clone(),
                )))
            }
        }
    }

    fn put_comparison(
        &self,
        sequence: u64,
        snapshot: SnapshotId,
        comparison: &Comparison,
    ) -> Result<(), RepositoryError> {
        match &self.output {
            Output::Spool(spool) => spool.put_comparison(sequence, snapshot, comparison),
            // The first report after the gap names the open findings.
            Output::Nowhere | Output::Uncommitted(..) => Ok(()),
        }
    }

    fn put_manifest(
        &self,
        source: SourceId,
        sequence: u64,
        snapshot: SnapshotId,
        bytes: &[u8],
    ) -> Result<(), RepositoryError> {
        match &self.output {
            Output::Nowhere => Err(read_only()),
            Output::Spool(spool) => spool.put_manifest(source, sequence, snapshot, bytes),
            Output::Uncommitted(..) => {
                let stored = self.depot.put_manifest(bytes);
                stored.map_err(|error| failed(&format!("the depot did not accept manifest {sequence}"), error))
            }
        }
    }

    fn snapshot_at(&self, source: SourceId, sequence: u64) -> Result<Option<SnapshotId>, RepositoryError> {
        let found = self.depot.snapshot_at(source, sequence);
        found.map_err(|error| failed(&format!("the depot can't identify manifest {sequence}"), error))
    }
}

struct DepotSink(Box<dyn backend::PackSink>, Option<Arc<RateLimiter>>);

impl PackSink for DepotSink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), RepositoryError> {
        self.1.iter().for_each(|limit| limit.wait_for(bytes.len() as u64));
        self.0.write(bytes).map_err(|error| failed("the depot failed to write a pack", error))
    }

    fn commit(self: Box<Self>) -> Result<(), RepositoryError> {
        self.0.commit().map_err(|error| failed("the depot could not make a pack durable", error))
    }
}

fn read_only() -> RepositoryError {
    RepositoryError { code: Code::Internal, what: "a job that only reads tried to store data".to_owned(), source: None }
}

/// An error of the depot, for the backup engine.
pub(super) fn failed(what: &str, error: impl Coded) -> RepositoryError {
    RepositoryError { code: error.stable_code(), what: what.to_owned(), source: Some(Box::new(error)) }
}
