//! The folders of sources.
//!
//! Owns how a source's depot comes to be: with its first pack. Each is a depot by itself, with a keyring of its own: whoever
//! has stolen the agent of one source reaches nothing of another, and whoever has the keys reads one folder alone.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_core::digest::Profile;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_platform::disk::RealDisk;

use crate::backend::{Backend as _, BackendError, DirectoryBackend};
use crate::depot::{Depot, DepotError};
use crate::format::{DepotFormat, FormatError};
use crate::server::Stores;

/// Depots below one folder, by home domain and source.
pub(super) struct Sources {
    folder: PathBuf,
    open: Mutex<BTreeMap<SourceId, Depot>>,
}

/// The folder of one source, as it is on the disk.
#[derive(Clone)]
pub(super) struct Folder {
    pub(super) source: SourceId,
    pub(super) depot: Depot,
    pub(super) files: Arc<DirectoryBackend>,
    /// The places of its manifests.
    pub(super) sequences: Vec<u64>,
}

impl Sources {
    pub(super) const fn new(folder: PathBuf) -> Self {
        Self { folder, open: Mutex::new(BTreeMap::new()) }
    }

    /// The folders of all sources, each opened anew, and the number of folders that can't be; those are told of.
    pub(super) fn all(&self) -> (Vec<Folder>, usize) {
        let (mut all, mut closed) = (Vec::new(), 0);
        let mut tell = |folder: &Path, error: &dyn std::error::Error| {
            tracing::error!(folder = %folder.display(), %error, "a folder can't be opened");
            closed += 1;
        };
        for (_, domain) in named::<DomainId>(&self.folder).map_err(|it| tell(&self.folder, &it)).unwrap_or_default() {
            for (source, folder) in named(&domain).map_err(|it| tell(&domain, &it)).unwrap_or_default() {
                all.extend(self.look_into(&folder, source).map_err(|it| tell(&folder, &it)));
            }
        }
        (all, closed)
    }

    fn look_into(&self, folder: &Path, source: SourceId) -> Result<Folder, DepotError> {
        // One that is being made is waited for.
        drop(self.open.lock());
        let files = Arc::new(DirectoryBackend::new(Arc::new(RealDisk::open(folder).map_err(BackendError::from)?)));
        let depot = Depot::open(Arc::clone(&files) as _)?;
        if folder != self.folder_of(source, depot.domain()) {
            return Err(FormatError::Damaged.into());
        }
        Ok(Folder { source, sequences: depot.sequences(source)?, depot, files })
    }

    /// Where the depot of a source lies.
    pub(super) fn folder_of(&self, source: SourceId, domain: DomainId) -> PathBuf {
        self.folder.join(domain.to_string()).join(source.to_string())
    }

    fn open(&self, source: SourceId, domain: DomainId, profile: Profile) -> Result<Depot, DepotError> {
        let folder = self.folder_of(source, domain);
        let disk = RealDisk::create(folder).map_err(BackendError::from)?;
        let backend = Arc::new(DirectoryBackend::new(Arc::new(disk)));
        backend.recover()?;
        match Depot::open(Arc::clone(&backend) as _) {
            Err(DepotError::Format(FormatError::NoDepot)) => Depot::create(backend, DepotFormat { profile, domain }),
            opened => opened,
        }
    }
}

/// What is named by an id in a folder.
fn named<Id: FromStr>(folder: &Path) -> io::Result<Vec<(Id, PathBuf)>> {
    let entries: Vec<_> = std::fs::read_dir(folder)?.collect::<io::Result<_>>()?;
    Ok(entries.iter().filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path()))).collect())
}

impl Stores for Sources {
    fn of(&self, source: SourceId, domain: DomainId, profile: Profile) -> Result<Depot, DepotError> {
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let depot = if let Some(depot) = open.get(&source) {
            depot.clone()
        } else {
            let depot = self.open(source, domain, profile)?;
            open.insert(source, depot.clone());
            depot
        };
        Stores::of(&depot, source, domain, profile)
    }

    fn find(&self, source: SourceId, domain: DomainId, profile: Profile) -> Result<Option<Depot>, DepotError> {
        let is_there = self.folder_of(source, domain).is_dir();
        is_there.then(|| Stores::of(self, source, domain, profile)).transpose()
    }
}
