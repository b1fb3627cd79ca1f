//! Finds the depots of a cluster that hold a snapshot, and opens a source's repository in them.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::fetch::ReaderPlace;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_core::seal::VerifyingKey;
use strongroom_core::time::WallTime;
use strongroom_depot::Depot;
use strongroom_depot::backend::RemoteBackend;
use strongroom_depot::backend::remote::ToDepot;
use strongroom_host::DepotDialer;
use strongroom_proto::operators::v1::{DepotRow, SnapshotRow, SourceRow};
use strongroom_retention::order::Tombstones;
use tokio::runtime::Runtime;

use crate::Client;
use crate::connection::renewed_transport;
use crate::coordinator::Coordinator;
use crate::coordinator::depots::depots;
use crate::damage::is_damaged;
use crate::failure::{Attempt as _, Failure};
use crate::repository::RepositoryReader;
use crate::room::manifests::{Manifests, Signers};
use crate::room::selector::{forgotten, steps_back};

/// Connections to the depots of a cluster, and the key for their contents.
pub(crate) struct Depots {
    key: Option<PathBuf>,
    dialer: Arc<DepotDialer>,
    /// Drives the connections.
    runtime: Runtime,
}

impl Depots {
    pub(crate) fn new(client: &Client) -> Result<Self, Failure> {
        Ok(Self { key: Some(client.key_path().ok_or_else(no_key)?), ..Self::without_key(client)? })
    }

    /// Connections for reading manifests and packs without decrypting them.
    pub(crate) fn without_key(client: &Client) -> Result<Self, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.attempt(|| "failed to start the async runtime")?;
        let (transport, _) = renewed_transport(client, &runtime)?;
        let dialer = {
            let _within = runtime.enter();
            DepotDialer::new(&transport, Arc::clone(&client.clock)).attempt(|| "can't open a socket")?
        };
        let dialer = Arc::new(dialer);
        Ok(Self { key: None, dialer, runtime })
    }

    /// Opens a source's repository in one depot. It can be used for as long as `self` lives.
    pub(crate) fn open(
        &self,
        client: &Client,
        source: &CatalogSource,
        row: &DepotRow,
    ) -> Result<RepositoryReader, Failure> {
        let key = self.key.as_ref().ok_or_else(no_key)?;
        let mut repository =
            RepositoryReader::far(self.connect(source, row)?, &called(row), key, source.signers(), client)?;
        source.describe(repository.manifests_mut());
        Ok(repository)
    }

    /// Opens a source's repository in one depot, and reads its manifests' heads.
    pub(crate) fn open_manifests(
        &self,
        client: &Client,
        source: &CatalogSource,
        row: &DepotRow,
    ) -> Result<(Depot, Manifests), Failure> {
        let depot = self.connect(source, row)?;
        let mut manifests = Manifests::read(&depot, &source.signers(), client.clock.wall())?;
        source.describe(&mut manifests);
        Ok((depot, manifests))
    }

    fn connect(&self, source: &CatalogSource, row: &DepotRow) -> Result<Depot, Failure> {
        let depot = row.depot.parse::<DepotId>().map_err(|_| odd())?;
        let way = Arc::new(ToDepot::new(Arc::clone(&self.dialer), depot, row.address.clone()));
        let backend = RemoteBackend::for_reader_in(source.reader, source.id, way, self.runtime.handle().clone());
        Depot::open(Arc::new(backend)).attempt(|| format!("the depot {} can't be read", called(row)))
    }
}

fn called(depot: &DepotRow) -> String {
    format!("{} at {}", depot.name, depot.address)
}

fn no_key() -> Failure {
    Failure::new(Code::WrongKey, "no key was given to decrypt the cluster's snapshots").advise(
        "Give --key with a key provider's URL, a file that `strongroom key create` created, or the first host's keys/room.key.",
    )
}

/// A source and its snapshots, as the catalog lists them.
pub(crate) struct CatalogSource {
    pub(crate) id: SourceId,
    pub(crate) name: String,
    /// The keys of its current and former agents.
    pub(crate) signers: Vec<VerifyingKey>,
    /// The newest first.
    pub(crate) snapshots: Vec<SnapshotRow>,
    /// Its forgotten snapshots, which are not among those.
    pub(crate) tombstones: Tombstones,
    /// The place that is declared to its depots.
    reader: Option<ReaderPlace>,
}

impl CatalogSource {
    pub(crate) fn read(coordinator: &mut Coordinator, row: &SourceRow) -> Result<Self, Failure> {
        let facts = row.facts.as_ref().ok_or_else(odd)?;
        let mut snapshots = coordinator.snapshots(&row.source)?;
        snapshots.sort_by_key(|row| std::cmp::Reverse(row.sequence));
        let signers = row.former_signers.iter().chain([&facts.signer]).map(|key| VerifyingKey::read(key));
        let signers = signers.collect::<Result<_, _>>().map_err(|_| odd())?;
        let has_tombstones = row.retention.as_ref().is_some_and(|it| it.has_tombstones);
        let state = has_tombstones.then(|| coordinator.retention(&row.source)).transpose()?;
        let tombstones = state.map(|it| it.deletions.tombstones()).unwrap_or_default();
        Ok(Self {
            id: row.source.parse().map_err(|_| odd())?,
            name: facts.name.clone(),
            signers,
            snapshots,
            tombstones,
            reader: None,
        })
    }

