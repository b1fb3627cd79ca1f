//! Runs the backup engine on one source. The daemon and the embedded agent share it.

mod compat;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use strongroom_agent_state::imports::no_database;
use strongroom_backup::capture::anomaly::{Detection, RestoreWatch};
use strongroom_backup::capture::backup::{BackupError, BackupJob, BackupOutcome, allow_delta_manifests, backup};
use strongroom_backup::capture::chain::NewChain;
use strongroom_backup::capture::drift::{ClassDrift, SourceDrift, source_drift};
use strongroom_backup::capture::profiled_source::ProfiledSource;
use strongroom_backup::capture::repository::Repository;
use strongroom_backup::capture::scan::ScanMode;
use strongroom_backup::capture::upload::Encryption;
use strongroom_backup::snapshot::cache::disk_code;
use strongroom_backup::snapshot::profile::{ProfileError, choose_profile, is_masking, with_masking};
use strongroom_backup::snapshot::progress::Progress;
use strongroom_connector::log::TransactionLog;
use strongroom_connector::source::{Finding, Source, SourceError};
use strongroom_connector::{ConnectOptions, Registry};
use strongroom_core::contract::{BackupPolicy, FULL_EVERY_DAYS_DEFAULT};
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_core::manifest::ManifestHead;
use strongroom_core::seal::{Keyring, KeyringError, Scope, SealError};
use strongroom_host::{CorrectedClock, Machine};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{Disk, DiskError};
use strongroom_retention::suspects::{ComparisonContext, WatchedRestore};

use super::Settings;
use super::continuous::{Control, SnapshotJournal};
use super::import::{DumpClock, DumpSource};
use crate::folder::{AgentFolder, FolderError};
use crate::hooks::{FrozenSource, HookError, SnapshotHooks};
use crate::registered::{RegisteredSource, SourceDescription};
use crate::report::Failed;
use crate::sets::{Participation, SetBarrier};

/// A backup that could not be taken.
#[derive(Debug, thiserror::Error)]
#[expect(missing_docs, reason = "each variant is described by its message")]
pub enum JobError {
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
    /// The stable code.
    pub fn code(&self) -> Code {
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

/// The state that all jobs of an agent share.
#[derive(Clone)]
pub struct JobContext {
    /// The directory with the agent's local state.
    pub folder: AgentFolder,
    /// The clocks and the source of randomness.
    pub machine: Machine,
    /// The agent's settings.
    pub settings: Settings,
    /// The connectors for sources.
    pub connectors: Arc<Registry>,
    /// Paths of external programs by name. They take precedence over the settings.
    pub tools: BTreeMap<String, PathBuf>,
    /// The directory that a file backup excludes.
    pub own_dir: PathBuf,
    /// The corrected clock, if the clock offset is measured.
    pub corrected: Option<CorrectedClock>,
}

/// The inputs of a backup or a comparison.
#[derive(Clone, Copy)]
pub struct JobOptions<'a> {
    /// The source.
    pub source: &'a RegisteredSource,
    /// The destination of the packs and the manifest.
    pub repository: &'a dyn Repository,
    /// The backup policy. A drift comparison stores nothing, so it needs no policy.
    pub policy: Option<&'a BackupPolicy>,
    /// Overrides the profile that is configured for the source.
    pub profile: Option<&'a str>,
    /// Tags in addition to those of the policy.
    pub tags: &'a [String],
    /// Overrides the number of parallel connections in the agent's settings.
    pub readers: Option<usize>,
    /// Whether to start a new chain with a full snapshot.
    pub is_full: bool,
    /// The progress counters to update.
    pub progress: &'a Progress,
    /// If the source is captured as part of a recovery set, the barrier that synchronises it with the set's other
    /// sources.
    pub set: Option<&'a dyn SetBarrier>,
}

impl JobContext {
    /// A context with the built-in connectors.
    pub fn new(folder: AgentFolder, machine: Machine, settings: Settings) -> Self {
        let (connectors, own_dir) = (Arc::new(strongroom_connectors::builtin()), folder.path().to_owned());
        Self { folder, machine, settings, connectors, tools: BTreeMap::new(), own_dir, corrected: None }
    }

