//! Runs a backup in this process, in a plain room.

use std::cell::RefCell;
use std::sync::Arc;

use strongroom_agent::daemon::Settings;
use strongroom_agent::hooks::{Around, FrozenSource, thaw_what_is_left};
use strongroom_agent::registered::RegisteredSource;
use strongroom_backup::backup::{BackupJob, backup_telling};
use strongroom_backup::capture::Progress;
use strongroom_backup::profile::{ProfileChoice, ProfiledSource};
use strongroom_backup::rate_limit::RateLimiter;
use strongroom_backup::upload::Encryption;
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::{Finding, Source};
use strongroom_coordinator::state::query;
use strongroom_coordinator::state::registry::contracts::ContractDocument;
use strongroom_core::contract::Contract;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::PackId;
use strongroom_core::seal::Scope;

use super::{BackupReport, BackupRequest};
use crate::failure::{Attempt as _, Failure};
use crate::observer::Operation;
use crate::room::group::unread;
use crate::room::repository::DepotRepository;
use crate::room::source_state::RunFacts;
use crate::room::{Room, host_name, paths};
use crate::source::registry;
use crate::{Client, profiles, text};

/// The options of a backup or a comparison.
pub(crate) struct Asked<'a> {
    /// Tags for the snapshot, beside those of the policy.
    pub(crate) tags: &'a [String],
    /// Parallel connections to the source.
    pub(crate) readers: usize,
    /// The profile. A comparison goes by what the snapshot left out, and needs none.
    pub(crate) profile: ProfileChoice,
    /// The room's hooks and rate limits.
    pub(crate) settings: &'a Settings,
    /// The hooks that freeze the application; `None` for a comparison.
    pub(crate) around: Option<&'a Around>,
}

/// A rate limiter, if there is a limit.
pub(crate) fn limiter(client: &Client, bytes_per_second: Option<u64>) -> Option<Arc<RateLimiter>> {
    bytes_per_second.map(|most| Arc::new(RateLimiter::new(most, Arc::clone(&client.clock))))
}

/// Prepares the hooks of a source, and thaws an application that an interrupted backup left frozen.
fn hooks(room: &Room, settings: &Settings, source: &RegisteredSource) -> Result<Around, Failure> {
    // Each source has its own notes, because other processes may be backing up other sources.
    let disk = room.disk_of(&Room::agent_dir(source.facts.id))?;
    thaw_what_is_left(&disk).attempt(|| format!("can't find out whether {} is still frozen", source.name))?;
    Ok(Around::new(settings.hooks_of(&source.name), source.facts.id, source.name.clone(), disk))
}

/// Takes a snapshot.
pub(super) fn backup(client: &Client, request: &BackupRequest<'_>) -> Result<BackupReport, Failure> {
    let room = &client.room()?;
    let source = &registry::named_or_new(room, client, request.source, request.password_file)?;
    let profile = profiles::choice(request.profile.unwrap_or(&source.facts.profile))?;
    let settings = &room.agent_settings(&source.name, Vec::new())?;
    let began = client.clock.monotonic();
    let _source_lock = room.lock_source(source.facts.id, &source.name)?;
    let _depot_lock = room.lock_depot()?;
    let around = hooks(room, settings, source)?;
    let readers = client.readers_or_default(request.readers);
    let asked = &Asked { tags: request.tags, readers, profile, settings, around: Some(&around) };
    let progress = Arc::new(Progress { pace: limiter(client, settings.read_bytes_s_max), ..Progress::default() });
    let watch = client.track(Operation::Backup, format!("backing up {}", source.name), &progress);
    let told = RefCell::new(Vec::new());
    let tell = |findings: &[Finding]| {
        // Before the first row is read, so that there is time to stop the run.
        watch.findings(findings);
        told.borrow_mut().extend_from_slice(findings);
    };
    let run = room.begin_run(source.facts.id, &source.name)?;
    if let Some(fault) = &run.fault {
        client.warn(fault.chain().join(": "));
    }
    let what = || format!("the backup of {} failed", source.name);
    let outcome = around
        .begin()
        .map_err(|error| Failure::because(Code::HookFailed, what(), error))
        .and_then(|()| needed_packs(room, source))
        .and_then(|needed| with_job(room, client, source, asked, needed, &progress, |job| backup_telling(job, &tell)))
        .and_then(|outcome| outcome.attempt(what));
    around.end(outcome.as_ref().map(|outcome| outcome.snapshot).map_err(Failure::code));
    drop(watch);
    let outcome = match outcome {
        Ok(outcome) => outcome,
        Err(failure) => {
            // The next run finds one under way whose process is gone, and ends it.
            room.fail_run(&run, failure.code()).ok();
            return Err(failure);
        }
    };
    let protected = match room.end_run(&run, source.facts.id, &source.name, outcome.snapshot) {
        Ok(protected) => protected,
        Err(failure) => {
            // It is durable: the next run commits it.
            client.warn(failure.chain().join(": "));
            false
        }
    };
    let took = client.clock.monotonic().since(began);
    let facts =
        RunFacts { bytes_read: outcome.bytes_read, bytes_stored: outcome.bytes_stored, duration_ms: text::ms(took) };
    // The snapshot is committed, whatever becomes of this note about it.
    if let Err(failure) = room.add_run(source.facts.id, outcome.snapshot, facts) {
        client.warn(format!("can't record the run: {failure}"));
    }
    Ok(BackupReport {
        source: source.name.clone(),
        totals: outcome.totals(),
        details: outcome.details(),
        duration_ms: facts.duration_ms,
        protected,
        places: vec![room.settings().site.clone()],
        early_findings: told.into_inner(),
    })
}

