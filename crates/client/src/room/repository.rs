//! The depot as an agent sees it: packs and manifests go in, and nothing comes out but the id of a snapshot.

use std::sync::Arc;

use strongroom_backup::rate_limit::RateLimiter;
use strongroom_backup::repository::{PackSink, Repository, RepositoryError};
use strongroom_core::id::{PackId, SnapshotId, SourceId};
use strongroom_depot::Depot;
use strongroom_depot::backend::{Backend, PackSink as DepotSink};

use crate::failure::Coded;

/// An agent's way into a depot.
pub(crate) struct DepotRepository {
    depot: Depot,
    needed: Vec<PackId>,
    limiter: Option<Arc<RateLimiter>>,
}

impl DepotRepository {
    /// The way into a depot whose lock the caller holds.
    pub(crate) fn new(depot: &Depot) -> Self {
        Self { depot: depot.clone(), needed: Vec::new(), limiter: None }
    }

    /// The same, writing packs no faster than the limiter allows.
    pub(crate) fn limited(self, limiter: Option<Arc<RateLimiter>>) -> Self {
        Self { limiter, ..self }
    }

    /// The same way for a source whose next snapshot may need these packs. They are locked anew before a manifest is put
    /// that says so.
    pub(crate) fn needing(self, needed: Vec<PackId>) -> Self {
        Self { needed, ..self }
    }
}

impl Repository for DepotRepository {
    fn pack(&self, pack: PackId) -> Result<Box<dyn PackSink>, RepositoryError> {
        let backend: &Arc<dyn Backend> = self.depot.backend();
        let sink = backend.put_pack(pack).map_err(|error| failed("the depot can't begin a pack", error))?;
        Ok(Box::new(Sink(sink, self.limiter.clone())))
    }

    fn put_manifest(
        &self,
        _source: SourceId,
        sequence: u64,
        _snapshot: SnapshotId,
        bytes: &[u8],
    ) -> Result<(), RepositoryError> {
        let kept = self.depot.backend().extend_retention(&self.needed);
        kept.map_err(|error| failed("the depot could not extend the retention of older packs", error))?;
        let put = self.depot.put_manifest(bytes);
        put.map_err(|error| failed(&format!("the depot did not accept manifest {sequence}"), error))
    }

    fn snapshot_at(&self, source: SourceId, sequence: u64) -> Result<Option<SnapshotId>, RepositoryError> {
        let found = self.depot.snapshot_at(source, sequence);
        found.map_err(|error| failed(&format!("the depot can't identify manifest {sequence}"), error))
    }
}

struct Sink(Box<dyn DepotSink>, Option<Arc<RateLimiter>>);

impl PackSink for Sink {
    fn write(&mut self, bytes: &[u8]) -> Result<(), RepositoryError> {
        if let Some(limiter) = &self.1 {
            let mut left = bytes.len() as u64;
            while left > 0 {
                let step = left.min(limiter.step());
                limiter.wait_for(step);
                left -= step;
            }
        }
        self.0.write(bytes).map_err(|error| failed("the depot failed to write a pack", error))
    }

    fn commit(self: Box<Self>) -> Result<(), RepositoryError> {
        self.0.commit().map_err(|error| failed("the depot could not make a pack durable", error))
    }
}

fn failed(what: &str, error: impl Coded) -> RepositoryError {
    RepositoryError { code: error.stable_code(), what: what.to_owned(), source: Some(Box::new(error)) }
}
