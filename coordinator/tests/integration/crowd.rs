//! Load test: ten thousand clients against one member, which runs as a separate process.
//!
//! Each client has its own socket and connection, completes a full handshake, stays connected to the end and sends
//! repeated requests. Four clients share an identity and its certificate, as the agents of one host would. No client is
//! registered, so each gets an error response that the service produces after consulting the cluster state. If the
//! machine allows fewer open files, the test uses as many clients as fit and prints a note.
#![expect(clippy::unwrap_used, reason = "the helpers of tests are tests too")]

use std::error::Error;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command as Program, Stdio};
use std::sync::Arc;
use std::time::Duration;

use strongroom_coordinator::daemon::bootstrap::{BootstrapOptions, found};
use strongroom_coordinator::daemon::{Home, Machine, Settings, home};
use strongroom_coordinator::server::capacity::{Capacity, raise_descriptors};
use strongroom_host::Transport;
use strongroom_host::dial::dial;
use strongroom_platform::clock::{Clock, SystemClock};
use strongroom_platform::rng::{SystemEntropy, random_array};
use strongroom_platform::tls::{HotIdentity, Issuer, PendingIdentity, Role, SpiffeId};
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::{GetSourcesRequest, get_sources_reply};
use strongroom_proto::client::Client;
use strongroom_proto::operators::v1::PutRegion;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_testkit::port;
use strongroom_testkit::wait;
use tempfile::TempDir;
use tokio::sync::{Semaphore, oneshot};
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// Timeout that no step reaches, even on a busy machine.
const TIMEOUT: Duration = Duration::from_mins(4);
/// The target number of connections, and how many of them share an identity.
const CLIENTS: usize = 10_000;
const CLIENTS_PER_IDENTITY: usize = 4;
/// Number of concurrent handshakes. It is lower than the number that a member accepts from one address, whatever the
/// member's limit of open files.
const CONCURRENT_HANDSHAKES: usize = 24;
/// The member's memory limit with all clients connected: 64 KiB per client (about 37 KiB were measured) plus 64 MiB.
/// The estimate in the `capacity` module is higher, because it includes kernel memory for sockets.
const MEMORY_KIB_MAX: u64 = 64 * CLIENTS as u64 + 64 * 1024;
/// Maximum latency of one operator write under this load.
const OPERATOR_LATENCY_MAX: Duration = Duration::from_secs(10);

/// A single-member cluster in a child process, which is killed on drop.
struct Cluster {
    folder: TempDir,
    address: String,
    process: Child,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

impl Cluster {
    /// Bootstraps and starts the cluster with a limit of open files. With `None`, the member raises its own limit.
    async fn start(descriptors: Option<u32>) -> Self {
        let folder = TempDir::new().unwrap();
        let held: TcpListener = port::hold().unwrap();
        let address = held.local_addr().unwrap().to_string();
        drop(held);
        let beginning = BootstrapOptions {
            site: None,
            trust_domain: "acme.example".into(),
            jurisdiction: "DE".into(),
            countries: Vec::new(),
            operator: "ann".into(),
            settings: Settings::new("m1", "here", &address, &address),
        };
        let machine = Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) };
        let path = folder.path().join("m1");
        found(&path, &beginning, &machine).await.unwrap();
        let process = run(&path, descriptors);
        let cluster = Self { folder, address, process };
        cluster.operator().execute(region("first"), TIMEOUT).await.unwrap();
        cluster
    }

    fn home(&self) -> Home {
        Home::open(&self.folder.path().join("m1")).unwrap()
    }

    fn transport(&self, own: strongroom_platform::tls::Identity) -> Transport {
        Transport::new(Arc::new(HotIdentity::new(own)), self.home().roots(home::OWN).unwrap(), Arc::new(SystemClock))
    }

    fn operator(&self) -> Client<Transport> {
        let own = Home::open(&self.folder.path().join("m1").join(home::OPERATOR)).unwrap().identity("").unwrap();
        Client::new(self.transport(own), vec![self.address.clone()], random_array(&SystemEntropy).unwrap())
    }

    /// Returns the transport of an unregistered agent with a valid certificate from the cluster.
    fn agent(&self, issuer: &Issuer, number: usize) -> Transport {
        let id: SpiffeId = format!("spiffe://acme.example/here/agent/{number:032x}").parse().unwrap();
        let pending = PendingIdentity::new(id).unwrap();
        let request = pending.request().check(pending.id()).unwrap();
        let chain = issuer.issue(&request, Role::Agent.certificate_ttl(), SystemClock.wall(), &SystemEntropy).unwrap();
        self.transport(pending.into_identity(chain).unwrap())
    }

    /// Returns the process's peak memory so far.
    fn peak_kib(&self) -> u64 {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.process.id())).unwrap();
        let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
        line.trim().trim_end_matches("kB").trim().parse().unwrap()
    }
}

fn run(folder: &Path, descriptors: Option<u32>) -> Child {
    let limit = descriptors.map_or_else(String::new, |most| format!("ulimit -n {most}; "));
    let mut shell = Program::new("sh");
    shell.args(["-c", &format!("{limit}exec \"$0\" run \"$1\""), env!("CARGO_BIN_EXE_strongroom-coordinator")]);
    shell.arg(folder).stdin(Stdio::null()).stderr(Stdio::null()).spawn().unwrap()
}

fn region(name: &str) -> Command {
    Command::PutRegion(PutRegion { name: name.to_owned(), jurisdiction: "DE".to_owned() })
}

