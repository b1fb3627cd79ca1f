//! Opens snapshots for reading: from a room, from a cluster's depots, or from an agent's local cache.
//!
//! In a cluster, the operator's certificate gives access to a depot, and the audit log records it. The key never leaves
//! this host.

pub(crate) mod cluster;

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::{CatalogSource, Depots};
use strongroom_agent::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::SnapshotId;
use strongroom_depot::verify::Finding;
use strongroom_platform::disk::{Disk, RealDisk};
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow};
use tempfile::TempDir;

use crate::Client;
use crate::coordinator::Coordinator;
use crate::failure::{Attempt as _, Failure};
use crate::repository::RepositoryReader;
use crate::repository::agent_cache::{of_agent, open_folder};
use crate::room::decryptor::{Decryptor, OpenSnapshot};
use crate::room::locks::{Held, is_read_only};
use crate::room::manifests::Manifests;
use crate::room::{Room, paths};

/// Where snapshots lie that an agent keeps itself.
pub(crate) const HERE: &str = "this host";

/// Snapshots that can be read.
pub(crate) enum SnapshotReader {
    /// Those of a room.
    Room {
        /// The room.
        room: Box<Room>,
        /// Its snapshots.
        manifests: Manifests,
        /// Who opens them.
        decryptor: Decryptor,
    },
    /// Those of one source of a group.
    Cluster {
        /// The depot that they are read from.
        repository: RepositoryReader,
        /// What the group says of them, by their ids.
        listed: BTreeMap<String, SnapshotRow>,
        /// Drives the connections.
        _depots: Depots,
    },
    /// Those that an agent keeps of one source.
    Host(RepositoryReader),
    /// Those of a repository that is read without an installation.
    Rescue(RepositoryReader),
}

/// Where a restore puts what it sorts, for as long as it lasts.
pub(crate) struct SpoolPlace {
    /// The volume.
    pub(crate) disk: Arc<dyn Disk>,
    /// The folder there.
    pub(crate) folder: &'static str,
    _held: Option<Held>,
    _temporary: Option<TempDir>,
}

impl SpoolPlace {
    /// The spool of a room; a temporary directory if there is no room, or it is read-only or out of space.
    pub(crate) fn of_room(room: Option<&Room>) -> Result<Self, Failure> {
        if let Some(room) = room.filter(|room| !crate::volume::is_short(room.root())) {
            match room.lock_spool() {
                Err(failure) if is_read_only(&failure) => {}
                held => return Ok(Self { _held: Some(held?), ..Self::alone(Arc::clone(room.disk())) }),
            }
        }
        let what = || "can't create a temporary directory";
        let folder = tempfile::Builder::new().prefix("strongroom-").tempdir().attempt(what)?;
        let disk = RealDisk::open(folder.path()).attempt(what)?;
        disk.create_dir_all(paths::SPOOL).attempt(what)?;
        Ok(Self { _temporary: Some(folder), ..Self::alone(Arc::new(disk)) })
    }

    /// A folder that nobody else uses.
    pub(crate) fn alone(disk: Arc<dyn Disk>) -> Self {
        Self { disk, folder: paths::SPOOL, _held: None, _temporary: None }
    }
}

impl SnapshotReader {
    /// The snapshots among which the one lies that a selector names.
    pub(crate) fn open(selector: &str, client: &Client) -> Result<Self, Failure> {
        if let Some(folder) = &client.location.from_agent {
            return Self::of_host(&open_folder(folder, client)?, selector, client);
        }
        if client.is_cluster() {
            return Self::of_cluster(selector, client);
        }
        let room = client.room()?;
        let manifests = room.manifests()?;
        // What is not there needs no key.
        let source = manifests.select(selector)?.head().source;
        crate::residency::reader::require_in_room(client, &manifests, source)?;
        crate::damage::warn_if_newest_is_lost(client, &manifests, source);
        let decryptor = Decryptor::open(&room, client)?;
        Ok(Self::Room { room: Box::new(room), manifests, decryptor })
    }

    fn of_host(folder: &AgentFolder, selector: &str, client: &Client) -> Result<Self, Failure> {
        let mut kept = of_agent(folder, selector.rsplit_once('@').map(|(name, _)| name), client)?;
        if selector == "latest" && kept.len() > 1 {
            let failure = Failure::new(Code::Ambiguous, format!("the agent protects {} sources", kept.len()));
            return Err(failure.advise("Name one, as NAME@latest."));
        }
        // The last one tells why it has no such snapshot.
        let at = kept
            .iter()
            .position(|repository| repository.manifests().select(selector).is_ok())
            .unwrap_or(kept.len() - 1);
        let repository = kept.swap_remove(at);
        repository.manifests().select(selector)?;
        Ok(Self::Host(repository))
    }

    /// Whether it may lack some of a snapshot: a host does not keep everything.
    pub(crate) const fn is_partial(&self) -> bool {
        matches!(self, Self::Host(_))
    }

    fn of_cluster(selector: &str, client: &Client) -> Result<Self, Failure> {
        let depots = Depots::new(client)?;
        let mut coordinator = Coordinator::look(client)?;
        let (mut found, wanted) = cluster::find(&mut coordinator, selector)?;
        found.declare_reader(client, &mut coordinator)?;
        let mut holders = cluster::holders(&mut coordinator, std::slice::from_ref(&wanted))?;
        if holders.is_empty() {
            // The snapshot is still in its agent's spool, or its receipt is on the way.
            holders = cluster::holders(&mut coordinator, &found.snapshots)?;
        }
        Self::of_depots(client, depots, &found, &wanted.snapshot, &holders)
    }

