//! Finds state backups and manifests in a depot's directory.

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::SourceId;
use strongroom_depot::daemon::states;
use strongroom_host::layout::role_directory;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_platform::disk::RealDisk;
use strongroom_repository::backend::{
    Backend, DirectoryBackend, PackSource, RepositoryReader as _, Sequential, StateName, StateStore as _,
};
use strongroom_repository::discover::{self, DiscoverError};

/// A depot in a directory.
pub(super) struct Depot {
    folder: PathBuf,
    /// Where states are.
    backend: DirectoryBackend,
    /// Where manifests are, if that is elsewhere.
    sources: Vec<Arc<dyn Backend>>,
}

impl Depot {
    /// The depot of a directory, or of the room or the daemon in it.
    pub(super) fn open(folder: &Path) -> Result<Self, Failure> {
        let folder = &role_directory(folder, "depot");
        for folder in [folder.to_owned(), folder.join("depot")].into_iter().filter(|folder| folder.is_dir()) {
            let backend = backend_in(&folder)?;
            if backend.read_format().attempt(|| format!("{} can't be read", folder.display()))?.is_some() {
                return Ok(Self { folder, backend, sources: Vec::new() });
            }
        }
        let states = folder.join(states::FOLDER);
        if !states.is_dir() {
            return Err(Failure::new(Code::NoRoom, format!("{} holds no depot", folder.display())));
        }
        let sources = match discover::repositories(&folder.to_string_lossy()) {
            Err(DiscoverError::NotFound { .. }) => Vec::new(),
            found => found.attempt(|| format!("{} can't be read", folder.display()))?,
        };
        let (sources, backend) = (sources.into_iter().map(|it| it.backend).collect(), backend_in(&states)?);
        Ok(Self { folder: states, backend, sources })
    }

    /// Where it is.
    pub(super) fn folder(&self) -> &Path {
        &self.folder
    }

    /// Its files.
    pub(super) const fn backend(&self) -> &DirectoryBackend {
        &self.backend
    }

    /// The newest state backup. The depot must hold those of only one cluster.
    pub(super) fn newest_state(&self) -> Result<StateName, Failure> {
        let what = || format!("can't list the state backups in {}", self.folder.display());
        let states = self.backend.list_states().attempt(what)?.items;
        let mut newest: BTreeMap<[u8; 16], StateName> = BTreeMap::new();
        for stored in states {
            let known = newest.entry(stored.state.cluster).or_insert(stored.state);
            *known = (*known).max(stored.state);
        }
        let mut newest = newest.into_values();
        match (newest.next(), newest.next()) {
            (Some(state), None) => Ok(state),
            (None, _) => {
                Err(Failure::new(Code::NotFound, format!("{} holds no cluster state backup", self.folder.display())))
            }
            (Some(_), Some(_)) => {
                let what = format!("{} holds state backups of several clusters", self.folder.display());
                Err(Failure::new(Code::Ambiguous, what).advise("Select one file with --backup."))
            }
        }
    }

    /// Opens a state backup for repeated reading.
    pub(super) fn state(&self, state: StateName) -> Result<State, Failure> {
        let source = self.backend.open_state(state).attempt(|| format!("state {state} can't be opened"))?;
        let bytes = source.bytes().attempt(|| format!("state {state} can't be read"))?;
        Ok(State { source: source.into(), bytes })
    }

    /// The newest manifest of each source.
    pub(super) fn newest_manifests(&self) -> Result<BTreeMap<SourceId, u64>, Failure> {
        let what = || format!("the manifests in {} can't be listed", self.folder.display());
        let mut newest = BTreeMap::new();
        for backend in self.sources.iter().map(Arc::as_ref).chain([&self.backend as &dyn Backend]) {
            for stored in backend.list_manifests().attempt(what)?.items {
                let known = newest.entry(stored.source).or_insert(stored.sequence);
                *known = stored.sequence.max(*known);
            }
        }
        Ok(newest)
    }
}

fn backend_in(folder: &Path) -> Result<DirectoryBackend, Failure> {
    let disk = RealDisk::open(folder).attempt(|| format!("{} can't be read", folder.display()))?;
    Ok(DirectoryBackend::new(Arc::new(disk)))
}

/// A state that is open.
pub(super) struct State {
    source: Rc<dyn PackSource>,
    bytes: u64,
}

impl State {
    /// Its bytes, from the first to the last.
    pub(super) fn reader(&self) -> impl Read + use<> {
        let source = Rc::clone(&self.source);
        Sequential::new(self.bytes, move |at, bytes: &mut [u8]| source.read_at(at, bytes).map_err(io::Error::other))
    }
}
