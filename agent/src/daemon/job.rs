//! Runs the backup engine on one of the daemon's sources, writing to the spool.

use super::requests::Job;
use crate::report::Failed;
use std::sync::Arc;
use strongroom_connector::source::Source;

use strongroom_backup::backup::{BackupError, BackupJob, BackupOutcome, backup, disk_code};
use strongroom_backup::capture::Progress;
use strongroom_backup::profile::{ProfileError, ProfiledSource, choose_profile};
use strongroom_backup::upload::Encryption;
use strongroom_connector::ConnectOptions;
use strongroom_connector::source::SourceError;
use strongroom_core::contract::Contract;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::seal::{KeyringError, Scope, SealError};
use strongroom_platform::disk::DiskError;

use super::site::Site;
use crate::folder::{AgentFolder, FolderError};
use crate::hooks::{Around, FrozenSource, HookError};
use crate::registered::RegisteredSource;
use crate::spool::SourceSpool;

/// A backup that could not be taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum JobError {
    #[error("this agent has no local state for source {0}")]
    Unknown(SourceId),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(transparent)]
    Source(#[from] SourceError),
    #[error(transparent)]
    Profile(#[from] ProfileError),
    #[error(transparent)]
    Keyring(#[from] KeyringError),
    #[error(transparent)]
    Seal(#[from] SealError),
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Hook(#[from] HookError),
    #[error("the backup was aborted by an internal error")]
    Died,
}

impl JobError {
    pub(super) fn code(&self) -> Code {
        match self {
            Self::Unknown(_) => Code::NotFound,
            Self::Folder(error) => error.code(),
            Self::Source(error) => error.code(),
            Self::Profile(error) => error.code(),
            Self::Keyring(error) => error.code(),
            Self::Seal(error) => error.code(),
            Self::Disk(error) => disk_code(error),
            Self::Backup(error) => error.code(),
            Self::Hook(_) => Code::HookFailed,
            Self::Died => Code::Internal,
        }
    }
}

impl From<JobError> for Failed {
    fn from(error: JobError) -> Self {
        Self::of(error.code(), &error)
    }
}

/// The inputs of a backup or a comparison.
pub(super) struct JobOptions<'a> {
    pub(super) source: &'a RegisteredSource,
    pub(super) spool: &'a SourceSpool,
    /// A comparison stores nothing, and needs none.
    pub(super) policy: Option<&'a Contract>,
    /// The operator's request, if there is one.
    pub(super) request: Option<&'a Job>,
    pub(super) progress: &'a Progress,
}

/// Takes a snapshot into the spool between the source's hooks, and counts the outcome. It blocks, possibly for hours.
pub(super) fn take(
    site: &Site,
    spool: &SourceSpool,
    policy: &Contract,
    request: Option<&Job>,
    progress: &Progress,
) -> Result<BackupOutcome, JobError> {
    let clock = &site.machine().clock;
    let begun = clock.monotonic();
    let taken = registered(site, spool.source()).and_then(|source| {
        let hooks = site.settings().hooks_of(&source.name);
        let around = Around::new(hooks, spool.source(), source.name.clone(), Arc::clone(site.folder().disk()));
        let taken = around.begin().map_err(JobError::from).and_then(|()| {
            let opened = open_source(site, &source, request.and_then(Job::profile))?;
            let options = JobOptions { source: &source, spool, policy: Some(policy), request, progress };
            with_backup_job(site, &options, &FrozenSource::new(&opened, &around), backup)
        });
        around.end(taken.as_ref().map(|outcome| outcome.snapshot).map_err(JobError::code));
        taken
    });
    site.tally().note(spool.source(), clock.monotonic().since(begun), &taken);
    taken
}

/// The URL and the secrets of a source.
pub(super) fn registered(site: &Site, id: SourceId) -> Result<RegisteredSource, JobError> {
    site.folder().source(id)?.ok_or(JobError::Unknown(id))
}

/// Opens a source, with its own profile unless another is given.
pub(super) fn open_source(
    site: &Site,
    source: &RegisteredSource,
    profile: Option<&str>,
) -> Result<ProfiledSource, JobError> {
    let (folder, RegisteredSource { facts, secrets, .. }) = (site.folder(), source);
    let copies = format!("cache/copies/{}", facts.id);
    folder.disk().create_dir_all(&copies)?;
    let options = ConnectOptions {
        password: secrets.password.clone(),
        scratch_dir: Some(folder.path().join(copies)),
        own_dir: Some(folder.path().to_owned()),
        ..site.settings().connect_options(Arc::clone(&site.machine().clock))
    };
    let opened = strongroom_connectors::builtin().for_url(&secrets.url)?.source(&secrets.url, &options)?;
    Ok(ProfiledSource::new(opened, choose_profile(profile.unwrap_or(&facts.profile))?))
}

/// Assembles the engine's job, and runs `work` on it.
pub(super) fn with_backup_job<T>(
    site: &Site,
    options: &JobOptions<'_>,
    source: &dyn Source,
    work: impl FnOnce(&BackupJob<'_>) -> Result<T, BackupError>,
) -> Result<T, JobError> {
    let (folder, machine, settings) = (site.folder(), site.machine(), site.settings());
    let JobOptions { source: RegisteredSource { name, facts, secrets }, spool, policy, request, progress } = *options;
    let (id, profile) = (facts.id, folder.profile());
    let keyring = folder.keyring(id)?.ok_or(FolderError::NoKeyring { id })?;
    let epoch = keyring.newest_epoch().ok_or(FolderError::NoKeyring { id })?;
    let places: Vec<String> = policy.iter().flat_map(|policy| &policy.jurisdictions).map(ToString::to_string).collect();
    let scope = Scope::new(profile, keyring.domain(), policy.map_or("", Contract::environment), &places.join(" "));
    let given = request.map(|job| job.request.tags.as_slice()).unwrap_or_default();
    let cache_dir = AgentFolder::cache_of(id);
    Ok(work(&BackupJob {
        name,
        source,
        ids: &IdFunctions::new(profile, &secrets.id_key()),
        signer: &secrets.signer(profile)?,
        sealing: Encryption { source: id, scope, epoch, entropy: machine.entropy.as_ref() },
        host: &folder.ensure_host_key()?,
        host_name: &settings.name,
        repository: spool,
        disk: folder.disk(),
        state_dir: &AgentFolder::dir_of(id),
        cache_dir: &cache_dir,
        cache_path: &folder.path().join(&cache_dir),
        clock: machine.clock.as_ref(),
        corrected: site.corrected(),
        readers: request.and_then(Job::readers).unwrap_or(settings.readers).max(1),
        tags: &policy.map(|policy| policy.tags_with(given)).unwrap_or_default(),
        progress,
    })?)
}