    /// Takes a snapshot, and runs the source's hooks before and after. It blocks, possibly for hours.
    ///
    /// - `markers` stores a file for each application freeze, so that the next process can thaw after a crash.
    /// - `on_findings` is called before the first row is read.
    /// - `known` is the coordinator's record of the source's findings and restores.
    /// - `control` synchronises the snapshot with the follower of the source's transaction log.
    pub(super) fn take_snapshot(
        &self,
        options: &JobOptions<'_>,
        known: &ComparisonContext,
        scan: ScanMode,
        markers: &Arc<dyn Disk>,
        on_findings: &dyn Fn(&[Finding]),
        control: Option<&Control>,
    ) -> Result<BackupOutcome, JobError> {
        if options.source.is_imported() {
            return self.take_dump(options, known);
        }
        let journal = control.map(|control| SnapshotJournal::begin(self, options, control));
        let scan =
            if journal.as_ref().is_some_and(SnapshotJournal::needs_full_scan) { ScanMode::AfterLostLog } else { scan };
        let RegisteredSource { name, facts, .. } = options.source;
        let (detection, warning) = self.detection(name, known);
        let hooks = self.settings.hooks_of(name);
        let around = SnapshotHooks::new(hooks.clone(), facts.id, name.clone(), Arc::clone(markers));
        let began = around.begin();
        // Join the recovery set's barrier even if this backup has already failed, so that the set's other sources need
        // not wait for it.
        let member = options.set.map(|barrier| Participation::join(barrier, &hooks));
        let taken = began.map_err(JobError::from).and_then(|()| {
            let opened = self.open_source(options.source, options.profile)?;
            let in_step = member.as_ref().map(|member| member.source(&opened));
            let source = FrozenSource::new(in_step.as_ref().map_or(&opened as &dyn Source, |source| source), &around);
            self.with_backup_job(options, &source, |job| {
                if let Some(is_allowed) = known.allows_delta_manifests {
                    allow_delta_manifests(job, is_allowed)?;
                }
                backup(job, &detection, scan, journal.as_ref().map(|it| it as _), on_findings)
            })
        });
        drop((member, journal));
        let taken = taken.map(|(mut outcome, _)| {
            outcome.findings.extend(warning);
            outcome
        });
        around.end(taken.as_ref().map(|outcome| outcome.snapshot).map_err(JobError::code));
        taken
    }

    /// Captures the dump that `import` has staged. No hooks run, and the thresholds for suspect snapshots are off.
    fn take_dump(&self, options: &JobOptions<'_>, known: &ComparisonContext) -> Result<BackupOutcome, JobError> {
        let RegisteredSource { name, facts, .. } = options.source;
        let dump = self.folder.imports(facts.id)?.staged.ok_or_else(|| no_database(name))?;
        let sandbox = self.connectors.for_url(&dump.url)?.source(&dump.url, &self.connect_options(options.source)?)?;
        let mut dated = Self { corrected: None, ..self.clone() };
        dated.machine.clock = Arc::new(DumpClock { host: Arc::clone(&self.machine.clock), taken: dump.taken });
        let source = Box::new(DumpSource { sandbox, dump, now: self.machine.clock.wall() });
        let source = ProfiledSource::new(source, choose_profile(&facts.profile)?).in_zone(self.folder.time_zone(name));
        let detection = Detection { thresholds: "off".parse().into_iter().collect(), ..Detection::default() };
        dated.with_backup_job(options, &source, |job| {
            if let Some(is_allowed) = known.allows_delta_manifests {
                allow_delta_manifests(job, is_allowed)?;
            }
            backup(job, &detection, ScanMode::Auto, None, &|_| {}).map(|(outcome, _)| outcome)
        })
    }

