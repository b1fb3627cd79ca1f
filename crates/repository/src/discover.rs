//! Finds the repositories at a location, for reading them without a coordinator. Writes nothing.
//!
//! ```text
//!   ROOM ──► up/depot, else depot, else the store in state/room.toml
//!   DIR  ──► the store or directory in config.toml, else data
//!              └──► a repository, and those in <domain>/<source> below it
//! ```
//!
//! Settings files are read leniently, so that a damaged or newer one does not keep local data from being found.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::DomainId;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::DiskError;

use crate::backend::layout::{FORMAT, MANIFESTS, PACKS};
use crate::backend::object::{LocationError, ObjectLocation};
use crate::backend::{Backend, BackendError, Entries, KEYS, ObjectBackend, keyring_domain};
use crate::storage::Storage;

/// The directory of a depot daemon's repositories.
const DATA: &str = "data";
/// Directories that may hold the repositories of a room or a daemon. The first one that holds any is used.
const SUBDIRECTORIES: [&str; 3] = ["up", "depot", DATA];
/// Levels of directories that are named by ids: domain and source.
const ID_LEVELS: u8 = 2;
/// Levels of [`SUBDIRECTORIES`]: `up/depot/data`.
const NAMED_LEVELS: u8 = 3;

/// A repository that was found.
#[derive(Clone)]
pub struct Repository {
    /// Its path, or its URL without settings, for messages.
    pub name: String,
    /// Its files.
    pub backend: Arc<dyn Backend>,
    /// Its directory, unless it is in an object store.
    pub directory: Option<PathBuf>,
    /// The domains for which it has a keyring. A keyring can stand in for a lost `format` file.
    pub keyring_domains: Vec<DomainId>,
}

/// No repository was found, or the location cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum DiscoverError {
    /// The URL that was given, or that a settings file names, is invalid.
    #[error("the object-store URL is invalid")]
    Url(#[source] LocationError),
    /// The location holds no repository.
    #[error("no repository was found in {location}")]
    NotFound {
        /// The path or URL.
        location: String,
    },
    /// A directory or the object store cannot be listed.
    #[error("failed to read {location}")]
    Unreadable {
        /// The path or URL.
        location: String,
        /// The cause.
        source: Box<BackendError>,
    },
}

impl DiscoverError {
    fn unreadable(location: &impl ToString, error: impl Into<BackendError>) -> Self {
        Self::Unreadable { location: location.to_string(), source: Box::new(error.into()) }
    }

    /// The stable code of the error.
    pub fn code(&self) -> Code {
        match self {
            Self::Url(error) => error.code(),
            Self::NotFound { .. } => Code::NoRoom,
            Self::Unreadable { source, .. } => source.code(),
        }
    }

    /// What the operator should do next.
    pub fn next_step(&self) -> &'static str {
        match self {
            Self::Url(error) => error.next_step(),
            Self::NotFound { .. } => {
                "Give --depot a room, a depot's directory, a directory that holds `packs`, `manifests` and `keys`, or \
                 the URL of a depot's bucket and prefix."
            }
            Self::Unreadable { source, .. } => source.next_step(),
        }
    }
}

/// The repositories at a path or an object-store URL, ordered by name. Never empty.
///
/// The location may be a repository, a room, or a depot daemon's directory or store at any level.
pub fn repositories(location: &str) -> Result<Vec<Repository>, DiscoverError> {
    let top = if location.contains("://") { open_store(location)? } else { Storage::Directory(location.into()) };
    let mut found = successor(&top).map_or(Ok(Vec::new()), |successor| search(&successor, 0))?;
    if found.is_empty() {
        found = search(&top, NAMED_LEVELS)?;
    }
    // The `data` directory of a daemon that stores elsewhere holds only incomplete packs.
    if found.is_empty()
        && let Storage::Directory(directory) = &top
        && directory.ends_with(DATA)
        && let Some(daemon) = directory.parent()
        && let Some(configured) = configured_storage(daemon)?
    {
        found = search(&configured, 0)?;
    }
    if found.is_empty() {
        return Err(DiscoverError::NotFound { location: top.to_string() });
    }
    Ok(found)
}

