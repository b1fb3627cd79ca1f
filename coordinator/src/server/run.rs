//! A member from start to stop.
//!
//! Owns the order: the member is opened, its thread starts, and only then does it listen; on the way down it stops
//! listening first. Where the others are is looked up in the state once a second, and at first in the settings; where a
//! leader is that the state does not know yet, the others are asked.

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
use super::api::{Backups, Foresight, OperatorService};
use super::capacity::Capacity;
use super::certifier::Certifier;
use super::clocks::ClockService;
use super::contact::{CUT_OFF_AFTER, Contact, Leader};
use super::denials::{Denials, begin, keep};
use super::depots::DepotService;
use super::engine::{Engine, EngineError};
use super::enrolment::EnrolmentService;
use super::forward::Forwarder;
use super::incidents::{IncidentService, Watched};
use super::listen::{Arrivals, DeskDoors, Doors, accept};
use super::liveness::HostLiveness;
use super::neighbours::{NeighbourService, Stranger};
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

/// How often a silent connection is asked whether it is alive, and how long it may take to answer.
const KEEP_ALIVE: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(5));
/// The same of agents and depots. There may be ten thousand, and what they say of their runs tells sooner.
const KEEP_ALIVE_HOSTS: (Duration, Duration) = (Duration::from_secs(20), Duration::from_secs(10));
/// Requests that a host may have under way on one connection.
const STREAMS_OF_HOST_MAX: u32 = 64;
/// Bytes that a host may send ahead of what is read, of one request and of all.
const WINDOW_OF_HOST: (u32, u32) = (128 * 1024, 256 * 1024);
/// The largest message of those who come for a certificate: a request has some 600 bytes.
const DESK_MESSAGE_BYTES_MAX: usize = 64 * 1024;
/// Requests that one connection may have under way at the desk.
const DESK_STREAMS_MAX: u32 = 4;
/// Bytes of headers that a request at the desk may have.
const DESK_HEADER_BYTES_MAX: u32 = 16 * 1024;
/// How long one request at the desk may take: the group has ten seconds for the token, and ten for the certificate.
const DESK_TIME_MAX: Duration = Duration::from_secs(25);
/// Requests that one connection may have under way anywhere else: a proxy speaks for many.
const STREAMS_MAX: u32 = 1_024;
/// Streams that a client may open and reset before they were looked at (CVE-2023-44487).
const RESET_STREAMS_MAX: usize = 20;
/// How often the others' addresses are looked up.
const LOOK_UP: Duration = Duration::from_secs(1);

/// What a member needs to run.
pub struct Settings {
    /// The length of a tick.
    pub tick: Duration,
    /// Its folder.
    pub disk: Arc<dyn Disk>,
    /// Its clocks.
    pub clock: Arc<dyn Clock>,
    /// How it shows itself to those who connect, and whom it lets in.
    pub server: Arc<ServerConfig>,
    /// How it shows itself to other members.
    pub client: Arc<ClientConfig>,
    /// Where it listens to peers and clients.
    pub listener: TcpListener,
    /// Where other members are, as far as the registry does not say.
    pub known: BTreeMap<MemberId, String>,
}

/// What a member has besides, that serves others than itself.
#[derive(Default)]
pub struct Extras {
    /// Who was denied, as the handshakes of this process consult it. The member keeps it up to date.
    pub denied: Arc<DenyWatch>,
    /// What it needs to give certificates.
    pub desk: Option<Desk>,
    /// Addresses that are reached by another one.
    pub routes: BTreeMap<String, String>,
    /// The machine's own clocks, where the member goes by others.
    pub machine: Option<Arc<dyn Clock>>,
    /// The grace period of members' certificates, if it is not the default.
    pub grace: Option<Duration>,
}

/// What a member needs to give certificates.
pub struct Desk {
    /// How it shows itself to those who come for one.
    pub doors: DeskDoors,
    /// The issuer whose key it holds.
    pub issuer: Issuer,
    /// In whose name it asks the group.
    pub actor: Actor,
    /// For serial numbers and sessions.
    pub entropy: Arc<dyn Entropy>,
}

/// Why a member does not run.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// The socket is unusable.
    #[error("the member can't listen")]
    Listen(#[source] std::io::Error),
}

