//! Opens a room's depot: in the room's directory, or in the directory or object store that its settings name.

use super::store::{Store, TAKE_OVER, is_url, not_mounted, open_bucket, owner_id};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use strongroom_repository::host_files;
use strongroom_repository::storage::Storage;

use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_depot::embedded::RoomRepositories;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::govern::keys::domain::read_keyring;
use strongroom_operations::installation::file_lock::FileLock;

use strongroom_platform::disk::{DiskError, RealDisk};
use strongroom_repository::backend::object::{ObjectBackend, StoreCheckError};
use strongroom_repository::backend::{Backend, DirectoryBackend};
use strongroom_repository::{Depot, DepotFormat};

use super::locks::exclude_up;
use super::settings::{Found, Settings};
use super::{Room, open_disk};
use crate::layout::daemons::RoomDaemons;
use crate::layout::paths;

/// The files of a depot.
#[derive(Clone)]
pub(crate) struct DepotStorage {
    /// Where packs, manifests and keyrings go.
    pub(crate) backend: Arc<dyn Backend>,
    /// The depot's backend, if it is an object store.
    pub(crate) store: Option<Arc<ObjectBackend>>,
    /// The depot's path or URL.
    pub(crate) name: String,
}

impl DepotStorage {
    /// Opens the storage that a room's settings name.
    pub(crate) fn open(root: &Path, url: Option<&str>) -> Result<Self, Failure> {
        match url {
            Some(location) => Self::in_store(&Store::open(location)?),
            None => Self::in_folder(root),
        }
    }

    fn in_folder(root: &Path) -> Result<Self, Failure> {
        Self::in_directory(&root.join(paths::DEPOT), format!("the depot of the room {} is missing", root.display()))
    }

    fn in_directory(directory: &Path, missing: String) -> Result<Self, Failure> {
        let disk = match RealDisk::open(directory).and_then(RealDisk::for_its_owner).and_then(host_files::while_mounted)
        {
            Err(DiskError::NotFound { .. }) => return Err(Failure::new(Code::NoRoom, missing)),
            opened => opened.attempt(|| format!("can't open the depot {}", directory.display()))?,
        };
        let backend = Arc::new(DirectoryBackend::new(Arc::new(disk)));
        Ok(Self { backend, store: None, name: directory.display().to_string() })
    }

    /// Opens the storage of a store outside the room.
    pub(crate) fn in_store(store: &Store) -> Result<Self, Failure> {
        let name = store.location().to_owned();
        match store.storage() {
            Storage::Directory(directory) => {
                Self::in_directory(directory, format!("the directory {name} does not exist"))
            }
            Storage::Store(bucket) => {
                Ok(Self { backend: Arc::clone(bucket) as _, store: Some(Arc::clone(bucket)), name })
            }
        }
    }
}

/// Opens the repositories of a room. Release 0.1.0 gave each source its own at the first `up`; those are used in place.
pub(super) fn open(
    root: &Path,
    settings: &Settings,
    daemons: Option<&RoomDaemons>,
) -> Result<(DepotStorage, RoomRepositories), Failure> {
    let what = || format!("can't open the depot of {}", root.display());
    if let Some(daemons) = daemons
        && let Some(directory) = daemons.per_source_directory()?
    {
        let repositories = RoomRepositories::per_source(&directory, read_keyring(&daemons.keyring())?).attempt(what)?;
        let backend = Arc::clone(repositories.all().backend());
        return Ok((DepotStorage { backend, store: None, name: directory.display().to_string() }, repositories));
    }
    let advise = |failure: Failure| {
        match settings.depot.as_deref() {
        None => with_depot_advice(failure, root),
        Some(directory) if !is_url(directory) && failure.code() == Code::NoRoom => not_mounted(directory).advise(format!(
            "Mount {directory}. If the room has another store, `strongroom up` works with that meanwhile. If this one is \
             lost, take the other over: {TAKE_OVER}"
        )),
        Some(_) => failure,
    }
    };
    let place = DepotStorage::open(root, settings.depot.as_deref()).map_err(advise)?;
    let repositories = RoomRepositories::shared(Arc::clone(&place.backend), root.join(paths::KEYRING_LOCK));
    Ok((place, repositories.attempt(what).map_err(advise)?))
}

