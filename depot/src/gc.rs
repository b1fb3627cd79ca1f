//! Finds and deletes the files of a source that no snapshot needs. It reads only manifest heads, so it needs no key.
//!
//! The caller decides when: [`crate::server`] for a daemon, and the command itself in a room that is not `up`.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_core::id::{PackId, SourceId};
use strongroom_core::manifest::{ManifestHead, Predecessor, UnverifiedManifest};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_residency::inventory::Inventory;
use strongroom_retention::order::{ExtendedOrder, Order, Role};
use strongroom_retention::{DAY_MS, Sequences, elapsed_ms};

use crate::Depot;
use crate::backend::{BackendError, Deletion, StoredFile, StoredPack};

/// The garbage collector for one source in one depot.
#[derive(Clone, Copy)]
pub struct Collector<'a> {
    /// The source's repository.
    pub depot: &'a Depot,
    /// The source.
    pub source: SourceId,
    /// The keys that sign the source's manifests.
    pub signers: &'a [VerifyingKey],
}

/// The packs that no snapshot needs.
#[derive(Debug, Default)]
pub struct Garbage {
    /// The packs of collected snapshots.
    pub collected: Vec<StoredPack>,
    /// The packs that no manifest lists. Empty unless the depot has an intact manifest for every uncollected snapshot.
    pub orphans: Vec<StoredPack>,
}

/// The result of deleting files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Swept {
    /// The size of the deleted packs and journal segments.
    pub bytes: u64,
    /// The latest expiry of the Object Locks that prevented a deletion.
    pub locked_until: Option<WallTime>,
    /// Whether the deletion was stopped before it finished.
    pub is_interrupted: bool,
}

impl Swept {
    fn and(self, other: Self) -> Self {
        Self {
            bytes: self.bytes.saturating_add(other.bytes),
            locked_until: self.locked_until.max(other.locked_until),
            is_interrupted: self.is_interrupted || other.is_interrupted,
        }
    }
}

