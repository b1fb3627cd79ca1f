//! Opens snapshots for reading: from a room, from a cluster's depots, or from an agent's local cache.
//!
//! In a cluster, the operator's certificate gives access to a depot, and the audit log records it. The key never leaves
//! this host.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use strongroom_agent::folder::AgentFolder;
use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SnapshotId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_depot::Depot;
use strongroom_depot::backend::RemoteBackend;
use strongroom_depot::backend::remote::ToDepot;
use strongroom_host::DepotDialer;
use strongroom_platform::disk::Disk;
use strongroom_proto::operators::v1::row::Row;
use strongroom_proto::operators::v1::{DepotRow, Listing, SnapshotRow, SourceRow};
use tokio::runtime::{Handle, Runtime};

use crate::Client;
use crate::connection::transport;
use crate::coordinator::Coordinator;
use crate::failure::{Attempt as _, Failure};
use crate::repository::RepositoryReader;
use crate::repository::agent_cache::{of_agent, open_folder};
use crate::room::decryptor::{Decryptor, OpenSnapshot};
use crate::room::locks::Held;
use crate::room::manifests::{Manifests, Signers};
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
        _runtime: Runtime,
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
}

impl SpoolPlace {
    /// The spool of a room.
    pub(crate) fn of_room(room: &Room) -> Result<Self, Failure> {
        Ok(Self { disk: Arc::clone(room.disk()), folder: paths::SPOOL, _held: Some(room.lock_spool()?) })
    }

    /// A folder that nobody else uses.
    pub(crate) fn alone(disk: Arc<dyn Disk>) -> Self {
        Self { disk, folder: paths::SPOOL, _held: None }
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
        manifests.select(selector)?;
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
        let key = client.key_path().ok_or_else(|| {
            let failure = Failure::new(Code::WrongKey, "no key is named that opens what the group's depots hold");
            failure.advise("Give --key FILE, one of those that `strongroom key create` made.")
        })?;
        let mut coordinator = Coordinator::look(client)?;
        let found = find(&mut coordinator, selector)?;
        let depots = holders(&mut coordinator, &found)?;
        let (transport, _) = transport(client.identity().as_deref(), client)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.attempt(|| "threads and sockets are not to be had")?;
        let dialer = {
            let _within = runtime.enter();
            DepotDialer::new(&transport, Arc::clone(&client.clock)).attempt(|| "no socket is to be had")?
        };
        let dialer = Arc::new(dialer);
        let mut last = Failure::new(Code::DepotUnreachable, format!("no depot holds snapshots of {}", found.name));
        let mut older: Option<RepositoryReader> = None;
        for row in depots {
            match of_depot(&found, &row, &key, (&dialer, runtime.handle()), client) {
                Ok(repository) if repository.manifests().select(&found.snapshot.snapshot).is_ok() => {
                    return Ok(Self::Cluster { repository, listed: found.listed, _runtime: runtime });
                }
                Ok(repository) if older.as_ref().is_none_or(|older| newest(older) < newest(&repository)) => {
                    older = Some(repository);
                }
                Ok(_) => {}
                // Another one may have it, and a key that opens none is told by the last.
                Err(failure) => last = failure,
            }
        }
        if let Some(repository) = older {
            let wanted = &found.snapshot.snapshot;
            client.warn(format!(
                "snapshot {wanted} of {} is in no depot that answers: going by earlier ones",
                found.name
            ));
            return Ok(Self::Cluster { repository, listed: found.listed, _runtime: runtime });
        }
        Err(last.advise(
            "See how the depots are with `strongroom depot ls`; a copy of a depot's folder can be read with `rescue`.",
        ))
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
            Self::Room { room, .. } => SpoolPlace::of_room(room),
            Self::Cluster { repository, .. } | Self::Host(repository) | Self::Rescue(repository) => {
                Ok(SpoolPlace::alone(repository.scratch()?))
            }
        }
    }
}

/// A source, and the snapshot of it whose depots are asked.
struct Found {
    source: SourceId,
    name: String,
    /// The key that the group knows to sign its snapshots.
    signer: VerifyingKey,
    snapshot: SnapshotRow,
    /// All snapshots of the source, by their ids.
    listed: BTreeMap<String, SnapshotRow>,
}

/// The place in the chain of the newest snapshot.
fn newest(repository: &RepositoryReader) -> u64 {
    repository.manifests().by_time().iter().map(|manifest| manifest.head().sequence).max().unwrap_or_default()
}

