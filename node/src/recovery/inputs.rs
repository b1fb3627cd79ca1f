//! The inputs of a recovery: surviving members' directories, or a state backup.

use std::fs::File;
use std::io::{BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_coordinator::daemon::home;
use strongroom_coordinator::member::{MemberConfig, RecoveredState};
use strongroom_coordinator::recovery::backup::{Header, Reader, look};
use strongroom_coordinator::recovery::{InspectionError, Plan, PlanRefused, Survey, Survivor};
use strongroom_coordinator::state::base::counters::{Counter, count};
use strongroom_coordinator::state::cluster::forced_bootstrap::ForcedBootstrapOrigin;
use strongroom_coordinator::state::{Rows, query};
use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_host::Home;
use strongroom_host::layout::role_directory;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::{Disk, DiskError, RealDisk};
use strongroom_repository::backend::StateName;

use super::Inputs;
use super::depot::{Depot, State};

/// The part of a member's directory that holds its log and its state.
const DATA: &str = "data";

/// The surviving data, and the recovery plan.
pub(super) enum Remaining {
    /// Members' directories.
    Survivors {
        /// Each survivor's summary and directory.
        surveys: Vec<(PathBuf, Survey)>,
        /// Unreadable directories, each with its error.
        unread: Vec<(PathBuf, String)>,
        /// The survivor whose log is used.
        chosen: Box<Survivor>,
        /// Its directory.
        folder: PathBuf,
        /// What to do.
        plan: Plan,
        /// The depot to compare with.
        depot: Option<Depot>,
    },
    /// A state backup, if no member survives.
    Backup {
        /// Where it is.
        file: BackupFile,
        /// What it is.
        header: Box<Header>,
        /// The rows that are asked for.
        rows: Rows,
        /// What to do.
        plan: Plan,
        /// The depot to compare with.
        depot: Option<Depot>,
    },
}

/// A state backup that stays open, so that the recovery uses the inspected content even if the file is replaced.
pub(super) enum BackupFile {
    File(PathBuf, File),
    State(StateName, State),
}

/// Snapshots of a source that a depot holds and the catalog lacks.
pub(super) struct Lacking {
    pub(super) source: SourceId,
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Remaining {
    /// Inspects all inputs.
    pub(super) fn gather(options: &Inputs<'_>) -> Result<Self, Failure> {
        let depot = options.depot.as_deref().map(Depot::open).transpose()?;
        if !options.survivor.is_empty() {
            let members: Vec<PathBuf> = options.survivor.iter().map(|it| role_directory(it, "coordinator")).collect();
            if let Some((host, _)) = options.survivor.iter().zip(&members).find(|(host, it)| host != it && !it.exists())
            {
                let failure =
                    Failure::new(Code::NotFound, format!("the host in {} has no coordinator role", host.display()));
                return Err(failure.advise(
                    "Give --survivor a coordinator host's directory, or use this host's state backup with --depot.",
                ));
            }
            return survivors(&members, depot, options.forsake_majority);
        }
        match (&options.backup, depot) {
            (Some(path), depot) => {
                let file = File::open(path).attempt(|| format!("{} can't be read", path.display()))?;
                Self::of_backup(BackupFile::File(path.clone(), file), depot)
            }
            (None, Some(depot)) => {
                let name = depot.newest_state()?;
                let state = depot.state(name)?;
                Self::of_backup(BackupFile::State(name, state), Some(depot))
            }
            (None, None) => {
                let failure = Failure::new(Code::Usage, "nothing was given to recover from");
                Err(failure.advise("Give --survivor DIR for each surviving member's directory, or --backup FILE."))
            }
        }
    }

    fn of_backup(file: BackupFile, depot: Option<Depot>) -> Result<Self, Failure> {
        let what = || format!("{} can't be used", file.shown());
        let (header, rows) = look(file.open()?).attempt(what)?;
        let events = count(&rows, Counter::AuditEvents).attempt(what)?;
        let snapshots = count(&rows, Counter::Snapshots).attempt(what)?;
        let plan = Plan::of_backup(&header, events, snapshots);
        Ok(Self::Backup { file, header: Box::new(header), rows, plan, depot })
    }

    /// What to do.
    pub(super) const fn plan(&self) -> &Plan {
        match self {
            Self::Survivors { plan, .. } | Self::Backup { plan, .. } => plan,
        }
    }

    /// The old state, or the rows of it that are asked for.
    pub(super) const fn rows(&self) -> &Rows {
        match self {
            Self::Survivors { chosen, .. } => chosen.rows(),
            Self::Backup { rows, .. } => rows,
        }
    }

    /// What the new epoch takes from the old one.
    pub(super) fn heritage(&self) -> Result<RecoveredState, Failure> {
        let heritage = match self {
            Self::Survivors { chosen, folder, .. } => {
                chosen.heritage().attempt(|| format!("{} can't be read", folder.display()))?
            }
            Self::Backup { file, header, .. } => {
                header.heritage().attempt(|| format!("{} can't be used", file.shown()))?
            }
        };
        Ok(RecoveredState { forsaken: self.plan().forsaken.clone(), ..heritage })
    }

    /// The region of the member that the state comes from, if it is known.
    pub(super) fn region(&self) -> Option<String> {
        let (ForcedBootstrapOrigin::Survivor(member) | ForcedBootstrapOrigin::Backup(member)) = self.plan().from;
        let row = query::member(self.rows(), &member).ok()??;
        row.details.map(|details| details.region.to_string())
    }

    /// Refuses a root certificate that the survivor does not trust, because no host would trust the new cluster.
    pub(super) fn require_root(&self, certificate: &str) -> Result<(), Failure> {
        let Self::Survivors { folder, .. } = self else { return Ok(()) };
        // A directory of which only the data were saved has no roots to compare with.
        let Ok(known) = Home::open(folder).and_then(|home| home.roots(home::OWN)) else { return Ok(()) };
        if known.with_renewed(certificate).is_some() {
            return Ok(());
        }
        let what = format!("the root key does not match the certificate of {}", folder.display());
        Err(Failure::new(Code::WrongKey, what))
    }

    /// What the depot holds and the catalog lacks.
    pub(super) fn lacking(&self) -> Result<Option<Vec<Lacking>>, Failure> {
        let (Self::Survivors { depot, .. } | Self::Backup { depot, .. }) = self;
        let Some(depot) = depot else { return Ok(None) };
        let mut lacking = Vec::new();
        for (source, last) in depot.newest_manifests()? {
            let head = query::head(self.rows(), &source).attempt(|| "the catalog can't be read")?;
            let known = head.map_or(0, |head| head.sequence);
            if last > known {
                lacking.push(Lacking { source, first: known.saturating_add(1), last });
            }
        }
        Ok(Some(lacking))
    }
}

impl BackupFile {
    /// Its display name.
    pub(super) fn shown(&self) -> String {
        match self {
            Self::File(path, _) => path.display().to_string(),
            Self::State(name, _) => format!("state {name}"),
        }
    }

    /// A reader from the start of the file.
    fn open(&self) -> Result<BufReader<Box<dyn Read + '_>>, Failure> {
        let read: Box<dyn Read + '_> = match self {
            Self::File(path, file) => {
                let mut file = file;
                file.seek(SeekFrom::Start(0)).attempt(|| format!("{} can't be read", path.display()))?;
                Box::new(file)
            }
            Self::State(_, state) => Box::new(state.reader()),
        };
        Ok(BufReader::new(read))
    }

    /// Reads it from its beginning. It must still be the one that was inspected.
    pub(super) fn reader(&self, known: &Header) -> Result<Reader<BufReader<Box<dyn Read + '_>>>, Failure> {
        let reader = Reader::open(self.open()?).attempt(|| format!("{} can't be used", self.shown()))?;
        if reader.header() == known {
            return Ok(reader);
        }
        let what = format!("{} was changed since the plan was made", self.shown());
        Err(Failure::new(Code::RecoveryUnconsented, what).advise("Run the command again, and confirm the new plan."))
    }
}