/// For `ROOM/depot`: where release 0.1.0 continued it at the first `up`. If that exists, `ROOM/depot` is out of date.
fn successor(at: &Storage) -> Option<Storage> {
    let Storage::Directory(directory) = at else { return None };
    let room = directory.parent().filter(|_| directory.ends_with("depot"))?;
    let domain: DomainId = setting(room, "state/room.toml", "domain")?.parse().ok()?;
    Some(Storage::Directory(room.join("up/depot").join(DATA).join(domain.to_string())))
}

fn open_store(url: &str) -> Result<Storage, DiscoverError> {
    let location = ObjectLocation::parse(url).map_err(DiscoverError::Url)?;
    let store = ObjectBackend::open(&location, Arc::new(SystemClock));
    Ok(Storage::Store(Arc::new(store.map_err(|error| DiscoverError::unreadable(&location, error))?)))
}

/// Searches a level, then what its settings name or up to `levels` of its subdirectories.
fn search(at: &Storage, levels: u8) -> Result<Vec<Repository>, DiscoverError> {
    let entries = list(at)?;
    let mut found = Vec::new();
    collect(at, &entries, ID_LEVELS, &mut found)?;
    if !found.is_empty() || levels == 0 {
        return Ok(found);
    }
    let configured = if let Storage::Directory(directory) = at { configured_storage(directory)? } else { None };
    for name in SUBDIRECTORIES.into_iter().filter(|name| entries.has_directory(name)) {
        // A daemon's settings outrank its `data`. A room's settings do not outrank its `up`.
        if name == DATA && configured.is_some() {
            break;
        }
        found = search(&at.join(name), levels - 1)?;
        if !found.is_empty() {
            return Ok(found);
        }
    }
    configured.map_or(Ok(found), |configured| search(&configured, 0))
}

/// The storage that the settings of the daemon or room in a directory name.
fn configured_storage(directory: &Path) -> Result<Option<Storage>, DiscoverError> {
    if let Some(path) = setting(directory, "config.toml", "directory") {
        let path = directory.join(path);
        return Ok(Some(Storage::Directory(path.canonicalize().unwrap_or(path))));
    }
    let store = setting(directory, "config.toml", "store").or_else(|| setting(directory, "state/room.toml", "depot"));
    store.map(|it| if it.starts_with('/') { Ok(Storage::Directory(it.into())) } else { open_store(&it) }).transpose()
}

fn setting(directory: &Path, file: &str, key: &str) -> Option<String> {
    let table: toml::Table = std::fs::read_to_string(directory.join(file)).ok()?.parse().ok()?;
    Some(table.get(key)?.as_str()?.to_owned())
}

/// Adds the repository at a level, and those in up to `levels` of directories that are named by ids.
fn collect(at: &Storage, entries: &Entries, levels: u8, found: &mut Vec<Repository>) -> Result<(), DiscoverError> {
    let keys = if entries.has_directory(KEYS) { list(&at.join(KEYS))?.files } else { Vec::new() };
    let keyring_domains: Vec<DomainId> = keys.iter().filter_map(|name| keyring_domain(name)).collect();
    let has_data = entries.has_directory(PACKS) || entries.has_directory(MANIFESTS);
    if has_data || !keyring_domains.is_empty() || entries.files.iter().any(|name| name == FORMAT) {
        let backend = at.open().map_err(|error| DiscoverError::unreadable(at, error))?.backend;
        let directory = if let Storage::Directory(directory) = at { Some(directory.clone()) } else { None };
        found.push(Repository { name: at.to_string(), backend, directory, keyring_domains });
    }
    // Source ids have the same form as domain ids.
    for name in entries.directories.iter().filter(|name| levels > 0 && name.parse::<DomainId>().is_ok()) {
        let child = at.join(name);
        collect(&child, &list(&child)?, levels - 1, found)?;
    }
    Ok(())
}

fn list(at: &Storage) -> Result<Entries, DiscoverError> {
    match at.entries() {
        Err(BackendError::Disk(DiskError::NotFound { .. })) => Ok(Entries::default()),
        Err(_) if matches!(at, Storage::Directory(path) if path.is_file()) => Ok(Entries::default()),
        listed => listed.map_err(|error| DiscoverError::unreadable(at, error)),
    }
}

#[cfg(test)]
mod tests;