    /// Opens a source's repository in the first of these depots that has a snapshot.
    pub(crate) fn of_depots(
        client: &Client,
        depots: Depots,
        found: &CatalogSource,
        wanted: &str,
        holders: &[DepotRow],
    ) -> Result<Self, Failure> {
        let listed = found.snapshots.iter().map(|row| (row.snapshot.clone(), row.clone())).collect();
        let mut last = Failure::new(Code::DepotUnreachable, format!("no depot holds snapshots of {}", found.name));
        let mut older: Option<RepositoryReader> = None;
        for row in holders {
            match depots.open(client, found, row) {
                Ok(repository) if repository.manifests().select(wanted).is_ok() => {
                    return Ok(Self::Cluster { repository, listed, _depots: depots });
                }
                Ok(repository) if older.as_ref().is_none_or(|older| newest(older) < newest(&repository)) => {
                    older = Some(repository);
                }
                Ok(_) => {}
                Err(failure) if failure.code() == Code::KeyProviderUnavailable => return Err(failure),
                // A refusal by a depot that answered explains more than one that is down.
                Err(failure) if failure.code() == Code::DepotUnreachable && last.code() != Code::DepotUnreachable => {}
                // Another one may have it, and a key that opens none is told by the last.
                Err(failure) => last = failure,
            }
        }
        if let Some(repository) = older {
            // The depot may hold a corrupt manifest, which no listing shows.
            if repository
                .manifests()
                .findings()
                .iter()
                .any(|it| it.is_fault() && !matches!(it, Finding::MissingManifest { .. }))
            {
                crate::damage::check(client, found.id);
            }
            client.warn(format!(
                "snapshot {wanted} of {} is not in any reachable depot: using earlier snapshots",
                found.name
            ));
            return Ok(Self::Cluster { repository, listed, _depots: depots });
        }
        if last.code().exit() == Code::WrongKey.exit() || last.code() == Code::ResidencyRefused {
            return Err(last);
        }
        if last.code() == Code::GroupRefused {
            return Err(last.advise("Reading snapshots takes the role operator or restore-operator for this source; see `strongroom operator ls`."));
        }
        Err(last
            .advise("Check the depots with `strongroom depot ls`; `rescue` can read a copy of a depot's directory."))
    }

    /// The snapshots.
    pub(crate) const fn manifests(&self) -> &Manifests {
        match self {
            Self::Room { manifests, .. } => manifests,
            Self::Cluster { repository, .. } | Self::Host(repository) | Self::Rescue(repository) => {
                repository.manifests()
            }
        }
    }

    /// Who opens them.
    pub(crate) const fn decryptor(&self) -> &Decryptor {
        match self {
            Self::Room { decryptor, .. } => decryptor,
            Self::Cluster { repository, .. } | Self::Host(repository) | Self::Rescue(repository) => {
                repository.decryptor()
            }
        }
    }

    /// Whether a snapshot has the copies that its contract asks for, and where it lies.
    pub(crate) fn standing(&self, snapshot: SnapshotId) -> (bool, Vec<String>) {
        match self {
            Self::Room { room, manifests, .. } => {
                (manifests.is_protected(snapshot), vec![room.settings().site.clone()])
            }
            Self::Cluster { listed, .. } => {
                let row = listed.get(&snapshot.to_string());
                row.map(|row| (row.is_protected, row.places.clone())).unwrap_or_default()
            }
            Self::Host(_) | Self::Rescue(_) => (false, vec![HERE.to_owned()]),
        }
    }

    /// Where a restore puts what it sorts.
    pub(crate) fn spool(&self) -> Result<SpoolPlace, Failure> {
        match self {
            Self::Room { room, .. } => SpoolPlace::of_room(Some(room)),
            Self::Cluster { repository, .. } | Self::Host(repository) | Self::Rescue(repository) => {
                Ok(SpoolPlace::alone(repository.scratch()?))
            }
        }
    }
}

/// The place in the chain of the newest snapshot.
fn newest(repository: &RepositoryReader) -> u64 {
    repository.manifests().by_time().iter().map(|manifest| manifest.head().sequence).max().unwrap_or_default()
}

/// An open snapshot, ready to be restored or exported.
pub struct SelectedSnapshot {
    pub(crate) snapshot: OpenSnapshot,
    /// The name of its source.
    pub(crate) source: String,
    /// Whether any depot may supply it, if this copy turns out to be damaged.
    pub(crate) may_switch_depot: bool,
    /// Keeps the connection and the scratch directory alive, so it is dropped last.
    pub(crate) reader: SnapshotReader,
}

impl SelectedSnapshot {
    /// Opens the snapshot that a selector names.
    pub fn open(client: &Client, selector: &str) -> Result<Self, Failure> {
        Ok(Self { may_switch_depot: true, ..Self::of(SnapshotReader::open(selector, client)?, selector)? })
    }

    pub(crate) fn of(reader: SnapshotReader, selector: &str) -> Result<Self, Failure> {
        let manifests = reader.manifests();
        let manifest = manifests.select(selector)?;
        let snapshot = reader.decryptor().snapshot(manifests, manifest)?;
        Ok(Self { snapshot, source: manifests.name(manifest.head().source), may_switch_depot: false, reader })
    }

    /// The signed head of its manifest.
    pub fn head(&self) -> &strongroom_core::manifest::ManifestHead {
        self.snapshot.manifest.head()
    }
}
