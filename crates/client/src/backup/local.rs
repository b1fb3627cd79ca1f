//! Runs a backup in this process, in a plain room.

use std::cell::RefCell;
use std::sync::Arc;

use strongroom_agent::registered::RegisteredSource;
use strongroom_backup::backup::{BackupJob, backup_telling};
use strongroom_backup::capture::Progress;
use strongroom_backup::profile::{ProfileChoice, ProfiledSource};
use strongroom_backup::upload::Encryption;
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::Finding;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::PackId;

use super::{BackupReport, BackupRequest};
use crate::failure::{Attempt as _, Failure};
use crate::observer::Operation;
use crate::room::repository::DepotRepository;
use crate::room::source_state::RunFacts;
use crate::room::{Room, host_name, paths};
use crate::source::registry;
use crate::{Client, profiles, text};

/// What is asked of a backup or a comparison.
pub(crate) struct Asked<'a> {
    /// The operator's tags.
    pub(crate) tags: &'a [String],
    /// Connections that read side by side.
    pub(crate) readers: usize,
    /// The profile to go by. A comparison goes by what the snapshot left out, and needs none.
    pub(crate) profile: ProfileChoice,
}

/// Takes a snapshot.
pub(super) fn backup(client: &Client, request: &BackupRequest<'_>) -> Result<BackupReport, Failure> {
    let room = &client.room()?;
    let source = &registry::named_or_new(room, client, request.source, request.password_file)?;
    let asked = &Asked {
        tags: request.tags,
        readers: client.readers_or_default(request.readers),
        profile: profiles::choice(request.profile.unwrap_or(&source.facts.profile))?,
    };
    let began = client.clock.monotonic();
    let _source_lock = room.lock_source(source.facts.id, &source.name)?;
    let _depot_lock = room.lock_depot()?;
    let progress = Arc::new(Progress::default());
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
    let outcome = needed_packs(room, source)
        .and_then(|needed| with_job(room, client, source, asked, needed, &progress, |job| backup_telling(job, &tell)))
        .and_then(|outcome| outcome.attempt(|| format!("the backup of {} failed", source.name)));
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
        client.warn(format!("the run could not be noted: {failure}"));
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
    let options = ConnectOptions { scratch_dir: Some(spool), own_dir: Some(room.root().to_owned()), ..options };
    let engine = client.open_source(&secrets.url, &options)?;
    let engine = ProfiledSource::new(engine, asked.profile.clone());
    let ids = IdFunctions::new(settings.profile, &secrets.id_key());
    let signer = secrets.signer(settings.profile).attempt(|| "the source's signing key can't be used")?;
    let cache_dir = Room::cache_dir(source.facts.id);
    let cache_path = room.root().join(&cache_dir);
    Ok(run(&BackupJob {
        name: &source.name,
        source: &engine,
        ids: &ids,
        signer: &signer,
        sealing: Encryption {
            source: source.facts.id,
            scope: room.scope(),
            epoch: &settings.epoch,
            entropy: client.entropy.as_ref(),
        },
        host: room.host(),
        host_name: &host_name(),
        repository: &DepotRepository::new(room.depot()).needing(needed),
        disk: room.disk(),
        state_dir: &Room::agent_dir(source.facts.id),
        cache_dir: &cache_dir,
        cache_path: &cache_path,
        clock: client.clock.as_ref(),
        corrected: None,
        readers: asked.readers,
        tags: asked.tags,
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
            format!("the depot has lost manifests of {}: which packs to keep is unknown", source.name),
        )
    })?;
    Ok(needed.packs().map(|pack| pack.pack).collect())
}