impl Collector<'_> {
    /// Lists the source's packs. To find garbage, call this before reading the manifests.
    pub fn packs(&self) -> Result<Vec<StoredPack>, BackendError> {
        Ok(self.depot.backend().list_packs()?.items)
    }

    /// Reads the heads of manifests in batches. Yields `None` for a missing or corrupt manifest.
    fn heads(
        &self,
        sequences: impl Iterator<Item = u64>,
    ) -> impl Iterator<Item = Result<(u64, Option<ManifestHead>), BackendError>> {
        self.depot.read_manifests(self.source, sequences).map(|(sequence, read)| {
            let manifest = match read {
                Err(BackendError::NoManifest { .. }) => None,
                read => UnverifiedManifest::parse(&read?)
                    .and_then(|it| it.verify(self.signers, Predecessor::Unchecked))
                    .ok(),
            };
            let head = manifest.map(|it| it.head().clone());
            Ok((sequence, head.filter(|it| (it.source, it.sequence) == (self.source, sequence))))
        })
    }

    pub(crate) fn sequences(&self) -> Result<Sequences, BackendError> {
        Ok(self.depot.backend().list_manifests_of(self.source)?.iter().map(|it| it.sequence).collect())
    }

    /// Counts the source's stored data. Each journal segment contains a pack, so it is counted as a pack.
    pub fn inventory(&self) -> Result<Inventory, BackendError> {
        let (packs, stored) = (self.packs()?, self.sequences()?);
        let segments = self.depot.backend().list_segments(self.source, 0)?;
        Ok(Inventory {
            snapshots: stored.without(&self.depot.tombstones(self.source)?.collected).count(),
            newest: stored.last().unwrap_or_default(),
            packs: (packs.len() + segments.len()) as u64,
            bytes: packs.iter().map(|it| it.bytes).chain(segments.iter().map(|it| it.bytes)).sum(),
            locked_until: None,
        })
    }

    /// Finds which of `packs` no snapshot needs. `newest` is the sequence number of the source's newest snapshot.
    pub fn survey(&self, packs: &[StoredPack], collected: &Sequences, newest: u64) -> Result<Garbage, BackendError> {
        let mut unnamed: BTreeMap<PackId, StoredPack> = packs.iter().map(|it| (it.pack, *it)).collect();
        let stored = self.sequences()?;
        let expected = Sequences::range(1, newest.max(stored.last().unwrap_or_default()));
        let (mut garbage, mut is_complete) =
            (Garbage::default(), expected.without(collected).without(&stored).is_empty());
        // Read the manifests of uncollected snapshots first, so that a pack is kept if both an uncollected and a
        // collected snapshot list it.
        for read in self.heads(stored.without(collected).numbers().chain(stored.within(collected).numbers().rev())) {
            if unnamed.is_empty() {
                break;
            }
            let (sequence, head) = read?;
            is_complete &= head.is_some();
            let named = head.iter().flat_map(|head| &head.packs_added).filter_map(|added| unnamed.remove(&added.pack));
            garbage.collected.extend(named.filter(|_| collected.contains(sequence)));
        }
        garbage.orphans.extend(unnamed.into_values().filter(|_| is_complete));
        Ok(garbage)
    }

    /// Returns the packs that no intact manifest lists.
    pub fn unnamed(&self) -> Result<Vec<StoredPack>, BackendError> {
        let mut unnamed: BTreeMap<PackId, StoredPack> = self.packs()?.into_iter().map(|it| (it.pack, it)).collect();
        for read in self.heads(self.sequences()?.numbers()) {
            for added in read?.1.iter().flat_map(|head| &head.packs_added) {
                unnamed.remove(&added.pack);
            }
        }
        Ok(unnamed.into_values().collect())
    }

    /// Deletes packs, for as long as `may_go_on` allows it.
    pub fn sweep(&self, packs: &[StoredPack], may_go_on: &mut dyn FnMut() -> bool) -> Result<Swept, BackendError> {
        self.delete(packs.iter().map(|it| (StoredFile::Pack(it.pack), it.bytes)), may_go_on)
    }

    /// Stores a deletion order's tombstones and its list of erased records. A snapshot is *unproven* if a recovered
    /// cluster counts it as collected on the report of a single depot. If this depot still holds an unproven snapshot,
    /// `order` is first changed to spare it.
    pub fn accept(&self, order: &mut ExtendedOrder) -> Result<(), BackendError> {
        self.depot.update_erasures(self.source, &order.erasures)?;
        if !order.unproven.is_empty() {
            order.spare(&self.sequences()?.without(&self.depot.tombstones(self.source)?.collected));
        }
        if order.version > 0 { self.depot.update_tombstones(self.source, &order.tombstones) } else { Ok(()) }
    }

    /// The journal segments that an order allows this depot to delete.
    pub fn expired_segments(&self, order: &ExtendedOrder) -> Result<Vec<StoredSegment>, BackendError> {
        let Some(first) = order.journal.numbers().next() else { return Ok(Vec::new()) };
        let mut segments = self.depot.backend().list_segments(self.source, first)?;
        segments.retain(|it| order.journal.contains(it.name.base_sequence));
        Ok(segments)
    }

    /// Deletes journal segments, starting from the end of each chain of segments, so that the remaining segments still
    /// form a valid chain.
    fn delete_segments(
        &self,
        segments: &[StoredSegment],
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, BackendError> {
        let mut swept = Swept::default();
        for chain in segments.chunk_by(|a, b| a.name.base == b.name.base) {
            for segment in chain.iter().rev() {
                if !may_go_on() {
                    return Ok(Swept { is_interrupted: true, ..swept });
                }
                if let Deletion::Locked(until) = self.depot.backend().delete_segment(self.source, segment.name)? {
                    swept.locked_until = swept.locked_until.max(Some(until));
                    break;
                }
                swept.bytes = swept.bytes.saturating_add(segment.bytes);
            }
        }
        Ok(swept)
    }

    /// Deletes the expired journal segments. If an Object Lock prevents the deletion of a segment that a later snapshot
    /// has absorbed, the lock is not reported: that snapshot retains the segment's transactions anyway.
    pub fn sweep_journal(
        &self,
        order: &ExtendedOrder,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, BackendError> {
        let is_collected = |it: &StoredSegment| order.tombstones.collected.contains(it.name.base_sequence);
        let (collected, absorbed): (Vec<_>, Vec<_>) = self.expired_segments(order)?.into_iter().partition(is_collected);
        let absorbed = Swept { locked_until: None, ..self.delete_segments(&absorbed, may_go_on)? };
        Ok(absorbed.and(self.delete_segments(&collected, may_go_on)?))
    }

    /// Deletes `packs` and the expired journal segments, and then the manifests that `order` says to delete. A manifest
    /// is kept until all of its packs are gone, because only the manifest identifies those packs as garbage.
    pub fn sweep_and_prune(
        &self,
        packs: &[StoredPack],
        order: &ExtendedOrder,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, BackendError> {
        self.sweep_files(packs, &order.pruned(), order, may_go_on)
    }

    /// Like [`Self::sweep_and_prune`], with the manifests given by the caller.
    pub(crate) fn sweep_files(
        &self,
        packs: &[StoredPack],
        manifests: &Sequences,
        order: &ExtendedOrder,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, BackendError> {
        let swept = self.sweep(packs, may_go_on)?.and(self.sweep_journal(order, may_go_on)?);
        let stored = self.sequences()?;
        self.claim_damaged_packs(&stored.within(&order.tombstones.collected))?;
        let due = stored.within(manifests);
        if swept.is_interrupted || due.is_empty() {
            return Ok(swept);
        }
        let remaining: BTreeSet<PackId> = self.packs()?.iter().map(|it| it.pack).collect();
        let mut files = Vec::new();
        for read in self.heads(due.numbers().rev()) {
            let (sequence, head) = read?;
            if !head.iter().flat_map(|it| &it.packs_added).any(|it| remaining.contains(&it.pack)) {
                files.push((StoredFile::Manifest(self.source, sequence), 0));
            }
        }
        Ok(swept.and(self.delete(files, may_go_on)?))
    }

    /// Makes [`Self::packs`] list the packs of these snapshots whose header is corrupt. In a shared repository, only a
    /// manifest shows whose they are, so call this before it is deleted.
    fn claim_damaged_packs(&self, sequences: &Sequences) -> Result<(), BackendError> {
        let Some(view) = self.depot.view().filter(|_| !sequences.is_empty()) else { return Ok(()) };
        let mut named = BTreeSet::new();
        for read in self.heads(sequences.numbers()) {
            named.extend(read?.1.iter().flat_map(|head| &head.packs_added).map(|it| it.pack));
        }
        view.claim(&named)
    }

    /// Deletes the journal, then all manifests from newest to oldest, then all packs, so that no manifest outlives the
    /// files that it needs. The caller must be the source's only writer.
    pub fn remove_all(&self, role: Role, may_go_on: &mut dyn FnMut() -> bool) -> Result<Swept, BackendError> {
        let journal = self.delete_segments(&self.depot.backend().list_segments(self.source, 0)?, may_go_on)?;
        let mut swept = journal.and(self.remove_snapshots(role, may_go_on)?);
        // The list of erased records must be kept for as long as any snapshot of the source remains.
        if role == Role::Erased
            && !swept.is_interrupted
            && swept.locked_until.is_none()
            && let Deletion::Locked(until) = self.depot.backend().erase_hidden(self.source, false)?
        {
            swept.locked_until = Some(until);
        }
        Ok(swept)
    }

    fn remove_snapshots(&self, role: Role, may_go_on: &mut dyn FnMut() -> bool) -> Result<Swept, BackendError> {
        let sequences = self.sequences()?;
        self.claim_damaged_packs(&sequences)?;
        for sequence in sequences.numbers().rev() {
            let swept = self.delete([(StoredFile::Manifest(self.source, sequence), 0)], may_go_on)?;
            if swept == Swept::default() {
                continue;
            }
            // When the source is being erased, delete every pack that can be deleted, even if a manifest remains.
            let packs = if role == Role::Erased { self.sweep(&self.packs()?, may_go_on)? } else { swept };
            return Ok(Swept { locked_until: swept.locked_until.max(packs.locked_until), ..packs });
        }
        self.depot.backend().limit_parts(self.source, 0)?;
        self.sweep(&self.packs()?, may_go_on)
    }

    fn delete(
        &self,
        files: impl IntoIterator<Item = (StoredFile, u64)>,
        may_go_on: &mut dyn FnMut() -> bool,
    ) -> Result<Swept, BackendError> {
        let mut swept = Swept::default();
        for (file, bytes) in files {
            if !may_go_on() {
                return Ok(Swept { is_interrupted: true, ..swept });
            }
            match self.depot.backend().delete(file)? {
                Deletion::Done => swept.bytes = swept.bytes.saturating_add(bytes),
                Deletion::Locked(until) => swept.locked_until = swept.locked_until.max(Some(until)),
            }
        }
        Ok(swept)
    }

    /// Calls [`Self::renew_all_locks`] with an order that has no journal information.
    pub fn renew_locks(&self, order: &Order, now: WallTime) -> Result<(), BackendError> {
        self.renew_all_locks(&ExtendedOrder::from(order.clone()), now)
    }

    /// Renews the Object Lock of everything that a retained snapshot and its journal need, if the order asks for it.
    pub fn renew_all_locks(&self, order: &ExtendedOrder, now: WallTime) -> Result<(), BackendError> {
        let backend = self.depot.backend();
        let Some(days_min) = order.lock_days_min.filter(|_| backend.locks_packs()) else { return Ok(()) };
        let mut by_days: BTreeMap<u32, Vec<StoredFile>> = BTreeMap::new();
        // The lock duration that the later snapshots of the current chain require; `None` if none of those snapshots is
        // retained. The loop visits snapshots from newest to oldest.
        let mut days = None;
        let mut retained = BTreeMap::new();
        for read in self.heads(self.sequences()?.without(&order.tombstones.collected).numbers().rev()) {
            let (sequence, Some(head)) = read? else { continue };
            if !order.tombstones.forgotten.contains(sequence) {
                let age_days = u32::try_from(elapsed_ms(head.started, now) / DAY_MS).unwrap_or(u32::MAX);
                days = days.max(Some(days_min.saturating_sub(age_days)));
                retained.insert(sequence, days_min.saturating_sub(age_days));
            }
            if let Some(days) = days {
                let packs = head.packs_added.iter().map(|added| StoredFile::Pack(added.pack));
                by_days.entry(days).or_default().extend(packs.chain([StoredFile::Manifest(self.source, sequence)]));
            }
            days = days.filter(|_| !head.restarts_packs);
        }
        by_days.into_iter().try_for_each(|(days, files)| backend.renew_locks(&files, days))?;
        self.renew_segment_locks(order, &retained)
    }

    /// Renews the Object Locks of the journal segments that are this depot's only copy of their transactions.
    /// `retained` maps each retained snapshot's sequence number to the number of days that it must still be kept.
    fn renew_segment_locks(&self, order: &ExtendedOrder, retained: &BTreeMap<u64, u32>) -> Result<(), BackendError> {
        let backend = self.depot.backend();
        let mut by_days: BTreeMap<u32, Vec<SegmentName>> = BTreeMap::new();
        for StoredSegment { name, .. } in backend.list_segments(self.source, 0)? {
            let (base, next) = (name.base_sequence, name.base_sequence.saturating_add(1));
            let Some(days) = retained.get(&base).filter(|_| !order.journal.contains(base)) else { continue };
            let is_absorbed = order.absorbing.contains(next);
            if !(is_absorbed && retained.contains_key(&next)) {
                // Use the shortest lock if the snapshot that absorbs this segment has not arrived yet. A long lock
                // would delay the segment's deletion once that snapshot arrives.
                by_days.entry(if is_absorbed || next > order.newest { 0 } else { *days }).or_default().push(name);
            }
        }
        by_days.into_iter().try_for_each(|(days, names)| backend.renew_segment_locks(self.source, &names, days))
    }
}