/// Sends a request over `channel`. Fails with the reason unless the expected response arrives.
async fn ask(channel: Channel) -> Result<(), String> {
    let asked = AgentsClient::new(channel).get_sources(GetSourcesRequest::default()).await;
    match asked.map_err(|status| chain(&status))?.into_inner().result {
        Some(get_sources_reply::Result::Failure(failure)) if failure.code == "unknown-agent" => Ok(()),
        other => Err(format!("{other:?}")),
    }
}

/// Formats an error with all its causes.
fn chain(error: &(dyn Error + 'static)) -> String {
    let (mut text, mut cause) = (error.to_string(), error.source());
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

/// Connects `clients` clients and sends a request on each. Returns the open connections and the errors of the clients
/// that failed.
async fn connect(cluster: &Cluster, clients: usize) -> (Vec<Channel>, Vec<String>) {
    let issuer = home::issuer(&cluster.home()).unwrap().unwrap();
    let (places, mut tasks) = (Arc::new(Semaphore::new(CONCURRENT_HANDSHAKES)), JoinSet::new());
    let (mut open, mut refused) = (Vec::new(), Vec::new());
    for number in 0..clients.div_ceil(CLIENTS_PER_IDENTITY) {
        let place = Arc::clone(&places).acquire_owned().await.unwrap();
        let (tls, address) = (cluster.agent(&issuer, number).to_members().unwrap(), cluster.address.clone());
        tasks.spawn(async move {
            let _place = place;
            let mut here = Vec::new();
            for _ in 0..CLIENTS_PER_IDENTITY {
                here.push(match dial(&address, Arc::clone(&tls)).await {
                    Ok(channel) => ask(channel.clone()).await.map(|()| channel),
                    Err(error) => Err(chain(&error)),
                });
            }
            here
        });
    }
    while let Some(here) = tasks.join_next().await {
        for client in here.unwrap() {
            match client {
                Ok(channel) => open.push(channel),
                Err(why) => refused.push(why),
            }
        }
    }
    (open, refused)
}

/// Sends operator writes until `stop` fires. Returns their latencies, sorted.
async fn write_until_stopped(mut operator: Client<Transport>, mut stop: oneshot::Receiver<()>) -> Vec<Duration> {
    let mut took = Vec::new();
    while stop.try_recv().is_err() {
        let begun = SystemClock.monotonic();
        operator.execute(region(&format!("region-{}", took.len())), TIMEOUT).await.unwrap();
        took.push(SystemClock.monotonic().since(begun));
        drop(tokio::time::timeout(Duration::from_millis(20), std::future::pending::<()>()).await);
    }
    took.sort_unstable();
    took
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_ten_thousand_clients_and_an_operator_are_served_concurrently() {
    raise_descriptors();
    let cluster = Cluster::start(None).await;
    // This process and the member have the same limit of open files, and therefore the same capacity.
    let clients = CLIENTS.min(Capacity::of_this_process().hosts() / CLIENTS_PER_IDENTITY * CLIENTS_PER_IDENTITY);
    if clients < CLIENTS {
        eprintln!("this machine has open files or memory for {clients} clients alone");
    }
    let (stop, stopped) = oneshot::channel();
    let writing = tokio::spawn(write_until_stopped(cluster.operator(), stopped));
    let before = cluster.peak_kib();
    let begun = SystemClock.monotonic();
    let (open, refused) = connect(&cluster, clients).await;
    assert_eq!((open.len(), refused), (clients, Vec::new()));
    let connected = SystemClock.monotonic().since(begun);
    // All clients send a request at once, over their existing connections.
    let begun = SystemClock.monotonic();
    let mut asking: JoinSet<_> = open.iter().cloned().map(ask).collect();
    while let Some(answered) = asking.join_next().await {
        answered.unwrap().unwrap();
    }
    let asked = SystemClock.monotonic().since(begun);
    stop.send(()).unwrap();
    let took = writing.await.unwrap();
    let (median, last) = (took.get(took.len() / 2).copied().unwrap(), took.last().copied().unwrap());
    let after = cluster.peak_kib();
    eprintln!(
        "{clients} clients in {connected:?}, all asked again in {asked:?}; {} writes of an operator, {median:?} at the \
         median, {last:?} at most; {before} KiB before, {after} KiB at most",
        took.len()
    );
    assert!(took.len() > 10 && last < OPERATOR_LATENCY_MAX, "an operator waits for {last:?}");
    assert!(after < MEMORY_KIB_MAX, "{clients} clients take {after} KiB, and {before} were taken before");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_beyond_the_connection_limit_get_a_clear_error_and_operators_still_connect() {
    raise_descriptors();
    let descriptors = 1_024;
    let cluster = Cluster::start(Some(descriptors)).await;
    let places = Capacity::of(descriptors.into(), u64::MAX).hosts();
    let (open, refused) = connect(&cluster, 2 * places).await;
    assert_eq!(open.len(), places, "{refused:?}");
    // "operation was canceled" means that an HTTP/2 GOAWAY arrived before the request was sent.
    let reasons = ["connection limit", "slots of this member are in use", "operation was canceled"];
    let unclear: Vec<_> = refused.iter().filter(|why| !reasons.iter().any(|reason| why.contains(reason))).collect();
    assert!(unclear.is_empty(), "{} of {}, such as {:?}", unclear.len(), refused.len(), unclear.first());
    // The member still serves existing connections. It also serves operators, who have reserved connection slots.
    cluster.operator().execute(region("second"), OPERATOR_LATENCY_MAX).await.unwrap();
    for channel in &open {
        ask(channel.clone()).await.unwrap();
    }
    // Closed connections free their slots for new clients.
    drop(open);
    wait::until_async("free connection slots", async || {
        connect(&cluster, CLIENTS_PER_IDENTITY).await.0.len() >= CLIENTS_PER_IDENTITY
    })
    .await;
}