fn with_depot_advice(failure: Failure, root: &Path) -> Failure {
    let depot = root.join(paths::DEPOT);
    let (depot, repair) =
        (depot.display(), "start `strongroom up` once, which creates it again and replaces what is lost");
    match failure.code() {
        Code::NoRoom => failure.advise(format!("Mount {depot}, or restore it from a copy. If it or its file `format` is lost, {repair}.")),
        Code::Damaged | Code::UnknownFormat => failure.advise(format!(
            "If a later release has used this room, upgrade. Otherwise {depot}/format is corrupt: delete it, and {repair}."
        )),
        _ => failure,
    }
}

/// Creates a room's local depot again if it or its `format` file is gone, and returns whether it did.
pub(crate) fn recreate_lost_depot(root: &Path) -> Result<bool, Failure> {
    let what = || format!("can't create the depot of {} again", root.display());
    let Found::Current(settings) = Settings::read(open_disk(root).attempt(what)?.as_ref())? else { return Ok(false) };
    let per_source = RoomDaemons::of(root)?.map(|it| it.per_source_directory()).transpose()?.flatten();
    if settings.depot.is_some() || per_source.is_some() {
        return Ok(false);
    }
    match open(root, &settings, None) {
        Err(failure) if failure.code() == Code::NoRoom => {}
        opened => return opened.map(|_| false),
    }
    RealDisk::create(root.join(paths::DEPOT)).attempt(what)?;
    let format = DepotFormat { profile: settings.profile, domain: settings.domain };
    Depot::create(DepotStorage::in_folder(root)?.backend, format).attempt(what).map(|_| true)
}

/// What the settings of a stopped room say about its depot, which may have been lost.
pub(crate) struct RoomDepot {
    pub(crate) domain: DomainId,
    /// Its URL or path, unless it is in the room.
    pub(crate) url: Option<String>,
    /// The directory of its repositories, if each source has its own.
    pub(crate) per_source: Option<PathBuf>,
    /// Keeps `up` from starting.
    pub(crate) held: Option<FileLock>,
}

impl RoomDepot {
    pub(crate) fn of(root: &Path) -> Result<Self, Failure> {
        let held = exclude_up(root)?;
        let disk = open_disk(root).attempt(|| format!("can't open the room {}", root.display()))?;
        let Found::Current(settings) = Settings::read(disk.as_ref())? else {
            return Err(Failure::new(Code::UnknownFormat, "the room has an older format")
                .advise("Run `strongroom snapshots`, which upgrades it, or name its depot with --depot."));
        };
        let per_source = RoomDaemons::of(root)?.map(|it| it.per_source_directory()).transpose()?.flatten();
        Ok(Self { domain: settings.domain, url: settings.depot, per_source, held })
    }
}

impl Room {
    /// Fails if another host has taken over the room's depot. Everything that changes the depot asks first.
    pub(crate) fn require_own_depot(&self) -> Result<(), Failure> {
        let Some(location) = &self.settings().depot else { return Ok(()) };
        Store::open(location)?.require_owner(&owner_id(self.root())?)
    }

    /// The repositories, ready to receive packs. An object store stages them in the spool's directory.
    pub(crate) fn receiving_repositories(&self) -> Result<RoomRepositories, Failure> {
        let Some(url) = self.settings().depot.as_deref().filter(|it| is_url(it)) else {
            return Ok(self.repositories.clone());
        };
        let what = || format!("can't open the depot {url}");
        self.disk().create_dir_all(paths::SPOOL).attempt(what)?;
        let store = open_bucket(url)?.with_staging(self.disk_of(paths::SPOOL)?);
        RoomRepositories::shared(Arc::new(store), self.root().join(paths::KEYRING_LOCK)).attempt(what)
    }
}

impl DepotStorage {
    /// Refuses an object store that lacks a capability that depots need. The depot must exist.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        self.check_with(ObjectBackend::check)
    }

    /// Refuses a bucket that lacks the requested Object Lock, before anything is written to it.
    pub(crate) fn check_lock(&self) -> Result<(), Failure> {
        self.check_with(ObjectBackend::check_lock)
    }

    fn check_with(&self, check: fn(&ObjectBackend) -> Result<(), StoreCheckError>) -> Result<(), Failure> {
        let Some(store) = &self.store else { return Ok(()) };
        check(store).map_err(|error| {
            let next = error.next_step();
            Failure::because(error.code(), format!("{} can't be used as a depot", self.name), error).advise(next)
        })
    }
}
