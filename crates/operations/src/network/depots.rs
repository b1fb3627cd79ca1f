//! Reads depots over QUIC.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::id::{DepotId, SourceId};
use strongroom_host::DepotDialer;
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{DepotRow, RequestCheck};
use strongroom_repository::Depot;
use strongroom_repository::backend::RemoteBackend;
use strongroom_repository::backend::remote::ToDepot;
use strongroom_repository::decrypted::{OpenRepository, Unlock, make_scratch};
use strongroom_repository::manifests::Manifests;
use strongroom_repository::trust::Trust;
use tokio::runtime::Runtime;

use crate::Client;
use crate::installation::connection::renewed_transport;
use crate::installation::coordinator::Coordinator;
use crate::installation::coordinator::relay::POLL_INTERVAL;
use crate::installation::coordinator::rows::is_in;
use crate::installation::depots::{CatalogSource, Depots, Located, StoredCopy};
use crate::installation::stored_policy::read_source;
use crate::read::reader::catalog::odd;
use crate::read::reader::{SnapshotReader, catalog, depot_choice};

/// Connections to the depots of a cluster, and the key for their contents.
struct DepotNetwork {
    dialer: Arc<DepotDialer>,
    /// Drives the connections.
    runtime: Runtime,
}

impl DepotNetwork {
    /// Connections for reading manifests and packs without decrypting them.
    pub(crate) fn new(client: &Client) -> Result<Arc<Self>, Failure> {
        let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.attempt(|| "failed to start the async runtime")?;
        let (transport, _) = renewed_transport(client, &runtime)?;
        let dialer = {
            let _within = runtime.enter();
            DepotDialer::new(&transport, Arc::clone(&client.clock)).attempt(|| "can't open a socket")?
        };
        let dialer = Arc::new(dialer);
        Ok(Arc::new(Self { dialer, runtime }))
    }

    fn copies(self: &Arc<Self>, source: CatalogSource, holders: &[DepotRow]) -> Vec<Arc<dyn StoredCopy>> {
        let source = Arc::new(source);
        let copy =
            |row: &DepotRow| RemoteCopy { source: Arc::clone(&source), row: row.clone(), network: Arc::clone(self) };
        holders.iter().map(|row| Arc::new(copy(row)) as _).collect()
    }

    fn located(self: &Arc<Self>, source: CatalogSource, wanted: String, holders: &[DepotRow]) -> Located {
        Located {
            source: source.id,
            name: source.name.clone(),
            wanted,
            listed: source.snapshots.clone(),
            copies: self.copies(source, holders),
        }
    }

    fn connect(&self, source: &CatalogSource, row: &DepotRow) -> Result<Depot, Failure> {
        let depot = row.depot.parse::<DepotId>().map_err(|_| odd())?;
        let way = Arc::new(ToDepot::new(Arc::clone(&self.dialer), depot, row.address.clone()));
        let backend = RemoteBackend::for_reader_in(source.reader, source.id, way, self.runtime.handle().clone());
        Depot::open(Arc::new(backend)).attempt(|| format!("the depot {} can't be read", display_name(row)))
    }
}

/// Opens the first of these depots that holds a snapshot.
pub fn read_from(
    client: &Client,
    source: &CatalogSource,
    wanted: &str,
    holders: &[DepotRow],
) -> Result<SnapshotReader, Failure> {
    SnapshotReader::of_copies(client, DepotNetwork::new(client)?.located(source.clone(), wanted.to_owned(), holders))
}

pub(super) struct RemoteDepots;

impl Depots for RemoteDepots {
    fn require_key(&self, client: &Client) -> Result<(), Failure> {
        client.key_path().map(drop).ok_or_else(no_key)
    }

