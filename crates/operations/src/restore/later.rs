//! Reads records from the snapshots after the one that is restored, as evidence of reused keys.

use strongroom_backup::repair::partial::{LaterSnapshots, PartialError, RecordVersions};
use strongroom_core::manifest::ManifestHead;

use crate::read::reader::SnapshotReader;

/// So many of the following snapshots are all read. After them the distance doubles, so that old snapshots stay cheap.
const CONSECUTIVE: usize = 8;

/// The later snapshots of a source. They are opened only if a record's name differs in the target.
pub(super) struct Later<'a> {
    pub(super) reader: &'a SnapshotReader,
    pub(super) head: &'a ManifestHead,
}

impl LaterSnapshots for Later<'_> {
    fn versions(&self, class: &str, keys: &[Vec<u8>]) -> Result<Vec<RecordVersions>, PartialError> {
        let manifests = self.reader.manifests();
        let mut later = manifests.sequences(self.head.source);
        later.retain(|it| *it > self.head.sequence);
        let is_read = |at: usize| at < CONSECUTIVE || at.is_power_of_two() || at + 1 == later.len();
        // A snapshot that can't be read is no evidence, and must not prevent a restore from a sound one.
        let sampled = later.iter().enumerate().filter(|(at, _)| is_read(*at)).map(|(_, sequence)| *sequence);
        // The newest is read first, because that reads the earlier manifests of its chain too.
        let read: Vec<_> =
            sampled.rev().filter_map(|it| manifests.range(self.head.source, it..=it).ok()?.pop()).collect();
        let versions = read.into_iter().rev().filter_map(|manifest| {
            let snapshot = self.reader.decryptor().snapshot(manifests, manifest).ok()?;
            let view = snapshot.view().ok()?;
            let class = view.class(class).ok()?;
            let mut reader = class.reader();
            keys.iter().map(|key| Some(class.find(&mut reader, key).ok()?.map(|found| found.record))).collect()
        });
        Ok(versions.collect())
    }
}
