//! Builds the classes one at a time, as each finishes being read.

use std::sync::PoisonError;
use std::sync::atomic::Ordering;

use crossbeam_channel::{Receiver, Sender};
use strongroom_core::id::ClassId;
use strongroom_core::tree::leaf::LeafContext;
use strongroom_core::tree::params::{TreeParams, class_root};

use super::build::{BuildError, Built, ClassBuild};
use super::framer::{Framer, PlainItem};
use super::job::{CaptureError, CaptureJob, CaptureOutcome, ClassOutcome, Mode};
use super::known::Known;
use super::merge::MergeError;
use super::previous_tree::{OldNode, OldRecords};
use super::shared::Shared;
use super::sorter::{Merged, Sorted};
use crate::cache::index::ClassWriter;

/// Builds each class whose rows are all read; `again` gets those that must be read anew and stored whole.
pub(super) fn build_classes(
    shared: &Shared<'_>,
    done: &Receiver<usize>,
    to: Sender<PlainItem>,
    outcome: &mut CaptureOutcome,
    again: &mut Vec<usize>,
) -> Result<(), CaptureError> {
    let mut framer = Framer::new(to);
    for class in done {
        let name = || shared.job.cut.classes().get(class).map_or_else(String::new, |class| class.schema.name.clone());
        match build_class(shared, class, &mut framer) {
            Ok(built) => {
                if let Some(slot) = outcome.classes.get_mut(class) {
                    *slot = built;
                }
                shared.job.progress.classes.fetch_add(1, Ordering::Relaxed);
            }
            Err(BuildError::SnapshotCache(_)) => {
                outcome.cache_is_broken = true;
                again.push(class);
            }
            // Its file in the index is written anew, so no other class suffers.
            Err(BuildError::OldNodes(_) | BuildError::Merge(MergeError::Index(_))) => again.push(class),
            Err(error) => return Err(CaptureError::Build { class: name(), source: Box::new(error) }),
        }
    }
    framer.finish().map_err(|source| CaptureError::Build { class: String::new(), source: Box::new(source) })
}

fn build_class(shared: &Shared<'_>, class: usize, framer: &mut Framer) -> Result<Option<ClassOutcome>, BuildError> {
    let job = shared.job;
    let (Some(state), Some(info), Some(base)) =
        (shared.states.get(class), job.cut.classes().get(class), job.bases.get(class))
    else {
        return Ok(None);
    };
    let known = state.take_known();
    let known = known.as_deref();
    let read = *state.read.lock().unwrap_or_else(PoisonError::into_inner);
    let record_bytes = state.record_bytes.load(Ordering::Relaxed);
    let params = base.params.unwrap_or_else(|| TreeParams::calc(read.captured, record_bytes));
    let Sorted { runs, beside } = std::mem::take(&mut *state.sorted.lock().unwrap_or_else(PoisonError::into_inner));
    if state.failure.get().is_some() {
        return Ok(None);
    }
    let new = Merged::new(runs, job.spool).map_err(MergeError::from)?;
    let (old, old_nodes) = old_records(job, base.class, known)?;
    let build = ClassBuild {
        context: LeafContext::new(job.ids.clone(), &info.schema),
        params,
        mode: job.mode,
        image: job.image,
        old_nodes,
        beside: &beside,
        index: index_writer(job, base.class),
        sink: &mut |id, kind, body| framer.push(id, kind, body),
        is_stopped: &|| shared.is_stopped(),
    };
    let Built { top, tally, index } = build.run(old, new)?;
    let schema = info.schema.digest(job.ids);
    let root = class_root(job.ids, params, &schema, top);
    Ok(Some(ClassOutcome {
        class: base.class,
        root,
        schema,
        params,
        top,
        tally,
        read,
        record_bytes,
        incremental: known.is_some(),
        uncached: index.err().map(|error| error.to_string()),
    }))
}

/// The old tree's records and nodes; none where nothing is known.
fn old_records<'a>(
    job: &CaptureJob<'a>,
    class: ClassId,
    known: Option<&'a Known>,
) -> Result<(OldRecords<'a>, Vec<OldNode>), BuildError> {
    let (Some(known), Some(index)) = (known, job.index) else {
        return Ok((OldRecords::new(None, None), Vec::new()));
    };
    let class = index.class(class);
    let nodes = class.nodes().map_err(BuildError::OldNodes)?;
    let leaves = class.leaves().map_err(MergeError::from)?;
    Ok((OldRecords::new(Some(leaves), Some(known)), nodes))
}

/// Where the new tree's index goes.
fn index_writer<'a>(job: &CaptureJob<'a>, class: ClassId) -> ClassWriter<'a> {
    match (job.mode, job.index) {
        (Mode::Store, Some(index)) => index.class(class).write(),
        _ => ClassWriter::nowhere(),
    }
}
