//! A backup as the daemon takes it: from the source into the spool.

use std::path::PathBuf;
use std::sync::Arc;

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
use crate::folder::{AgentFolder, FolderError, PROFILE};
use crate::hooks::{Around, FrozenSource, HookError};
use crate::registered::RegisteredSource;
use crate::spool::SourceSpool;

/// Everything of a group is of one environment until policy tells them apart.
const ENVIRONMENT: &str = "production";

/// A backup that could not be taken.
#[derive(Debug, thiserror::Error)]
pub(super) enum JobError {
    #[error("this agent keeps nothing of source {0}")]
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
    #[error("the backup broke off by a defect")]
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

/// Takes a snapshot into the spool, and counts what became of it. It may take hours, and blocks.
pub(super) fn take(
    site: &Site,
    spool: &SourceSpool,
    contract: &Contract,
    progress: &Progress,
) -> Result<BackupOutcome, JobError> {
    let clock = &site.machine().clock;
    let begun = clock.monotonic();
    let taken = take_hooked(site, spool, contract, progress);
    site.tally().note(spool.source(), clock.monotonic().since(begun), &taken);
    taken
}

/// Takes it between the hooks of its source.
fn take_hooked(
    site: &Site,
    spool: &SourceSpool,
    contract: &Contract,
    progress: &Progress,
) -> Result<BackupOutcome, JobError> {
    let id = spool.source();
    let kept = site.folder().source(id)?.ok_or(JobError::Unknown(id))?;
    let hooks = site.settings().hooks_of(&kept.name);
    let around = Around::new(hooks, id, kept.name.clone(), Arc::clone(site.folder().disk()));
    let taken = around
        .begin()
        .map_err(JobError::from)
        .and_then(|()| take_once(site, spool, contract, (kept, &around), progress));
    around.end(taken.as_ref().map(|outcome| outcome.snapshot).map_err(JobError::code));
    taken
}

fn take_once(
    site: &Site,
    spool: &SourceSpool,
    contract: &Contract,
    (kept, around): (RegisteredSource, &Around),
    progress: &Progress,
) -> Result<BackupOutcome, JobError> {
    let (folder, machine, settings) = (site.folder(), site.machine(), site.settings());
    let (id, RegisteredSource { name, facts, secrets }) = (spool.source(), kept);
    let host = folder.ensure_host_key()?;
    let keyring = folder.keyring(id)?.ok_or(FolderError::NoKeyring { id })?;
    let epoch = keyring.newest_epoch().ok_or(FolderError::NoKeyring { id })?;
    let ids = IdFunctions::new(PROFILE, &secrets.id_key());
    let signer = secrets.signer(PROFILE)?;

    let (cache_dir, copies) = (AgentFolder::cache_of(id), format!("cache/copies/{id}"));
    folder.disk().create_dir_all(&copies)?;
    let copies: PathBuf = folder.path().join(copies);
    let options = ConnectOptions {
        password: secrets.password.clone(),
        scratch_dir: Some(copies),
        own_dir: Some(folder.path().to_owned()),
        ..settings.connect_options(Arc::clone(&machine.clock))
    };
    let source = strongroom_connectors::builtin().for_url(&secrets.url)?.source(&secrets.url, &options)?;
    let source = ProfiledSource::new(source, choose_profile(&facts.profile)?);
    let source = FrozenSource::new(&source, around);
    let places: Vec<String> = contract.jurisdictions.iter().map(ToString::to_string).collect();
    let scope = Scope::new(PROFILE, keyring.domain(), ENVIRONMENT, &places.join(" "));
    Ok(backup(&BackupJob {
        name: &name,
        source: &source,
        ids: &ids,
        signer: &signer,
        sealing: Encryption { source: id, scope, epoch, entropy: machine.entropy.as_ref() },
        host: &host,
        host_name: &settings.name,
        repository: spool,
        disk: folder.disk(),
        state_dir: &AgentFolder::dir_of(id),
        cache_dir: &cache_dir,
        cache_path: &folder.path().join(&cache_dir),
        clock: machine.clock.as_ref(),
        corrected: site.corrected(),
        readers: settings.readers.max(1),
        tags: &[],
        progress,
    })?)
}
