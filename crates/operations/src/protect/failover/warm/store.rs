//! The file of a warm standby, `warm-standbys/NAME.json` in its agent's directory, and the updates of its database.

use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use strongroom_agent_state::folder::AgentFolder;
use strongroom_agent_state::standby::StandbyTarget;
use strongroom_backup::repair::partial::TargetState;
use strongroom_connector::source::Finding;
use strongroom_connector::target::RestoreOptions;
use strongroom_core::id::{RestoreId, SnapshotId, SourceId};
use strongroom_core::time::WallTime;
use strongroom_host::Home;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_repository::decryptor::OpenSnapshot;

use crate::installation::file_lock::{self, FileLock};
use crate::installation::secret;
use crate::protect::failover::{Options, target};
use crate::read::reader::SelectedSnapshot;
use crate::restore::standby::{Outcome, StandbyDatabase};
use crate::{Client, Location};

const DIRECTORY: &str = "warm-standbys";

/// The cluster, the identity and the key with which a host works unattended.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SavedAccess {
    endpoints: Vec<String>,
    identity: Option<PathBuf>,
    key: Option<PathBuf>,
    reader_site: Option<String>,
}

impl SavedAccess {
    /// Those of a command, independent of its directory.
    pub fn of(location: &Location) -> Result<Self, Failure> {
        let absolute = |path: &Option<PathBuf>| {
            let resolve = |it: &PathBuf| {
                if secret::provider_url(it).is_some() { Ok(it.clone()) } else { std::path::absolute(it) }
            };
            path.as_ref().map(resolve).transpose().attempt(|| "can't determine the current directory")
        };
        Ok(Self {
            endpoints: location.endpoints.clone(),
            identity: absolute(&location.identity)?,
            key: absolute(&location.key)?,
            reader_site: location.reader_site.clone(),
        })
    }

    /// The same client with this access.
    pub fn applied_to(&self, mut client: Client) -> Client {
        let Self { endpoints, identity, key, reader_site } = self.clone();
        client.location = Location { endpoints, identity, key, reader_site, ..client.location };
        client
    }
}

/// The database that Strongroom has created for a warm standby.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Database {
    /// Its URL without secrets.
    pub(super) url: String,
    /// The snapshot, and the state of the database, after the last verified update.
    pub(super) verified: Option<(SnapshotId, TargetState)>,
    /// Whether a later update may have written without saving its state.
    pub(super) is_interrupted: bool,
    /// The time of the newest change to the erasures when it was loaded.
    pub(super) erased: Option<WallTime>,
}

/// The last refresh.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Attempted {
    /// Identifies the snapshot, the erasures and the target.
    pub(super) goal: String,
    pub(super) ended: WallTime,
    /// The time until it is repeated with the same goal.
    pub(super) pause_us: i64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Saved {
    pub(super) source: SourceId,
    pub(super) access: SavedAccess,
    pub(super) database: Option<Database>,
    pub(super) attempted: Option<Attempted>,
}

/// The sources for which an agent's host keeps a warm standby.
pub fn sources(agent: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(agent.join(DIRECTORY)).into_iter().flatten().flatten();
    entries.filter_map(|it| Some(it.file_name().to_str()?.strip_suffix(".json")?.to_owned())).collect()
}

/// How far an update has come.
pub(in crate::protect::failover) enum Progress {
    /// The database is verified to equal the snapshot.
    Verified {
        /// Whether somebody else had written to it.
        was_modified: bool,
        findings: Vec<Finding>,
    },
    /// A full restore must follow. The database may be dropped first if it holds nobody else's data, and must be replaced
    /// otherwise.
    NeedsFullRestore { is_untouched: bool },
}

/// A source's warm standby on this host. Refreshes and takeovers exclude each other by its lock.
pub(in crate::protect::failover) struct WarmStandby {
    home: Home,
    name: String,
    pub(super) saved: Saved,
    _lock: FileLock,
}

fn file(name: &str) -> String {
    format!("{DIRECTORY}/{name}.json")
}

