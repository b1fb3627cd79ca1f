//! The places into which a bundle can be imported.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::seal::Keyring;
use strongroom_host::layout::role_directory;
use strongroom_model::constants::LOCAL;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_model::text;
use strongroom_operations::Client;
use strongroom_operations::govern::keys;
use strongroom_operations::installation::file_lock::FileLock;
use strongroom_platform::disk::RealDisk;
use strongroom_repository::backend::{Backend, BackendError, DirectoryBackend};
use strongroom_repository::bundle::backend::BundledSource;
use strongroom_repository::discover::{self, DiscoverError, Repository};
use strongroom_repository::trust::Trust;
use strongroom_repository::{Depot, DepotFormat};

use super::ImportRequest;
use crate::layout;
use crate::layout::HostLayout;
use crate::room::create::{Inheritance, NewRoom};
use crate::room::settings::Settings;
use crate::room::storage::{DepotStorage, RoomDepot};
use crate::room::store::{Store, owner_id};

/// Writes one source into a repository.
type Write<'a> = &'a dyn Fn(&BundledSource, &Depot) -> Result<(), Failure>;

pub(super) enum Target {
    /// The repository that the sources of a stopped room share. It may have been lost. `lost_store` is its store outside
    /// the room, if that must be given an owner again.
    Room { root: PathBuf, url: Option<String>, lost_store: Option<Store>, _held: Option<FileLock> },
    /// The storage of a depot daemon, or a copy of one.
    Depot { location: PathBuf, repositories: Vec<Repository>, _held: Option<FileLock> },
    /// A room that is created for the bundle's keys.
    NewRoom { root: PathBuf, jurisdiction: String, keyring: Keyring, key: String },
}

impl Target {
    pub(super) fn find(
        client: &Client,
        request: &ImportRequest<'_>,
        sources: &[BundledSource],
    ) -> Result<Self, Failure> {
        let is_new_room =
            request.depot.is_none() && !client.has_scheduler() && !HostLayout::of(&client.location).is_room();
        if request.jurisdiction.is_some() && !is_new_room {
            return Err(Failure::new(Code::Usage, "--jurisdiction applies only to a new room").advise("Leave it out."));
        }
        if is_new_room {
            return Self::new_room(client, request.jurisdiction, sources);
        }
        let lost_store = request.depot.and_then(|location| lost_store(client, location));
        if let Some(location) = request.depot.filter(|_| lost_store.is_none()) {
            return Self::depot(&role_directory(location, "depot"), None);
        }
        if client.has_scheduler() {
            return Err(Failure::new(Code::Busy, "a bundle can't be imported through a running cluster").advise(
                "Stop `strongroom up` and run the command again; or stop a depot, and name its directory with --depot.",
            ));
        }
        let root = client.room_path()?;
        let RoomDepot { domain, url, per_source, held } = RoomDepot::of(&root)?;
        if let Some(foreign) = sources.iter().find(|it| it.keyring.domain() != domain) {
            let what = format!("{} was encrypted for other keys than this room's", text::shown(&foreign.name));
            return Err(Failure::new(Code::WrongKey, what).advise(
                "Let the import create a room for it: strongroom --room NEW_DIRECTORY bundle import DIRECTORY --key FILE",
            ));
        }
        if let Some(location) = url.as_deref().filter(|_| lost_store.is_none()) {
            require_own_store(&root, location)?;
        }
        match per_source {
            Some(directory) => Self::depot(&directory, held),
            None => Ok(Self::Room { root, url, lost_store, _held: held }),
        }
    }

    fn depot(location: &Path, held: Option<FileLock>) -> Result<Self, Failure> {
        let text = location.to_string_lossy();
        let repositories = match discover::repositories(&text) {
            Err(DiscoverError::NotFound { .. }) if !text.contains("://") && !location.is_file() => Vec::new(),
            found => found.attempt(|| "the depot can't be used")?,
        };
        Ok(Self::Depot { location: location.to_owned(), repositories, _held: held })
    }

