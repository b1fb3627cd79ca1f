//! Starts and stops a member's server.
//!
//! The member is opened, its thread starts, and only then does it listen. On shutdown, it stops listening first. Peer
//! addresses come initially from the settings, and are refreshed from the state once a second. If the leader is not in
//! the state yet, the other members are asked for its address.

mod compat;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use rustls::{ClientConfig, ServerConfig};
use strongroom_core::entropy::Entropy;
use strongroom_platform::clock::Clock;
use strongroom_platform::disk::Disk;
use strongroom_platform::tls::{DenyWatch, Issuer};
use strongroom_proto::agents::v1::agents_server::AgentsServer;
use strongroom_proto::clocks::v1::clocks_server::ClocksServer;
use strongroom_proto::depots::v1::depots_server::DepotsServer;
use strongroom_proto::discovery::v1::discovery_server::DiscoveryServer;
use strongroom_proto::enrolment::v1::enrolment_server::EnrolmentServer;
use strongroom_proto::enrolment::v1::renewal_server::RenewalServer;
use strongroom_proto::incidents::v1::incidents_server::IncidentsServer;
use strongroom_proto::operators::v1::operators_server::OperatorsServer;
use strongroom_proto::peers::v1::neighbours_server::NeighboursServer;
use strongroom_proto::peers::v1::peers_server::PeersServer;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tonic::service::Routes;
use tonic::transport::Server;

use super::agents::{AgentLinks, AgentService};
use super::api::{Backups, OperatorService, SchedulerView};
use super::capacity::Capacity;
use super::certifier::Certifier;
use super::clocks::ClockService;
use super::contact::{CUT_OFF_AFTER, Contact, Leader};
use super::denials::{Denials, keep_refreshing, load_initial};
use super::depots::DepotService;
use super::engine::{Engine, EngineError};
use super::enrolment::EnrolmentService;
use super::forward::Forwarder;
use super::incidents::{IncidentService, Watched};
use super::listen::{Arrivals, IssuanceListenerConfigs, ListenerConfigs, accept};
use super::liveness::HostLiveness;
use super::neighbours::{LeaderLocator, NeighbourService};
use super::open::OpenConnections;
use super::peers::{Links, MESSAGE_BYTES_MAX, PeerService};
use super::problems::MemberProblems;
use super::renewal::RenewalService;
use super::scheduler::SchedulerLoop;
use super::{absence, checkpoints};
use crate::id::MemberId;
use crate::member::{FolderShares, Member, MemberError};
use crate::raft::Role;
use crate::scheduler::{Forecast, Outlook};
use crate::state::{Actor, query};
#[doc(hidden)]
pub use compat::{run, run_with};

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{IssuanceSettings as Desk, NetworkSettings as Extras};

/// The HTTP/2 keepalive interval and timeout.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(5));
/// The HTTP/2 keepalive interval and timeout for agents and depots. Both are long, because there may be ten thousand
/// hosts, and their run reports reveal a failure sooner.
const KEEP_ALIVE_HOSTS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(10));
/// Maximum concurrent requests on a host's connection.
const HOST_STREAMS_MAX: u32 = 64;
/// The HTTP/2 flow-control windows for a host: per stream, and per connection.
const HOST_WINDOWS: (u32, u32) = (128 * 1024, 256 * 1024);
/// Maximum message size for enrolment. A request has about 600 bytes.
const ENROLMENT_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Maximum concurrent requests on an enrolment or renewal connection.
const ENROLMENT_STREAMS_MAX: u32 = 4;
/// Maximum header size of an enrolment or renewal request.
const ENROLMENT_HEADER_BYTES_MAX: u32 = 16 * 1024;
/// Timeout for an enrolment or renewal. Committing the token and the certificate may take ten seconds each.
const ENROLMENT_TIMEOUT: Duration = Duration::from_secs(25);
/// Maximum concurrent requests on any other connection. A proxy may multiplex many clients.
const STREAMS_MAX: u32 = 1_024;
/// Maximum streams that a client may open and reset before the server has accepted them (CVE-2023-44487).
const RESET_STREAMS_MAX: usize = 20;
/// Interval between refreshes of the other members' addresses.
const ADDRESS_REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The settings with which a member runs.
pub struct Settings {
    /// The tick interval.
    pub tick: Duration,
    /// The member's directory.
    pub disk: Arc<dyn Disk>,
    /// The member's clocks.
    pub clock: Arc<dyn Clock>,
    /// The TLS configuration for incoming connections.
    pub server: Arc<ServerConfig>,
    /// The TLS configuration for connections to other members.
    pub client: Arc<ClientConfig>,
    /// The socket on which the member listens for peers and clients.
    pub listener: TcpListener,
    /// Addresses of other members, used for those that the registry does not list.
    pub known: BTreeMap<MemberId, String>,
}

