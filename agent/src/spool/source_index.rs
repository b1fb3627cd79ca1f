//! The in-memory index of one source's spooled files.
//!
//! The index defines the file names, and tracks which files are still needed. It is rebuilt from the directory when a
//! process starts, and updated whenever the files change. After startup, the index deletes nothing itself: it tells the
//! spool which files are obsolete, and the spool deletes them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use strongroom_core::id::{MerkleRoot, PackId, RunId, SnapshotId, SourceId};
use strongroom_core::manifest::{ManifestHead, PackRef, UnverifiedManifest};
use strongroom_core::time::WallTime;
use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::disk::{Disk, durable_replace};
use strongroom_platform::mutant::{Mutant, is_active};
use tokio::sync::watch;

use super::{MANIFEST_BYTES_MAX, SPOOL, SpoolError, create_directories};

pub(super) const PACKS: &str = "packs";
pub(super) const MANIFESTS: &str = "manifests";
const DELIVERED: &str = "delivered";
/// The size limit of the `delivered` file, which contains one sequence number in decimal.
const DELIVERED_BYTES_MAX: u64 = 64;

/// A pack in the spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitingPack {
    /// The pack's id.
    pub pack: PackId,
    /// The size of the pack file.
    pub bytes: u64,
    /// The Merkle root at the end of the pack.
    pub root: MerkleRoot,
    /// Whether a depot may already have some of the pack.
    pub is_in_doubt: bool,
}

/// A manifest in the spool.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WaitingManifest {
    /// The snapshot's sequence number, from 1.
    pub sequence: u64,
    /// The snapshot that the manifest describes.
    pub snapshot: SnapshotId,
    /// The size of the manifest file.
    pub bytes: u64,
    /// The packs that this snapshot adds to the packs of the previous snapshot.
    pub packs: Vec<PackRef>,
    /// Whether the snapshot needs only the packs that it adds, and no pack of an earlier snapshot.
    pub stands_alone: bool,
    /// Whether the snapshot captured everything that it should.
    pub is_complete: bool,
    /// The snapshot time, by this host's clock.
    pub started: WallTime,
}

impl WaitingManifest {
    pub(super) fn new(head: &ManifestHead, bytes: u64) -> Self {
        Self {
            sequence: head.sequence,
            snapshot: head.snapshot,
            bytes,
            packs: head.packs_added.clone(),
            stands_alone: head.restarts_packs,
            is_complete: head.complete,
            started: head.started,
        }
    }
}

/// The index of one source's spooled files.
pub(super) struct SourceIndex {
    source: SourceId,
    /// The spooled packs, in the order in which they were added.
    packs: Vec<WaitingPack>,
    /// The spooled packs that every depot has.
    held: BTreeSet<PackId>,
    manifests: BTreeMap<u64, Arc<WaitingManifest>>,
    delivered: u64,
    run: Option<ActiveRun>,
    changes: watch::Sender<u64>,
    strays_removed: u64,
    needs_full_snapshot: bool,
}

/// A backup that writes to the spool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveRun {
    /// The run's id, if the coordinator ordered it.
    pub run: Option<RunId>,
}