    fn new_room(client: &Client, jurisdiction: Option<&str>, sources: &[BundledSource]) -> Result<Self, Failure> {
        let root = client.room_path()?;
        let Some(key) = &client.location.key else {
            return Err(Failure::new(Code::NoRoom, format!("there is no room in {}", root.display()))
                .advise("To create one from the bundle, give the key that decrypts it with --key."));
        };
        let first = sources.first().ok_or_else(|| Failure::new(Code::Damaged, "the bundle holds no source"))?;
        let jurisdiction = keys::jurisdiction(jurisdiction.unwrap_or(&first.jurisdiction))?;
        let mut keyring = first.keyring.clone();
        for source in sources {
            let name = text::shown(&source.name);
            if jurisdiction != source.jurisdiction && !source.countries.contains(&jurisdiction) {
                let allowed = text::shown(&source.countries.join(", "));
                return Err(Failure::new(
                    Code::ResidencyRefused,
                    format!("{name} may not be stored in {jurisdiction}"),
                )
                .advise(format!(
                    "Import it on a host in one of these countries, and give it with --jurisdiction: {allowed}."
                )));
            }
            keyring = keyring.merged_with(&source.keyring).ok_or_else(|| {
                Failure::new(Code::WrongKey, format!("{name} has other keys than {}", text::shown(&first.name)))
                    .advise("A room has one set of keys. Import each source into its own room with --source.")
            })?;
        }
        // The room will trust every signer in its keyring.
        let keys = strongroom_operations::installation::keyring::open_keyring(client, key, &keyring)?;
        let trusted = Trust::AuthenticKeyring.signers(client, &keyring, &keys, "the bundle")?;
        if sources.iter().any(|it| keyring.signers(it.id).iter().any(|key| !trusted.of(it.id).contains(key))) {
            return Err(Failure::new(
                Code::KeyringModified,
                "the bundle's keyring has a signer that was added without a key",
            )
            .advise(
                "Use another copy of the bundle, or restore with `strongroom rescue --trust-keyring --expect-root`.",
            ));
        }
        let file = || std::path::absolute(key).map(|path| path.display().to_string()).attempt(|| "--key is invalid");
        let key = keys::stored_provider(key).or_else(|_| file())?;
        Ok(Self::NewRoom { root, jurisdiction, keyring, key })
    }

    pub(super) fn name(&self) -> String {
        match self {
            Self::Room { root, .. } | Self::NewRoom { root, .. } => root.display().to_string(),
            Self::Depot { location, .. } => strongroom_connector::redact::redact_url(&location.to_string_lossy()),
        }
    }

    pub(super) const fn is_new_room(&self) -> bool {
        matches!(self, Self::NewRoom { .. })
    }

    /// The repository for a source, if it exists.
    pub(super) fn existing(&self, source: &BundledSource) -> Result<Option<Depot>, Failure> {
        let backend = match self {
            Self::NewRoom { .. } => None,
            Self::Room { root, url, .. } => match DepotStorage::open(root, url.as_deref()) {
                Err(failure) if failure.code() == Code::NoRoom => None,
                place => Some(place?.backend),
            },
            Self::Depot { location, repositories, .. } => {
                let found = repositories.iter().find(|it| is_for(it, source)).map(|it| Arc::clone(&it.backend));
                if found.is_none() && new_directory(location, repositories, source).is_none() {
                    let what = format!("{} has no repository for {}", self.name(), text::shown(&source.name));
                    return Err(Failure::new(Code::NotFound, what).advise(
                        "Give the depot that held the source, or an empty directory; or select sources with --source.",
                    ));
                }
                found
            }
        };
        Ok(backend.map(|backend| Depot::open_as(backend, format(source))))
    }

    pub(super) fn fill(self, client: &Client, sources: &[BundledSource], write: Write<'_>) -> Result<(), Failure> {
        if let Self::NewRoom { root, jurisdiction, keyring, key } = self {
            let fill = |depot: &Depot| {
                sources.iter().try_for_each(|source| write(source, depot).and_then(|()| mark_omitted(source, depot)))
            };
            let (site, region, profile) = (LOCAL.to_owned(), LOCAL.to_owned(), keyring.profile());
            let names = sources.iter().map(|it| (it.id, it.name.clone())).collect();
            let new = NewRoom { site, region, jurisdiction, profile, depot: None, passphrase: None, provider: None };
            return new.create_from(&root, client, Some(Inheritance { keyring, key, names, fill: &fill })).map(drop);
        }
        for source in sources {
            let what = || format!("can't create a repository for {}", text::shown(&source.name));
            let directory = match &self {
                Self::Depot { location, repositories, .. } => new_directory(location, repositories, source),
                Self::Room { url: Some(directory), .. } => Some(directory.into()),
                Self::Room { root, .. } | Self::NewRoom { root, .. } => Some(root.join(layout::paths::DEPOT)),
            };
            let create = || {
                let disk = RealDisk::create(directory.unwrap_or_default()).and_then(RealDisk::for_its_owner);
                Ok::<Arc<dyn Backend>, Failure>(Arc::new(DirectoryBackend::new(Arc::new(disk.attempt(what)?))))
            };
            let backend = self.existing(source)?.map_or_else(create, |depot| Ok(Arc::clone(depot.backend())))?;
            let has_format = backend.read_format().attempt(what)?.is_some();
            let depot = if has_format { Depot::open(backend) } else { Depot::create(backend, format(source)) };
            let depot = depot.attempt(what)?;
            write(source, &depot).and_then(|()| mark_pruned(source, &depot))?;
        }
        if let Self::Room { root, lost_store: Some(store), .. } = &self {
            store.claim(&owner_id(root)?)?;
        }
        Ok(())
    }
}