fn survivors(folders: &[PathBuf], depot: Option<Depot>, is_forsaking: bool) -> Result<Remaining, Failure> {
    let (mut looked, mut unread) = (Vec::new(), Vec::new());
    for folder in folders {
        match look_at(folder)? {
            Ok(survivor) => {
                let survey = survivor.survey().attempt(|| format!("{} can't be read", folder.display()))?;
                looked.push((folder.clone(), survey, survivor));
            }
            Err(error) => {
                let failure = Failure::because(Code::RecoveryRefused, "it can't be inspected", error);
                unread.push((folder.clone(), failure.chain().join(": ")));
            }
        }
    }
    let all: Vec<Survey> = looked.iter().map(|(_, survey, _)| survey.clone()).collect();
    let planned = if is_forsaking { Plan::forsaking(&all) } else { Plan::of(&all) };
    let plan = planned.map_err(|refused| refused_for(refused, &unread))?;
    let is_chosen =
        |survey: &Survey| plan.from == ForcedBootstrapOrigin::Survivor(survey.member) && survey.epoch + 1 == plan.epoch;
    let surveys = looked.iter().map(|(folder, survey, _)| (folder.clone(), survey.clone())).collect();
    let chosen = looked.into_iter().find(|(_, survey, _)| is_chosen(survey));
    // The plan is made of these surveys: it names one of them.
    let (folder, _, chosen) = chosen.ok_or_else(|| Failure::new(Code::Internal, "the plan names no survivor"))?;
    Ok(Remaining::Survivors { surveys, unread, chosen: Box::new(chosen), folder, plan, depot })
}

