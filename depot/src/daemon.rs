//! The depot daemon: its directory, enrolment, startup and shutdown.
//!
//! A new depot first *enrols*: it exchanges a join token for a certificate, and registers with the coordinator. At each
//! start, the daemon contacts the coordinator, begins to listen, and tells the service manager that it is ready. It
//! then serves uploads until a signal stops it. It accepts only uploads that the coordinator has authorised.
//!
//! This module starts a [`Server`] and its background tasks in the right order. The daemon listens only once its
//! directory, `DIR`, is completely set up. The directory contains:
//!
//! ```text
//!   path in DIR               contents
//!   config.toml               listen address and coordinator addresses; the last file that enrolment writes
//!   identity.pem …            the depot's TLS identity
//!   receipt-key               the key that signs receipts; the coordinator has its public key
//!   scrub.json                the scrub's progress and findings
//!   deletions/                the deletions that wait for the depot's delay
//!   restrictions.json         the cluster's rules, holds and keyrings, for a coordinator that is recovered
//!   group/                    backups of the cluster state
//!   residency/                the depot's jurisdiction, and the sources' residency policies
//!   data/<domain>/<source>/   one source's repository (packs, manifests, keyring), which `strongroom` can read
//!   data/incoming/            packs that are being received, if the repositories are in an object store instead
//! ```

mod split;
mod arguments;
#[doc(hidden)]
pub mod deletions;
mod error;
pub(crate) mod coordinator_client;
mod health;
mod heartbeat;
mod peers;
mod problems;
mod repositories;
mod restrictions;
pub(crate) mod scrubbing;
mod settings;
pub mod replies;
pub mod states;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use arguments::{Arguments, Enrol, Run, Verb};
use coordinator_client::CoordinatorClient;
pub use error::DaemonError;
use health::HealthPages;
use heartbeat::Heartbeats;
use peers::RemotePeers;
pub use repositories::Repositories;
use scrubbing::Scrubber;
pub use scrubbing::{Round, Scrub};
pub use settings::{Layout, Settings};
use states::back_up_cluster_state;
use strongroom_core::digest::CipherSuite;
use strongroom_core::entropy::random_array;
use strongroom_core::id::DepotId;
use strongroom_core::merkle::labelled_hash;
use strongroom_core::seal::{SigningKey, VerifyingKey, is_fips_module};
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol as enrol_host, enrol_again, has_expired};
use strongroom_host::health::listen as listen_for_health;
use strongroom_host::joining::read_role_token;
use strongroom_host::layout::role_directory;
use strongroom_host::notify::told_to_stop;
use strongroom_host::renewal::keep_renewed;
use strongroom_host::settings::Settings as _;
use strongroom_host::transport::UPLOAD_ALPN;
use strongroom_host::{ClockProbe, DepotDialer, Home, HostError, Machine, Members, Notify, Transport};
use strongroom_platform::clock::pause;
use strongroom_platform::threads::beside;
use strongroom_platform::tls::{Identity, JoinToken, Role};
use strongroom_platform::transport::{Listener, ResetSecret, SOCKET_BUFFER_BYTES, socket_buffers};
use tokio::task::JoinSet;
use zeroize::Zeroizing;

use crate::delay::DeletionDelay;
use crate::server::{Capacity, Maintenance, Server, ServerContext};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::RegisteredDepot as Known;

const RECEIPT_KEY: &str = "receipt-key";
/// Delay before a failed announcement of the depot's address is retried.
const ANNOUNCE_RETRY_DELAY: Duration = Duration::from_secs(30);

/// Runs the command given on the command line.
pub fn carry_out(verb: &Verb, machine: &Machine, notify: &Notify) -> Result<(), DaemonError> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build().map_err(DaemonError::Runtime)?;
    match verb {
        Verb::Enrol(options) => {
            let joining = &options.joining;
            runtime.block_on(enrol(
                &role_directory(&joining.folder, "depot"),
                read_role_token(&joining.token_file, "depot")?.token,
                options.settings(),
                machine,
            ))
        }
        Verb::Run(options) => runtime
            .block_on(async { run(&role_directory(&options.folder, "depot"), machine, notify, told_to_stop()).await }),
    }
}