    fn locate(&self, client: &Client, selectors: &[&str]) -> Result<Vec<Located>, Failure> {
        let (network, mut coordinator) = (DepotNetwork::new(client)?, Coordinator::look(client)?);
        let locate = |selector: &&str| {
            let (mut source, wanted) = catalog::find(&mut coordinator, selector)?;
            source.declare_reader(client, &mut coordinator)?;
            let mut holders = catalog::holders(&mut coordinator, std::slice::from_ref(&wanted))?;
            depot_choice::sort(&mut holders, &wanted, &source.snapshots);
            if holders.is_empty() || depot_choice::needs_earlier_snapshots(selector, &wanted) {
                let all = catalog::holders(&mut coordinator, &source.snapshots)?;
                holders.extend(all.into_iter().filter(|depot| !is_in(&wanted, &depot.name)));
            }
            Ok(network.located(source, wanted.snapshot, &holders))
        };
        selectors.iter().map(locate).collect()
    }

    fn copies(&self, client: &Client, sources: &[CatalogSource]) -> Result<Vec<Arc<dyn StoredCopy>>, Failure> {
        let (network, mut coordinator) = (DepotNetwork::new(client)?, Coordinator::look(client)?);
        let mut copies = Vec::new();
        for mut source in sources.iter().cloned() {
            match source.declare_reader(client, &mut coordinator) {
                // Its depots will refuse too, and the other sources can still be read.
                Err(failure) if failure.code() == Code::ResidencyRefused && sources.len() > 1 => {
                    client.warn(format!("{failure}. {}", failure.next()));
                }
                declared => declared?,
            }
            let holders = catalog::holders(&mut coordinator, &source.snapshots)?;
            copies.extend(network.copies(source, &holders));
        }
        Ok(copies)
    }

    fn check(&self, client: &Client, source: SourceId) -> Result<bool, Failure> {
        request_and_wait(client, source)
    }
}

struct RemoteCopy {
    source: Arc<CatalogSource>,
    row: DepotRow,
    network: Arc<DepotNetwork>,
}

impl StoredCopy for RemoteCopy {
    fn depot_name(&self) -> &str {
        &self.row.name
    }

    fn replica_of(&self) -> Option<SourceId> {
        Some(self.source.id)
    }

    fn connect(&self) -> Result<Depot, Failure> {
        self.network.connect(&self.source, &self.row)
    }

    fn manifests(&self, client: &Client) -> Result<(Depot, Arc<Manifests>), Failure> {
        let depot = self.network.connect(&self.source, &self.row)?;
        let mut manifests = Manifests::read(&depot, &self.source.signers(), client.clock.wall())?;
        self.source.describe_for(client, &mut manifests);
        Ok((depot, Arc::new(manifests)))
    }

    fn decrypt(&self, client: &Client) -> Result<OpenRepository, Failure> {
        let Self { source, row, network } = self;
        let (key, trust) = (client.key_path().ok_or_else(no_key)?, Trust::Coordinator(source.signers()));
        let unlock = Unlock { name: &display_name(row), key: &key, trust, scratch: make_scratch(None, None)? };
        unlock.open(network.connect(source, row)?, client, |manifests| {
            source.describe_for(client, manifests);
            manifests.runs.extend(client.installation().host.run_facts(client, source.id));
        })
    }
}

fn display_name(depot: &DepotRow) -> String {
    format!("{} at {}", depot.name, depot.address)
}

fn no_key() -> Failure {
    Failure::new(Code::WrongKey, "no key was given to decrypt the cluster's snapshots").advise(
        "Give --key with a key provider's URL, a file that `strongroom key create` created, or the first host's keys/room.key.",
    )
}

pub(crate) fn request_and_wait(client: &Client, source: SourceId) -> Result<bool, Failure> {
    let mut coordinator = Coordinator::open(&client.clone().without_totp())?;
    let request = Command::RequestCheck(RequestCheck { source: source.0.to_vec() });
    coordinator.execute(request, "the depots were not asked to check their copies")?;
    let deadline = client.clock.monotonic().plus(client.location.timeout);
    loop {
        let checking = read_source(&mut coordinator, &source.to_string())?.0.damage.unwrap_or_default().checking;
        if checking.is_empty() {
            return Ok(true);
        }
        if client.clock.monotonic() >= deadline {
            client.warn(format!(
                "the copies in {} are still being checked; `strongroom status` will show the result",
                checking.join(", ")
            ));
            return Ok(false);
        }
        coordinator.pause(POLL_INTERVAL);
    }
}