impl SourceIndex {
    /// Indexes the files that an earlier process left, and removes the obsolete ones.
    pub(super) fn open(disk: &Arc<dyn Disk>, source: SourceId) -> Result<Self, SpoolError> {
        create_directories(disk, source)?;
        let delivered = Self::read_delivered(disk.as_ref(), source)?;
        let folder = |name: &str| format!("{SPOOL}/{source}/{name}");
        let mut manifests = BTreeMap::new();
        clear_temporaries(disk.as_ref(), &folder(MANIFESTS))?;
        for entry in disk.list(&folder(MANIFESTS))? {
            let Some(sequence) = sequence_of(&entry.name) else { continue };
            let bytes = disk.read(&manifest_path(source, sequence), MANIFEST_BYTES_MAX)?;
            let manifest = UnverifiedManifest::parse(&bytes).map_err(SpoolError::Manifest)?;
            let waiting = WaitingManifest::new(manifest.claimed_head(), bytes.len() as u64);
            manifests.insert(sequence, Arc::new(waiting));
        }
        let mut packs = Vec::new();
        clear_temporaries(disk.as_ref(), &folder(PACKS))?;
        for entry in disk.list(&folder(PACKS))? {
            let Some(pack) = entry.name.strip_suffix(".pack").and_then(|name| name.parse().ok()) else { continue };
            let mut root = MerkleRoot([0; 32]);
            let file = disk.open_read(&pack_path(source, pack))?;
            file.read_at(entry.len.saturating_sub(root.0.len() as u64), &mut root.0)?;
            packs.push(WaitingPack { pack, bytes: entry.len, root, is_in_doubt: true });
        }
        let changes = watch::channel(0).0;
        let mut index = Self {
            source,
            packs,
            held: BTreeSet::new(),
            manifests,
            delivered,
            run: None,
            changes,
            strays_removed: 0,
            needs_full_snapshot: false,
        };
        let strays = index.take_strays();
        let passed = index.deliver(delivered);
        for (path, _) in strays.into_iter().chain(passed) {
            disk.remove(&path)?;
        }
        Ok(index)
    }

    pub(super) fn read_delivered(disk: &dyn Disk, source: SourceId) -> Result<u64, SpoolError> {
        let text = disk.read_if_there(&format!("{SPOOL}/{source}/{DELIVERED}"), DELIVERED_BYTES_MAX)?;
        Ok(text.and_then(|text| String::from_utf8(text).ok()?.trim().parse().ok()).unwrap_or_default())
    }

    /// Durably records that all snapshots up to `sequence` have been delivered to the depots.
    pub(super) fn write_delivered(disk: &Arc<dyn Disk>, source: SourceId, sequence: u64) -> Result<(), SpoolError> {
        Ok(durable_replace(disk, &format!("{SPOOL}/{source}/{DELIVERED}"), sequence.to_string().as_bytes())?)
    }

    pub(super) fn bytes(&self) -> u64 {
        let manifests = self.manifests.values().map(|manifest| manifest.bytes);
        self.packs.iter().map(|pack| pack.bytes).chain(manifests).sum()
    }

    pub(super) fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    /// Wakes the uploader.
    pub(super) fn change(&self) {
        self.changes.send_modify(|changes| *changes += 1);
    }

    pub(super) fn packs(&self) -> Vec<WaitingPack> {
        self.packs.clone()
    }

    pub(super) fn manifests(&self) -> Vec<Arc<WaitingManifest>> {
        self.manifests.range(self.delivered + 1..).map(|(_, manifest)| Arc::clone(manifest)).collect()
    }

    pub(super) const fn delivered(&self) -> u64 {
        self.delivered
    }

    /// The snapshot with this sequence number.
    pub(super) fn snapshot_at(&self, sequence: u64) -> Option<SnapshotId> {
        self.manifests.get(&sequence).map(|manifest| manifest.snapshot)
    }

    pub(super) const fn needs_full_snapshot(&self) -> bool {
        self.needs_full_snapshot
    }

    pub(super) const fn strays_removed(&self) -> u64 {
        self.strays_removed
    }

    pub(super) const fn set_needs_full_snapshot(&mut self, is_needed: bool) {
        self.needs_full_snapshot = is_needed;
    }

    pub(super) fn add_pack(&mut self, pack: WaitingPack) {
        self.packs.push(pack);
        self.change();
    }

    /// Records that a pack is about to be sent.
    pub(super) fn note_offered(&mut self, pack: PackId) {
        if let Some(waiting) = self.packs.iter_mut().find(|waiting| waiting.pack == pack) {
            waiting.is_in_doubt = true;
        }
    }

    pub(super) fn set_run(&mut self, run: Option<ActiveRun>) {
        self.run = run;
        self.change();
    }

