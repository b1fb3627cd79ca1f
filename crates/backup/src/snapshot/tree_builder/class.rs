//! Builds the classes one at a time, as each finishes being read.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use crossbeam_channel::{Receiver, Sender, bounded};
use strongroom_connector::source::PartRead;
use strongroom_core::id::ClassId;
use strongroom_core::tree::leaf::LeafContext;
use strongroom_core::tree::params::{TreeParams, class_root};

use super::build::{BuildError, Built, ClassBuild};
use super::framer::{Framer, PlainItem};
use super::job::{CaptureError, CaptureJob, ClassOutcome, ClassScan, Mode};
use super::merge::{Counters, Differences, MergeError};
use super::previous_tree::{LEAVES_AHEAD, OldParts, OldTree};
use super::run::Captured;
use super::shared::Shared;
use super::sorter::{Merged, Sorted};
use crate::snapshot::cache::{ClassWriter, IndexedLeaves, IndexedTree, TaggedWriter};
use crate::snapshot::view::KnownChanges;

/// From so many changed records on, another thread decodes their old leaves.
const READ_AHEAD_RECORDS_MIN: u64 = 200;

/// If so many records have changed, and at least this fraction of their class, detection will probably examine each. They
/// are kept for it, up to so many bytes in all.
const MASS_RECORDS_MIN: u64 = 200;
const MASS_DIVISOR: u64 = 50;
const KNOWN_BYTES_MAX: usize = 96 << 20;

/// Builds each class whose rows are all read; `again` gets those that must be read anew and stored whole.
pub(super) fn build_classes(
    shared: &Shared<'_>,
    done: &Receiver<usize>,
    to: Sender<PlainItem>,
    Captured { outcome, scans, known, .. }: &mut Captured,
    again: &mut Vec<usize>,
) -> Result<(), CaptureError> {
    let mut framer = Framer::new(to);
    for class in done {
        let name = || shared.job.cut.classes().get(class).map_or_else(String::new, |class| class.schema.name.clone());
        match build_class(shared, class, &mut framer, known) {
            Ok(built) => {
                if let Some((slot, (built, scan))) = outcome.classes.get_mut(class).zip(built) {
                    *slot = Some(built);
                    scans.insert(class, scan);
                }
                shared.job.progress.classes.fetch_add(1, Ordering::Relaxed);
            }
            Err(BuildError::SnapshotCache(_)) => {
                outcome.cache_is_broken = true;
                again.push(class);
            }
            // Its file in the index is written anew, so no other class suffers.
            Err(BuildError::OldNodes(_) | BuildError::Merge(MergeError::Index(_))) => again.push(class),
            // The source returned a row that it had reported as unchanged.
            Err(BuildError::Merge(MergeError::DuplicateKey)) if shared.reading(class).is_some() => again.push(class),
            Err(error) => return Err(CaptureError::Build { class: name(), source: Box::new(error) }),
        }
    }
    framer.finish().map_err(|source| CaptureError::Build { class: String::new(), source: Box::new(source) })
}

fn build_class(
    shared: &Shared<'_>,
    class: usize,
    framer: &mut Framer,
    known: &mut Vec<KnownChanges>,
) -> Result<Option<(ClassOutcome, ClassScan)>, BuildError> {
    let job = shared.job;
    let (Some(state), Some(info), Some(base)) =
        (shared.states.get(class), job.cut.classes().get(class), job.bases.get(class))
    else {
        return Ok(None);
    };
    let old = state.take_old();
    let old = old.as_deref();
    let read = *state.read.lock().unwrap_or_else(PoisonError::into_inner);
    let record_bytes = state.record_bytes.load(Ordering::Relaxed);
    let params = base.params.unwrap_or_else(|| TreeParams::calc(read.captured, record_bytes));
    let Sorted { runs, beside } = std::mem::take(&mut *state.sorted.lock().unwrap_or_else(PoisonError::into_inner));
    if state.failure.get().is_some() {
        return Ok(None);
    }
    let built = if let Some(old) = old.filter(|old| runs.is_empty() && old.index.tag.is_some() && old.retains_all()) {
        unchanged(&old.index)
    } else {
        let new = Merged::new(runs, job.spool).map_err(MergeError::from)?;
        let file = old.and(job.index).map(|index| index.class(base.class));
        let leaves = file.map(IndexedLeaves::open).transpose().map_err(MergeError::from)?;
        let (context, touched) =
            (LeafContext::new(job.ids.clone(), &info.schema), old.map_or(0, OldTree::touched_records));
        let is_mass_change =
            old.is_some_and(|old| touched >= MASS_RECORDS_MIN.max(old.index.top.records / MASS_DIVISOR));
        let room = KNOWN_BYTES_MAX.saturating_sub(known.iter().map(KnownChanges::bytes).sum());
        let ahead = file.filter(|_| touched >= READ_AHEAD_RECORDS_MIN).and_then(|it| IndexedLeaves::open(it).ok());
        let (ahead_to, read_ahead) = bounded(LEAVES_AHEAD);
        let build = ClassBuild {
            context: context.clone(),
            params,
            mode: job.mode,
            image: job.image,
            old_nodes: file.map(|it| it.nodes()).transpose().map_err(BuildError::OldNodes)?.unwrap_or_default(),
            beside: &beside,
            index: TaggedWriter::new(index_writer(job, base.class), job.ids),
            sink: &mut |id, kind, body| framer.push(id, kind, body),
            is_stopped: &|| shared.is_stopped(),
            read_ahead: ahead.is_some().then_some(read_ahead),
            known_bytes_max: if is_mass_change && job.mode == Mode::Store { room } else { 0 },
        };
        std::thread::scope(|scope| {
            if let Some((tree, leaves)) = old.zip(ahead) {
                scope.spawn(move || OldParts::new(job.image, &context).send_touched(tree, leaves, &ahead_to));
            }
            build.run(old.zip(leaves), new)
        })?
    };
    known.extend(built.known);
    let Differences { tally, has_unversioned_change } = built.differences;
    let (is_shortcut, tag) = (shared.reading(class).is_some(), built.index.as_ref().ok().copied().flatten());
    let unread = if is_shortcut { tally.records.saturating_sub(read.captured) } else { 0 };
    job.progress.records.fetch_add(unread, Ordering::Relaxed);
    let schema = info.schema.digest(job.ids);
    let outcome = ClassOutcome {
        class: base.class,
        root: class_root(job.ids, params, &schema, built.top),
        schema,
        params,
        top: built.top,
        tally,
        read: PartRead { captured: read.captured + unread, expected: read.expected.map(|it| it + unread), ..read },
        record_bytes: if is_shortcut { built.record_bytes } else { record_bytes },
        incremental: old.is_some(),
        uncached: built.index.err().map(|error| error.to_string()),
    };
    Ok(Some((outcome, ClassScan { is_shortcut, records_read: read.captured, has_unversioned_change, tag })))
}

/// The result for a class that keeps its tree and its index file.
fn unchanged(tree: &IndexedTree) -> Built {
    let tally = Counters { records: tree.top.records, ..Counters::default() };
    let differences = Differences { tally, has_unversioned_change: false };
    Built { top: Some(tree.top), differences, record_bytes: tree.record_bytes, index: Ok(tree.tag), known: None }
}

/// Where the new tree's index goes.
fn index_writer<'a>(job: &CaptureJob<'a>, class: ClassId) -> ClassWriter<'a> {
    match (job.mode, job.index) {
        (Mode::Store, Some(index)) => index.class(class).write(),
        _ => ClassWriter::nowhere(),
    }
}
