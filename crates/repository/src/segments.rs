//! Reads a source's journal segments from one or several depots.
//!
//! Depots are untrusted. A segment is accepted only if the source signed it and it continues its chain; otherwise the
//! next depot's copy is tried.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::fetch::LISTED_MAX;
use strongroom_core::id::{HeadHash, SnapshotId, SourceId};
use strongroom_core::seal::{OpensDataKeys, VerifyingKey};
use strongroom_core::time::WallTime;
pub use strongroom_host::segments::{SegmentName, StoredSegment};
use strongroom_journal::segment::{Segment, SegmentError, SegmentHead};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_retention::Sequences;

use crate::backend::{Backend, BackendError, ReadRequest};

/// The most segments that are requested at once, and the size at which a batch ends.
const BATCH_SEGMENTS: usize = 256;
const BATCH_BYTES: u64 = 16 << 20;

/// The listed segments of one source.
#[derive(Clone)]
pub struct Segments {
    source: SourceId,
    signers: Vec<VerifyingKey>,
    stored: BTreeMap<SegmentName, Copies>,
}

#[derive(Clone)]
struct Copies {
    bytes: u64,
    /// In the order in which they are tried.
    depots: Vec<Arc<dyn Backend>>,
}

/// Lists a depot's segments after some base snapshots. It skips the pages between them.
pub fn list_after_bases(
    depot: &dyn Backend,
    source: SourceId,
    bases: &Sequences,
) -> Result<Vec<StoredSegment>, BackendError> {
    list_after(depot, source, bases, SegmentName::before(0))
}

/// Like [`list_after_bases`], without the segments up to `after`.
#[doc(hidden)]
pub fn list_after(
    depot: &dyn Backend,
    source: SourceId,
    bases: &Sequences,
    mut after: SegmentName,
) -> Result<Vec<StoredSegment>, BackendError> {
    let mut listed = Vec::new();
    for &(first, last) in bases.ranges() {
        after = after.max(SegmentName::before(first));
        while after.base_sequence <= last {
            let page = depot.list_segments_after(source, after)?;
            listed.extend(page.iter().copied().filter(|it| bases.contains(it.name.base_sequence)));
            let Some(end) = page.last().filter(|_| page.len() >= LISTED_MAX) else { return Ok(listed) };
            after = end.name;
        }
    }
    Ok(listed)
}

impl Segments {
    /// Some segments of one depot.
    pub fn of(
        source: SourceId,
        signers: Vec<VerifyingKey>,
        depot: &Arc<dyn Backend>,
        listed: &[StoredSegment],
    ) -> Self {
        let mut segments = Self { source, signers, stored: BTreeMap::new() };
        segments.add(depot, listed);
        segments
    }

    /// Forgets the segments that `is_kept` rejects.
    pub fn retain(&mut self, is_kept: impl Fn(SegmentName) -> bool) {
        self.stored.retain(|name, _| is_kept(*name));
    }

    /// The last missing segment of each hole in a chain.
    pub fn holes(&self) -> impl Iterator<Item = SegmentName> {
        let later = self.stored.keys().filter(|name| name.number > 1);
        later.map(|name| SegmentName { number: name.number - 1, ..*name }).filter(|it| !self.stored.contains_key(it))
    }

    /// Reads an authentic copy of each file, in the order of their names. It needs no key.
    pub fn files(&self) -> impl Iterator<Item = (SegmentName, Result<Vec<u8>, Failure>)> {
        let mut unread: VecDeque<_> = self.stored.iter().map(|(name, copies)| (*name, copies)).collect();
        let mut prefetched = VecDeque::new();
        std::iter::from_fn(move || {
            if prefetched.is_empty() {
                prefetched = self.prefetch(&unread);
            }
            let (name, copies) = unread.pop_front()?;
            Some((name, self.read(name, copies, prefetched.pop_front().flatten(), |_, file| Ok(file.to_vec()))))
        })
    }

    /// Lists the segments whose base has at least this sequence number.
    pub fn list(
        source: SourceId,
        signers: Vec<VerifyingKey>,
        depots: Vec<Arc<dyn Backend>>,
        from_base: u64,
    ) -> Result<Self, Failure> {
        let mut segments = Self { source, signers, stored: BTreeMap::new() };
        for depot in depots {
            segments.add(&depot, &depot.list_segments(source, from_base).attempt(|| "can't list the depot's journal")?);
        }
        Ok(segments)
    }

    /// Adds the listing of another depot.
    pub fn add(&mut self, depot: &Arc<dyn Backend>, listed: &[StoredSegment]) {
        for &StoredSegment { name, bytes } in listed {
            self.stored.entry(name).or_insert(Copies { bytes, depots: Vec::new() }).depots.push(Arc::clone(depot));
        }
    }

    /// The number of segments after a snapshot.
    pub fn count(&self, base: SnapshotId) -> usize {
        self.chain(base).count()
    }