/// A member that runs.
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

/// Runs a member that is open, and nothing besides.
pub fn run(member: Member, settings: Settings) -> Result<Running, RunError> {
    run_with(member, settings, Extras::default())
}

/// Runs a member that is open.
pub fn run_with(member: Member, settings: Settings, extras: Extras) -> Result<Running, RunError> {
    run_with_services(member, settings, extras, |_, _| Routes::default())
}

/// The same, with further services for peers that have a valid certificate.
pub(crate) fn run_with_services(
    member: Member,
    settings: Settings,
    extras: Extras,
    services: impl FnOnce(&Engine, Option<&Arc<Certifier>>) -> Routes,
) -> Result<Running, RunError> {
    let Settings { tick, disk, clock, server, client, listener, known } = settings;
    let address = listener.local_addr().map_err(RunError::Listen)?;
    let (me, folder) = (member.identity().member, member.folder());
    let open = OpenConnections::new(Arc::clone(&clock), Arc::clone(&extras.denied)).with_grace(extras.grace);
    // What was agreed on while this process was away is not known before a leader is heard.
    let open = Arc::new(open.within(Capacity::of_this_process()).not_in_contact_yet());
    let links = Links::new(me, client, Arc::clone(&disk), tokio::runtime::Handle::current());
    let links = Arc::new(links.routed(extras.routes));
    links.watched_by(Arc::clone(&open));
    links.know(&known);
    let (engine, thread) = Engine::start(member, Arc::clone(&links), Arc::clone(&clock), tick);
    links.attach(engine.clone());
    tokio::spawn(beat(engine.clone(), tick));
    tokio::spawn(look_up(engine.clone(), Arc::clone(&links), known));
    tokio::spawn(checkpoints::keep(engine.clone(), Arc::clone(&disk), Arc::clone(&clock)));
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
    let foresight = Foresight::new(scheduler.outlook(), scheduler.forecast(), Arc::clone(&agent_links), now);
    let (outlook, forecast) = (scheduler.outlook(), scheduler.forecast());
    tokio::spawn(scheduler.keep(tick));
    let doors = Doors { main: server, desk: doors };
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

fn certifier(desk: Desk, engine: &Engine, links: &Arc<Links>, clock: &Arc<dyn Clock>) -> Arc<Certifier> {
    let Desk { issuer, actor, entropy, .. } = desk;
    let forwarder = Forwarder::new(engine.clone(), Arc::clone(links), actor, Arc::clone(&entropy));
    Arc::new(Certifier::new(issuer, Arc::new(forwarder), Arc::clone(clock), entropy))
}

/// What listening takes.
struct Serving {
    services: Routes,
    engine: Engine,
    links: Arc<Links>,
    clock: Arc<dyn Clock>,
    machine: Arc<dyn Clock>,
    disk: Arc<dyn Disk>,
    folder: FolderShares,
    listener: TcpListener,
    doors: Doors,
    desk: Option<Arc<Certifier>>,
    agents: AgentService,
    agent_links: Arc<AgentLinks>,
    foresight: Foresight,
    liveness: Arc<HostLiveness>,
    open: Arc<OpenConnections>,
    denials: Denials,
    stopped: watch::Receiver<bool>,
}

/// Listens once it is known who is denied, until the member is stopped.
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
    if !begin(&engine, &mut denials).await {
        return;
    }
    let incidents = IncidentService::new(engine.clone(), Arc::clone(&links), Arc::clone(&clock));
    let contact = (Contact::new(CUT_OFF_AFTER), Leader::new(engine.clone(), Arc::clone(&links)));
    tokio::spawn(keep(engine.clone(), denials, contact, Arc::clone(&open)));
    let Arrivals { main, hosts, renewal, enrolment } = accept(listener, doors, Arc::clone(&open));
    if let Some(certifier) = desk {
        let renewals = RenewalServer::new(RenewalService::new(Arc::clone(&certifier)).with_limit(open.grace()));
        let ended = until_stopped(stopped.clone());
        tokio::spawn(desk_server().add_service(renewals).serve_with_incoming_shutdown(renewal, ended));
        let enrolments = EnrolmentServer::new(EnrolmentService::new(certifier, Arc::clone(&clock)));
        let enrolments = enrolments.max_decoding_message_size(DESK_MESSAGE_BYTES_MAX);
        let ended = until_stopped(stopped.clone());
        tokio::spawn(desk_server().add_service(enrolments).serve_with_incoming_shutdown(enrolment, ended));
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
    let mut of_hosts =
        server_of_hosts().layer(tower::layer::layer_fn(move |routes| Watched(routes, incidents.clone())));
    let ended = until_stopped(stopped.clone());
    tokio::spawn(of_hosts.add_routes(routes.clone()).serve_with_incoming_shutdown(hosts, ended));
    let served = server().add_routes(routes).serve_with_incoming_shutdown(main, until_stopped(stopped)).await;
    if let Err(error) = served {
        tracing::error!(%error, "this member has stopped listening");
    }
}

/// For those who come for a certificate: they ask two things and go.
fn desk_server() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(DESK_STREAMS_MAX))
        .http2_max_header_list_size(Some(DESK_HEADER_BYTES_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .timeout(DESK_TIME_MAX)
        .http2_keepalive_interval(Some(KEEP_ALIVE.0))
        .http2_keepalive_timeout(Some(KEEP_ALIVE.1))
}

/// For agents and depots: what each may hold of this member is small, since there are many.
fn server_of_hosts() -> Server {
    Server::builder()
        .max_concurrent_streams(Some(STREAMS_OF_HOST_MAX))
        .http2_max_pending_accept_reset_streams(Some(RESET_STREAMS_MAX))
        .initial_stream_window_size(Some(WINDOW_OF_HOST.0))
        .initial_connection_window_size(Some(WINDOW_OF_HOST.1))
        .http2_keepalive_interval(Some(KEEP_ALIVE_HOSTS.0))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_HOSTS.1))
}

