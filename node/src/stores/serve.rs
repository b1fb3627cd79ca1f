//! Runs the depot daemons of a room's stores, each only while its store is mounted and belongs to this room.

use std::collections::BTreeMap;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;
use std::time::Duration;

use strongroom_core::error::Code;
use strongroom_depot::daemon as depot;
use strongroom_host::volume::FREE_BYTES_MIN;
use strongroom_host::{Home, Machine, Notify};
use strongroom_model::failure::{Attempt as _, Failure};
use strongroom_operations::Client;
use strongroom_operations::installation::coordinator::Coordinator;
use strongroom_operations::installation::coordinator::tokens::{self, Wanted};
use strongroom_operations::installation::observer::LogObserver;
use strongroom_platform::clock::pause;
use tokio::runtime::Handle;
use tokio::sync::watch::{Receiver, Sender};

use super::FurtherStore;
use super::watch::{self, Condition, Outage, is_taken_over};
use crate::layout::daemons::RoomDaemons;
use crate::room::daemons::STORE_CAPACITY;
use crate::room::settings::Settings;
use crate::room::store::Store;

/// The interval between checks for stores that were added or removed.
const SCAN_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(30);
const TOKEN_LIFE_MINUTES: u64 = 5;

pub(crate) async fn until_set(mut flag: Receiver<bool>) {
    drop(flag.wait_for(|is_set| *is_set).await);
}

/// Runs the room's own depot. An unmounted directory pauses it, and a takeover ends it with a failure.
pub(crate) async fn own_depot(
    root: &Path,
    home: &Path,
    machine: &Machine,
    notify: &Notify,
    stop: Receiver<bool>,
) -> Result<(), Failure> {
    let run = async |until: &mut (dyn Future<Output = ()> + Unpin)| {
        depot::run(home, machine, notify, until).await.attempt(|| "the depot stopped")
    };
    let Some((location, name)) = Settings::of_room(root)?.and_then(|it| Some((it.depot.clone()?, it.own_depot().name)))
    else {
        return run(&mut Box::pin(until_set(stop))).await;
    };
    let (store, outage) = (Store::open(&location)?, Outage::of(root, &name));
    let is_bucket = store.directory().is_none();
    let mut condition = watch::start(store, root)?;
    loop {
        match next_condition(&mut condition, &stop).await {
            None => return Ok(()),
            Some(Err(failure)) if is_bucket || is_taken_over(&failure) => {
                return Err(Failure::because(failure.code(), "the depot stopped", failure.chain().join(": "))
                    .advise(failure.next().to_owned()));
            }
            Some(Err(failure)) => outage.report(&failure),
            Some(Ok(())) => {
                outage.end();
                run(&mut Box::pin(until_unusable(condition.clone(), is_bucket, stop.clone()))).await?;
            }
        }
    }
}

/// The result of the next check; `None` once the depot is to stop.
async fn next_condition(condition: &mut Receiver<Condition>, stop: &Receiver<bool>) -> Condition {
    tokio::select! {
        biased;
        () = until_set(stop.clone()) => None,
        changed = condition.changed() => changed.ok().and_then(|()| condition.borrow_and_update().clone()),
    }
}

/// Ends when the depot must stop. The daemon itself waits out the outage of a bucket.
async fn until_unusable(mut condition: Receiver<Condition>, is_bucket: bool, stop: Receiver<bool>) {
    let is_unusable = |it: &Condition| matches!(it, Some(Err(failure)) if !is_bucket || is_taken_over(failure));
    tokio::select! {
        () = until_set(stop) => {}
        _ = condition.wait_for(is_unusable) => {}
    }
}

/// Runs the further stores, including those that are added meanwhile, until `stop` is set.
pub(crate) async fn further_stores(client: &Client, root: &Path, daemons: &RoomDaemons, stop: Receiver<bool>) {
    let mut client = client.with_timeout(COORDINATOR_TIMEOUT);
    client.location.endpoints.clear();
    client.observer = std::sync::Arc::new(LogObserver);
    // Dropping a sender stops its store.
    let mut running: BTreeMap<String, (FurtherStore, Sender<bool>, JoinHandle<()>)> = BTreeMap::new();
    while !*stop.borrow() {
        let stores = FurtherStore::all(root);
        running.retain(|_, (store, _, thread)| stores.contains(store) && !thread.is_finished());
        for store in stores {
            if running.contains_key(&store.place.name) {
                continue;
            }
            let (sender, runtime) = (Sender::new(false), Handle::current());
            let (client, root, daemons, stop) = (client.clone(), root.to_owned(), daemons.clone(), sender.subscribe());
            let served = ServedStore { client, root, daemons, store: store.clone(), runtime, stop };
            if let Ok(thread) =
                std::thread::Builder::new().name("store".to_owned()).spawn(move || served.keep_running())
            {
                running.insert(store.place.name.clone(), (store, sender, thread));
            }
        }
        drop(tokio::time::timeout(SCAN_INTERVAL, until_set(stop.clone())).await);
    }
    let threads: Vec<JoinHandle<()>> = running.into_values().map(|(.., thread)| thread).collect();
    let ended = async {
        while !threads.iter().all(JoinHandle::is_finished) {
            pause(Duration::from_millis(20)).await;
        }
    };
    // A store that hangs must not keep the host from stopping.
    drop(tokio::time::timeout(RETRY_INTERVAL, ended).await);
}

