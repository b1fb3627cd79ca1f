//! A whole snapshot into a database, with a verdict.
//!
//! The plan is made and shown first. What replaces a database that holds data asks, unless `--yes`.

use std::sync::Arc;

use serde::Serialize;
use strongroom_backup::capture::{Progress, SpillArea};
use strongroom_backup::profile::Recovery;
use strongroom_backup::restore::{RestoreJob, plan, restore};
use strongroom_connector::source::{Finding, Severity};
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::id::{RestoreId, SnapshotId};
use strongroom_core::manifest::VerifiedManifest;
use strongroom_depot::store::DepotStore;

use super::report::{self, Restored};
use crate::app::App;
use crate::archive::{Archive, SpoolPlace};
use crate::args::Restore;
use crate::commands::verify::Walk;
use crate::commands::{recovery, shapes};
use crate::failure::{Attempt as _, Exit, Failure};
use crate::render::json::Schema;
use crate::render::progress::{Watch, Watched};
use crate::render::{Output, text};
use crate::room::custodian::OpenSnapshot;
use crate::sources;

#[derive(Serialize)]
struct PlanDocument<'a> {
    snapshot: SnapshotId,
    source: String,
    target: String,
    complete: bool,
    classes: u64,
    records: u64,
    #[serde(flatten)]
    recovery: &'a Recovery,
    findings: &'a [Finding],
}

/// Restores a snapshot.
pub(super) fn run(options: &Restore, app: &App) -> Result<Exit, Failure> {
    let selector = options.snapshot.as_deref().unwrap_or_default();
    let archive = Archive::open(&options.stored, selector, app)?;
    let manifests = archive.manifests();
    let manifest = manifests.select(selector)?;
    let snapshot = archive.custodian().snapshot(manifests, manifest)?;
    let name = manifests.name(manifest.head().source);
    let told = if archive.is_partial() { reach(options, &archive, manifest)? } else { Vec::new() };
    into_target(options, app, &archive.spool()?, &name, (snapshot, told))
}

/// How far this host can restore a snapshot by itself: it is read from end to end. Refuses what could not be finished.
fn reach(options: &Restore, archive: &Archive, manifest: &VerifiedManifest) -> Result<Vec<Finding>, Failure> {
    let mut walk = Walk::new(archive.custodian(), archive.manifests(), Arc::default());
    walk.snapshot(manifest);
    let lacking: Vec<Finding> = walk
        .into_findings()
        .into_iter()
        .map(|it| Finding { severity: Severity::Incomplete, subject: it.subject, message: it.message })
        .collect();
    let Some(first) = lacking.first() else {
        let message = "has all of the snapshot, and needs no depot for it".to_owned();
        return Ok(vec![Finding { severity: Severity::Info, subject: "this host".to_owned(), message }]);
    };
    if options.plan {
        return Ok(lacking);
    }
    let what =
        format!("this host lacks some of the snapshot, which only depots have: {}: {}", first.subject, first.message);
    let failure = Failure::new(Code::NotFound, what);
    Err(failure
        .advise("Restore single classes with --class, an older snapshot, or from a depot: without --from-agent."))
}

