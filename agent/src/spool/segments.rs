//! Tracks the journal segments in the spool, and which depots have signed a receipt for each.
//!
//! A new or emptied depot needs the whole journal since the last snapshot. A segment therefore stays in
//! `spool/<source>/journal/` until a later snapshot has been delivered to the depots.
//!
//! If the spool needs space before then, it *evicts* a segment that all depots store, by emptying the segment's file.
//! The empty file records that the segment existed. If a depot later lacks that segment, the agent can thus tell that
//! the depot's journal is incomplete.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use strongroom_backup::capture::repository::RepositoryError;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_journal::segment::{SEGMENT_BYTES_MAX, SegmentHead};
use strongroom_platform::clock::MonotonicTime;
use strongroom_platform::disk::durable::clear_temporaries;
use strongroom_platform::disk::{Disk, DiskError, durable_replace};
use tokio::sync::watch;

use super::source_index::SourceIndex;
use super::{SPOOL, SourceSpool, Spool, SpoolError, State, failed};

pub(super) const JOURNAL: &str = "journal";

/// The file in the journal's directory that names the segment up to which all depots have signed for everything.
const CONFIRMED: &str = "confirmed";

/// The spooled segments that not all depots are known to have, without opening the spool.
pub(super) fn unconfirmed(disk: &dyn Disk, source: SourceId) -> Result<Vec<SegmentName>, DiskError> {
    let directory = directory(source);
    if !disk.exists(&directory)? {
        return Ok(Vec::new());
    }
    let confirmed = read_confirmed(disk, source)?;
    let files = disk.list(&directory)?.into_iter().filter(|it| it.len > 0);
    Ok(files.filter_map(|it| SegmentName::parse(&it.name)).filter(|it| Some(*it) > confirmed).collect())
}

fn read_confirmed(disk: &dyn Disk, source: SourceId) -> Result<Option<SegmentName>, DiskError> {
    let saved = disk.read_if_there(&format!("{}/{CONFIRMED}", directory(source)), 1_024)?.unwrap_or_default();
    Ok(SegmentName::parse(&String::from_utf8_lossy(&saved)))
}

fn directory(source: SourceId) -> String {
    format!("{SPOOL}/{source}/{JOURNAL}")
}

fn path(source: SourceId, name: SegmentName) -> String {
    format!("{}/{}", directory(source), name.file_name())
}

struct Spooled {
    /// The segment's size; 0 if it was evicted.
    bytes: u64,
    /// Every transaction committed before this time is in earlier segments. `None` if a previous agent process wrote
    /// this segment.
    caught_up_before: Option<MonotonicTime>,
    signed_by: BTreeSet<DepotId>,
    /// Whether all depots had signed for this segment before the spool was opened.
    was_confirmed: bool,
}

impl Spooled {
    /// Whether a depot that lists this segment with a size has it. It lists a corrupt one as empty.
    fn is_stored_as(&self, listed_bytes: Option<&u64>) -> bool {
        listed_bytes.is_some_and(|bytes| *bytes > 0 && (self.bytes == 0 || self.bytes == *bytes))
    }

    /// Whether a depot's listing is enough to confirm this segment. A listing has only names and sizes, and an agent
    /// that was put back can write another segment with the same name and size. A segment that was never confirmed is
    /// therefore sent, and the depot compares the contents.
    fn trusts_listing_of(&self, depot: DepotId) -> bool {
        self.was_confirmed || self.bytes == 0 || self.signed_by.contains(&depot)
    }
}

fn sizes_of(listed: &[StoredSegment]) -> BTreeMap<SegmentName, u64> {
    listed.iter().map(|it| (it.name, it.bytes)).collect()
}

/// The spooled segments of one source.
#[derive(Default)]
pub(super) struct SpooledJournal {
    segments: BTreeMap<SegmentName, Spooled>,
    /// A segment up to which all destination depots have signed for everything.
    confirmed: Option<SegmentName>,
    /// The value of `confirmed` that was last saved.
    saved: Option<SegmentName>,
    caught_up: Option<MonotonicTime>,
    /// The destination depots, each with the error of its latest upload if that upload failed.
    depots: BTreeMap<DepotId, Option<(Code, String)>>,
    route_failure: Option<(Code, String)>,
    /// The follower's interval, with the number of its newest segment.
    current: Option<SegmentName>,
    /// The base snapshot of an interval of which a depot has a segment that is not this spool's.
    forked: Option<SnapshotId>,
    changes: watch::Sender<()>,
}

