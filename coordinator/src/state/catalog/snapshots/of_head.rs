//! Builds the command that commits a snapshot from its manifest head.
//!
//! Two callers use it: a member that serves an agent, and a room that runs agent and member in one process. The head
//! supplies the metadata, the packs and the sequence number. The caller must verify the source's signature; the state
//! machine checks that the head continues the chain.

use strongroom_core::id::{SourceId, UploadId};
use strongroom_core::manifest::{ManifestHead, PackRef};

use super::{CommitSnapshot, SnapshotFacts};
use crate::state::catalog::packs::{AddedPack, PackDifference};

/// The upload that commits a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CommittingUpload {
    /// The source.
    pub source: SourceId,
    /// The upload.
    pub upload: UploadId,
    /// The upload epoch: the fencing number that the upload session got when it was opened.
    pub epoch: u64,
}

impl CommitSnapshot {
    /// Builds the commit for a manifest head. `manifest_bytes` is the size of the whole manifest, and `cut_age_ms` is
    /// the snapshot's age.
    pub fn of_head(head: &ManifestHead, manifest_bytes: u64, by: CommittingUpload, cut_age_ms: u64) -> Self {
        let CommittingUpload { source, upload, epoch } = by;
        let (snapshot, facts, packs) = (head.snapshot, facts(head, manifest_bytes), packs(head));
        Self { source, upload, epoch, snapshot, facts, packs, cut_age_ms }
    }
}

pub(super) fn facts(head: &ManifestHead, manifest_bytes: u64) -> SnapshotFacts {
    SnapshotFacts {
        sequence: head.sequence,
        head: head.hash(),
        previous: head.previous,
        root: head.root,
        manifest_bytes,
        plaintext_bytes: head.totals.plaintext_bytes,
        records: head.totals.records,
        // A head with more than `u32::MAX` classes would exceed the size limit for heads.
        classes: u32::try_from(head.class_count()).unwrap_or(u32::MAX),
        tags: head.class_tags(),
        is_complete: head.complete,
        interval: head.interval.map(|interval| (interval.lo, interval.hi)),
    }
}

pub(super) fn packs(head: &ManifestHead) -> PackDifference {
    let added = |pack: &PackRef| AddedPack { pack: pack.pack, bytes: pack.bytes, root: pack.root };
    PackDifference {
        restarts: head.restarts_packs,
        added: head.packs_added.iter().map(added).collect(),
        dropped: head.packs_dropped.clone(),
    }
}