    pub(super) const fn run(&self) -> Option<ActiveRun> {
        self.run
    }

    pub(super) fn add_manifest(&mut self, manifest: WaitingManifest) {
        self.needs_full_snapshot &= !manifest.stands_alone;
        self.manifests.insert(manifest.sequence, Arc::new(manifest));
        self.change();
    }

    /// Records that every depot has a pack. Returns whether that changed anything.
    pub(super) fn note_held(&mut self, pack: PackId) -> bool {
        self.packs.iter().any(|waiting| waiting.pack == pack) && self.held.insert(pack)
    }

    /// Picks a pack that every depot has, and drops it from the index. Returns the pack's id and size.
    pub(super) fn take_held(&mut self) -> Option<(PackId, u64)> {
        let pack = self.held.pop_first()?;
        let at = self.packs.iter().position(|waiting| waiting.pack == pack)?;
        Some((pack, self.packs.remove(at).bytes))
    }

    /// Drops the packs and manifests up to `sequence`, except the newest manifest. Returns the files' paths and sizes.
    pub(super) fn deliver(&mut self, sequence: u64) -> Vec<(String, u64)> {
        self.delivered = self.delivered.max(sequence);
        let needed: BTreeSet<PackId> = self
            .manifests
            .range(sequence + 1..)
            .flat_map(|(_, manifest)| &manifest.packs)
            .map(|pack| pack.pack)
            .collect();
        let passed = self.manifests.range(..=sequence).flat_map(|(_, manifest)| &manifest.packs);
        let passed: BTreeSet<PackId> = passed.map(|pack| pack.pack).filter(|pack| !needed.contains(pack)).collect();
        let mut gone = self.take_packs(|pack| passed.contains(&pack));
        let newest = self.manifests.keys().next_back().copied().unwrap_or_default();
        let old: Vec<u64> =
            self.manifests.range(..=sequence).map(|(old, _)| *old).filter(|old| *old < newest).collect();
        for old in old {
            let bytes = self.manifests.remove(&old).map_or(0, |manifest| manifest.bytes);
            gone.push((manifest_path(self.source, old), bytes));
        }
        gone
    }

    /// Drops the packs that no manifest lists. Returns the files' paths and sizes.
    pub(super) fn take_strays(&mut self) -> Vec<(String, u64)> {
        let looked_at = if is_active(Mutant::PacksTakenForStrays) { 1 } else { usize::MAX };
        let listing = self.manifests.values().rev().take(looked_at);
        let listed: BTreeSet<PackId> = listing.flat_map(|manifest| &manifest.packs).map(|pack| pack.pack).collect();
        let strays = self.take_packs(|pack| !listed.contains(&pack));
        self.strays_removed += u64::from(!strays.is_empty());
        self.change();
        strays
    }

    fn take_packs(&mut self, is_gone: impl Fn(PackId) -> bool) -> Vec<(String, u64)> {
        let (gone, kept) = std::mem::take(&mut self.packs).into_iter().partition(|waiting| is_gone(waiting.pack));
        self.packs = kept;
        self.held.retain(|pack| !is_gone(*pack));
        let gone: Vec<WaitingPack> = gone;
        gone.into_iter().map(|waiting| (pack_path(self.source, waiting.pack), waiting.bytes)).collect()
    }
}

/// The path of a pack.
pub(super) fn pack_path(source: SourceId, pack: PackId) -> String {
    format!("{SPOOL}/{source}/{PACKS}/{pack}.pack")
}

/// The path of a manifest.
pub(super) fn manifest_path(source: SourceId, sequence: u64) -> String {
    format!("{SPOOL}/{source}/{MANIFESTS}/{sequence:020}.manifest")
}

/// The sequence number in the name of a manifest file.
pub(super) fn sequence_of(name: &str) -> Option<u64> {
    name.strip_suffix(".manifest")?.parse().ok()
}
