//! Loads the classes of a snapshot on several lanes. A large class is divided into ranges of keys if the target allows.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use strongroom_connector::source::SourceError;
use strongroom_connector::target::{FeedRecord, Load, RecordFeed};
use strongroom_core::tree::leaf::Leaf;
use strongroom_core::tree::params::Top;
use strongroom_masking::ClassMasker;

use super::checksum::{Checksum, Loaded};
use super::execute::{RestoreError, RestoreJob};
use super::sketch::Sketch;
use crate::snapshot::masking::RecordMasker;
use crate::snapshot::view::{ClassView, ObjectStore, ViewError};

/// A class with fewer records is loaded by one lane.
const SHARED_RECORDS_MIN: u64 = 100_000;

/// The number of loaded records, and the checksums of the classes that the target has read.
pub(super) type Totals<'a> = (u64, BTreeMap<&'a str, Loaded>);

/// A class, or the leaves of one share of it.
struct Task<'c, 'a, S> {
    class: &'c ClassView<'a, S>,
    share: Option<Vec<Top>>,
}

/// A class whose shares are being loaded.
struct Shares {
    left: usize,
    /// `None` once the target has refused a share.
    fed: Option<Fed>,
}

struct Loader<'j, 'a, S> {
    job: &'j RestoreJob<'a, S>,
    load: &'j dyn Load,
    sketch: Option<&'j Sketch>,
    shares: Mutex<BTreeMap<&'a str, Shares>>,
    totals: Mutex<Totals<'a>>,
    stop: AtomicBool,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Loads all classes, the largest first.
pub(super) fn load_all<'a, S: ObjectStore>(
    job: &RestoreJob<'a, S>,
    load: &dyn Load,
    sketch: Option<&Sketch>,
) -> Result<Totals<'a>, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let mut classes: Vec<ClassView<'a, S>> = job.view.classes().collect();
    // Rows times columns stands in for bytes, which the manifest does not tell by class.
    let weight = |class: &ClassView<'_, S>| class.entry().records.saturating_mul(class.schema().columns.len() as u64);
    classes.sort_by_key(|class| std::cmp::Reverse(weight(class)));
    let per_lane = classes.iter().map(weight).fold(0, u64::saturating_add) / job.loaders.max(1) as u64;
    let (mut tasks, mut shares) = (VecDeque::new(), BTreeMap::new());
    for class in &classes {
        let is_large = job.loaders > 1 && job.masker.is_none() && class.entry().records >= SHARED_RECORDS_MIN;
        if is_large && load.shares(class.schema(), weight(class) > per_lane.saturating_add(per_lane / 2)) {
            let leaves = class.leaves()?;
            let ranges = leaves.chunks(leaves.len().div_ceil(job.loaders).max(1));
            shares.insert(class.name(), Shares { left: ranges.len(), fed: Some(Fed::default()) });
            tasks.extend(ranges.map(|range| Task { class, share: Some(range.to_vec()) }));
        } else {
            tasks.push_back(Task { class, share: None });
        }
    }
    let loader = Loader { job, load, sketch, shares: Mutex::new(shares), totals: Mutex::default(), stop: false.into() };
    let (tasks, error) = (Mutex::new(tasks), Mutex::new(None));
    let work = |lane: usize| {
        while !loader.stop.load(Ordering::Relaxed) {
            let Some(Task { class, share }) = locked(&tasks).pop_front() else { break };
            let ended = share.map_or_else(|| loader.whole(lane, class), |leaves| loader.share(lane, class, &leaves));
            if let Err(failure) = ended {
                locked(&error).get_or_insert(failure);
                loader.stop.store(true, Ordering::Relaxed);
            }
        }
    };
    std::thread::scope(|scope| {
        for lane in 0..job.loaders {
            scope.spawn(move || work(lane));
        }
    });
    let totals = loader.totals.into_inner().unwrap_or_else(PoisonError::into_inner);
    error.into_inner().unwrap_or_else(PoisonError::into_inner).map_or(Ok(totals), Err)
}

enum FeedStop {
    View(ViewError),
    Target(SourceError),
}

/// The records that were fed to the target.
#[derive(Clone, Copy, Default)]
struct Fed {
    checksum: Checksum,
    /// Whether any differs from the snapshot's.
    is_changed: bool,
}