/// The saved settings, without waiting for a refresh.
pub(super) fn read(folder: &AgentFolder, name: &str) -> Result<Option<Saved>, Failure> {
    let what = || format!("can't read {}", folder.path().join(file(name)).display());
    let json = Home::open(folder.path()).and_then(|home| home.read_if_there(&file(name))).attempt(what)?;
    json.map(|json| serde_json::from_str(&json).attempt(what)).transpose()
}

impl Saved {
    /// The database at a target, if Strongroom has created it.
    pub(super) fn database_at(&self, client: &Client, target: &StandbyTarget) -> Option<&Database> {
        self.database.as_ref().filter(|it| it.url == client.redact(&target.url))
    }
}

impl WarmStandby {
    /// Whether a target is the database of a source's warm standby.
    pub(in crate::protect::failover) fn is_at(
        client: &Client,
        folder: &AgentFolder,
        name: &str,
        source: SourceId,
        target: &StandbyTarget,
    ) -> bool {
        read(folder, name)
            .ok()
            .flatten()
            .is_some_and(|it| it.source == source && it.database_at(client, target).is_some())
    }

    /// Waits for a running refresh. `edit` gets what is saved, and returns what to go on with.
    pub(super) fn lock_with(
        folder: &AgentFolder,
        name: &str,
        edit: impl FnOnce(Result<Option<Saved>, Failure>) -> Result<Option<Saved>, Failure>,
    ) -> Result<Option<Self>, Failure> {
        let what = || format!("can't lock the warm standby of {name}");
        folder.disk().create_dir_all(DIRECTORY).attempt(what)?;
        let lock = file_lock::wait_for(&folder.path().join(format!("{DIRECTORY}/{name}.lock")))?;
        let home = Home::open(folder.path()).attempt(what)?;
        Ok(edit(read(folder, name))?.map(|saved| Self { home, name: name.to_owned(), saved, _lock: lock }))
    }

    /// Waits for a running refresh. `None` if the source has no warm standby here.
    pub(in crate::protect::failover) fn lock(folder: &AgentFolder, name: &str) -> Result<Option<Self>, Failure> {
        if !folder.path().join(file(name)).exists() {
            return Ok(None);
        }
        Self::lock_with(folder, name, |saved| saved)
    }

    pub(super) fn save(&self) -> Result<(), Failure> {
        let what = || format!("can't save the state of the warm standby of {}", self.name);
        self.home.write(&file(&self.name), &serde_json::to_string_pretty(&self.saved).attempt(what)?).attempt(what)
    }

    /// Ends the refreshes on this host. The database stays.
    pub(super) fn forget(self) -> Result<(), Failure> {
        let removed = std::fs::remove_file(self.home.path().join(file(&self.name)));
        removed.attempt(|| format!("can't end the warm standby of {}", self.name))
    }