/// For members and operators.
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

    /// The member, to ask it things.
    pub const fn engine(&self) -> &Engine {
        &self.engine
    }

    /// What the scheduler sees coming, while this member leads.
    pub const fn outlook(&self) -> &watch::Receiver<Arc<Outlook>> {
        &self.outlook
    }

    /// What the scheduler's plans are made of, while this member leads.
    pub const fn forecast(&self) -> &watch::Receiver<Arc<Forecast>> {
        &self.forecast
    }

    /// Connections that are open.
    pub const fn open(&self) -> &Arc<OpenConnections> {
        &self.open
    }

    /// The streams to the others.
    pub const fn links(&self) -> &Arc<Links> {
        &self.links
    }

    /// What it gives certificates with, if it has an issuer.
    pub const fn certifier(&self) -> Option<&Arc<Certifier>> {
        self.certifier.as_ref()
    }

    /// Where it listens.
    pub const fn address(&self) -> SocketAddr {
        self.address
    }

    /// Whether the member has ended by itself.
    pub fn has_ended(&self) -> bool {
        self.thread.is_finished()
    }

    /// Waits until the member ends by itself.
    pub fn wait(self) -> std::thread::Result<Result<(), MemberError>> {
        self.thread.join()
    }

    /// Stops listening, and ends the member's thread. The folder may be opened again once that has ended.
    pub async fn stop(self) -> JoinHandle<Result<(), MemberError>> {
        self.stop.send(true).ok();
        self.engine.stop().await;
        self.thread
    }
}

/// Lets the member's time pass.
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

/// Keeps the streams to where the registry says that the members are.
async fn look_up(engine: Engine, links: Arc<Links>, known: BTreeMap<MemberId, String>) {
    let mut interval = tokio::time::interval(LOOK_UP);
    let mut stranger = Stranger::default();
    loop {
        interval.tick().await;
        match engine.inspect(addresses).await {
            Ok(Some(registered)) => {
                let mut addresses = known.clone();
                addresses.extend(registered);
                let standing = engine.standing();
                let leader = standing.leader.filter(|_| standing.role != Role::Leader);
                let found = stranger.locate(&links, leader, &addresses).await;
                addresses.extend(found);
                links.know(&addresses);
            }
            // It has too much to do, or can't read its rows at the moment: what was known still holds.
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