/// Optional settings for a member that serves clients over the network.
#[derive(Default)]
pub struct NetworkSettings {
    /// The deny-list that this process's handshakes consult. The member keeps it up to date.
    pub denied: Arc<DenyWatch>,
    /// The settings for issuing certificates.
    pub desk: Option<IssuanceSettings>,
    /// Address overrides: maps a member's advertised address to the address to connect to instead.
    pub routes: BTreeMap<String, String>,
    /// The uncorrected system clocks. Set only if the member's own clock is corrected from the other members' clocks.
    pub machine: Option<Arc<dyn Clock>>,
    /// How long a member's expired certificate is still accepted; `None` for the default.
    pub grace: Option<Duration>,
}

/// The settings with which a member issues certificates.
pub struct IssuanceSettings {
    /// The TLS configurations for enrolment and renewal.
    pub doors: IssuanceListenerConfigs,
    /// The issuer whose key the member holds.
    pub issuer: Issuer,
    /// The identity under which the member submits commands.
    pub actor: Actor,
    /// The entropy source for serial numbers and session ids.
    pub entropy: Arc<dyn Entropy>,
}

/// Why a member failed to start.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The socket is unusable.
    #[error("the member can't listen")]
    Listen(#[source] std::io::Error),
}

/// A running member.
pub struct Running {
    engine: Engine,
    links: Arc<Links>,
    certifier: Option<Arc<Certifier>>,
    outlook: watch::Receiver<Arc<Outlook>>,
    forecast: watch::Receiver<Arc<Forecast>>,
    liveness: Arc<HostLiveness>,
    open: Arc<OpenConnections>,
    thread: JoinHandle<Result<(), MemberError>>,
    address: SocketAddr,
    stop: watch::Sender<bool>,
}

/// Starts the server for an opened member. `services` builds additional gRPC services for peers that have a valid
/// certificate.
pub(crate) fn run_with_services(
    member: Member,
    settings: Settings,
    extras: NetworkSettings,
    services: impl FnOnce(&Engine, Option<&Arc<Certifier>>) -> Routes,
) -> Result<Running, RunError> {
    let Settings { tick, disk, clock, server, client, listener, known } = settings;
    let address = listener.local_addr().map_err(RunError::Listen)?;
    let (me, folder) = (member.identity().member, member.folder());
    let open = OpenConnections::new(Arc::clone(&clock), Arc::clone(&extras.denied)).with_grace(extras.grace);
    // Accept only members until there is contact with a leader. Until then, this member lacks any Raft log entries,
    // such as revocations, that were committed while it was down.
    let open = Arc::new(open.within(Capacity::of_this_process()).not_in_contact_yet());
    let links = Links::new(me, client, Arc::clone(&disk), tokio::runtime::Handle::current());
    let links = Arc::new(links.routed(extras.routes));
    links.watched_by(Arc::clone(&open));
    links.know(&known);
    let (engine, thread) = Engine::start(member, Arc::clone(&links), Arc::clone(&clock), tick);
    links.attach(engine.clone());
    tokio::spawn(beat(engine.clone(), tick));
    tokio::spawn(refresh_addresses(engine.clone(), Arc::clone(&links), known));
    tokio::spawn(checkpoints::keep_signing(engine.clone(), Arc::clone(&disk), Arc::clone(&clock)));
    tokio::spawn(super::retention::keep_applying(engine.clone(), Arc::clone(&clock)));
    tokio::spawn(absence::follow_member_certificates(engine.clone(), Arc::clone(&open)));
    tokio::spawn(absence::enable_feature_level(engine.clone(), Arc::clone(&links)));
    let (stop, stopped) = watch::channel(false);
    let denials = Denials::new(extras.denied);
    let (doors, desk) = match extras.desk {
        Some(desk) => (Some(desk.doors.clone()), Some(certifier(desk, &engine, &links, &clock))),
        None => (None, None),
    };
    let certifier = desk.clone();
    let agent_links = Arc::new(AgentLinks::default());
    let liveness = HostLiveness::start(Arc::clone(&clock), engine.watch(), Arc::clone(&agent_links));
    let agents = AgentService::new(engine.clone(), Arc::clone(&agent_links), Arc::clone(&clock));
    let backup_clock = Arc::clone(&clock);
    let machine = extras.machine.unwrap_or_else(|| Arc::clone(&clock));
    let scheduler = SchedulerLoop::new(engine.clone(), Arc::clone(&agent_links), Arc::clone(&clock));
    let agents =
        agents.with_liveness(Arc::clone(&liveness)).with_sets(scheduler.forecast()).with_members(Arc::clone(&links));
    let now = move || clock.monotonic();
    let foresight = SchedulerView::new(scheduler.outlook(), scheduler.forecast(), Arc::clone(&agent_links), now);
    let (outlook, forecast) = (scheduler.outlook(), scheduler.forecast());
    tokio::spawn(scheduler.keep(tick));
    let doors = ListenerConfigs { main: server, desk: doors };
    tokio::spawn(serve(Serving {
        services: services(&engine, certifier.as_ref()),
        engine: engine.clone(),
        links: Arc::clone(&links),
        clock: backup_clock,
        machine,
        disk,
        folder,
        listener,
        doors,
        desk,
        agents,
        agent_links,
        foresight,
        liveness: Arc::clone(&liveness),
        open: Arc::clone(&open),
        denials,
        stopped,
    }));
    Ok(Running { engine, links, certifier, outlook, forecast, liveness, open, thread, address, stop })
}