impl SpooledJournal {
    /// Indexes the journal segments that an earlier process left, and removes the segments that precede the `delivered`
    /// snapshot.
    fn open(disk: &dyn Disk, source: SourceId, delivered: u64) -> Result<Self, DiskError> {
        let (mut journal, directory) = (Self::default(), directory(source));
        if !disk.exists(&directory)? {
            return Ok(journal);
        }
        clear_temporaries(disk, &directory)?;
        // Without this record, the segments are only sent again.
        let confirmed = read_confirmed(disk, source).unwrap_or_default();
        for file in disk.list(&directory)? {
            let Some(name) = SegmentName::parse(&file.name) else { continue };
            let was_confirmed = Some(name) <= confirmed;
            let spooled =
                Spooled { bytes: file.len, caught_up_before: None, signed_by: BTreeSet::new(), was_confirmed };
            journal.segments.insert(name, spooled);
        }
        journal.take_before(source, delivered).iter().try_for_each(|(path, _)| disk.remove(path))?;
        Ok(journal)
    }

    pub(super) fn bytes(&self) -> u64 {
        self.segments.values().map(|it| it.bytes).sum()
    }

    /// Drops from the index the segments that precede the snapshot `sequence`, and returns the paths and sizes of their
    /// files.
    pub(super) fn take_before(&mut self, source: SourceId, sequence: u64) -> Vec<(String, u64)> {
        self.current.take_if(|it| it.base_sequence < sequence);
        let taken = self.segments.extract_if(..SegmentName::before(sequence), |_, _| true);
        taken.map(|(name, it)| (path(source, name), it.bytes)).collect()
    }

    fn is_confirmed(&self, segment: &Spooled) -> bool {
        !self.depots.is_empty() && self.depots.keys().all(|depot| segment.signed_by.contains(depot))
    }

    /// Empties the file of one segment that all depots have signed for, and returns the bytes freed. The newest segment
    /// is never evicted, because a restarted agent continues the segment chain from it.
    fn evict(&mut self, disk: &Arc<dyn Disk>, source: SourceId) -> Option<u64> {
        let (&name, _) = self.segments.iter().rev().skip(1).find(|(_, it)| it.bytes > 0 && self.is_confirmed(it))?;
        durable_replace(disk, &path(source, name), &[]).ok()?;
        self.segments.get_mut(&name).map(|it| std::mem::take(&mut it.bytes))
    }

    /// The segments from the first one that a destination depot has not signed for.
    fn recent(&self) -> impl Iterator<Item = (&SegmentName, &Spooled)> {
        self.segments.range((self.confirmed.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded))
    }

    fn progress(&mut self) -> ShippingProgress {
        let newly_confirmed = self.recent().take_while(|(_, it)| self.is_confirmed(it)).last();
        self.confirmed = newly_confirmed.map(|(name, _)| *name).or(self.confirmed);
        let confirmed = |depot: &DepotId| {
            let unsigned = self.recent().filter(|(_, it)| !it.signed_by.contains(depot));
            (*depot, unsigned.map(|(_, it)| it.caught_up_before).min().unwrap_or(self.caught_up))
        };
        ShippingProgress {
            depots: self.depots.keys().map(confirmed).collect(),
            waiting_bytes: self.recent().filter(|(_, it)| !self.is_confirmed(it)).map(|(_, it)| it.bytes).sum(),
            failure: self.route_failure.iter().chain(self.depots.values().flatten()).next().cloned(),
        }
    }
}

impl State {
    /// The index of a source's spooled segments. It is built from the directory on first use.
    pub(super) fn journal(&mut self, disk: &dyn Disk, source: SourceId) -> Result<&mut SpooledJournal, DiskError> {
        Ok(match self.journals.entry(source) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(unknown) => {
                let delivered = self.indexes.get(&source).map_or(0, SourceIndex::delivered);
                let journal = SpooledJournal::open(disk, source, delivered)?;
                self.used += journal.bytes();
                unknown.insert(journal)
            }
        })
    }
}

impl Spool {
    /// Frees space by evicting one journal segment of any source. Returns whether a segment could be evicted.
    pub(super) fn evict_segment(&self, state: &mut State) -> bool {
        let freed = state.journals.iter_mut().find_map(|(source, journal)| journal.evict(&self.disk, *source));
        state.used = state.used.saturating_sub(freed.unwrap_or_default());
        freed.is_some()
    }