    pub(super) fn database<'a>(
        &'a self,
        client: &'a Client,
        target: &'a StandbyTarget,
        options: RestoreOptions,
    ) -> StandbyDatabase<'a> {
        let state = self.saved.database.as_ref().and_then(|it| it.verified.as_ref()).map(|(_, state)| state);
        StandbyDatabase { client, to: target::request(target, Options::default()).to, options, state }
    }

    /// The snapshot of the last update, unless it has been forgotten.
    fn base(&self, selected: &SelectedSnapshot) -> Option<OpenSnapshot> {
        let ((snapshot, _), manifests) =
            (self.saved.database.as_ref()?.verified.as_ref()?, selected.reader.manifests());
        selected.reader.decryptor().snapshot(manifests, manifests.select(&snapshot.to_string()).ok()?).ok()
    }

    /// Changes what is known of the database, and saves it.
    pub(super) fn note(&mut self, edit: impl FnOnce(&mut Database)) -> Result<(), Failure> {
        self.saved.database.as_mut().map(edit);
        self.save()
    }

    /// Brings the database to a snapshot or a point by a delta restore, unless a full restore is needed. With
    /// `compares_all`, its rows are read even if nobody has written to them.
    pub(in crate::protect::failover) fn update(
        &mut self,
        client: &Client,
        target: &StandbyTarget,
        selected: &SelectedSnapshot,
        options: RestoreOptions,
        compares_all: bool,
    ) -> Result<Progress, Failure> {
        if !self.database(client, target, options).exists()? {
            return Ok(Progress::NeedsFullRestore { is_untouched: true });
        }
        let mut was_interrupted = false;
        self.note(|it| was_interrupted = std::mem::replace(&mut it.is_interrupted, true))?;
        let base = self.base(selected);
        let mut outcome =
            self.write(client, target, options, &selected.snapshot, base.as_ref().filter(|_| !compares_all))?;
        let mut was_modified = false;
        if let (Outcome::Modified, Some(base)) = (&outcome, &base) {
            // Going back first leaves a safety copy of nothing but the other writer's changes.
            was_modified = true;
            outcome = self.write(client, target, options, base, None)?;
            if matches!(outcome, Outcome::Updated(_)) {
                outcome = self.write(client, target, options, &selected.snapshot, Some(base))?;
            }
        }
        match outcome {
            Outcome::Updated(update) => {
                let was_modified = (was_modified || update.was_modified) && !was_interrupted;
                Ok(Progress::Verified { was_modified, findings: update.findings })
            }
            Outcome::Modified => Ok(Progress::NeedsFullRestore { is_untouched: false }),
            Outcome::NeedsFullRestore(reason) => {
                client.observer.notice(&format!("The warm standby of {} must be loaded again: {reason}", self.name));
                let is_untouched = self.database(client, target, options).is_untouched(&selected.snapshot)?;
                Ok(Progress::NeedsFullRestore { is_untouched })
            }
        }
    }

    /// Runs one delta restore, and saves the state after it.
    fn write(
        &mut self,
        client: &Client,
        target: &StandbyTarget,
        options: RestoreOptions,
        snapshot: &OpenSnapshot,
        base: Option<&OpenSnapshot>,
    ) -> Result<Outcome, Failure> {
        let outcome = self.database(client, target, options).update(&self.name, snapshot, base)?;
        let Outcome::Updated(update) = &outcome else { return Ok(outcome) };
        let (id, held) =
            (snapshot.manifest.head().snapshot, self.saved.database.as_ref().and_then(|it| it.verified.as_ref()));
        if let Some(restore) = update.saved {
            let is_exact = held.is_some_and(|(held, _)| *held == id) && snapshot.point.is_none();
            let also = if is_exact { "" } else { ", together with the rows of the snapshot that it held" };
            let (name, undo) = (&self.name, undo_command(client, target, restore));
            client.warn(format!(
                "rows that others wrote to the warm standby of {name} were replaced. To bring them back{also}: {undo}"
            ));
        }
        let verified = update.state.clone().map(|state| (id, state));
        self.note(|it| (it.verified, it.is_interrupted) = (verified, false))?;
        Ok(outcome)
    }

    /// Drops the database.
    pub(in crate::protect::failover) fn remove(
        &mut self,
        client: &Client,
        target: &StandbyTarget,
    ) -> Result<(), Failure> {
        let next = "Close other users' sessions in that database, or let the standby's login end them.";
        self.database(client, target, RestoreOptions::default()).remove().map_err(|failure| failure.advise(next))?;
        self.note(|it| it.verified = None)
    }

    /// Ends the warm standby of a source that has moved to this host.
    pub(in crate::protect::failover) fn end(self, client: &Client) -> Result<(), Failure> {
        super::reported::expect(client, self.saved.source, false)?;
        self.forget()
    }
}

/// The command that undoes a restore into a standby, with the options that the refresh had.
pub(super) fn undo_command(client: &Client, target: &StandbyTarget, restore: RestoreId) -> String {
    let identity = client.location.identity.as_ref().map(|it| it.display().to_string());
    let options = [("--password-file", target.password_file.clone()), ("--identity", identity)];
    let options = options.into_iter().filter_map(|(name, value)| Some(format!(" {name} {}", text::quoted(&value?))));
    let (id, url) = (text::short(restore), text::quoted(&client.redact(&target.url)));
    std::iter::once(format!("strongroom restore --undo {id} --to {url}")).chain(options).collect()
}
