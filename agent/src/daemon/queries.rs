//! Runs the jobs that read a source and store nothing: drift, inspection, `source test` and the check of references.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use strongroom_backup::capture::backup::{log_readiness, masked_refusal};
use strongroom_backup::capture::checkpoint::CheckpointStore;
use strongroom_backup::capture::inspection::InspectionReport;
use strongroom_backup::capture::source_test::check_reads;
use strongroom_backup::snapshot::cache::recent::Recent;
use strongroom_backup::snapshot::integrity::{CheckJob, ProductRules, check_cut};
use strongroom_backup::snapshot::profile::is_masking;
use strongroom_backup::snapshot::spill::SpillArea;
use strongroom_connector::log::Readiness;
use strongroom_connector::source::{CaptureOptions, Source as _};
use strongroom_core::digest::IdFunctions;
use strongroom_core::entropy::random_array;
use strongroom_core::error::Code;
use strongroom_core::graph::TupleKey;
use strongroom_core::manifest::UnverifiedManifest;
use strongroom_platform::clock::pause;
use strongroom_proto::common::v1::JobKind;

use super::agent_state::AgentState;
use super::job::{JobError, JobOptions};
use super::requests::{Job, Report};
use crate::folder::AgentFolder;
use crate::report::Failed;

/// The interval between checks whether the agent is stopping.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The maximum number of examples of one kind of violation.
const EXAMPLES_MAX: usize = 1_000;

/// Runs a job to its end, and publishes the result.
pub(super) async fn run(agent: Arc<AgentState>, job: Arc<Job>) {
    let kind = job.request.kind();
    if matches!(kind, JobKind::Policy | JobKind::Release) {
        super::continuous::refresh(&agent, job.source).await;
    }
    if kind == JobKind::Policy {
        let refreshed = agent.refresh_policy(job.source).await;
        return job.finish(&agent, refreshed.and_then(|()| Report::new(&(), &(), 0)));
    }
    // All jobs except `Inspect` and `Continuous` use the source's cache directory as a backup does, so they take the
    // source's lock.
    let _source_lock = if matches!(kind, JobKind::Inspect | JobKind::Continuous) {
        None
    } else {
        Some(agent.source_lock(job.source).await)
    };
    if kind == JobKind::Release {
        agent.release(job.source).await;
        return job.finish(&agent, Report::new(&(), &(), 0));
    }
    let (own_agent, own_job) = (Arc::clone(&agent), Arc::clone(&job));
    let mut running = tokio::task::spawn_blocking(move || match kind {
        JobKind::Drift => compare(&own_agent, &own_job),
        JobKind::Inspect => inspect(&own_agent, &own_job),
        JobKind::Continuous => check_log(&own_agent, &own_job),
        JobKind::Test => test(&own_agent, &own_job),
        JobKind::References => check_references(&own_agent, &own_job),
        JobKind::Backup
        | JobKind::History
        | JobKind::Describe
        | JobKind::Unsent
        | JobKind::Release
        | JobKind::Policy
        | JobKind::Sync
        | JobKind::Unspecified => {
            Err(Failed::new(Code::AgentUnavailable, "the agent does not support this kind of job"))
        }
    });
    let outcome = loop {
        tokio::select! {
            outcome = &mut running => break outcome.unwrap_or_else(|_| Err(JobError::Died.into())),
            () = pause(STOP_CHECK_INTERVAL) => drop(job.progress.stop.fetch_or(agent.is_stopping(), Ordering::Relaxed)),
        }
    };
    if let Err(failed) = &outcome {
        tracing::warn!(source = %job.source, job = kind.as_str_name(), code = %failed.code, why = failed.why(), "a job has failed");
    }
    job.finish(&agent, outcome);
}

fn inspect(agent: &AgentState, job: &Job) -> Result<Report, Failed> {
    let registered = agent.context().registered(job.source)?;
    let source = agent.context().open_source(&registered, job.profile())?;
    let report = InspectionReport::from(source.inspect().map_err(JobError::from)?);
    let report = report.with_access_rules(job.profile().unwrap_or(&registered.facts.profile));
    Report::new(&report.redacted(), &report, 0)
}

fn check_log(agent: &AgentState, job: &Job) -> Result<Report, Failed> {
    let context = agent.context();
    let registered = context.registered(job.source)?;
    if is_masking(&registered.facts.profile) {
        return Err(JobError::from(masked_refusal()).into());
    }
    let (log, source) = (context.transaction_log(&registered)?, context.open_source(&registered, None)?);
    let readiness = log_readiness(log.as_ref(), &source, job.source).map_err(JobError::from)?;
    let redacted = Readiness { missing: readiness.missing.clone(), findings: Vec::new() };
    Report::new(&redacted, &readiness, readiness.findings.len())
}