/// One further store, on a thread of its own: its enrolment blocks.
struct ServedStore {
    client: Client,
    root: PathBuf,
    daemons: RoomDaemons,
    store: FurtherStore,
    runtime: Handle,
    stop: Receiver<bool>,
}

impl ServedStore {
    /// A failure affects only this store, and is retried.
    fn keep_running(&self) {
        let outage = Outage::of(&self.root, &self.store.place.name);
        while let Err(failure) = self.run(&outage) {
            if self.stop.has_changed().is_err() {
                return;
            }
            outage.report(&failure);
            let wait = async { tokio::time::timeout(RETRY_INTERVAL, until_set(self.stop.clone())).await };
            if self.runtime.block_on(wait).is_ok() {
                return;
            }
        }
    }

    fn run(&self, outage: &Outage) -> Result<(), Failure> {
        let (store, home, machine) =
            (Store::open(&self.store.location)?, self.store.home(&self.root), self.client.machine());
        let is_bucket = store.directory().is_none();
        let mut condition = watch::start(store.clone(), &self.root)?;
        while let Some(checked) = self.runtime.block_on(next_condition(&mut condition, &self.stop)) {
            if let Err(failure) = checked {
                outage.report(&failure);
                continue;
            }
            self.configure(&store, &home)?;
            let (until, notify) = (until_unusable(condition.clone(), is_bucket, self.stop.clone()), Notify::default());
            // The daemon first awaits this when it has started.
            let until = async {
                outage.end();
                until.await;
            };
            self.runtime.block_on(depot::run(&home, &machine, &notify, until)).attempt(|| "the depot stopped")?;
        }
        Ok(())
    }

    /// Gives the daemon the room's current addresses, and enrols it at its first start.
    fn configure(&self, store: &Store, path: &Path) -> Result<(), Failure> {
        let what = || format!("can't set up the depot {}", self.store.place.name);
        let own: Option<depot::Settings> =
            Home::open(&self.daemons.depot()).and_then(|it| it.settings()).attempt(what)?;
        let own = own.ok_or_else(|| Failure::because(Code::Damaged, what(), "the room's depot has no config.toml"))?;
        let home = Home::open(path).attempt(what)?;
        let saved: Option<depot::Settings> = home.settings().attempt(what)?;
        let addresses = free_addresses(&own, saved.as_ref()).attempt(what)?;
        if let Some(mut settings) = saved {
            ((settings.listen, settings.advertise), settings.members) = (addresses, own.members);
            return home.write_settings(&settings).attempt(what);
        }
        let capacity = store.directory().and_then(|_| store.storage().free_bytes()).unwrap_or(STORE_CAPACITY);
        let mut settings = depot::Settings::new(self.store.place.name.clone(), addresses, capacity, own.members);
        (settings.layout, settings.fips, settings.free_bytes_min) = (depot::Layout::Shared, own.fips, FREE_BYTES_MIN);
        settings.delete_after_s = self.store.delete_after_s;
        match store.directory() {
            Some(directory) => settings.directory = Some(directory.to_owned()),
            None => settings.store = Some(store.location().to_owned()),
        }
        let (place, mut coordinator) = (self.store.place.clone(), Coordinator::open(&self.client)?);
        let (region, site, name) = (place.region, place.site, place.name);
        let token = tokens::generate(&coordinator, &self.client)?;
        let wanted = Wanted { role: "depot", region, site, name, renews: String::new(), life: TOKEN_LIFE_MINUTES };
        tokens::register(&mut coordinator, &token, &wanted)?;
        self.runtime.block_on(depot::enrol(path, token, settings, &self.client.machine())).attempt(what)
    }
}

/// The addresses of the room's own depot with another port: the saved one if it is free, and otherwise any.
fn free_addresses(own: &depot::Settings, saved: Option<&depot::Settings>) -> std::io::Result<(String, String)> {
    const ATTEMPTS: usize = 20;
    let listen: SocketAddr = own.listen.parse().map_err(std::io::Error::other)?;
    let saved_port = saved.and_then(|it| it.listen.parse::<SocketAddr>().ok()).map(|it| it.port());
    let bind = |port: u16| {
        let listener = TcpListener::bind((listen.ip(), port))?;
        UdpSocket::bind(listener.local_addr()?)?.local_addr()
    };
    let free =
        saved_port.into_iter().chain([0; ATTEMPTS]).find_map(|port| bind(port).ok()).map_or_else(|| bind(0), Ok)?;
    let host = own.advertise.rsplit_once(':').map_or(own.advertise.as_str(), |(host, _)| host);
    Ok((free.to_string(), format!("{host}:{}", free.port())))
}