    /// Reserves space without waiting. Segments get at most half of the spool, which leaves space for the snapshot that
    /// absorbs them.
    fn reserve_segment(&self, bytes: u64) -> Result<(), RepositoryError> {
        let (mut state, limit) = (self.lock(), self.limits.bytes_max / 2);
        let fits = |state: &State| {
            state.used + bytes <= limit
                || state.journals.values().map(SpooledJournal::bytes).sum::<u64>() + bytes <= limit
        };
        while !fits(&state) && self.evict_segment(&mut state) {}
        if fits(&state) && self.try_reserve(&mut state, bytes) { Ok(()) } else { Err(self.full(state.used)) }
    }
}

/// How far a source's depots have confirmed its journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct ShippingProgress {
    /// Each destination depot, with the time up to which that depot has signed for the whole journal.
    pub depots: Vec<(DepotId, Option<MonotonicTime>)>,
    /// The size of the segments that some depot lacks.
    pub waiting_bytes: u64,
    /// Why the latest upload to some depot failed.
    pub failure: Option<(Code, String)>,
}

impl ShippingProgress {
    /// The time up to which every destination depot has signed for the whole journal.
    pub fn confirmed_until(&self) -> Option<MonotonicTime> {
        self.depots.iter().map(|(_, until)| *until).min().flatten()
    }
}

/// A handle to the spooled segments of one source. Clones share them.
#[derive(Clone)]
pub struct SegmentSpool {
    spool: Arc<Spool>,
    source: SourceId,
}

impl SegmentSpool {
    /// Opens the segments in a source's spool.
    pub fn open(of: &SourceSpool) -> Result<Self, SpoolError> {
        let (spool, source) = (Arc::clone(&of.spool), of.source);
        spool.disk.create_dir_all(&directory(source))?;
        spool.lock().journal(spool.disk.as_ref(), source)?;
        Ok(Self { spool, source })
    }

    /// Runs `work` on the index of the source's segments. If the spool was closed and the index can't be rebuilt,
    /// returns `T::default()`, so that no segment appears confirmed.
    fn with<T: Default>(&self, work: impl FnOnce(&mut SpooledJournal) -> T) -> T {
        self.spool.lock().journal(self.spool.disk.as_ref(), self.source).map_or_default(work)
    }

    /// The source.
    pub const fn source(&self) -> SourceId {
        self.source
    }

    /// Stores a segment durably, or fails at once if the spool is full. Storing the same segment again changes nothing.
    pub fn put(&self, segment: &[u8]) -> Result<(), RepositoryError> {
        let invalid = |what: String| RepositoryError { code: Code::Internal, what, source: None };
        let name = SegmentName::of(&SegmentHead::claimed(segment).map_err(|error| invalid(error.to_string()))?);
        if self.with(|journal| journal.segments.contains_key(&name)) {
            let spooled = self.read(name).map_err(|error| failed("failed to read a spooled journal segment", error))?;
            let is_same = spooled.is_empty() || spooled == segment;
            return if is_same { Ok(()) } else { Err(invalid(format!("the spool has a different {name}"))) };
        }
        let bytes = segment.len() as u64;
        self.spool.reserve_segment(bytes)?;
        if let Err(error) = durable_replace(&self.spool.disk, &path(self.source, name), segment) {
            self.spool.release_space(bytes);
            return Err(failed("failed to write a journal segment to the spool", error));
        }
        self.with(|journal| {
            let spooled = Spooled {
                bytes,
                caught_up_before: journal.caught_up,
                signed_by: BTreeSet::new(),
                was_confirmed: false,
            };
            journal.segments.insert(name, spooled);
            journal.confirmed.take_if(|confirmed| *confirmed >= name);
            journal.changes.send_replace(());
        });
        Ok(())
    }

    /// Reads a segment. Returns no bytes if the segment was evicted to free space.
    pub fn read(&self, name: SegmentName) -> Result<Vec<u8>, DiskError> {
        self.spool.disk.read(&path(self.source, name), SEGMENT_BYTES_MAX as u64)
    }

    /// The newest spooled segment of the journal that starts at the snapshot `base`.
    pub fn newest(&self, base: SnapshotId) -> Option<SegmentName> {
        self.with(|journal| journal.segments.keys().rfind(|name| name.base == base).copied())
    }

    /// Records that the spool holds every transaction that the source committed before `at`.
    pub fn note_caught_up(&self, at: MonotonicTime) {
        self.with(|journal| journal.caught_up = Some(at));
    }

    /// Whether a depot has segments of an interval that this spool has never had, as after the agent's directory was put
    /// back to an earlier copy. `newest` has the number of the interval's newest segment, or 0. The depots are asked in
    /// the background.
    pub(crate) fn is_forked(&self, newest: SegmentName) -> bool {
        self.with(|journal| {
            if journal.current.replace(newest).is_none() {
                journal.changes.send_replace(());
            }
            journal.forked == Some(newest.base)
        })
    }