    /// The inputs for detecting suspect snapshots. Unreadable thresholds cause a warning, but do not stop the backup.
    fn detection(&self, name: &str, known: &ComparisonContext) -> (Detection, Option<Finding>) {
        let thresholds = self.folder.thresholds(name);
        let warning = thresholds.as_ref().err().map(|error| {
            let next = format!("set them again with `strongroom source set {name} --threshold RULE`");
            Finding::warning(name, format!("its thresholds were not applied ({error}): {next}"))
        });
        let watch = |it: &WatchedRestore| RestoreWatch { id: it.restore.to_string(), marks: it.marks.clone() };
        let detection = Detection {
            thresholds: thresholds.unwrap_or_default(),
            accepted: known.accepted.clone(),
            open: known.open.clone(),
            restores: known.restores.iter().map(watch).collect(),
        };
        (detection, warning)
    }

    /// Compares a source with its newest snapshot. Returns `None` if the source checkpoint does not describe that
    /// snapshot.
    pub fn compare(
        &self,
        options: &JobOptions<'_>,
        newest: &ManifestHead,
    ) -> Result<Option<Vec<ClassDrift>>, JobError> {
        Ok(self.drift(options, newest)?.map(|drift| drift.classes))
    }

    /// Like [`Self::compare`], and also returns the definitions that differ.
    pub fn drift(&self, options: &JobOptions<'_>, newest: &ManifestHead) -> Result<Option<SourceDrift>, JobError> {
        // A comparison omits the same data as the snapshot did, so the source's profile is needed only if it masks
        // data.
        let opened =
            self.open_source(options.source, (!is_masking(&options.source.facts.profile)).then_some("none"))?;
        self.with_backup_job(options, &opened, |job| source_drift(job, newest))
    }

    /// The URL and the secrets of a source.
    pub(super) fn registered(&self, id: SourceId) -> Result<RegisteredSource, JobError> {
        self.folder.source(id)?.ok_or(JobError::Unknown(id))
    }

    /// The description of the named source, if it is configured here.
    pub(super) fn describe(&self, name: &str) -> Result<Option<SourceDescription>, JobError> {
        let Some(source) = self.folder.named(name)? else { return Ok(None) };
        let id = source.facts.id;
        let keyring = self.folder.keyring(id)?.ok_or(FolderError::NoKeyring { id })?;
        Ok(Some(source.describe(self.connectors.for_url(&source.secrets.url)?.engine(), &keyring)?))
    }

    /// Opens a source, with its own profile unless another is given.
    pub(super) fn open_source(
        &self,
        source: &RegisteredSource,
        profile: Option<&str>,
    ) -> Result<ProfiledSource, JobError> {
        let RegisteredSource { facts, secrets, .. } = source;
        source.require_database()?;
        let opened = self.connectors.for_url(&secrets.url)?.source(&secrets.url, &self.connect_options(source)?)?;
        let profile = with_masking(profile.unwrap_or(&facts.profile), is_masking(&facts.profile));
        Ok(ProfiledSource::new(opened, choose_profile(&profile)?).in_zone(self.folder.time_zone(&source.name)))
    }

    /// The options with which a source is opened.
    pub(super) fn connect_options(&self, source: &RegisteredSource) -> Result<ConnectOptions, JobError> {
        let RegisteredSource { facts, secrets, .. } = source;
        let copies = format!("cache/copies/{}", facts.id);
        self.folder.create_cache_dir(&copies)?;
        let mut options = ConnectOptions {
            password: strongroom_keys::password(facts.password_file.as_deref(), secrets.password.as_ref())?,
            scratch_dir: Some(self.folder.path().join(copies)),
            own_dir: Some(self.own_dir.clone()),
            ..self.settings.connect_options(Arc::clone(&self.machine.clock))
        };
        options.tools.extend(self.tools.clone());
        Ok(options)
    }

    pub(super) fn transaction_log(&self, source: &RegisteredSource) -> Result<Box<dyn TransactionLog>, JobError> {
        let RegisteredSource { facts, secrets, .. } = source;
        let options = ConnectOptions {
            password: strongroom_keys::password(facts.password_file.as_deref(), secrets.password.as_ref())?,
            ..self.settings.connect_options(Arc::clone(&self.machine.clock))
        };
        Ok(self.connectors.for_url(&secrets.url)?.transaction_log(&secrets.url, &options)?)
    }