fn test(agent: &AgentState, job: &Job) -> Result<Report, Failed> {
    let context = agent.context();
    let registered = context.registered(job.source)?;
    let (source, options) = (context.open_source(&registered, None)?, context.connect_options(&registered)?);
    let url = &registered.secrets.url;
    let connector = context.connectors.for_url(url).map_err(JobError::from)?;
    let (report, details) = check_reads(connector, url, &options, &source, &job.progress).map_err(JobError::from)?;
    Report::new(&report, &details, 0)
}

fn compare(agent: &AgentState, job: &Job) -> Result<Report, Failed> {
    let (folder, source) = (agent.folder(), agent.context().registered(job.source)?);
    let host = folder.ensure_host_key().map_err(JobError::from)?;
    let store =
        CheckpointStore::new(Arc::clone(folder.disk()), &AgentFolder::dir_of(job.source), host.clone(), job.source);
    let checkpoint = store.and_then(|store| store.load()).map_err(|error| Failed::of(error.code(), &error))?;
    let recent = Recent::new(Arc::clone(folder.disk()), &AgentFolder::cache_of(job.source), host, job.source);
    let mut recent = recent.all().map_err(JobError::from)?;
    // Compare the snapshot id as well as the sequence number. After a source is adopted again, the cache can still hold
    // snapshots of its discarded chain.
    let newest = checkpoint.and_then(|checkpoint| {
        let manifest = recent.remove(&checkpoint.sequence)?.ok()?.manifest;
        let head = UnverifiedManifest::parse(&manifest).ok()?.claimed_head().clone();
        (head.snapshot == checkpoint.snapshot).then_some(head)
    });
    let no_snapshot = || {
        let mut failed =
            Failed::new(Code::NotFound, format!("the agent has no snapshot of {} to compare with", source.name));
        failed.details.next = Some(format!("Take one: strongroom backup {}", source.name));
        failed
    };
    let newest = newest.ok_or_else(no_snapshot)?;
    job.progress.expected.store(newest.totals.records, Ordering::Relaxed);
    let spool = agent.spool_of(job.source).map_err(|error| super::runs::failed(&error))?;
    let (readers, progress) = (job.readers(), job.progress.as_ref());
    let options = JobOptions {
        is_full: false,
        source: &source,
        repository: &spool,
        policy: None,
        profile: None,
        tags: &[],
        readers,
        progress,
        set: None,
    };
    let (totals, items) = agent.context().drift(&options, &newest)?.ok_or_else(no_snapshot)?.into_wire();
    Report::new(&(newest.snapshot, totals), &items, items.len())
}

fn check_references(agent: &AgentState, job: &Job) -> Result<Report, Failed> {
    let (folder, entropy) = (agent.folder(), agent.machine().entropy.as_ref());
    let source = agent.context().registered(job.source)?;
    let readers = job.readers().unwrap_or(agent.settings().readers).max(1);
    let spill = format!("{}/spill", AgentFolder::cache_of(job.source));
    folder.create_cache_dir(&spill).map_err(JobError::from)?;
    let spool = SpillArea::new(Arc::clone(folder.disk()), &spill, entropy)
        .map_err(|error| Failed::of(Code::VolumeFailed, &error))?;
    let key = TupleKey(random_array(entropy).map_err(|error| Failed::of(Code::Internal, &error))?);
    let options = CaptureOptions { readers, records_only: true, ..CaptureOptions::default() };
    let view = agent.context().open_source(&source, None)?.open(&options).map_err(JobError::from)?;
    let classes = view.classes().iter().map(|class| class.schema.name.clone());
    let known = ProductRules::new(None, view.profile().map(|applied| applied.profile()), classes);
    let check = CheckJob {
        connectors: &agent.context().connectors,
        rules: &known.rules,
        naming: &known.naming,
        baseline: None,
        key,
        examples_max: usize::try_from(job.request.examples).unwrap_or(usize::MAX).min(EXAMPLES_MAX),
        spool: &Arc::new(spool),
        progress: &job.progress,
    };
    let checked =
        check_cut(view.as_ref(), &IdFunctions::new(folder.profile(), &source.secrets.id_key()), readers, &check);
    let closed = view.close();
    let report = checked.map_err(|error| Failed::of(error.code(), &error))?;
    closed.map_err(JobError::from)?;
    Report::new(&report.redacted(), &report, report.broken.len())
}