/// Restores an opened snapshot, whatever opened it; `told` is what is known of it before.
pub(in crate::commands) fn into_target(
    options: &Restore,
    app: &App,
    place: &SpoolPlace,
    name: &str,
    (snapshot, told): (OpenSnapshot, Vec<Finding>),
) -> Result<Exit, Failure> {
    let id = RestoreId(random_array(app.entropy.as_ref()).attempt(|| "can't make an id for the restore")?);
    // What is lacking may be why there is no plan.
    let lacking = told.iter().filter(|it| it.severity == Severity::Incomplete);
    let tell = |_: &Failure| {
        lacking.clone().for_each(|it| app.output.warn(format!("only depots have {}: {}", it.subject, it.message)));
    };
    let found = planned(options, app, place, &snapshot, id).inspect_err(tell)?;
    let recovery = recovery::of(&snapshot).inspect_err(tell)?;
    let planned = [told, found].concat();
    show_plan(&app.output, name, &snapshot, options, &planned);
    recovery::show_needs(&app.output, &recovery);
    if options.plan {
        let head = snapshot.manifest.head();
        app.output.document(
            Schema::RestorePlan,
            &PlanDocument {
                snapshot: head.snapshot,
                source: name.to_owned(),
                target: sources::shown(&options.to),
                complete: head.complete,
                classes: head.classes.len() as u64,
                records: head.totals.records,
                recovery: &recovery,
                findings: &planned,
            },
        );
        return Ok(Exit::Done);
    }
    if options.over && !options.yes {
        let target = sources::shown(&options.to);
        super::confirm(&format!("Replace what is in {target}?"), "the restore would replace a database")?;
    }
    let restored_snapshot = snapshot.manifest.head().snapshot;
    let mut restored = carry_out(options, app, place, snapshot, id, recovery)?;
    // What the plan said is told already.
    restored.outcome.findings.retain(|finding| !planned.contains(finding));
    let mut broken = restored.outcome.verdict.references_broken;
    if restored.outcome.published {
        let (count, findings) = sources::broken_references(&options.to, broken);
        broken = count;
        let known = &mut restored.outcome.findings;
        let new: Vec<Finding> = findings.into_iter().filter(|finding| !known.contains(finding)).collect();
        known.extend(new);
    }
    let target = sources::shown(&options.to);
    report::show(&app.output, &target, restored_snapshot, &restored, broken);
    let Some(failure) = report::failure(&target, &restored.outcome) else { return Ok(Exit::Done) };
    app.output.found(&failure);
    Ok(Exit::Found(failure.code()))
}

/// What the target says of the restore before anything is written.
fn planned(
    options: &Restore,
    app: &App,
    place: &SpoolPlace,
    snapshot: &OpenSnapshot,
    id: RestoreId,
) -> Result<Vec<Finding>, Failure> {
    with_job(options, app, place, snapshot, &Progress::default(), &text::short(id), plan)?
        .attempt(|| format!("can't restore into {}", sources::shown(&options.to)))
}

/// Loads, checks and publishes.
fn carry_out(
    options: &Restore,
    app: &App,
    place: &SpoolPlace,
    mut snapshot: OpenSnapshot,
    id: RestoreId,
    recovery: Recovery,
) -> Result<Restored, Failure> {
    let began = app.clock.monotonic();
    // Every record is written once and read back once.
    let progress = Arc::new(Progress::expecting(snapshot.manifest.head().totals.records.saturating_mul(2)));
    snapshot.heed(Arc::clone(&progress));
    let watched = Watched {
        doing: format!("restoring {}", snapshot.body.source_name),
        schema: Schema::Restore,
        progress: Arc::clone(&progress),
    };
    let watch = Watch::start(&app.output, &app.clock, watched);
    let outcome = with_job(options, app, place, &snapshot, &progress, &text::short(id), restore);
    drop(watch);
    let outcome = outcome?.attempt(|| format!("the restore into {} failed", sources::shown(&options.to)))?;
    Ok(Restored { id, outcome, recovery, took: app.clock.monotonic().since(began) })
}

fn with_job<T>(
    options: &Restore,
    app: &App,
    place: &SpoolPlace,
    snapshot: &OpenSnapshot,
    progress: &Progress,
    token: &str,
    run: impl FnOnce(&RestoreJob<'_, DepotStore>) -> T,
) -> Result<T, Failure> {
    let target = sources::target(options)?;
    let spool = SpillArea::new(Arc::clone(&place.disk), place.folder, app.entropy.as_ref());
    let spool = Arc::new(spool.map_err(|error| Failure::because(Code::VolumeFailed, "can't use the spool", error))?);
    let view = snapshot.view()?;
    Ok(run(&RestoreJob {
        view: &view,
        target: target.as_ref(),
        over: options.over,
        token,
        loaders: options.loaders.unwrap_or(app.readers).max(1),
        options: options.choices.options(),
        spool: &spool,
        progress,
    }))
}

fn show_plan(output: &Output, name: &str, snapshot: &OpenSnapshot, options: &Restore, planned: &[Finding]) {
    let head = snapshot.manifest.head();
    output.say(format!(
        "Restore snapshot {} of {name}, taken {}, into {}: {} in {}.",
        text::short(head.snapshot),
        text::time(head.started),
        sources::shown(&options.to),
        text::plural(head.totals.records, "record", "records"),
        text::plural(head.classes.len() as u64, "class", "classes"),
    ));
    if !head.complete {
        output.warn("the snapshot is incomplete: what it lacks can't be restored. `strongroom show` lists that");
    }
    shapes::show_findings(output, planned, true);
}
