//! A room's depot, embedded in the process of a command.
//!
//! It runs the daemon's [`Server`] over in-memory connections, without replication or scrubbing. Several processes may
//! host the same repository at once, as long as each writes a different source.

mod merged;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use merged::MergedRepositories;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{DepotId, DomainId, SourceId};
use strongroom_core::seal::{Keyring, SigningKey};
use strongroom_host::Members;
use strongroom_platform::clock::Clock;

use crate::backend::Backend;
use crate::daemon::Repositories;
use crate::daemon::coordinator_client::CoordinatorClient;
use crate::server::keyrings::store_keyring;
use crate::server::{KeyRevision, Limits, Refusal, Server, ServerContext, Stores};
use crate::shared::SharedRepository;
use crate::storage::Storage;
use crate::{Depot, DepotError, DepotFormat};

/// The repositories of a room, in either depot layout.
#[derive(Clone)]
pub struct RoomRepositories {
    all: Depot,
    stores: Arc<dyn Stores>,
}

impl RoomRepositories {
    /// One repository for all sources. Processes lock the file `keyring_lock` while they change the keyring.
    pub fn shared(backend: Arc<dyn Backend>, keyring_lock: PathBuf) -> Result<Self, DepotError> {
        let all = Depot::open(Arc::clone(&backend))?;
        let format = DepotFormat { profile: all.profile(), domain: all.domain() };
        Ok(Self { all, stores: Arc::new(SharedRepository::new(backend, format, Some(keyring_lock))) })
    }

    /// Opens the layout with one repository per source below `directory`. `domain` is the keyring of the sources' key
    /// domain.
    pub fn per_source(directory: &Path, domain: Keyring) -> Result<Self, DepotError> {
        let root = Storage::Directory(directory.to_owned());
        let all = Depot::open(Arc::new(MergedRepositories::open(&root, domain)?))?;
        Ok(Self { all, stores: Arc::new(Repositories::per_source(root)) })
    }

    /// All sources as one repository, for reading.
    pub const fn all(&self) -> &Depot {
        &self.all
    }

    /// The repository of one source, which is created if necessary.
    pub fn of(&self, source: SourceId) -> Result<Depot, DepotError> {
        self.stores.of(source, self.all.domain(), self.all.profile())
    }

    /// The repository of one source, if it has one.
    pub fn find(&self, source: SourceId) -> Result<Option<Depot>, DepotError> {
        self.stores.find(source, self.all.domain(), self.all.profile())
    }

    /// Stores the keyring of one source, as an upload would.
    pub fn add_keyring(&self, source: SourceId, keyring: &Keyring) -> Result<(), Refusal> {
        store_keyring(&self.of(source)?, keyring)
    }

    /// Stores the keyrings of several sources. If the sources share a repository, its keyring file is written only
    /// once.
    pub fn add_keyrings(&self, keyrings: &[(SourceId, Keyring)]) -> Result<(), Refusal> {
        let Some((first, _)) = keyrings.first() else { return Ok(()) };
        match self.of(*first)?.view().and_then(|_| merge_all(keyrings)) {
            Some(all) => self.add_keyring(*first, &all),
            None => keyrings.iter().try_for_each(|(source, keyring)| self.add_keyring(*source, keyring)),
        }
    }

    /// Applies a new revision of the key domain's keyring to the stored keyrings, as a depot daemon would.
    pub fn update_keys(&self, revision: &KeyRevision) -> Result<(), Refusal> {
        // Add a dummy source id, because a shared repository has a keyring to update even if it has no sources. Any
        // source id resolves to the shared repository.
        let sources: Vec<SourceId> = revision.sources.keys().copied().chain([SourceId([0; 16])]).collect();
        crate::server::key_updates::rewrite_all(revision, self.stores.as_ref(), &sources)
    }

    /// Creates a server that stores uploads here and signs receipts with `key`. It has no free-space minimum and no
    /// quota.
    pub fn server(&self, id: DepotId, key: SigningKey, coordinator: Members, clock: Arc<dyn Clock>) -> Server {
        let (stores, group) = (Arc::clone(&self.stores), Arc::new(CoordinatorClient::new(coordinator)));
        Server::new(Arc::new(ServerContext {
            capacity: Arc::default(),
            limits: Limits::default(),
            stores,
            id,
            key,
            group,
            clock,
        }))
    }
}

fn merge_all(keyrings: &[(SourceId, Keyring)]) -> Option<Keyring> {
    if keyrings.len() < 2 {
        return keyrings.first().map(|(_, keyring)| keyring.clone());
    }
    let (left, right) = keyrings.split_at(keyrings.len() / 2);
    merge_all(left)?.merged_with(&merge_all(right)?)
}

impl Stores for Arc<SharedRepository> {
    fn of(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Depot, DepotError> {
        Stores::of(&self.view(source), source, domain, profile)
    }

    fn find(&self, source: SourceId, domain: DomainId, profile: CipherSuite) -> Result<Option<Depot>, DepotError> {
        Stores::of(self, source, domain, profile).map(Some)
    }
}
