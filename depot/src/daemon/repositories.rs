//! The repositories of a depot daemon, in a directory or an object store.
//!
//! Normally each source has its own repository under `<domain>/<source>/`, created by the source's first upload. Each
//! repository has its own keyring. A compromised agent therefore cannot affect another source, and restoring a source
//! needs only that source's repository.
//!
//! [`Layout::Shared`] is for storage in which a room has already created a repository at the top level. The sources of
//! one home domain then share that repository.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DomainId, SourceId};
use strongroom_host::segments::SegmentName;
use strongroom_host::{Home, chain_of};
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::{Disk, DiskError, DiskOp, RealDisk, durable_replace};
use strongroom_repository::host_files;

use super::{DaemonError, Layout, Settings};
use crate::backend::layout::FORMAT;
use crate::backend::object::{ObjectLocation, StoreCheckError};
use crate::backend::{
    BackendError, Deletion, DirectoryBackend, ObjectBackend, PackRetention as _, RepositoryReader as _,
};
use crate::depot::{Depot, DepotError};
use crate::format::{DepotFormat, FormatError};
use crate::server::Stores;
use crate::shared::SharedRepository;
use crate::storage::Storage;

/// The repositories of a depot, by domain and source.
pub struct Repositories {
    root: Storage,
    shared: Option<Arc<SharedRepository>>,
    open: Mutex<BTreeMap<SourceId, Depot>>,
    /// The contents of the storage directory's owner file at the time of opening, if the file existed. A later change
    /// means that the directory was unmounted, or taken over by another host.
    owner: Option<Vec<u8>>,
    has_deletion_delay: bool,
}

/// The stored files of one source, for the scrub.
#[derive(Clone)]
pub(crate) struct StoredSource {
    pub(crate) source: SourceId,
    pub(crate) depot: Depot,
    /// The source's directory, if it is stored locally; used to bypass the page cache.
    pub(crate) local: Option<Arc<DirectoryBackend>>,
    /// The sequence numbers of the source's manifests.
    pub(crate) sequences: Vec<u64>,
}

/// Opens an object store and checks that it is suitable. Blocks.
pub(super) fn open_store(url: &str, clock: Arc<dyn Clock>) -> Result<ObjectBackend, DaemonError> {
    let location = ObjectLocation::parse(url).map_err(DaemonError::StoreUrl)?;
    let store = ObjectBackend::open(&location, clock).map_err(|error| StoreCheckError::access(&location, error))?;
    store.check()?;
    Ok(store)
}

impl Repositories {
    /// Opens the storage that a depot's settings name, and refuses an unsuitable object store. Blocks.
    pub fn open(home: &Home, settings: &Settings, clock: Arc<dyn Clock>) -> Result<Self, DaemonError> {
        super::check(settings)?;
        let data = home.data()?;
        let root = match &settings.store {
            Some(url) => Storage::Store(Arc::new(open_store(url, clock)?.with_staging(data))),
            None => Storage::Directory(settings.data_directory(home.path())),
        };
        let unusable = |source| DaemonError::Storage { location: root.to_string(), source: Box::new(source) };
        let top = root.open().map_err(|error| unusable(error.into()))?;
        let shared = match settings.layout {
            Layout::PerSource => None,
            Layout::Shared => Some(SharedRepository::open(top.backend).map_err(unusable)?),
        };
        let owner = owner_of(&root).map_err(|error| unusable(error.into()))?;
        Ok(Self { shared, owner, has_deletion_delay: settings.delete_after_s.is_some(), ..Self::per_source(root) })
    }

    pub(crate) const fn per_source(root: Storage) -> Self {
        Self { root, shared: None, open: Mutex::new(BTreeMap::new()), owner: None, has_deletion_delay: false }
    }

    /// Fails if the storage directory was unmounted, or taken over by another host, so that an empty mount point is
    /// never treated as an empty depot.
    fn require_same_directory(&self) -> Result<(), BackendError> {
        if self.owner.is_none() || owner_of(&self.root)? == self.owner {
            return Ok(());
        }
        let cause = std::io::Error::other("it is not mounted, or another host has taken it over");
        Err(DiskError::from_io(DiskOp::List, self.root.to_string().as_ref(), cause).into())
    }

    fn shared_by(&self, domain: DomainId) -> Option<&Arc<SharedRepository>> {
        self.shared.as_ref().filter(|shared| shared.domain() == domain)
    }

    pub(super) const fn root(&self) -> &Storage {
        &self.root
    }

    /// Reopens and returns every source's repository. Also returns the number of directories that failed to open; each
    /// failure is logged.
    pub(crate) fn all(&self) -> (Vec<StoredSource>, usize) {
        if self.require_same_directory().is_err() {
            return (Vec::new(), 0);
        }
        let (mut all, mut failed) = (Vec::new(), 0);
        let mut report = |at: &Storage, error: &dyn std::error::Error| {
            tracing::error!(
                folder = %at,
                error = chain_of(error),
                finding = "depot_damaged",
                "failed to open a repository"
            );
            failed += 1;
        };
        if let Some(shared) = &self.shared {
            all = self.sources_in(shared).map_err(|it| report(&self.root, &it)).unwrap_or_default();
        }
        for (domain, sources) in self.root.children().map_err(|it| report(&self.root, &it)).unwrap_or_default() {
            for (source, at) in sources.children().map_err(|it| report(&sources, &it)).unwrap_or_default() {
                all.extend(self.reopen(&at, domain, source).map_err(|it| report(&at, &it)));
            }
        }
        (all, failed)
    }