/// Creates a depot in a directory and enrols it in the cluster. An interrupted enrolment can be repeated with the same
/// token.
pub async fn enrol(path: &Path, token: JoinToken, settings: Settings, machine: &Machine) -> Result<(), DaemonError> {
    check(&settings)?;
    // Check the object store before enrolling, so that a wrong URL does not use up the join token.
    if let Some(url) = settings.store.clone() {
        let clock = Arc::clone(&machine.clock);
        blocking(move || repositories::open_store(&url, clock)).await?;
    }
    let home = Home::create(path)?;
    if home.is_finished()? && has_expired(&home, machine) {
        return renew(path, token, settings.members, machine).await;
    }
    if let Ok(Some(Settings { fips, .. })) = home.settings()
        && fips != settings.fips
    {
        return Err(DaemonError::ProfileChanged { fips });
    }
    if home.read_if_there(RECEIPT_KEY)?.map(Zeroizing::new).is_none() {
        let seed = Zeroizing::new(random_array::<32>(machine.entropy.as_ref()).map_err(HostError::Entropy)?);
        home.write(RECEIPT_KEY, &Zeroizing::new(hex::encode(seed.as_slice())))?;
    }
    let newcomer = newcomer(&home, &settings)?;
    if !home.has_identity("")? {
        enrol_host(path, Enrolling { token, endpoints: settings.members.clone(), newcomer }, machine).await?;
    }
    Ok(home.write_settings(&settings)?)
}

/// Uses a renewal token to get a new certificate for an enrolled depot. The depot's settings and data stay as they are.
pub async fn renew(
    path: &Path,
    token: JoinToken,
    endpoints: Vec<String>,
    machine: &Machine,
) -> Result<(), DaemonError> {
    let home = Home::open(path)?;
    let settings = home.settings()?.ok_or(HostError::NoFolder { path: path.to_owned() })?;
    enrol_again(path, Enrolling { token, endpoints, newcomer: newcomer(&home, &settings)? }, machine).await?;
    Ok(())
}

fn newcomer(home: &Home, settings: &Settings) -> Result<EnrollingParty, DaemonError> {
    let key = signing_key(settings.profile(), &receipt_seed(home.read(RECEIPT_KEY)?)?)?;
    Ok(EnrollingParty::Depot {
        name: settings.name.clone(),
        address: settings.advertise.clone(),
        capacity_bytes: settings.capacity_bytes,
        key: key.verifying_key().as_bytes().to_vec(),
    })
}

/// A depot that is already registered in a cluster, such as a room's depot.
pub struct RegisteredDepot<'a> {
    /// The depot's settings, including its listen address and the coordinator addresses.
    pub settings: &'a Settings,
    /// The depot's TLS identity.
    pub identity: &'a Identity,
    /// The trusted root certificates, in PEM.
    pub roots: &'a str,
    /// The seed of the key that signs receipts.
    pub receipt_seed: &'a [u8; 32],
    /// The room's repository directory, which is not modified. With [`Layout::PerSource`], each source's files are
    /// linked from there into the depot. [`Layout::Shared`] ignores this field, and directly uses the object store or
    /// directory that the settings name.
    pub packs: &'a Path,
}

/// Creates the directory of a depot that is already registered in a cluster.
pub fn furnish(path: &Path, known: &RegisteredDepot<'_>) -> Result<(), DaemonError> {
    let settings = known.settings;
    check(settings)?;
    if settings.store.is_some() && settings.layout == Layout::PerSource {
        let what = "a room's object store is used in place, which needs layout = \"shared\"".to_owned();
        return Err(DaemonError::Settings { what });
    }
    let home = Home::create(path)?;
    home.data()?;
    if settings.layout == Layout::PerSource {
        split::split_by_source(known.packs, &settings.data_directory(path)).map_err(DaemonError::Packs)?;
    }
    home.write(RECEIPT_KEY, &Zeroizing::new(hex::encode(known.receipt_seed)))?;
    home.write_roots("", known.roots)?;
    home.write_identity("", known.identity)?;
    Ok(home.write_settings(settings)?)
}