fn certifier(desk: IssuanceSettings, engine: &Engine, links: &Arc<Links>, clock: &Arc<dyn Clock>) -> Arc<Certifier> {
    let IssuanceSettings { issuer, actor, entropy, .. } = desk;
    let forwarder = Forwarder::new(engine.clone(), Arc::clone(links), actor, Arc::clone(&entropy));
    Arc::new(Certifier::new(issuer, Arc::new(forwarder), Arc::clone(clock), entropy))
}

/// Everything that [`serve`] needs.
struct Serving {
    services: Routes,
    engine: Engine,
    links: Arc<Links>,
    clock: Arc<dyn Clock>,
    machine: Arc<dyn Clock>,
    disk: Arc<dyn Disk>,
    folder: FolderShares,
    listener: TcpListener,
    doors: ListenerConfigs,
    desk: Option<Arc<Certifier>>,
    agents: AgentService,
    agent_links: Arc<AgentLinks>,
    foresight: SchedulerView,
    liveness: Arc<HostLiveness>,
    open: Arc<OpenConnections>,
    denials: Denials,
    stopped: watch::Receiver<bool>,
}

/// Loads the deny-list, then serves connections until the member is stopped.
async fn serve(serving: Serving) {
    let Serving {
        services,
        engine,
        links,
        clock,
        machine,
        disk,
        folder,
        listener,
        doors,
        desk,
        agents,
        agent_links,
        foresight,
        liveness,
        open,
        mut denials,
        stopped,
    } = serving;
    if !load_initial(&engine, &mut denials).await {
        return;
    }
    let incidents = IncidentService::new(engine.clone(), Arc::clone(&links), Arc::clone(&clock));
    let contact = (Contact::new(CUT_OFF_AFTER), Leader::new(engine.clone(), Arc::clone(&links)));
    tokio::spawn(keep_refreshing(engine.clone(), denials, contact, Arc::clone(&open)));
    let Arrivals { main, hosts, renewal, enrolment } = accept(listener, doors, Arc::clone(&open));
    if let Some(certifier) = desk {
        let renewals = RenewalServer::new(RenewalService::new(Arc::clone(&certifier)).with_limit(open.grace()));
        let ended = until_stopped(stopped.clone());
        tokio::spawn(issuance_server().add_service(renewals).serve_with_incoming_shutdown(renewal, ended));
        let enrolments = EnrolmentServer::new(EnrolmentService::new(certifier, Arc::clone(&clock)));
        let enrolments = enrolments.max_decoding_message_size(ENROLMENT_MESSAGE_BYTES_MAX);
        let ended = until_stopped(stopped.clone());
        tokio::spawn(issuance_server().add_service(enrolments).serve_with_incoming_shutdown(enrolment, ended));
    }
    let clocks = ClocksServer::new(ClockService::new(Arc::clone(&machine), Arc::clone(&clock)));
    let problems = Arc::new(MemberProblems::new(&disk, &clock, &machine));
    let neighbours = NeighboursServer::new(NeighbourService::new(engine.clone(), machine, Arc::clone(&clock)));
    let backups = Backups::new(Arc::clone(&clock));
    let peers =
        PeersServer::new(PeerService::new(engine.clone(), disk, folder)).max_decoding_message_size(MESSAGE_BYTES_MAX);
    let foresight = foresight.with_liveness(Arc::clone(&liveness));
    let operators = OperatorService::new(engine.clone())
        .with_backups(backups.clone())
        .with_foresight(foresight)
        .with_problems(problems);
    let operators =
        OperatorsServer::new(operators.with_clock(Arc::clone(&clock)).with_links(agent_links, Arc::clone(&links)));
    let discovery = DiscoveryServer::new(super::discovery::DiscoveryService(engine.clone()));
    let depots =
        DepotsServer::new(DepotService::new(engine, backups, clock).with_members(links).with_liveness(liveness));
    let routes = services
        .add_service(peers)
        .add_service(neighbours)
        .add_service(clocks)
        .add_service(discovery)
        .add_service(operators)
        .add_service(AgentsServer::new(agents))
        .add_service(depots)
        .add_service(IncidentsServer::new(incidents.clone()));
    let mut hosts_server =
        host_server().layer(tower::layer::layer_fn(move |routes| Watched(routes, incidents.clone())));
    let ended = until_stopped(stopped.clone());
    tokio::spawn(hosts_server.add_routes(routes.clone()).serve_with_incoming_shutdown(hosts, ended));
    let served = server().add_routes(routes).serve_with_incoming_shutdown(main, until_stopped(stopped)).await;
    if let Err(error) = served {
        tracing::error!(%error, "this member has stopped listening");
    }
}

