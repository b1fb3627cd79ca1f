//! Reads and changes the spool of a source while no process has it open.

use std::sync::Arc;

use strongroom_core::id::{SnapshotId, SourceId};
use strongroom_core::manifest::UnverifiedManifest;
use strongroom_platform::disk::{Disk, DiskError, durable_replace};

use super::segments::JOURNAL;
use super::source_index::{self, PACKS, SourceIndex, manifest_path};
use super::{MANIFEST_BYTES_MAX, SPOOL, SpoolError, create_directories};

/// How far a source's snapshots have been spooled and delivered, as sequence numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpoolPosition {
    /// The sequence number up to which all snapshots have been delivered to the depots.
    pub delivered: u64,
    /// The sequence number of the newest spooled manifest; 0 if there is none.
    pub newest: u64,
}

impl SpoolPosition {
    /// Reads the position without changing the spool.
    pub fn read(disk: &dyn Disk, source: SourceId) -> Result<Self, SpoolError> {
        let names = match disk.file_names(&format!("{SPOOL}/{source}/{}", source_index::MANIFESTS)) {
            Err(DiskError::NotFound { .. }) => Vec::new(),
            names => names?,
        };
        let newest = names.iter().filter_map(|name| source_index::sequence_of(name)).max().unwrap_or_default();
        Ok(Self { delivered: SourceIndex::read_delivered(disk, source)?, newest })
    }

    /// Whether a snapshot waits for delivery.
    pub const fn has_undelivered(&self) -> bool {
        self.newest > self.delivered
    }
}

/// Marks all snapshots up to `sequence` as delivered to the depots.
pub fn set_delivered(disk: &Arc<dyn Disk>, source: SourceId, sequence: u64) -> Result<(), SpoolError> {
    create_directories(disk, source)?;
    SourceIndex::write_delivered(disk, source, sequence)
}

/// Adds a manifest whose packs a depot already has.
pub fn add_manifest(disk: &Arc<dyn Disk>, source: SourceId, sequence: u64, manifest: &[u8]) -> Result<(), SpoolError> {
    disk.create_dir_all(&format!("{SPOOL}/{source}/{}", source_index::MANIFESTS))?;
    Ok(durable_replace(disk, &manifest_path(source, sequence), manifest)?)
}

/// Records a snapshot that the depots already have as delivered, and stores its manifest so that the next backup
/// continues from it. No process may have the spool open.
pub fn go_on_behind(disk: &Arc<dyn Disk>, source: SourceId, sequence: u64, manifest: &[u8]) -> Result<(), SpoolError> {
    create_directories(disk, source)?;
    durable_replace(disk, &manifest_path(source, sequence), manifest)?;
    SourceIndex::write_delivered(disk, source, sequence)
}

/// Empties the spool of a source. No process may have the spool open.
pub fn discard(disk: &Arc<dyn Disk>, source: SourceId) -> Result<(), SpoolError> {
    create_directories(disk, source)?;
    for dir in [source_index::MANIFESTS, PACKS, JOURNAL].map(|dir| format!("{SPOOL}/{source}/{dir}")) {
        if !disk.exists(&dir)? {
            continue;
        }
        for entry in disk.list(&dir)? {
            disk.remove(&format!("{dir}/{}", entry.name))?;
        }
        disk.sync_dir(&dir)?;
    }
    Ok(())
}

/// The spooled snapshot with this sequence number, read without opening the spool.
pub fn spooled_snapshot(disk: &dyn Disk, source: SourceId, sequence: u64) -> Option<SnapshotId> {
    let bytes = disk.read(&manifest_path(source, sequence), MANIFEST_BYTES_MAX).ok()?;
    Some(UnverifiedManifest::parse(&bytes).ok()?.claimed_head().snapshot)
}

/// The snapshots of a source that wait for delivery, read without opening the spool.
pub fn waiting_snapshots(disk: &dyn Disk, source: SourceId) -> Result<Vec<SnapshotId>, SpoolError> {
    let SpoolPosition { delivered, newest } = SpoolPosition::read(disk, source)?;
    Ok((delivered.saturating_add(1)..=newest).filter_map(|sequence| spooled_snapshot(disk, source, sequence)).collect())
}