    pub(super) fn drop_slot(&self, source: &RegisteredSource) -> Result<(), Failure> {
        let what = || slot_remains(source);
        self.transaction_log(source).attempt(what)?.remove(source.facts.id).attempt(what)
    }

    /// Drops the replication slot of a source that has moved, unless its new agent reads it.
    pub(super) fn hand_over_slot(&self, source: &RegisteredSource) -> Result<(), Failure> {
        let what = || slot_remains(source);
        self.transaction_log(source).attempt(what)?.remove_after_move(source.facts.id).attempt(what)
    }

    /// Drops a source's replication slots. If the transaction log is still followed, keeps the slot on the server to
    /// which the source's URL leads.
    pub(super) fn release_unused_slots(&self, id: SourceId, is_followed: bool) -> Result<(), Failure> {
        match self.folder.source(id) {
            Ok(Some(source)) if is_followed => {
                let former = self.folder.release_former_slots(&source, &|it| self.drop_slot(it));
                // The follower reports a login that can't be read.
                let Ok(log) = self.transaction_log(&source) else { return former };
                let what = || format!("the replication slot of {} on a former primary was not dropped", source.name);
                former.and(log.remove_elsewhere(id).attempt(what))
            }
            // The source's follower reports this error.
            Err(_) if is_followed => Ok(()),
            _ => self.folder.release_slots(id, &|it| self.drop_slot(it)),
        }
    }

    /// The scope to which the encryption of a source's packs is bound.
    pub(super) fn scope(&self, keyring: &Keyring, policy: Option<&BackupPolicy>) -> Scope {
        let places: Vec<String> =
            policy.iter().flat_map(|policy| &policy.jurisdictions).map(ToString::to_string).collect();
        Scope::new(
            self.folder.profile(),
            keyring.domain(),
            policy.map_or("", BackupPolicy::environment),
            &places.join(" "),
        )
    }

    /// Assembles the engine's job, and runs `work` on it.
    fn with_backup_job<T>(
        &self,
        options: &JobOptions<'_>,
        source: &dyn Source,
        work: impl FnOnce(&BackupJob<'_>) -> Result<T, BackupError>,
    ) -> Result<T, JobError> {
        let Self { folder, machine, settings, .. } = self;
        let JobOptions { source: RegisteredSource { name, facts, secrets }, policy, .. } = *options;
        let (id, profile) = (facts.id, folder.profile());
        let keyring = folder.keyring(id)?.ok_or(FolderError::NoKeyring { id })?;
        let epoch = keyring.newest_epoch().ok_or(FolderError::NoKeyring { id })?;
        let scope = self.scope(&keyring, policy);
        let cache_dir = AgentFolder::cache_of(id);
        Ok(work(&BackupJob {
            name,
            source,
            ids: &IdFunctions::new(profile, &secrets.id_key()),
            signer: &secrets.signer(profile)?,
            sealing: Encryption { source: id, scope, epoch, entropy: machine.entropy.as_ref() },
            host: &folder.ensure_host_key()?,
            host_name: &settings.name,
            repository: options.repository,
            disk: folder.disk(),
            state_dir: &folder.state_of(id),
            cache_dir: &cache_dir,
            cache_path: &folder.path().join(&cache_dir),
            clock: machine.clock.as_ref(),
            corrected: self.corrected.as_ref(),
            readers: options.readers.unwrap_or(settings.readers).max(1),
            tags: &policy.map_or_default(|policy| policy.tags_with(options.tags)),
            new_chain: match policy {
                _ if options.is_full => NewChain::Now,
                policy => NewChain::AfterDays(policy.map_or(FULL_EVERY_DAYS_DEFAULT, BackupPolicy::chain_days)),
            },
            progress: options.progress,
        })?)
    }
}

fn slot_remains(source: &RegisteredSource) -> String {
    format!("the replication slot of {} was not dropped, and still retains WAL", source.name)
}