/// Runs the depot in `path` until `stop` resolves.
pub async fn run(
    path: &Path,
    machine: &Machine,
    notify: &Notify,
    stop: impl Future<Output = ()>,
) -> Result<(), DaemonError> {
    let home = Home::open(path)?;
    let settings: Settings = home.settings()?.ok_or_else(|| HostError::NoFolder { path: path.to_owned() })?;
    let transport = Arc::new(home.transport(&machine.clock)?);
    let id = DepotId(transport.own.current().id().subject.0);
    let seed = receipt_seed(home.read(RECEIPT_KEY)?)?;
    let key = signing_key(settings.profile(), &seed)?;
    let reset = ResetSecret::new(labelled_hash(settings.profile(), "resets", &*seed));
    let members = Members::new(Arc::clone(&transport), settings.members.clone());
    let group = Arc::new(CoordinatorClient::new(members).keeping_restrictions(&home));
    let delay = settings.delete_after_s.map(|it| Arc::new(DeletionDelay::open(&home, it, Arc::clone(&machine.clock))));
    let stores = open_repositories(&home, &settings, machine).await?;
    let mut announcing = JoinSet::new();
    announcing.spawn(announce(Arc::clone(&group), settings.clone(), key.verifying_key().clone(), machine.clone()));
    let capacity = Arc::new(Capacity::new(settings.capacity_bytes));
    let site = ServerContext {
        limits: settings.limits(),
        capacity: Arc::clone(&capacity),
        stores: Arc::clone(&stores) as _,
        id,
        key,
        group: Arc::clone(&group) as _,
        clock: Arc::clone(&machine.clock),
    };
    let server = Arc::new(Server::new(Arc::new(site)).with_policies(home.policies(&id.0)).with_delay(delay.clone()));
    let dialer = DepotDialer::new(&transport, Arc::clone(&machine.clock))?;
    let neighbours = Arc::new(RemotePeers(Arc::new(dialer)));
    let entropy = Arc::clone(&machine.entropy);
    let upkeep = Maintenance { server: Arc::clone(&server), group: Arc::clone(&group) as _, neighbours, entropy };

    let mut listener = listen(&settings.listen, &transport, &reset, machine).await?;
    let probe = ClockProbe::new(&transport, &transport.members.with(&settings.members))?;
    let scrubber = Scrubber::new(&home, Arc::clone(&stores), &upkeep, machine.clock.wall());
    let pages = HealthPages {
        scrub: scrubber.progress(),
        corrected: probe.corrected(),
        server: Arc::clone(&server),
        transport: Arc::clone(&transport),
        machine: machine.clone(),
        storage: stores.root().clone(),
        capacity_bytes: settings.capacity_bytes,
        capacity,
        held: Arc::default(),
    };
    announcing.spawn(Heartbeats::new(&pages, Arc::clone(&group), &home, &settings).send());
    announcing.spawn(DeletionDelay::keep_counting(delay.clone()));
    let health = notify.health().own_address(settings.health.as_deref());
    let asked = listen_for_health(health).await.map_err(|source| DaemonError::listen(health, source))?;
    tracing::info!(address = %listener.address(), depot = %id, "depot started");
    notify.ready();
    let serving = async {
        while let Some(connection) = listener.accept().await {
            let server = Arc::clone(&server);
            tokio::spawn(async move { server.serve(connection).await });
        }
    };
    tokio::select! {
        () = stop => {}
        () = serving => {}
        () = Box::pin(upkeep.keep_filled(machine.clock.as_ref())) => {}
        () = Box::pin(upkeep.keep_checked(machine.clock.as_ref())) => {}
        () = Box::pin(scrubber.scrub_forever(machine.clock.as_ref())) => {}
        () = back_up_cluster_state(&home, &group, settings.free_bytes_min, delay.as_ref(), machine.clock.as_ref()) => {}
        () = keep_renewed(&home, &transport, &settings.members, machine.clock.as_ref()) => {}
        () = probe.keep() => {}
        () = notify.keep_alive() => {}
        () = pages.keep(notify.health(), asked) => {}
    }
    notify.stopping();
    Ok(())
}