    fn sources_in(&self, shared: &Arc<SharedRepository>) -> Result<Vec<StoredSource>, DepotError> {
        let files = self.root.open()?;
        let mut sequences: BTreeMap<SourceId, Vec<u64>> = BTreeMap::new();
        // Open the shared repository again, so that a damaged `format` file is detected.
        for manifest in Depot::open(files.backend)?.backend().list_manifests()?.items {
            sequences.entry(manifest.source).or_default().push(manifest.sequence);
        }
        let stored = |(source, sequences)| StoredSource {
            source,
            depot: shared.view(source),
            local: files.local.clone(),
            sequences,
        };
        Ok(sequences.into_iter().map(stored).collect())
    }

    fn reopen(&self, at: &Storage, domain: DomainId, source: SourceId) -> Result<StoredSource, DepotError> {
        // Take the lock briefly, to wait for any repository creation that is in progress.
        drop(self.open.lock());
        let files = at.open()?;
        let depot = Depot::open(files.backend)?;
        if depot.domain() != domain {
            return Err(FormatError::Damaged.into());
        }
        Ok(StoredSource { source, sequences: depot.sequences(source)?, depot, local: files.local })
    }

    fn open_or_create(&self, source: SourceId, format: DepotFormat) -> Result<Depot, DepotError> {
        if let Some(shared) = self.shared_by(format.domain) {
            return Ok(shared.view(source));
        }
        let at = self.root.join(&path_of(source, format.domain));
        if let Storage::Directory(directory) = &at {
            RealDisk::create(directory).map_err(BackendError::from)?;
        }
        let backend = at.open()?.backend;
        backend.recover()?;
        match Depot::open(Arc::clone(&backend)) {
            Err(DepotError::Format(FormatError::NoDepot)) => Depot::create(backend, format),
            opened => opened,
        }
    }

    fn exists(&self, source: SourceId, domain: DomainId) -> Result<bool, DepotError> {
        if let Some(shared) = self.shared_by(domain) {
            let view = shared.view(source);
            // A depot that stood in for another between two snapshots has only journal segments.
            return Ok(self.is_open(source)
                || !view.sequences(source)?.is_empty()
                || !view.backend().list_segments_after(source, SegmentName::before(0))?.is_empty()
                || shared.has_known_packs(source)?);
        }
        Ok(match self.root.join(&path_of(source, domain)) {
            Storage::Directory(directory) => directory.is_dir(),
            Storage::Store(store) => self.is_open(source) || store.read_format()?.is_some(),
        })
    }

    fn is_open(&self, source: SourceId) -> bool {
        self.open.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&source)
    }
}

fn owner_of(root: &Storage) -> Result<Option<Vec<u8>>, BackendError> {
    if matches!(root, Storage::Store(_)) { Ok(None) } else { host_files::read(root, host_files::OWNER) }
}

/// The path of a source's own repository.
pub(super) fn path_of(source: SourceId, domain: DomainId) -> String {
    format!("{domain}/{source}")
}

impl Stores for Repositories {
    fn repair_format(&self, source: SourceId) -> Result<(), DepotError> {
        self.require_same_directory()?;
        let open = || self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let cached = open().get(&source).cloned();
        let Some(depot) = cached.or_else(|| Some(self.shared.as_ref()?.view(source))) else { return Ok(()) };
        let stored = depot.backend().read_format()?;
        let format = DepotFormat { profile: depot.profile(), domain: depot.domain() };
        if stored.as_ref().is_some_and(|json| DepotFormat::from_json(json).is_ok_and(|it| it == format)) {
            return Ok(());
        }
        let _creating = open();
        let at =
            if depot.view().is_some() { self.root.clone() } else { self.root.join(&path_of(source, depot.domain())) };
        tracing::warn!(location = %at, "a repository's `format` file is corrupt or missing, and is written again");
        match &at {
            Storage::Directory(directory) => {
                let disk: Arc<dyn Disk> = Arc::new(RealDisk::create(directory).map_err(BackendError::from)?);
                Ok(durable_replace(&disk, FORMAT, &format.to_json()?).map_err(BackendError::from)?)
            }
            // Objects in an object store are never replaced, so a corrupt `format` object can't be repaired.
            Storage::Store(_) if stored.is_some() => Err(FormatError::Damaged.into()),
            Storage::Store(_) => Depot::create(at.open()?.backend, format).map(drop),
        }
    }

    fn of(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Depot, DepotError> {
        self.require_same_directory()?;
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        let depot = if let Some(depot) = open.get(&source) {
            depot.clone()
        } else {
            let depot = self.open_or_create(source, DepotFormat { profile, domain })?;
            open.insert(source, depot.clone());
            depot
        };
        Stores::of(&depot.keeping_replaced_files(self.has_deletion_delay), source, domain, profile)
    }

    fn shared_view(&self, source: SourceId, domain: DomainId) -> Option<Depot> {
        self.shared_by(domain).map(|shared| shared.view(source))
    }

    fn has_hidden_files(&self) -> bool {
        matches!(self.root, Storage::Store(_))
    }

    fn erase_hidden(&self, source: SourceId, domain: DomainId) -> Result<Deletion, BackendError> {
        // A shared repository may still have incomplete uploads, quarantined packs and the list of erased records.
        if let Some(view) = self.shared_view(source, domain) {
            view.backend().limit_parts(source, 0)?;
            return view.backend().erase_hidden(source, true);
        }
        let Storage::Store(store) = &self.root else { return Ok(Deletion::Done) };
        store.below(&path_of(source, domain)).erase_hidden(source, false)
    }

    fn find(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Option<Depot>, DepotError> {
        self.require_same_directory()?;
        self.exists(source, domain)?.then(|| Stores::of(self, source, domain, profile)).transpose()
    }
}