    /// The interval that [`Self::is_forked`] was last asked about.
    pub(crate) fn current(&self) -> Option<SegmentName> {
        self.with(|journal| journal.current)
    }

    /// Compares a depot's listing with the follower's interval. `rejected` has the segments that the depot has refused.
    pub(crate) fn detect_fork(&self, listed: &[StoredSegment], rejected: &BTreeSet<SegmentName>) {
        self.with(|journal| {
            let Some(current) = journal.current else { return };
            let is_foreign = |it: &StoredSegment| match journal.segments.get(&it.name) {
                Some(spooled) => spooled.signed_by.is_empty() && rejected.contains(&it.name),
                None => it.name > current,
            };
            if listed.iter().filter(|it| it.name.base == current.base).any(is_foreign) {
                journal.forked = Some(current.base);
            }
        });
    }

    /// How much of the journal the depots have confirmed.
    pub fn progress(&self) -> ShippingProgress {
        let (progress, unsaved) = self.with(|journal| {
            let progress = journal.progress();
            (progress, journal.confirmed.filter(|it| journal.saved.replace(*it) != Some(*it)))
        });
        if let Some(name) = unsaved {
            // If this fails, a former agent reports these segments instead of deleting them.
            let path = format!("{}/{CONFIRMED}", directory(self.source));
            drop(durable_replace(&self.spool.disk, &path, name.file_name().as_bytes()));
        }
        progress
    }

    /// Subscribes to notifications of new segments.
    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.with(|journal| journal.changes.clone()).subscribe()
    }

    /// The segments that a depot has not signed for, oldest first.
    pub(crate) fn unsigned(&self, depot: DepotId) -> Vec<StoredSegment> {
        self.with(|journal| {
            let skipped = journal.confirmed.filter(|_| journal.depots.contains_key(&depot));
            let candidates =
                journal.segments.range((skipped.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
            let unsigned = candidates.filter(|(_, it)| !it.signed_by.contains(&depot));
            unsigned.map(|(name, it)| StoredSegment { name: *name, bytes: it.bytes }).collect()
        })
    }

    /// The first and the last segment.
    pub(crate) fn bounds(&self) -> Option<(SegmentName, SegmentName)> {
        self.with(|journal| Some((*journal.segments.keys().next()?, *journal.segments.keys().next_back()?)))
    }

    pub(crate) fn note_signed(&self, depot: DepotId, name: SegmentName) {
        self.with(|journal| journal.segments.get_mut(&name).map(|it| it.signed_by.insert(depot)));
    }

    /// Whether a page of a depot's listing has exactly the spooled segments that it has signed for. The page covers the
    /// names after `after`, up to `end`.
    pub(crate) fn matches_receipts(
        &self,
        depot: DepotId,
        after: SegmentName,
        end: Option<SegmentName>,
        page: &[StoredSegment],
    ) -> bool {
        let (sizes, range) = (sizes_of(page), (Bound::Excluded(after), end.map_or(Bound::Unbounded, Bound::Included)));
        self.with(|journal| {
            let mut spooled = journal.segments.range(range);
            spooled.all(|(name, it)| it.is_stored_as(sizes.get(name)) == it.signed_by.contains(&depot))
        })
    }

    /// Records that a depot holds only segments in its signed listing, whatever receipts it sent earlier.
    pub(crate) fn note_listed(&self, depot: DepotId, listed: &[StoredSegment]) {
        let sizes = sizes_of(listed);
        self.with(|journal| {
            journal.confirmed = None;
            for (name, spooled) in &mut journal.segments {
                if spooled.is_stored_as(sizes.get(name)) && spooled.trusts_listing_of(depot) {
                    spooled.signed_by.insert(depot);
                } else {
                    spooled.signed_by.remove(&depot);
                }
            }
        });
    }

    /// Sets the depots that must sign for each segment. `failure` is the reason if that list is empty or could not be
    /// refreshed.
    pub(crate) fn set_route(&self, depots: impl IntoIterator<Item = DepotId>, failure: Option<(Code, String)>) {
        self.with(|journal| {
            let former = std::mem::take(&mut journal.depots);
            journal.depots = depots.into_iter().map(|depot| (depot, former.get(&depot).cloned().flatten())).collect();
            journal.confirmed.take_if(|_| !journal.depots.keys().eq(former.keys()));
            journal.route_failure = failure;
        });
    }

    pub(crate) fn set_failure(&self, depot: DepotId, failure: Option<(Code, String)>) {
        self.with(|journal| {
            journal.depots.entry(depot).and_modify(|latest| *latest = failure);
        });
    }
}
