//! State shared by the stages of a capture: the remaining work, the state of each class, and the first error.
//!
//! A failing stage stops all the others, which then fail too. To preserve the cause, any other error takes precedence
//! over one that only reports the stop.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use strongroom_connector::source::{PartRead, SourceError};

use super::budget::Budget;
use super::build::BuildError;
use super::job::{CaptureError, CaptureJob};
use super::previous_tree::OldTree;
use super::shortcut::{Reading, Shortcuts};
use super::sorter::Sorted;

/// Memory for the tables of known records of all classes that are read or built at a time: those of three million
/// records, of which one class has at most three quarters.
const KNOWN_BYTES: usize = 64 << 20;

/// The old tree of one class.
enum Recalled {
    /// No lane has asked for it.
    NotYet,
    /// Nothing is known.
    Nothing,
    /// In use until the class is built.
    Tree(Arc<OldTree>),
}

/// One class while it is captured.
pub(super) struct ClassState {
    /// Parts that no lane has finished.
    pub(super) parts_left: AtomicUsize,
    /// The old tree, once a lane asked for it; nothing if the class is read as if nothing were known.
    old: Mutex<Recalled>,
    /// Rows that are not known.
    pub(super) sorted: Mutex<Sorted>,
    pub(super) read: Mutex<PartRead>,
    pub(super) record_bytes: AtomicU64,
    /// Why the source can't read the class.
    pub(super) failure: OnceLock<String>,
}

/// What the stages of one run share.
pub(super) struct Shared<'a> {
    pub(super) job: &'a CaptureJob<'a>,
    /// `None` if the cache is not used, and all classes are stored in full.
    pub(super) shortcuts: Option<&'a Shortcuts>,
    pub(super) states: Vec<ClassState>,
    pub(super) known_memory: Arc<Budget>,
    work: Mutex<VecDeque<(usize, usize)>>,
    error: Mutex<Option<CaptureError>>,
}

impl<'a> Shared<'a> {
    pub(super) fn new(job: &'a CaptureJob<'a>, todo: &[usize], shortcuts: Option<&'a Shortcuts>) -> Self {
        let classes = job.cut.classes();
        let parts = |at: usize, full| shortcuts.and_then(|it| it.get(&at)).map_or(full, |it| it.reading.parts());
        let states = classes
            .iter()
            .enumerate()
            .map(|(at, class)| ClassState {
                parts_left: AtomicUsize::new(parts(at, class.parts)),
                old: Mutex::new(Recalled::NotYet),
                sorted: Mutex::default(),
                read: Mutex::new(PartRead::default()),
                record_bytes: AtomicU64::new(0),
                failure: OnceLock::new(),
            })
            .collect();
        let mut order: Vec<_> = todo.iter().filter_map(|at| Some((*at, classes.get(*at)?))).collect();
        order.sort_by_key(|(at, class)| (std::cmp::Reverse(class.bytes_estimate), *at));
        let work =
            order.into_iter().flat_map(|(at, class)| (0..parts(at, class.parts)).map(move |part| (at, part))).collect();
        let known_memory = Budget::new(KNOWN_BYTES);
        Self { job, shortcuts, states, known_memory, work: Mutex::new(work), error: Mutex::new(None) }
    }

    /// Runs a stage. If it fails, all others are stopped.
    pub(super) fn guard(&self, stage: impl FnOnce() -> Result<(), CaptureError>) {
        if let Err(error) = stage() {
            self.job.progress.stop.store(true, Ordering::Relaxed);
            let mut first = self.error.lock().unwrap_or_else(PoisonError::into_inner);
            if first.as_ref().is_none_or(|known| is_stop(known) && !is_stop(&error)) {
                *first = Some(error);
            }
        }
    }

    /// How a class is read; `None` for a full scan.
    pub(super) fn reading(&self, class: usize) -> Option<&'a Reading> {
        Some(&self.shortcuts?.get(&class)?.reading)
    }

    /// The next part to read: class and part.
    pub(super) fn next_part(&self) -> Option<(usize, usize)> {
        self.work.lock().unwrap_or_else(PoisonError::into_inner).pop_front()
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.job.progress.stop.load(Ordering::Relaxed)
    }

    /// The error that stopped the run.
    pub(super) fn into_error(self) -> Option<CaptureError> {
        self.error.into_inner().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ClassState {
    /// The old tree, which the first caller loads.
    pub(super) fn old(&self, load: impl FnOnce() -> Option<OldTree>) -> Option<Arc<OldTree>> {
        let mut recalled = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        if matches!(*recalled, Recalled::NotYet) {
            *recalled = load().map_or(Recalled::Nothing, |old| Recalled::Tree(Arc::new(old)));
        }
        match &*recalled {
            Recalled::Tree(old) => Some(Arc::clone(old)),
            _ => None,
        }
    }

    /// The old tree for the builder, which is the last to need it. Other classes may be waiting for its memory.
    pub(super) fn take_old(&self) -> Option<Arc<OldTree>> {
        let mut recalled = self.old.lock().unwrap_or_else(PoisonError::into_inner);
        match std::mem::replace(&mut *recalled, Recalled::Nothing) {
            Recalled::Tree(old) => Some(old),
            _ => None,
        }
    }

    /// Counts a part that was read.
    pub(super) fn add(&self, part: PartRead) {
        let mut read = self.read.lock().unwrap_or_else(PoisonError::into_inner);
        let first = *read == PartRead::default();
        read.expected = match (read.expected, part.expected) {
            (Some(sum), Some(more)) => Some(sum + more),
            (None, more) if first => more,
            _ => None,
        };
        read.captured += part.captured;
        read.bytes += part.bytes;
    }
}

/// Whether an error only says that another stage failed.
fn is_stop(error: &CaptureError) -> bool {
    match error {
        CaptureError::Source(SourceError::Stopped) => true,
        CaptureError::Build { source, .. } => matches!(**source, BuildError::Stopped),
        _ => false,
    }
}
