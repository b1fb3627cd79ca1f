//! A full restore into a system that has no staging location.

use std::sync::atomic::Ordering;

use strongroom_connector::journal::Journals;
use strongroom_connector::source::SourceError;
use strongroom_connector::target::{ClassReader, FeedVisitor, LoadPlan, UpsertTarget};
use strongroom_core::record::ClassSchema;

use super::execute::{RestoreError, RestoreJob, RestoreOutcome};
use super::verification::{ClassVerification, Verification};
use crate::snapshot::view::{ClassView, ObjectStore, with_reader};

/// Calls a connector with a reader of the snapshot's records.
pub(super) fn with_records<S: ObjectStore, T>(
    job: &RestoreJob<'_, S>,
    call: impl FnOnce(&ClassReader<'_>) -> Result<T, SourceError>,
) -> Result<T, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    Ok(with_reader(job.view, |read| {
        call(&|schema: &ClassSchema, visit: &mut FeedVisitor<'_>| {
            read(schema, &mut |record| {
                job.progress.records.fetch_add(1, Ordering::Relaxed);
                if job.progress.stop.load(Ordering::Relaxed) { Err(SourceError::Stopped) } else { visit(record) }
            })
        })
    })??)
}

/// Lets the target write and verify the snapshot's records.
pub(super) fn restore<S: ObjectStore>(
    job: &RestoreJob<'_, S>,
    target: &dyn UpsertTarget,
    plan: &LoadPlan<'_>,
    journals: Journals<'_>,
) -> Result<RestoreOutcome, RestoreError>
where
    S::Error: std::error::Error + Send + Sync + 'static,
{
    let upserted = with_records(job, |records| target.restore_journaled(plan, records, journals))?;
    let verify = |class: ClassView<'_, S>| {
        let (expected, found) = (class.entry().records, upserted.matching.get(class.name()).copied());
        let equal = found.unwrap_or(0) == expected;
        ClassVerification { class: class.name().to_owned(), expected, found, equal, allowed: 0 }
    };
    let classes = job.view.classes().map(verify).collect();
    Ok(RestoreOutcome {
        records_written: upserted.written,
        findings: upserted.findings,
        verdict: Verification { classes, is_by_record: true, ..Verification::default() },
        published: true,
        set_aside: None,
    })
}