    /// Determines where this host is, and refuses it if the source may not be decrypted there.
    pub(crate) fn declare_reader(&mut self, client: &Client, coordinator: &mut Coordinator) -> Result<(), Failure> {
        coordinator.require_verified()?;
        self.reader = crate::residency::reader::declare(client, coordinator, self.id, &self.name)?;
        Ok(())
    }

    /// Gives its manifests the name, the tombstones and the times that the coordinator lists.
    fn describe(&self, manifests: &mut Manifests) {
        let time = |row: &SnapshotRow| Some((row.snapshot.parse().ok()?, WallTime(row.cut_wall_us)));
        manifests.call(BTreeMap::from([(self.id, self.name.clone())]));
        manifests.set_tombstones(BTreeMap::from([(self.id, self.tombstones.clone())]));
        manifests.damaged =
            self.snapshots.iter().filter(|it| is_damaged(it)).map(|it| (self.id, it.sequence)).collect();
        manifests.listed_times = self.snapshots.iter().filter_map(time).collect();
    }

    /// The keys that the coordinator knows to sign its manifests. A depot's keyring is not trusted for that.
    pub(crate) fn signers(&self) -> Signers {
        Signers::of_source(self.id, self.signers.clone())
    }
}

/// The source of the snapshot that a selector names. For `NAME@…`, the snapshot is the source's newest.
pub(crate) fn find(coordinator: &mut Coordinator, selector: &str) -> Result<(CatalogSource, SnapshotRow), Failure> {
    let (sources, removed) = (coordinator.sources()?, coordinator.removed_sources()?);
    let names: Vec<&str> = sources.keys().map(String::as_str).collect();
    let known =
        if names.is_empty() { "It has no sources yet.".to_owned() } else { format!("Sources: {}.", names.join(", ")) };
    let by_name = match (selector.rsplit_once('@'), &names[..]) {
        (Some((name, _)), _) => Some(name),
        (None, _) if steps_back(selector).is_none() => None,
        (None, [only]) => Some(*only),
        (None, _) => {
            let failure = Failure::new(Code::Ambiguous, format!("the cluster protects {} sources", names.len()));
            return Err(failure.advise(format!("Name one, as NAME@latest. {known}")));
        }
    };
    let mut asked: Vec<&SourceRow> = sources.values().chain(&removed).collect();
    if let Some(name) = by_name {
        let missing = || Failure::new(Code::NotFound, format!("the cluster has no source {name}")).advise(known);
        asked = vec![asked.into_iter().find(|row| is_named(row, name)).ok_or_else(missing)?];
    }
    for row in asked {
        let source = CatalogSource::read(coordinator, row)?;
        let is_wanted =
            |row: &&SnapshotRow| by_name.is_some() || row.snapshot.starts_with(&selector.to_ascii_lowercase());
        if let Some(snapshot) = source.snapshots.iter().find(is_wanted).cloned() {
            return Ok((source, snapshot));
        }
    }
    if coordinator.is_forgotten(selector) {
        return Err(forgotten(selector));
    }
    let failure = Failure::new(Code::NotFound, format!("the cluster has no snapshot {selector}"));
    Err(failure.advise(if sources.contains_key(selector) {
        format!("That is a source. Name one of its snapshots, for example {selector}@latest.")
    } else {
        "List them with `strongroom snapshots`. To select one by time, write SOURCE@TIME.".to_owned()
    }))
}

/// Whether a text is the name or the id of a source.
pub(crate) fn is_named(row: &SourceRow, text: &str) -> bool {
    crate::schedule::name(row) == text || row.source == text
}

/// Whether the catalog has a snapshot in a depot, even if that is unreachable or its copy is damaged.
pub(crate) fn is_in(snapshot: &SnapshotRow, depot: &str) -> bool {
    snapshot
        .places
        .iter()
        .chain(&snapshot.unreachable_places)
        .chain(&snapshot.damaged_places)
        .any(|place| place == depot)
}

/// The same without damaged copies.
pub(crate) fn is_intact_in(snapshot: &SnapshotRow, depot: &str) -> bool {
    snapshot.places.iter().chain(&snapshot.unreachable_places).any(|place| place == depot)
}

/// The depots that hold any of these snapshots and are not marked as lost. Intact copies come first, and of those the
/// reachable ones.
pub(crate) fn holders(coordinator: &mut Coordinator, snapshots: &[SnapshotRow]) -> Result<Vec<DepotRow>, Failure> {
    let mut holders = depots(coordinator)?;
    holders.retain(|depot| depot.state != "lost" && snapshots.iter().any(|it| is_in(it, &depot.name)));
    holders.sort_by_key(|depot| snapshots.iter().any(|it| it.unreachable_places.contains(&depot.name)));
    holders.sort_by_key(|depot| snapshots.iter().any(|it| it.damaged_places.contains(&depot.name)));
    Ok(holders)
}

fn odd() -> Failure {
    Failure::new(Code::GroupRefused, "the cluster returned an invalid source or depot id")
}