impl<'a, S: ObjectStore> Loader<'_, 'a, S>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    fn whole(&self, lane: usize, class: &ClassView<'a, S>) -> Result<(), RestoreError> {
        let parts = Vec::from_iter(class.top()?);
        let (records, fed) = self.feed(class, &parts, |feed| self.load.load(lane, class.schema(), feed))?;
        self.add(class, records, fed);
        Ok(())
    }

    fn share(&self, lane: usize, class: &ClassView<'a, S>, leaves: &[Top]) -> Result<(), RestoreError> {
        let (is_taken, fed) = self.feed(class, leaves, |feed| self.load.load_share(lane, class.schema(), feed))?;
        let ended = locked(&self.shares).get_mut(class.name()).and_then(|shares| {
            shares.left -= 1;
            shares.fed = shares.fed.filter(|_| is_taken).map(|mut all| {
                all.checksum.merge(fed.checksum);
                Fed { is_changed: all.is_changed || fed.is_changed, ..all }
            });
            (shares.left == 0).then_some(shares.fed)
        });
        let Some(all) = ended else { return Ok(()) };
        self.load.end_shares(lane, class.schema(), all.map(|it| it.checksum.records))?;
        let Some(all) = all else { return self.whole(lane, class) };
        self.add(class, all.checksum.records, all);
        Ok(())
    }

    fn add(&self, class: &ClassView<'a, S>, records: u64, Fed { checksum, is_changed }: Fed) {
        let masker = self.job.masker.and_then(|it| it.class(class.name()));
        let loaded = if masker.is_some_and(ClassMasker::has_changed_keys) {
            Some(Loaded::Altered(checksum))
        } else if is_changed {
            Some(Loaded::Masked(checksum))
        } else {
            (checksum.records == class.entry().records).then_some(Loaded::Exact(checksum))
        };
        let (written, checksums) = &mut *locked(&self.totals);
        *written += records;
        checksums.extend(loaded.map(|it| (class.name(), it)));
    }

    /// Calls `load` with a feed of the records below some parts of a class's tree.
    fn feed<T>(
        &self,
        class: &ClassView<'a, S>,
        parts: &[Top],
        load: impl FnOnce(&mut RecordFeed<'_>) -> Result<T, SourceError>,
    ) -> Result<(T, Fed), RestoreError> {
        let (mut view_error, mut sums, ids) = (None, Fed::default(), self.job.view.ids());
        let mut masker = RecordMasker::new(self.job.masker, ids, class.schema());
        let (sketch, mut blanked) = (self.sketch.filter(|it| it.blanks(class.name())), Vec::new());
        let mut feed = |take: &mut dyn FnMut(&FeedRecord<'_>) -> Result<(), SourceError>| {
            sums = Fed { is_changed: sketch.is_some(), ..Fed::default() };
            let mut visit = |leaf: &Leaf| {
                if self.stop.load(Ordering::Relaxed) {
                    return Err(FeedStop::Target(SourceError::Stopped));
                }
                for at in 0..leaf.len() {
                    let (mut record, mut digest) = (leaf.record(at), leaf.digest(at));
                    if let Some(sketch) = sketch {
                        sketch.apply(record, &mut blanked).map_err(|error| FeedStop::View(error.into()))?;
                        (record, digest) = (&blanked, None);
                    }
                    let row = FeedRecord { record, large: &class.large_values(record).map_err(FeedStop::View)? };
                    let other = match &mut masker {
                        Some(masker) => masker.feed(&row, &mut *take),
                        None => take(&row).map(|()| None),
                    };
                    let other = other.map_err(FeedStop::Target)?;
                    sums.is_changed |= other.is_some();
                    sums.checksum.add(other.or(digest).unwrap_or_else(|| ids.record(record)));
                }
                self.job.progress.records.fetch_add(leaf.len() as u64, Ordering::Relaxed);
                Ok(())
            };
            let (mut reader, unreadable) =
                (class.reader(), |it| FeedStop::View(ViewError::read::<S>(class.name(), it)));
            let walked =
                parts.iter().try_for_each(|part| reader.for_each_leaf(Some(*part), &mut visit).map_err(unreadable)?);
            match walked {
                Ok(()) => Ok(sums.checksum.records),
                Err(FeedStop::Target(error)) => Err(error),
                Err(FeedStop::View(error)) => {
                    view_error = Some(error);
                    Err(SourceError::Stopped)
                }
            }
        };
        let loaded = load(&mut feed);
        view_error.map_or_else(|| Ok((loaded?, sums)), |error| Err(error.into()))
    }
}
