//! Runs the capture pipeline: reading workers, one tree builder, compressors and one writer.
//!
//! Each runs on its own thread. The queues between them are bounded, so a slow depot applies backpressure to the
//! source. The first error stops all stages and is the one reported.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use crossbeam_channel::{Receiver, RecvTimeoutError, bounded};
use strongroom_connector::caveat::UNREADABLE;
use strongroom_connector::source::{Finding, SourceClass};

use super::class::build_classes;
use super::framer::{compress_frames, write_frames};
use super::job::{CaptureError, CaptureJob, CaptureOutcome, ClassScan, Mode};
use super::output::{NullOutput, Output};
use super::shared::Shared;
use super::shortcut::Shortcuts;
use super::worker::read_lane;
use crate::snapshot::view::KnownChanges;

/// Compressed and plain frames that wait between stages.
const FRAMES_WAITING: usize = 16;

/// How often the cut is asked whether it must be given up.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Threads that compress.
const COMPRESSORS: usize = 2;

/// Why the source could not read some classes, by their positions in the view.
#[derive(Default)]
pub(crate) struct Unreadable(BTreeMap<usize, String>);

impl Unreadable {
    /// Marks the classes as skipped, and returns a finding for each.
    pub(crate) fn mark(self, classes: &mut [SourceClass]) -> Vec<Finding> {
        let mark = |(at, reason): (usize, String)| {
            let class = classes.get_mut(at)?;
            class.skipped = Some(format!("{UNREADABLE}: {reason}"));
            Some(Finding::incomplete(&class.schema.name, format!("its records could not be read: {reason}")))
        };
        self.0.into_iter().filter_map(mark).collect()
    }
}

/// The outcome of a capture, with how each class was read.
#[derive(Default)]
pub(crate) struct Captured {
    pub outcome: CaptureOutcome,
    pub unreadable: Unreadable,
    /// By position in the view.
    pub scans: BTreeMap<usize, ClassScan>,
    /// The changes of the classes that have many.
    pub known: Vec<KnownChanges>,
}

/// Runs a capture to its end. When storing, a class that the source reports as unreadable has no outcome.
pub fn capture(job: &CaptureJob<'_>, output: &mut dyn Output) -> Result<CaptureOutcome, CaptureError> {
    capture_with(job, &Shortcuts::new(), output).map(|captured| captured.outcome)
}

/// The same, reading only the changes of the classes that have a shortcut.
pub(crate) fn capture_with(
    job: &CaptureJob<'_>,
    shortcuts: &Shortcuts,
    output: &mut dyn Output,
) -> Result<Captured, CaptureError> {
    let mut captured = Captured::default();
    let mut todo: Vec<usize> = (0..job.cut.classes().len()).collect();
    todo.retain(|at| job.cut.classes().get(*at).is_some_and(|class| class.skipped.is_none()));
    todo = run_once(job, output, &todo, Some(shortcuts), &mut captured)?;
    // Classes whose cache failed are read again and stored in full.
    while !todo.is_empty() {
        todo = run_once(job, output, &todo, None, &mut captured)?;
    }
    Ok(captured)
}

/// The trees that the shortcuts lead to, without storing anything. Other classes have no outcome.
pub(crate) fn try_shortcuts(job: &CaptureJob<'_>, shortcuts: &Shortcuts) -> Result<CaptureOutcome, CaptureError> {
    let (mut captured, todo) = (Captured::default(), shortcuts.keys().copied().collect::<Vec<_>>());
    run_once(&CaptureJob { mode: Mode::Compare, ..*job }, &mut NullOutput, &todo, Some(shortcuts), &mut captured)?;
    for counter in [&job.progress.records, &job.progress.bytes, &job.progress.classes] {
        counter.store(0, Ordering::Relaxed);
    }
    Ok(captured.outcome)
}

/// Runs all stages over some classes, and gives those that must be read again.
fn run_once(
    job: &CaptureJob<'_>,
    output: &mut dyn Output,
    todo: &[usize],
    shortcuts: Option<&Shortcuts>,
    captured: &mut Captured,
) -> Result<Vec<usize>, CaptureError> {
    captured.outcome.classes.resize(job.cut.classes().len(), None);
    if todo.is_empty() {
        return Ok(Vec::new());
    }
    let shared = Shared::new(job, todo, shortcuts);
    let (done_to, done) = bounded(todo.len().max(1));
    let (plain_to, plain) = bounded(FRAMES_WAITING);
    let (packed_to, packed) = bounded(FRAMES_WAITING);
    let mut again = Vec::new();
    let (ended_to, ended) = bounded::<()>(0);
    std::thread::scope(|scope| {
        scope.spawn(|| shared.guard(|| watch(&shared, &ended)));
        for lane in 0..job.lanes {
            let done_to = done_to.clone();
            let shared = &shared;
            scope.spawn(move || shared.guard(|| read_lane(shared, lane, &done_to)));
        }
        drop(done_to);
        for _ in 0..COMPRESSORS {
            let (plain, packed_to, shared) = (plain.clone(), packed_to.clone(), &shared);
            scope.spawn(move || shared.guard(|| compress_frames(&plain, &packed_to)));
        }
        drop((plain, packed_to));
        let shared = &shared;
        let (captured, again) = (&mut *captured, &mut again);
        scope.spawn(move || {
            shared.guard(|| build_classes(shared, &done, plain_to, captured, again));
            drop(ended_to);
        });
        let written = write_frames(&packed, output, &|| shared.is_stopped());
        // A writer that failed must not let the compressors wait for it.
        drop(packed);
        shared.guard(|| written);
    });
    captured
        .unreadable
        .0
        .extend(shared.states.iter().enumerate().filter_map(|(at, it)| Some((at, it.failure.get()?.clone()))));
    shared.into_error().map_or(Ok(again), Err)
}

/// Asks the cut now and then whether it must be given up, until the last class is built.
fn watch(shared: &Shared<'_>, ended: &Receiver<()>) -> Result<(), CaptureError> {
    while ended.recv_timeout(CHECK_EVERY) == Err(RecvTimeoutError::Timeout) {
        shared.job.cut.check()?;
    }
    Ok(())
}