/// Puts everything together that a backup or a comparison of a source needs. `needed` are the packs that the depot has
/// to keep for a snapshot that is written.
pub(crate) fn with_job<T>(
    room: &Room,
    client: &Client,
    source: &RegisteredSource,
    asked: &Asked<'_>,
    needed: Vec<PackId>,
    progress: &Progress,
    run: impl FnOnce(&BackupJob<'_>) -> T,
) -> Result<T, Failure> {
    let (settings, secrets) = (room.settings(), &source.secrets);
    let password = secrets.password.as_ref().map(|text| text.as_str());
    let spool = room.root().join(paths::SPOOL).join(source.facts.id.to_string());
    let options = client.connect_options(password);
    let replica_lag_max = asked.settings.connect_options(Arc::clone(&client.clock)).replica_lag_max;
    let options =
        ConnectOptions { replica_lag_max, scratch_dir: Some(spool), own_dir: Some(room.root().to_owned()), ..options };
    let engine = client.open_source(&secrets.url, &options)?;
    let engine = ProfiledSource::new(engine, asked.profile.clone());
    let frozen = asked.around.map(|around| FrozenSource::new(&engine, around));
    let policy = query::contract(room.look()?.rows(), &source.facts.id).attempt(unread)?;
    let policy = policy.as_ref().map(ContractDocument::contract);
    let environment = policy
        .filter(|policy| policy.environment.is_some())
        .map_or(settings.environment.as_str(), Contract::environment);
    let ids = IdFunctions::new(settings.profile, &secrets.id_key());
    let signer = secrets.signer(settings.profile).attempt(|| "the source's signing key can't be used")?;
    let cache_dir = Room::cache_dir(source.facts.id);
    let cache_path = room.root().join(&cache_dir);
    Ok(run(&BackupJob {
        name: &source.name,
        source: frozen.as_ref().map_or(&engine as &dyn Source, |frozen| frozen),
        ids: &ids,
        signer: &signer,
        sealing: Encryption {
            source: source.facts.id,
            scope: Scope::new(settings.profile, settings.domain, environment, &settings.jurisdiction),
            epoch: &settings.epoch,
            entropy: client.entropy.as_ref(),
        },
        host: room.host(),
        host_name: &host_name(),
        repository: &DepotRepository::new(room.depot())
            .needing(needed)
            .limited(limiter(client, asked.settings.bandwidth_bytes_s_max)),
        disk: room.disk(),
        state_dir: &Room::agent_dir(source.facts.id),
        cache_dir: &cache_dir,
        cache_path: &cache_path,
        clock: client.clock.as_ref(),
        corrected: None,
        readers: asked.readers,
        tags: &policy.map_or_else(|| asked.tags.to_vec(), |policy| policy.tags_with(asked.tags)),
        progress,
    }))
}

/// The packs of a source's newest snapshot, if the depot must be told to keep them for the next one.
fn needed_packs(room: &Room, source: &RegisteredSource) -> Result<Vec<PackId>, Failure> {
    if !room.depot().backend().locks_packs() {
        return Ok(Vec::new());
    }
    let manifests = room.manifests()?;
    let Some(newest) = manifests.of_source(source.facts.id).last() else { return Ok(Vec::new()) };
    let needed = manifests.needed_packs(newest.head()).ok_or_else(|| {
        Failure::new(
            Code::Damaged,
            format!("the depot has lost manifests of {}: can't determine which packs to keep", source.name),
        )
    })?;
    Ok(needed.packs().map(|pack| pack.pack).collect())
}
