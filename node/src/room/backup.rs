//! Runs a backup in this process, in a room that is not `up`.

use std::cell::RefCell;
use std::sync::Arc;

use strongroom_agent::daemon::job::JobOptions;
use strongroom_agent::hooks::thaw_what_is_left;
use strongroom_agent::sets::SetBarrier;
use strongroom_agent_state::history::{self, RunRecord};
use strongroom_agent_state::registered::RegisteredSource;
use strongroom_backup::capture::backup::BackupOutcome;
use strongroom_backup::snapshot::progress::Progress;
use strongroom_backup::snapshot::rate_limit::RateLimiter;
use strongroom_connector::source::Finding;
use strongroom_coordinator::state::catalog::retention::suspects;
use strongroom_coordinator::state::query;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_core::id::RunId;
use strongroom_core::time::WallTime;
use strongroom_model::failure::{Attempt as _, ErrorDetails, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::installation::agents::{BackupReport, BackupRequest};
use strongroom_operations::installation::observer::Operation;
use strongroom_operations::read::profiles;
use strongroom_platform::disk::Disk;
use strongroom_repository::Depot;
use strongroom_repository::manifests::RunFacts;

use super::coordinator::state_unreadable;
use super::repository::{Output, RoomRepository};
use super::{Room, sources};

/// A rate limiter, if there is a limit.
pub(crate) fn limiter(client: &Client, bytes_per_second: Option<u64>) -> Option<Arc<RateLimiter>> {
    bytes_per_second.map(|most| Arc::new(RateLimiter::new(most, Arc::clone(&client.clock))))
}

/// Takes a snapshot, as a run with this id.
pub fn backup(
    client: &Client,
    request: &BackupRequest<'_>,
    run: RunId,
    set: Option<&dyn SetBarrier>,
) -> Result<BackupReport, Failure> {
    let room = &Room::of(client)?;
    let source = &sources::named(room, request.source)?;
    profiles::choice(request.profile.unwrap_or(&source.facts.profile))?;
    if source.is_imported() && room.agent().imports(source.facts.id).is_ok_and(|it| it.staged.is_none()) {
        source.require_database().attempt(|| "can't take a backup")?;
    }
    let began = client.clock.monotonic();
    let _source_lock = room.lock_source(source.facts.id, &source.name)?;
    let (outcome, early_findings) = take(client, room, source, request, run, set)?;
    // The snapshot is committed and stored, even if the rest fails.
    let finished = room.open_coordinator().and_then(|mut coordinator| {
        if let Err(failure) = room.save_findings(source.facts.id, coordinator.rows()) {
            client.warn(failure.chain().join(": "));
        }
        let findings = suspects::state(coordinator.rows(), source.facts.id).attempt(state_unreadable)?;
        Ok((coordinator.finish_run(run, outcome.snapshot)?, findings))
    });
    let (protected, findings) =
        finished.inspect_err(|failure| client.warn(failure.chain().join(": "))).unwrap_or_default();
    let duration_ms = text::ms(client.clock.monotonic().since(began));
    let facts = RunFacts { bytes_read: outcome.bytes_read, bytes_stored: outcome.bytes_stored, duration_ms };
    if let Err(failure) = room.add_run(source.facts.id, outcome.snapshot, facts) {
        client.warn(format!("can't record the run: {failure}"));
    }
    if let Err(failure) = room.apply_retention(source.facts.id) {
        client.warn(failure.chain().join(": "));
    }
    Ok(BackupReport {
        source: source.name.clone(),
        totals: outcome.totals(),
        details: outcome.details(),
        duration_ms,
        protected,
        comparison: findings.assess(outcome.sequence),
        places: vec![room.settings().depot_name().to_owned()],
        interval: None,
        early_findings,
    })
}

/// Starts the run, and has the embedded agent take and deliver its snapshot. Also returns the findings that were reported
/// before the first row was read.
fn take(
    client: &Client,
    room: &Room,
    source: &RegisteredSource,
    request: &BackupRequest<'_>,
    run: RunId,
    set: Option<&dyn SetBarrier>,
) -> Result<(BackupOutcome, Vec<Finding>), Failure> {
    let (id, name, context) = (source.facts.id, source.name.as_str(), room.job_context(client)?);
    let markers = thaw(room, source)?;
    let _depot_lock = room.lock_depot()?;
    let progress =
        Arc::new(Progress { pace: limiter(client, context.settings.read_bytes_s_max), ..Progress::default() });
    let tracker = client.track(Operation::Backup, format!("backing up {name}"), &progress);
    let (plan, fault) = room.prepare_backup(id, name)?;
    if let Some(fault) = fault {
        client.warn(fault.chain().join(": "));
    }
    let is_damaged = room.is_chain_damaged(id)?;
    if is_damaged {
        client.warn(format!("earlier snapshots of {name} have corrupt or missing files, so this backup is a full one"));
    }
    let quota = room.read_coordinator()?.require_quota(id, name);
    let mut coordinator = room.open_coordinator()?;
    let policy = query::contract(coordinator.rows(), &id).attempt(state_unreadable)?;
    let known = suspects::context(coordinator.rows(), id, client.clock.wall()).attempt(state_unreadable)?;
    let mut known = context.with_own_restores(source, known);
    // Without a plan there is a gap in the manifests, which may be a base.
    known.allows_delta_manifests = Some(coordinator.enable_compact_history()? && plan.is_some());
    coordinator.start_run(run, id, name)?;
    drop(coordinator);

    let early_findings = RefCell::new(Vec::new());
    let on_findings = |findings: &[Finding]| {
        tracker.findings(findings);
        early_findings.borrow_mut().extend_from_slice(findings);
    };
    let contract = policy.as_ref().map(BackupPolicyDocument::contract);
    let take_into = |depot: &Depot, output: Output| {
        let options = JobOptions {
            source,
            repository: &RoomRepository { depot, output },
            policy: contract,
            profile: request.profile,
            tags: request.tags,
            is_full: request.is_full || is_damaged,
            readers: Some(client.readers_or_default(request.readers)),
            progress: &progress,
            set,
        };
        context.take_embedded(&options, &known, client.scan, &markers, &on_findings)
    };
    let (what, rate_limit) =
        (format!("the backup of {name} failed"), limiter(client, context.settings.bandwidth_bytes_s_max));
    let started = client.clock.wall();
    let taken = quota.and_then(|()| match plan {
        Some(plan) => room.host_upload(plan.limited(rate_limit), &what, |upload, depot| {
            let spool = upload.spool.clone();
            upload.during(run, &progress, || take_into(depot, Output::Spool(spool.with_policy(contract))))
        }),
        None => room.receiving_repositories().and_then(|repositories| {
            let depot = repositories.of(id).attempt(|| &what)?;
            take_into(&depot, Output::Uncommitted(id, rate_limit)).attempt(|| &what)
        }),
    });
    let taken = taken.map_err(|failure| {
        // If this fails too, the next run abandons this one.
        room.open_coordinator().and_then(|mut coordinator| coordinator.fail_run(run, id, failure.code())).ok();
        room.with_spool_advice(failure, id, name)
    });
    history::append(room.agent(), id, record(client, run, started, taken.as_ref()), room.entropy());
    Ok((taken?, early_findings.into_inner()))
}

/// The entry for a run in its source's history.
fn record(client: &Client, run: RunId, started: WallTime, taken: Result<&BackupOutcome, &Failure>) -> RunRecord {
    let (run, ended) = (Some(run), client.clock.wall());
    match taken {
        Ok(outcome) => history::of_outcome(run, started, ended, outcome),
        Err(failure) => {
            let error = ErrorDetails { causes: vec![failure.causes()], next: Some(failure.next().to_owned()) };
            RunRecord { run, started, ended, snapshot: None, failed: failure.code().number(), error: Some(error) }
        }
    }
}

/// Thaws an application that an interrupted backup or daemon left frozen. Returns the place for new freeze markers: the
/// source's own directory, because other processes may be backing up other sources.
fn thaw(room: &Room, source: &RegisteredSource) -> Result<Arc<dyn Disk>, Failure> {
    let markers = room.disk_of(&room.agent_dir(source.facts.id))?;
    for disk in [&markers, room.agent().disk()] {
        thaw_what_is_left(disk).attempt(|| format!("can't find out whether {} is still frozen", source.name))?;
    }
    Ok(markers)
}