async fn open_repositories(
    home: &Home,
    settings: &Settings,
    machine: &Machine,
) -> Result<Arc<Repositories>, DaemonError> {
    let (home, settings, clock) = (home.clone(), settings.clone(), Arc::clone(&machine.clock));
    blocking(move || Repositories::open(&home, &settings, clock)).await.map(Arc::new)
}

/// Runs blocking work outside the runtime's worker threads.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, DaemonError> + Send + 'static,
) -> Result<T, DaemonError> {
    beside(work).await.map_err(|error| DaemonError::Runtime(error.into()))?
}

/// Listens for agents, other depots and operators.
async fn listen(
    address: &str,
    transport: &Transport,
    reset: &ResetSecret,
    machine: &Machine,
) -> Result<Listener, DaemonError> {
    let tls = transport.server(transport.expect(&[Role::Agent, Role::Depot, Role::Operator]), UPLOAD_ALPN)?;
    let parsed = address
        .parse()
        .map_err(|_| DaemonError::Settings { what: format!("{address} is not a local IP address and port") })?;
    let listener = Listener::bind(parsed, tls.as_ref().clone(), reset, Arc::clone(&machine.clock)).await;
    let listener = listener.map_err(|source| DaemonError::listen(Some(address), source))?;
    warn_if_buffers_are_small();
    Ok(listener)
}

fn receipt_seed(text: String) -> Result<Zeroizing<[u8; 32]>, DaemonError> {
    let text = Zeroizing::new(text);
    let mut seed = Zeroizing::new([0; 32]);
    hex::decode_to_slice(text.trim(), seed.as_mut_slice()).map_err(|_| no_key())?;
    Ok(seed)
}

fn signing_key(profile: CipherSuite, seed: &Zeroizing<[u8; 32]>) -> Result<SigningKey, DaemonError> {
    if profile == CipherSuite::Fips && !is_fips_module() {
        tracing::warn!(
            "the depot uses FIPS-approved algorithms, but this build lacks the FIPS module: see docs/operations/fips.md"
        );
    }
    SigningKey::from_seed(profile, seed).map_err(|_| no_key())
}

fn check(settings: &Settings) -> Result<(), DaemonError> {
    settings.check().map_err(|what| DaemonError::Settings { what })
}

fn no_key() -> DaemonError {
    DaemonError::Settings { what: format!("{RECEIPT_KEY} does not contain a key") }
}

/// Reports this depot's address to the coordinator, and retries until that succeeds. No other task waits for it.
async fn announce(group: Arc<CoordinatorClient>, settings: Settings, key: VerifyingKey, machine: Machine) {
    while let Err(refusal) = group.announce(&settings, &key, machine.entropy.as_ref()).await {
        tracing::warn!(%refusal, "failed to report this depot's address to the cluster");
        pause(ANNOUNCE_RETRY_DELAY).await;
    }
}

/// Warns if the system grants smaller socket buffers than requested: bursts then lose datagrams, which lowers
/// throughput.
fn warn_if_buffers_are_small() {
    if let Ok((receiving, _)) = socket_buffers()
        && receiving < SOCKET_BUFFER_BYTES
    {
        tracing::warn!(
            receiving,
            wanted = SOCKET_BUFFER_BYTES,
            "sockets have small buffers, and uploads will be slow: raise net.core.rmem_max and net.core.wmem_max"
        );
    }
}