/// The error for a refused plan. It lists the unreadable directories, which may be the cause.
fn refused_for(refused: PlanRefused, unread: &[(PathBuf, String)]) -> Failure {
    let reasons = unread.iter().map(|(folder, why)| format!("{}: {why}", folder.display()));
    let parts: Vec<String> =
        std::iter::once("can't plan a recovery from the surviving data".to_owned()).chain(reasons).collect();
    Failure::because(Code::RecoveryRefused, parts.join("; "), refused)
}

/// Inspects a member's directory or data directory. Aborts the recovery if the member is running, or if the directory
/// is temporarily unreadable and may be intact.
fn look_at(folder: &Path) -> Result<Result<Survivor, InspectionError>, Failure> {
    let unreadable = |error: DiskError| match error {
        // The path does not exist, which is probably a typing error.
        DiskError::NotFound { .. } => {
            Failure::because(Code::NotFound, format!("{} can't be read", folder.display()), error)
        }
        error => hindered(folder, error),
    };
    let whole = RealDisk::open(folder).map_err(unreadable)?;
    let disk = if whole.exists(DATA).map_err(unreadable)? {
        RealDisk::open(folder.join(DATA)).map_err(unreadable)?
    } else {
        whole
    };
    let disk: Arc<dyn Disk> = Arc::new(disk);
    match Survivor::look(&disk, &MemberConfig::LAN) {
        Err(error @ InspectionError::Running) => {
            let what = format!("the member in {} is running", folder.display());
            let advice = "Stop the member first; if a majority of the members is running, no recovery is needed.";
            Err(Failure::because(Code::Busy, what, error).advise(advice))
        }
        Err(error @ InspectionError::Hindered(_)) => Err(hindered(folder, error)),
        looked => Ok(looked),
    }
}

/// The error for a directory of unknown content, which blocks the plan until the operator omits it.
fn hindered(folder: &Path, error: impl std::error::Error + Send + Sync + 'static) -> Failure {
    Failure::because(Code::SurvivorUnread, format!("{} can't be inspected", folder.display()), error)
}
