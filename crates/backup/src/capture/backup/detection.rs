//! Connects a backup to anomaly detection.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::manifest::ManifestBody;

use super::job::BackupJob;
use crate::capture::anomaly::{Detected, Detection, Input, StateFile, detect};
use crate::capture::checkpoint::Checkpoint;
use crate::snapshot::cache::SnapshotCache;
use crate::snapshot::cache::recent::Recent;
use crate::snapshot::profile::AppliedProfile;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::Counters;
use crate::snapshot::view::KnownChanges;

/// The detection step of one backup.
pub(super) struct DetectionStep<'a> {
    pub job: &'a BackupJob<'a>,
    pub settings: &'a Detection,
    pub checkpoint: Option<&'a Checkpoint>,
    /// The cache including the new snapshot, unless that could not be written.
    pub cache: Option<SnapshotCache>,
    /// Whether the cache also holds the checkpoint's snapshot.
    pub has_previous: bool,
    pub spool: &'a Arc<SpillArea>,
    pub known: Vec<KnownChanges>,
}

impl DetectionStep<'_> {
    /// The previous snapshot, if the cache holds it.
    pub(super) fn previous(&self) -> Option<ManifestBody> {
        let job = self.job;
        let recent = Recent::new(Arc::clone(job.disk), job.cache_dir, job.host.clone(), job.sealing.source);
        Some(recent.read(self.checkpoint.filter(|_| self.has_previous)?.sequence).ok()?.body)
    }

    pub(super) fn run(
        self,
        new: &ManifestBody,
        captured: BTreeMap<&str, Counters>,
        profile: Option<&AppliedProfile>,
    ) -> Detected {
        if self.settings.is_off() {
            return Detected::default();
        }
        let previous = self.previous();
        let Self { job, settings, checkpoint, cache, spool, known, .. } = self;
        let (old, cache, now) = (previous.as_ref(), cache.as_ref(), job.clock.wall());
        let input =
            Input { settings, ids: job.ids, now, checkpoint, cache, old, new, captured, profile, spool, known: &known };
        detect(&input, state_file(job).load())
    }
}

pub(super) fn state_file<'a>(job: &BackupJob<'a>) -> StateFile<'a> {
    StateFile::new(job.disk, job.cache_dir, job.host, job.sealing.source)
}