/// The server for enrolment and renewal, whose clients make at most two requests.
fn issuance_server() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(ENROLMENT_STREAMS_MAX))
        .http2_max_header_list_size(Some(ENROLMENT_HEADER_BYTES_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .timeout(ENROLMENT_TIMEOUT)
        .http2_keepalive_interval(Some(KEEP_ALIVE.0))
        .http2_keepalive_timeout(Some(KEEP_ALIVE.1))
}

/// The server for agents and depots. Its per-connection limits are low, because a cluster may have many hosts.
fn host_server() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(HOST_STREAMS_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .initial_stream_window_size(Some(HOST_WINDOWS.0))
        .initial_connection_window_size(Some(HOST_WINDOWS.1))
        .http2_keepalive_interval(Some(KEEP_ALIVE_HOSTS.0))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_HOSTS.1))
}

/// The server for members and operators.
fn server() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(STREAMS_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .http2_adaptive_window(Some(true))
        .http2_keepalive_interval(Some(KEEP_ALIVE.0))
        .http2_keepalive_timeout(Some(KEEP_ALIVE.1))
}

async fn until_stopped(mut stopped: watch::Receiver<bool>) {
    drop(stopped.wait_for(|is_stopped| *is_stopped).await);
}

impl Running {
    /// The failure detectors.
    pub(crate) const fn liveness(&self) -> &Arc<HostLiveness> {
        &self.liveness
    }

    /// The handle to the member's thread.
    pub const fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The scheduler's latest plan, while this member is the leader.
    pub const fn outlook(&self) -> &watch::Receiver<Arc<Outlook>> {
        &self.outlook
    }

    /// The inputs of the scheduler's plans, while this member is the leader.
    pub const fn forecast(&self) -> &watch::Receiver<Arc<Forecast>> {
        &self.forecast
    }

    /// The open connections.
    pub const fn open(&self) -> &Arc<OpenConnections> {
        &self.open
    }

    /// The streams to the other members.
    pub const fn links(&self) -> &Arc<Links> {
        &self.links
    }

    /// The component that issues certificates; `None` if the member has no issuer.
    pub const fn certifier(&self) -> Option<&Arc<Certifier>> {
        self.certifier.as_ref()
    }

    /// The address on which the member listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether the member has stopped by itself.
    pub fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// Waits until the member stops by itself.
    pub fn wait(self) -> std::thread::Result<Result<(), MemberError>> {
        self.thread.join()
    }

    /// Stops listening, and stops the member's thread. The directory may be reopened once that thread has exited.
    pub async fn stop(self) -> JoinHandle<Result<(), MemberError>> {
        self.stop.send(true).ok();
        self.engine.stop().await;
        self.thread
    }
}

/// Wakes the member's thread once per tick, until the member stops.
pub(super) async fn beat(engine: Engine, tick: Duration) {
    let mut interval = tokio::time::interval(tick);
    interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        interval.tick().await;
        if engine.wake().is_err() {
            return;
        }
    }
}

/// Keeps the peer streams connected to the members' registered addresses.
async fn refresh_addresses(engine: Engine, links: Arc<Links>, known: BTreeMap<MemberId, String>) {
    let mut interval = tokio::time::interval(ADDRESS_REFRESH_INTERVAL);
    let mut locator = LeaderLocator::default();
    loop {
        interval.tick().await;
        match engine.inspect(addresses).await {
            Ok(Some(registered)) => {
                let mut addresses = known.clone();
                addresses.extend(registered);
                let standing = engine.standing();
                let leader = standing.leader.filter(|_| standing.role != Role::Leader);
                let found = locator.locate(&links, leader, &addresses).await;
                addresses.extend(found);
                links.know(&addresses);
            }
            // The member is overloaded, or can't read its state at the moment. Keep the previous addresses.
            Ok(None) | Err(EngineError::Overloaded) => {}
            Err(EngineError::Ended) => return,
        }
    }
}

fn addresses(member: &Member) -> Option<BTreeMap<MemberId, String>> {
    let machine = member.machine();
    let mut addresses = BTreeMap::new();
    for id in machine.configuration().members() {
        let row = query::member(machine.rows(), &id).ok()?;
        let details = row.and_then(|row| row.details);
        addresses.extend(details.map(|details| (id, details.peer_address.to_string())));
    }
    Some(addresses)
}