/// Opens a source's files in a depot.
fn of_depot(
    found: &Found,
    row: &DepotRow,
    key: &Path,
    (dialer, runtime): (&Arc<DepotDialer>, &Handle),
    client: &Client,
) -> Result<RepositoryReader, Failure> {
    let depot = row.depot.parse::<DepotId>().map_err(|_| odd())?;
    let called = format!("{} at {}", row.name, row.address);
    let way = Arc::new(ToDepot::new(Arc::clone(dialer), depot, row.address.clone()));
    let backend = RemoteBackend::new(found.source, way, runtime.clone());
    let depot = Depot::open(Arc::new(backend)).attempt(|| format!("the depot {called} can't be read"))?;
    let signers = Signers::only(found.source, found.signer.clone());
    let mut repository = RepositoryReader::far(depot, &called, key, signers, client)?;
    repository.call(BTreeMap::from([(found.source, found.name.clone())]));
    Ok(repository)
}

/// Whose the snapshot is that a selector names.
fn find(coordinator: &mut Coordinator, selector: &str) -> Result<Found, Failure> {
    let rows = coordinator.list(Listing::Sources, "the sources are not known")?;
    let mut sources = BTreeMap::new();
    for row in rows {
        if let Row::Source(SourceRow { source, facts: Some(facts), .. }) = row {
            sources.insert(facts.name, (source, facts.signer));
        }
    }
    let names: Vec<&str> = sources.keys().map(String::as_str).collect();
    let known = if names.is_empty() {
        "It protects none yet.".to_owned()
    } else {
        format!("It protects: {}.", names.join(", "))
    };
    let by_name = match (selector.rsplit_once('@'), &names[..]) {
        (Some((name, _)), _) => Some(name),
        (None, [only]) if selector == "latest" => Some(*only),
        (None, _) if selector == "latest" => {
            let failure = Failure::new(Code::Ambiguous, format!("the group protects {} sources", names.len()));
            return Err(failure.advise(format!("Name one, as NAME@latest. {known}")));
        }
        (None, _) => None,
    };
    let asked: Vec<&str> = by_name.map_or(names.clone(), |name| vec![name]);
    for name in asked {
        let Some((source, signer)) = sources.get(name) else {
            return Err(Failure::new(Code::NotFound, format!("the group knows no source {name}")).advise(known));
        };
        let rows = coordinator.list_of(Listing::Snapshots, name, "the snapshots are not known")?;
        let rows = rows.into_iter().filter_map(|row| if let Row::Snapshot(row) = row { Some(row) } else { None });
        let listed: BTreeMap<String, SnapshotRow> = rows.map(|row| (row.snapshot.clone(), row)).collect();
        let found = if by_name.is_some() {
            listed.values().max_by_key(|row| row.sequence)
        } else {
            listed.values().find(|row| row.snapshot.starts_with(&selector.to_ascii_lowercase()))
        };
        if let Some(snapshot) = found.cloned() {
            let source = source.parse().map_err(|_| odd())?;
            let signer = VerifyingKey::read(signer).map_err(|_| odd())?;
            return Ok(Found { source, name: name.to_owned(), signer, snapshot, listed });
        }
    }
    let failure = Failure::new(Code::NotFound, format!("the group has no snapshot {selector}"));
    Err(failure.advise("List them with `strongroom snapshots`."))
}

/// The depots that hold a snapshot, those that are lost excepted.
fn holders(coordinator: &mut Coordinator, found: &Found) -> Result<Vec<DepotRow>, Failure> {
    let places: BTreeSet<&String> = found.snapshot.places.iter().collect();
    let rows = coordinator.list(Listing::Depots, "the depots are not known")?;
    let depots = rows.into_iter().filter_map(|row| if let Row::Depot(row) = row { Some(row) } else { None });
    Ok(depots.filter(|row| row.state != "lost" && places.contains(&row.name)).collect())
}

fn odd() -> Failure {
    Failure::new(Code::GroupRefused, "the group names a source or a depot in an odd way")
}
/// An open snapshot, ready to be restored or exported.
pub struct SelectedSnapshot {
    pub(crate) snapshot: OpenSnapshot,
    /// The name of its source.
    pub(crate) source: String,
    /// Keeps the connection and the scratch directory alive, so it is dropped last.
    pub(crate) reader: SnapshotReader,
}

impl SelectedSnapshot {
    /// Opens the snapshot that a selector names.
    pub fn open(client: &Client, selector: &str) -> Result<Self, Failure> {
        let reader = SnapshotReader::open(selector, client)?;
        let manifests = reader.manifests();
        let manifest = manifests.select(selector)?;
        let snapshot = reader.decryptor().snapshot(manifests, manifest)?;
        Ok(Self { snapshot, source: manifests.name(manifest.head().source), reader })
    }

    /// The signed head of its manifest.
    pub fn head(&self) -> &strongroom_core::manifest::ManifestHead {
        self.snapshot.manifest.head()
    }
}