    /// Decrypts the interval after a snapshot, part by part. The first error ends it, and the parts before it are valid. A
    /// missing or corrupt segment gives [`Code::Damaged`].
    pub fn parts<'a>(
        &'a self,
        base: SnapshotId,
        keys: &'a dyn OpensDataKeys,
    ) -> impl Iterator<Item = Result<Vec<u8>, Failure>> + 'a {
        let (mut unread, mut prefetched) = (self.chain(base).collect::<VecDeque<_>>(), VecDeque::new());
        let mut previous: Option<(SegmentHead, HeadHash)> = None;
        std::iter::from_fn(move || {
            if prefetched.is_empty() {
                prefetched = self.prefetch(&unread);
            }
            let (name, copies) = unread.pop_front()?;
            let number = previous.map_or(1, |(head, _)| head.number + 1);
            let part = if name.number == number {
                self.read(name, copies, prefetched.pop_front().flatten(), |segment, _| {
                    if !segment.head().follows(previous.as_ref().map(|(head, hash)| (head, *hash))) {
                        return Err(damaged(format!("{name} does not continue the segment before it")));
                    }
                    let part = segment.open(keys).map_err(|error| invalid(name, error))?;
                    previous = Some((*segment.head(), segment.hash()));
                    Ok(part)
                })
            } else {
                Err(missing(SegmentName { number, ..name }))
            };
            Some(part.inspect_err(|_| unread.clear()))
        })
    }

    /// The time of the last mark before the first missing segment. It needs no key, and reads only the end of the chain.
    pub fn until(&self, base: SnapshotId) -> Result<Option<WallTime>, Failure> {
        let unbroken: Vec<_> =
            self.chain(base).zip(1..).take_while(|((name, _), number)| name.number == *number).collect();
        let mut marks = unbroken
            .into_iter()
            .rev()
            .map(|((name, copies), _)| self.read(name, copies, None, |it, _| Ok(it.head().until)));
        marks.find_map(Result::transpose).transpose()
    }

    fn chain(&self, base: SnapshotId) -> impl Iterator<Item = (SegmentName, &Copies)> {
        self.stored.iter().filter(move |(name, _)| name.base == base).map(|(name, copies)| (*name, copies))
    }

    /// Reads the next segments at once, from the first depot that has the first of them.
    fn prefetch(&self, unread: &VecDeque<(SegmentName, &Copies)>) -> VecDeque<Option<Vec<u8>>> {
        let Some(depot) = unread.front().and_then(|(_, copies)| copies.depots.first()) else { return VecDeque::new() };
        let (mut requests, mut bytes) = (Vec::new(), 0_u64);
        for (name, copies) in unread.iter().take(BATCH_SEGMENTS) {
            if bytes >= BATCH_BYTES || !copies.depots.iter().any(|it| Arc::ptr_eq(it, depot)) {
                break;
            }
            bytes = bytes.saturating_add(copies.bytes);
            requests.push(ReadRequest::Segment(self.source, StoredSegment { name: *name, bytes: copies.bytes }));
        }
        depot.prefetch(&requests).into()
    }

    /// Passes authentic copies of a segment to `accept` until it succeeds.
    fn read<T>(
        &self,
        name: SegmentName,
        copies: &Copies,
        prefetched: Option<Vec<u8>>,
        mut accept: impl FnMut(&Segment<'_>, &[u8]) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let stored = copies.depots.iter().filter_map(|depot| depot.read_segment(self.source, name).transpose());
        let mut failure = missing(name);
        for read in prefetched.map(Ok).into_iter().chain(stored) {
            let accepted = read.attempt(|| format!("can't read {name}")).and_then(|bytes| {
                let segment = Segment::verify(&bytes, &self.signers).map_err(|error| invalid(name, error))?;
                if (segment.head().source, SegmentName::of(segment.head())) != (self.source, name) {
                    return Err(damaged(format!("the file of {name} contains a different segment")));
                }
                accept(&segment, &bytes)
            });
            match accepted {
                Ok(value) => return Ok(value),
                Err(latest) if failure.code() == Code::Damaged => failure = latest,
                // A copy that could not be read may be intact, so the segment is not reported as corrupt.
                Err(_) => {}
            }
        }
        Err(failure)
    }
}

const NEXT_STEP: &str =
    "Choose an earlier point or a later snapshot; `strongroom log SOURCE` lists what can be recovered.";

fn damaged(what: String) -> Failure {
    Failure::new(Code::Damaged, what).advise(NEXT_STEP)
}

fn missing(name: SegmentName) -> Failure {
    damaged(format!("{name} is missing"))
}

fn invalid(name: SegmentName, error: SegmentError) -> Failure {
    let failure = Failure::because(error.code(), format!("can't read {name}"), error);
    if failure.code() == Code::Damaged { failure.advise(NEXT_STEP) } else { failure }
}
