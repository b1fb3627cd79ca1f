//! Reads a whole target on several connections, and compares each class as soon as its rows are read.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_connector::row::Row;
use strongroom_connector::source::{ConsistentView, RowConsumer, RowWriter, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::record::{ClassSchema, ColumnId, Encoded, KeyPlan};

use super::budget::Budget;
use super::leaves::{Mismatch, Surplus, compare_class, spill_failure};
use crate::repair::partial::error::PartialError;
use crate::repair::partial::session::advance;
use crate::snapshot::profile::omitted::without;
use crate::snapshot::progress::Progress;
use crate::snapshot::spill::SpillArea;
use crate::snapshot::tree_builder::{Sorted, Sorter};
use crate::snapshot::view::{ClassView, ObjectStore};

/// Rows between updates of the progress, and checks for cancellation.
const PROGRESS_ROWS: usize = 1024;

/// A class of the snapshot.
pub(super) struct StoredClass {
    pub(super) schema: ClassSchema,
    /// The columns that are NULL in the snapshot because the profile omits them.
    pub(super) omitted: Vec<ColumnId>,
}

impl StoredClass {
    /// The digest that a row of the target would have in the snapshot.
    fn digest(&self, row: &Encoded<'_>, ids: &IdFunctions) -> Result<RecordDigest, SourceError> {
        if self.omitted.is_empty() {
            return Ok(row.digest);
        }
        Ok(ids.record(&without(row.record, &self.omitted).map_err(|error| SourceError::Key(error.into()))?))
    }

    /// Sorts the keys and digests of the rows that `read` returns.
    pub(super) fn sort(
        &self,
        ids: &IdFunctions,
        spool: &Arc<SpillArea>,
        read: impl FnOnce(&mut RowConsumer<'_>) -> Result<(), PartialError>,
    ) -> Result<Sorted, PartialError> {
        let (mut sorter, plan) = (Sorter::new(Arc::clone(spool)), KeyPlan::new(&self.schema));
        let (mut key, mut failure) = (Vec::new(), None);
        let result = read(&mut |row| {
            let digest = self.digest(row, ids)?;
            key.clear();
            match &plan {
                Some(plan) => plan.key_of(row.record, &mut key).map_err(SourceError::Key)?,
                None => key.extend_from_slice(digest.as_bytes()),
            }
            let pushed = sorter.push(&Encoded { key: &key, digest, ..*row }, None, false);
            pushed.and_then(|()| sorter.settle()).map_err(|error| {
                failure = Some(error);
                SourceError::Stopped
            })
        });
        failure.map(spill_failure).map_or(result, Err)?;
        sorter.finish().map_err(spill_failure)
    }
}

/// One part of a class in the target.
struct Task {
    /// The position of its class in the snapshot, and in the view.
    stored: usize,
    class: usize,
    part: usize,
    class_bytes: u64,
}

/// A comparison of a view with the classes of a snapshot.
pub(super) struct Scan<'a> {
    pub(super) view: &'a dyn ConsistentView,
    pub(super) classes: &'a [StoredClass],
    pub(super) ids: &'a IdFunctions,
    pub(super) spool: &'a Arc<SpillArea>,
    pub(super) readers: usize,
    pub(super) budget: &'a Budget,
    pub(super) progress: &'a Progress,
}

impl Scan<'_> {
    /// How each class differs. The result is incomplete if the budget is exceeded.
    pub(super) fn compare<S: ObjectStore>(&self, stored: &[ClassView<'_, S>]) -> Result<Vec<Mismatch>, PartialError>
    where
        S::Error: std::error::Error + Send + Sync + 'static,
    {
        let (tasks, mut parts) = (self.tasks(), vec![0_usize; stored.len()]);
        for task in &tasks {
            parts.get_mut(task.stored).into_iter().for_each(|count| *count += 1);
        }
        let unfinished: Vec<_> = parts.into_iter().map(|count| Mutex::new((count, Sorted::default()))).collect();
        let finish = |class: &ClassView<'_, S>, sorted: Sorted| {
            compare_class(class, sorted.merge(self.spool).map_err(spill_failure)?, self.budget)
        };
        let finished = self.run(&tasks, |lane, task, class| {
            let sorted = class.sort(self.ids, self.spool, |consume| self.read(lane, task, consume))?;
            let complete = unfinished.get(task.stored).and_then(|state| {
                let (parts_left, all) = &mut *state.lock().unwrap_or_else(PoisonError::into_inner);
                all.append(sorted);
                *parts_left -= 1;
                (*parts_left == 0).then(|| std::mem::take(all))
            });
            stored.get(task.stored).zip(complete).map(|(class, all)| Ok((task.stored, finish(class, all)?))).transpose()
        })?;
        let mut finished: HashMap<usize, Mismatch> = finished.into_iter().flatten().collect();
        // A class that the view lacks has no rows.
        let of_class = |(at, class)| finished.remove(&at).map_or_else(|| finish(class, Sorted::default()), Ok);
        stored.iter().enumerate().map(of_class).collect()
    }

    /// Reads a class again, for rows that can't be found by their keys.
    pub(super) fn rows(&self, stored: usize, surplus: &[Surplus]) -> Result<Vec<Row>, PartialError> {
        let mut copies: HashMap<RecordDigest, AtomicUsize> = HashMap::new();
        for row in surplus {
            *copies.entry(row.digest).or_default().get_mut() += 1;
        }
        let take = |left: &AtomicUsize| left.try_update(Ordering::Relaxed, Ordering::Relaxed, |it| it.checked_sub(1));
        let tasks: Vec<Task> = self.tasks().into_iter().filter(|task| task.stored == stored).collect();
        let parts = self.run(&tasks, |lane, task, class| {
            let mut rows = Vec::new();
            self.read(lane, task, &mut |row| {
                let is_surplus = copies.get(&class.digest(row, self.ids)?).is_some_and(|left| take(left).is_ok());
                if is_surplus && self.budget.admit(row.record.len() + row.large_bytes.len()) {
                    rows.push(Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?);
                }
                Ok(())
            })?;
            Ok(rows)
        })?;
        let rows = parts.concat();
        if rows.len() == surplus.len() || self.budget.is_exceeded() { Ok(rows) } else { Err(PartialError::Moved) }
    }

    /// Does the tasks on all connections, until one fails or the budget is exceeded.
    fn run<T: Send>(
        &self,
        tasks: &[Task],
        work: impl Fn(usize, &Task, &StoredClass) -> Result<T, PartialError> + Sync,
    ) -> Result<Vec<T>, PartialError> {
        let (next, has_failed) = (AtomicUsize::new(0), AtomicBool::new(false));
        let read_lane = |lane: usize| {
            std::iter::from_fn(|| tasks.get(next.fetch_add(1, Ordering::Relaxed)))
                .take_while(|_| !has_failed.load(Ordering::Relaxed) && !self.budget.is_exceeded())
                .filter_map(|task| Some(work(lane, task, self.classes.get(task.stored)?)))
                .collect::<Result<Vec<T>, PartialError>>()
                .inspect_err(|_| has_failed.store(true, Ordering::Relaxed))
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..self.readers).map(|lane| scope.spawn(move || read_lane(lane))).collect();
            let mut all = Vec::new();
            for thread in threads {
                all.extend(thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
            }
            Ok(all)
        })
    }

    /// The parts to read, those of the largest class first.
    fn tasks(&self) -> Vec<Task> {
        let positions: HashMap<&str, usize> = self.classes.iter().map(|it| it.schema.name.as_str()).zip(0..).collect();
        let mut tasks = Vec::new();
        for (class, found) in self.view.classes().iter().enumerate().filter(|(_, it)| it.skipped.is_none()) {
            let Some(&stored) = positions.get(found.schema.name.as_str()) else { continue };
            tasks.extend((0..found.parts).map(|part| Task { stored, class, part, class_bytes: found.bytes_estimate }));
        }
        tasks.sort_by_key(|task| Reverse(task.class_bytes));
        tasks
    }

    fn read(&self, lane: usize, task: &Task, consume: &mut RowConsumer<'_>) -> Result<(), PartialError> {
        let Some(class) = self.view.classes().get(task.class) else { return Ok(()) };
        let mut rows = 0_usize;
        let mut counted = |row: &Encoded<'_>| {
            rows += 1;
            if rows.is_multiple_of(PROGRESS_ROWS) {
                advance(self.progress, PROGRESS_ROWS)?;
            }
            consume(row)
        };
        self.view.read(
            lane,
            task.class,
            task.part,
            &mut RowWriter::new(self.ids.clone(), &class.schema, &mut counted),
        )?;
        Ok(advance(self.progress, rows % PROGRESS_ROWS)?)
    }
}