/// The room's store, if it is the directory that the user has named and has no owner file.
fn lost_store(client: &Client, named: &Path) -> Option<Store> {
    let store = Store::open(&Settings::of_room(&client.room_path().ok()?).ok()??.depot?).ok()?;
    let is_named = store.directory()? == std::path::absolute(named).ok()?;
    (is_named && store.owner().ok()?.is_none()).then_some(store)
}

/// A lost directory looks like one that is not mounted, so only the user can say which it is.
fn require_own_store(root: &Path, location: &str) -> Result<(), Failure> {
    Store::open(location)?.require_owner(&owner_id(root)?).map_err(|failure| match failure.code() {
        Code::NoRoom => failure.advise(format!(
            "Mount {location}. If it is mounted and its files are lost, name it with --depot to fill it again."
        )),
        _ => failure,
    })
}

fn format(source: &BundledSource) -> DepotFormat {
    DepotFormat { profile: source.keyring.profile(), domain: source.keyring.domain() }
}

/// Adds the erasures in the bundles to a depot's list.
fn copy_erasures(source: &BundledSource, depot: &Depot) -> Result<(), Failure> {
    let (bundled, stored) = (source.depot.erasures(source.id)?, depot.erasures(source.id).unwrap_or_default());
    let list = if stored.is_empty() { bundled } else { bundled.updated(&stored) };
    depot.update_erasures(source.id, &list).attempt(|| "can't write the list of erasures")
}

/// Keeps a new room from taking the snapshots that the bundles leave out for damage.
fn mark_omitted(source: &BundledSource, depot: &Depot) -> Result<(), Failure> {
    copy_erasures(source, depot)?;
    depot.update_tombstones(source.id, &source.tombstones()).attempt(|| "can't write the tombstones")
}

/// Keeps a depot from taking the manifests that were pruned before the bundles were written for damage.
fn mark_pruned(source: &BundledSource, depot: &Depot) -> Result<(), Failure> {
    copy_erasures(source, depot)?;
    let what = || "can't write the tombstones";
    let stored = depot
        .sequences(source.id)
        .attempt(what)?
        .into_iter()
        .chain(source.depot.sequences(source.id).attempt(what)?)
        .collect();
    let (missing, mut tombstones) =
        (source.tombstones().collected.without(&stored), depot.tombstones(source.id).attempt(what)?);
    // The manifest before a gap is the first of its collected range, unless that one was lost.
    let lacks_packs = |sequence: u64| {
        let is_missing = |pack| matches!(depot.backend().open_pack(pack), Err(BackendError::NoPack { .. }));
        let manifest = depot.read_manifest_alone(source.id, sequence);
        manifest.is_ok_and(|it| it.claimed_head().packs_added.iter().any(|added| is_missing(added.pack)))
    };
    let extended = |&(first, last): &(u64, u64)| (first - u64::from(lacks_packs(first - 1)), last);
    let ranges: Vec<_> = missing.ranges().iter().map(extended).collect();
    tombstones.collected = tombstones.collected.union(&ranges.into());
    depot.update_tombstones(source.id, &tombstones).attempt(what)
}

/// The id that a daemon's repository is named after; a room's shared repository has none.
fn source_name(repository: &Repository) -> Option<strongroom_core::id::SourceId> {
    repository.name.trim_end_matches('/').rsplit('/').next()?.parse().ok()
}

fn is_for(repository: &Repository, source: &BundledSource) -> bool {
    source_name(repository)
        .map_or_else(|| repository.keyring_domains.contains(&source.keyring.domain()), |id| id == source.id)
}

/// Where a daemon keeps a source's repository. `None` in a bucket, or beside a room's repository.
fn new_directory(location: &Path, repositories: &[Repository], source: &BundledSource) -> Option<PathBuf> {
    let top = match repositories.first() {
        Some(other) => source_name(other).and(other.directory.as_ref())?.ancestors().nth(2)?.to_owned(),
        None if location.join("config.toml").exists() => location.join("data"),
        None => location.to_owned(),
    };
    Some(top.join(source.keyring.domain().to_string()).join(source.id.to_string()))
}
