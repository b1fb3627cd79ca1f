//! Reads a whole target on several connections, and keeps the rows that the snapshot does not have.

use std::cmp::Reverse;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use strongroom_connector::row::Row;
use strongroom_connector::source::{ConsistentView, RowWriter, SourceError};
use strongroom_core::digest::IdFunctions;
use strongroom_core::id::RecordDigest;
use strongroom_core::record::{ClassSchema, ColumnId, Encoded};
use strongroom_core::tree::leaf::Packed;

use super::digests::Checklist;
use crate::repair::partial::session::{RECORDS_MAX, ROW_BYTES_MAX, advance};
use crate::snapshot::profile::omitted::without;
use crate::snapshot::progress::Progress;

/// Rows that are checked off together.
const WAITING_ROWS: usize = 128;

/// Rows without large values that wait to be checked off.
#[derive(Default)]
struct Waiting {
    digests: Vec<RecordDigest>,
    records: Packed,
}

/// A class of the snapshot that is being compared with the target.
pub(super) struct ClassCheck<'a> {
    pub(super) schema: &'a ClassSchema,
    /// The columns that are NULL in the snapshot because the profile omits them.
    pub(super) omitted: &'a [ColumnId],
    pub(super) checklist: Checklist<'a>,
}

impl ClassCheck<'_> {
    /// Checks a row of the target off. Returns false if the snapshot does not have it.
    pub(super) fn check_off(&self, row: &Encoded<'_>, ids: &IdFunctions) -> Result<bool, SourceError> {
        if self.omitted.is_empty() {
            return Ok(self.checklist.check_off(row.digest));
        }
        let kept = without(row.record, self.omitted).map_err(|error| SourceError::Key(error.into()))?;
        Ok(self.checklist.check_off(ids.record(&kept)))
    }
}

/// Counts differing rows against the limits of one transaction.
#[derive(Default)]
pub(super) struct Budget {
    bytes: AtomicUsize,
    surplus_rows: AtomicUsize,
}

impl Budget {
    /// Counts the bytes of a row. Returns whether it may be kept.
    pub(super) fn admit(&self, bytes: usize) -> bool {
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        !self.is_exceeded()
    }

    /// The same for a row that only the target has.
    fn admit_surplus(&self, bytes: usize) -> bool {
        self.surplus_rows.fetch_add(1, Ordering::Relaxed);
        self.admit(bytes)
    }

    pub(super) fn is_exceeded(&self) -> bool {
        self.bytes.load(Ordering::Relaxed) > ROW_BYTES_MAX || self.surplus_rows.load(Ordering::Relaxed) > RECORDS_MAX
    }
}

/// One part of a class in the target.
struct Task {
    /// The position of its class among the checks, and in the view.
    check: usize,
    class: usize,
    part: usize,
    bytes: u64,
}

/// A comparison of a view with the classes of a snapshot.
pub(super) struct Scan<'a> {
    pub(super) view: &'a dyn ConsistentView,
    pub(super) checks: &'a [ClassCheck<'a>],
    pub(super) ids: &'a IdFunctions,
    pub(super) budget: &'a Budget,
    pub(super) progress: &'a Progress,
}

impl Scan<'_> {
    /// The rows that only the target has, for each check. They are incomplete if the budget is exceeded.
    pub(super) fn run(&self, readers: usize) -> Result<Vec<Vec<Row>>, SourceError> {
        let (tasks, next, has_failed) = (self.tasks(), AtomicUsize::new(0), AtomicBool::new(false));
        let work = |lane: usize| {
            let mut found = Vec::new();
            while let Some(task) = tasks.get(next.fetch_add(1, Ordering::Relaxed)) {
                if has_failed.load(Ordering::Relaxed) || self.budget.is_exceeded() {
                    break;
                }
                let rows = self.read(lane, task).inspect_err(|_| has_failed.store(true, Ordering::Relaxed))?;
                found.push((task.check, rows));
            }
            Ok::<_, SourceError>(found)
        };
        let mut surplus = vec![Vec::new(); self.checks.len()];
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..readers).map(|lane| scope.spawn(move || work(lane))).collect();
            for thread in threads {
                for (check, mut rows) in thread.join().unwrap_or(Err(SourceError::Stopped))? {
                    if let Some(all) = surplus.get_mut(check) {
                        all.append(&mut rows);
                    }
                }
            }
            Ok(surplus)
        })
    }

    /// The parts to read, the largest first. A class that the view lacks has no rows.
    fn tasks(&self) -> Vec<Task> {
        let mut tasks = Vec::new();
        for (class, found) in self.view.classes().iter().enumerate().filter(|(_, it)| it.skipped.is_none()) {
            let Some(check) = self.checks.iter().position(|it| it.schema.name == found.schema.name) else { continue };
            let bytes = found.bytes_estimate / found.parts.max(1) as u64;
            tasks.extend((0..found.parts).map(|part| Task { check, class, part, bytes }));
        }
        tasks.sort_by_key(|task| Reverse(task.bytes));
        tasks
    }

    fn read(&self, lane: usize, task: &Task) -> Result<Vec<Row>, SourceError> {
        let Some((check, class)) = self.checks.get(task.check).zip(self.view.classes().get(task.class)) else {
            return Ok(Vec::new());
        };
        let (mut surplus, mut waiting) = (Vec::new(), Waiting::default());
        let mut consume = |row: &Encoded<'_>| {
            if row.large.is_empty() && check.omitted.is_empty() {
                waiting.digests.push(row.digest);
                waiting.records.push(row.record);
                let is_full = waiting.digests.len() == WAITING_ROWS;
                return if is_full { self.check_waiting(check, &mut waiting, &mut surplus) } else { Ok(()) };
            }
            if !check.check_off(row, self.ids)? && self.budget.admit_surplus(row.record.len() + row.large_bytes.len()) {
                surplus.push(Row::of_encoded(row).map_err(|error| SourceError::Key(error.into()))?);
            }
            advance(self.progress, 1)
        };
        let mut writer = RowWriter::new(self.ids.clone(), &class.schema, &mut consume);
        self.view.read(lane, task.class, task.part, &mut writer)?;
        self.check_waiting(check, &mut waiting, &mut surplus)?;
        Ok(surplus)
    }

    fn check_waiting(
        &self,
        check: &ClassCheck<'_>,
        waiting: &mut Waiting,
        surplus: &mut Vec<Row>,
    ) -> Result<(), SourceError> {
        check.checklist.prefetch(waiting.digests.iter().copied());
        for (digest, record) in waiting.digests.iter().zip(waiting.records.iter()) {
            if !check.checklist.check_off(*digest) && self.budget.admit_surplus(record.len()) {
                surplus.push(Row::from_bytes(record).map_err(|error| SourceError::Key(error.into()))?);
            }
        }
        waiting.records.clear();
        advance(self.progress, waiting.digests.drain(..).count())
    }
}
