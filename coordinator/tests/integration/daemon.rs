//! Tests of a member as a program and as a library: bootstrap, joining, certificate renewal, denial and shutdown.
#![expect(clippy::unwrap_used, clippy::panic, reason = "the helpers of tests are tests too")]

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command as Program, Output, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use strongroom_coordinator::daemon::arguments::{Issuer, Verb};
use strongroom_coordinator::daemon::bootstrap::{BootstrapOptions, found};
use strongroom_coordinator::daemon::join::{Joining, join};
use strongroom_coordinator::daemon::process::run_verb;
use strongroom_coordinator::daemon::run::run;
use strongroom_coordinator::daemon::{DaemonError, Home, Machine, Settings, home};
use strongroom_coordinator::state::base::text::Subject;
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use strongroom_coordinator::state::registry::members::{MemberBooted, RetireMember};
use strongroom_coordinator::state::{
    Actor, Command as StateCommand, Decision, Outcome, Refusal, Request, Sequence, Stamp,
};
use strongroom_core::audit::{AuditEvent, Decision as Decided};
use strongroom_core::error::Code;
use strongroom_core::id::{CertificateSerial, ClientSession};
use strongroom_host::renewal::renewed;
use strongroom_host::{HostError, Notify, Transport};
use strongroom_platform::clock::{Clock, MonotonicTime, SystemClock, WallTime};
use strongroom_platform::rng::{SystemEntropy, random_array};
use strongroom_platform::tls::{HotIdentity, JoinToken, Role, SpiffeId, TokenBinding};
use strongroom_proto::client::{AskError, Client, Dial as _};
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::operators_client::OperatorsClient;
use strongroom_proto::operators::v1::{
    Deny, ListEventsRequest, MintToken, StatusReply, StatusRequest, deny, list_events_reply,
};
use strongroom_proto::peers::v1::ProposeRequest;
use strongroom_proto::peers::v1::peers_client::PeersClient;
use strongroom_proto::peers::v1::propose_reply::Result as Proposed;
use strongroom_testkit::port;
use strongroom_testkit::wait;
use tempfile::TempDir;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;

mod enrolling;

const TIMEOUT: Duration = Duration::from_mins(1);
/// Time after which member and operator certificates are due for renewal but have not expired.
const RENEWAL_DUE: Duration = Duration::from_hours(8);

/// Returns loopback addresses that were free a moment ago.
fn free_addresses<const N: usize>() -> [String; N] {
    let held: [TcpListener; N] = std::array::from_fn(|_| port::hold().unwrap());
    held.map(|listener| listener.local_addr().unwrap().to_string())
}

async fn until<T>(attempt: impl AsyncFnMut() -> Option<T>) -> T {
    let result = wait::poll_async(TIMEOUT, attempt).await;
    assert!(result.is_some(), "timed out");
    result.unwrap()
}

/// The clock shared by all participants: the system clock plus an offset in microseconds.
#[derive(Default)]
struct OffsetClock(AtomicI64);

impl Clock for OffsetClock {
    fn wall(&self) -> WallTime {
        WallTime(SystemClock.wall().0 + self.0.load(Ordering::Relaxed))
    }

    fn monotonic(&self) -> MonotonicTime {
        SystemClock.monotonic()
    }

    fn asleep(&self) -> Duration {
        SystemClock.asleep()
    }
}

/// A running member: the sender that stops it, and its task.
type Task = (oneshot::Sender<()>, JoinHandle<Result<(), DaemonError>>);

/// A cluster that runs in this process and starts with one member.
struct Cluster {
    clock: Arc<OffsetClock>,
    folder: TempDir,
    address: String,
    tasks: Vec<Task>,
}

impl Cluster {
    async fn new() -> Self {
        let folder = TempDir::new().unwrap();
        let [address] = free_addresses();
        let settings = Settings::new("m1", "here", &address, &address);
        let beginning = BootstrapOptions {
            site: None,
            trust_domain: "acme.example".into(),
            jurisdiction: "DE".into(),
            countries: Vec::new(),
            operator: "ann".into(),
            settings,
        };
        let mut cluster = Self { clock: Arc::default(), folder, address, tasks: Vec::new() };
        found(&cluster.path("m1"), &beginning, &cluster.machine()).await.unwrap();
        cluster.run("m1");
        until(async || cluster.status().await.filter(|status| status.standing.as_ref().unwrap().role == "leader"))
            .await;
        cluster
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn machine(&self) -> Machine {
        Machine { clock: self.clock(), entropy: Arc::new(SystemEntropy) }
    }

    fn clock(&self) -> Arc<dyn Clock> {
        Arc::<OffsetClock>::clone(&self.clock)
    }

    /// Sets the shared clock ahead of the system clock.
    fn set_ahead(&self, by: Duration) {
        self.clock.0.store(i64::try_from(by.as_micros()).unwrap(), Ordering::Relaxed);
    }

    fn run(&mut self, name: &str) {
        let (stop, stopped) = oneshot::channel::<()>();
        let (path, machine) = (self.path(name), self.machine());
        let task =
            tokio::spawn(async move { run(&path, &machine, &Notify::default(), async { drop(stopped.await) }).await });
        self.tasks.push((stop, task));
    }

    fn operator(&self) -> (Home, Transport) {
        let home = Home::open(&self.path("m1").join(home::OPERATOR)).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
        let transport = Transport::new(own, home.roots("").unwrap(), self.clock());
        (home, transport)
    }

    async fn status(&self) -> Option<StatusReply> {
        let (_, operator) = self.operator();
        let channel = operator.dial(&self.address).await.ok()?;
        Some(OperatorsClient::new(channel).status(StatusRequest {}).await.ok()?.into_inner())
    }

    /// Executes a command as the operator.
    async fn ask(&self, command: Command) {
        let (_, operator) = self.operator();
        let session = random_array(&SystemEntropy).unwrap();
        Client::new(operator, vec![self.address.clone()], session).execute(command, TIMEOUT).await.unwrap();
    }

    /// Proposes `request` to the cluster's first member over a peer connection, authenticated as the member `proposer`.
    async fn propose(&self, proposer: &str, request: &Request) -> Option<Outcome> {
        let home = Home::open(&self.path(proposer)).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity(home::OWN).unwrap()));
        let member = Transport::new(own, home.roots(home::OWN).unwrap(), self.clock());
        let channel = member.dial(&self.address).await.unwrap();
        let asked = ProposeRequest { request: request.encode().unwrap().into() };
        let reply = PeersClient::new(channel).propose(asked).await.unwrap().into_inner();
        let Some(Proposed::Outcome(outcome)) = reply.result else { return None };
        Some(postcard::from_bytes(&outcome).unwrap())
    }

    /// Creates a join token for a member.
    async fn token(&self) -> String {
        self.token_for("member", "", "").await
    }

    /// Creates a join token for a role. `name` optionally names the new host, and `renews` optionally gives an existing
    /// identity that enrols again.
    async fn token_for(&self, role: &str, name: &str, renews: &str) -> String {
        let now = self.clock.wall();
        let expires = WallTime(now.0 + 60_000_000);
        let binding = TokenBinding { role: Role::Coordinator, region: "here".parse().unwrap(), host: None, expires };
        let roots = Home::open(&self.path("m1")).unwrap().roots(home::OWN).unwrap();
        let root = roots.certificates().first().unwrap();
        let (token, record) = JoinToken::mint(binding, root, now, &SystemEntropy).unwrap();
        let mint = MintToken {
            token: record.id.0.to_vec(),
            secret_sha256: record.secret_hash.to_vec(),
            role: role.into(),
            region: "here".into(),
            site: if matches!(role, "agent" | "depot") { "here".into() } else { String::new() },
            name_hint: name.into(),
            renews: renews.into(),
            life_ms: 50 * 60 * 1_000,
        };
        self.ask(Command::MintToken(mint)).await;
        token.to_text().to_string()
    }

    async fn join(&self, name: &str, token: &str, address: &str) -> Result<(), DaemonError> {
        let joining = Joining {
            token: JoinToken::from_text(token).unwrap(),
            endpoints: vec![self.address.clone()],
            settings: Settings::new(name, "", address, address),
        };
        join(&self.path(name), joining, &self.machine()).await.map(drop)
    }

    /// Stops all members.
    async fn stop(&mut self) {
        let (stops, tasks): (Vec<_>, Vec<_>) = self.tasks.drain(..).unzip();
        for stop in stops {
            stop.send(()).unwrap();
        }
        for task in tasks {
            task.await.unwrap().unwrap();
        }
    }

    async fn end(mut self) {
        self.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_admits_one_member_which_votes_once_it_has_caught_up() {
    let mut cluster = Cluster::new().await;
    let (token, [second, third]) = (cluster.token().await, free_addresses());
    cluster.join("m2", &token, &second).await.unwrap();
    let refused = cluster.join("m3", &token, &third).await.unwrap_err();
    assert!(
        matches!(&refused, DaemonError::Host(HostError::Refused(failure)) if failure.code == "token-closed"),
        "{refused:?}"
    );
    assert_eq!(refused.code(), Code::GroupRefused);
    // A host whose join was refused has no settings file and does not start.
    let unfinished = run(&cluster.path("m3"), &cluster.machine(), &Notify::default(), std::future::pending()).await;
    assert_eq!(unfinished.unwrap_err().code(), Code::NoMember);
    cluster.run("m2");
    until(async || {
        let status = cluster.status().await?;
        (status.members.iter().filter(|member| member.part == "voter").count() == 2).then_some(())
    })
    .await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_with_a_wrong_secret_is_refused() {
    let cluster = Cluster::new().await;
    let token = cluster.token().await;
    let other = cluster.token().await;
    // Combine the first token's id with the second token's secret, and recompute the checksum.
    let (id, rest) = (token.get(8..24).unwrap(), other.get(24..152).unwrap());
    let body = format!("{id}{rest}");
    let checksum = strongroom_platform::tls::RootPin::of(&hex::decode(&body).unwrap()).0;
    let forged = format!("srjoin1.{body}.{}", hex::encode(checksum.get(..4).unwrap()));
    let [address] = free_addresses();
    let refused = cluster.join("m2", &forged, &address).await.unwrap_err();
    assert!(
        matches!(&refused, DaemonError::Host(HostError::Refused(failure)) if failure.code == "token"),
        "{refused:?}"
    );
    cluster.join("m3", &token, &address).await.unwrap();
    cluster.end().await;
}

/// Builds a request as a member sends it, with or without a client session.
fn request(session: Option<(ClientSession, Sequence)>, command: impl Into<StateCommand>) -> Request {
    Request {
        session,
        acknowledged_below: Sequence(0),
        actor: Actor::System,
        decision: Decision::default(),
        stamp: Stamp::default(),
        command: command.into(),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_may_propose_only_member_commands_under_its_own_identity() {
    let mut cluster = Cluster::new().await;
    let (token, [second]) = (cluster.token().await, free_addresses());
    cluster.join("m2", &token, &second).await.unwrap();
    let forbidden = Some(Outcome::Rejected(Refusal::Forbidden));
    let session = ClientSession(random_array(&SystemEntropy).unwrap());
    let open = request(None, OpenSession { session });
    // The joining member has a certificate, but may not propose requests until the leader adds it as a learner. That
    // can happen at any moment, so the test accepts both outcomes.
    let early = cluster.propose("m2", &open).await;
    let is_added = until(async || cluster.status().await).await.members.len() == 2;
    assert!(early == forbidden || is_added, "{early:?}");
    cluster.run("m2");
    let voters = async || {
        let status = cluster.status().await?;
        let voters: Vec<String> =
            status.members.iter().filter(|member| member.part == "voter").map(|member| member.member.clone()).collect();
        (voters.len() == 2).then_some((status.member, voters))
    };
    let (first, voters) = until(voters).await;
    let second = voters.into_iter().find(|member| *member != first).unwrap();
    assert!(matches!(cluster.propose("m2", &open).await, Some(Outcome::Done(_))));
    // An operator command that claims to come from the system is forbidden.
    let retire = request(Some((session, Sequence(1))), RetireMember { member: second.parse().unwrap() });
    assert_eq!(cluster.propose("m2", &retire).await, forbidden);
    // Reporting another member's boot is forbidden.
    let boot = request(None, MemberBooted { member: first.parse().unwrap(), boot: 1_000_000 });
    assert_eq!(cluster.propose("m2", &boot).await, forbidden);
    // A permitted command is audited under the member's own identity, whichever actor the request claims.
    let own = Home::open(&cluster.path("m2")).unwrap().identity(home::OWN).unwrap();
    let identity = own.id().to_string();
    let renews = CertificateSerial(own.certificate().serial.as_bytes().try_into().unwrap());
    let issue = IssueCertificate {
        serial: CertificateSerial([0x5a; 16]),
        subject: Subject::new(&identity).unwrap(),
        not_after: WallTime(0),
        ground: IssuanceBasis::Certificate(renews),
    };
    // Only the cluster itself may request a bootstrap certificate, which needs no token or earlier certificate.
    let founding = IssueCertificate { ground: IssuanceBasis::Founding, ..issue.clone() };
    assert_eq!(cluster.propose("m2", &request(Some((session, Sequence(3))), founding)).await, forbidden);
    let issued = cluster.propose("m2", &request(Some((session, Sequence(2))), issue)).await;
    assert!(matches!(issued, Some(Outcome::Done(_))), "{issued:?}");
    let (_, operator) = cluster.operator();
    let mut client = Client::new(operator, vec![cluster.address.clone()], random_array(&SystemEntropy).unwrap());
    let events = client.read(TIMEOUT, |mut members| async move {
        let asked = ListEventsRequest { limit: 1_000, ..ListEventsRequest::default() };
        Ok(match members.list_events(asked).await?.into_inner().result {
            Some(list_events_reply::Result::Events(events)) => Ok(events),
            other => panic!("{other:?}"),
        })
    });
    let events = events.await.unwrap().events;
    let mut events = events.iter().map(|bytes| AuditEvent::decode(bytes).unwrap());
    let last = events.rfind(|event| event.action.as_str() == "certificate.renew").unwrap();
    assert_eq!((last.actor.as_str(), last.decision), (identity.as_str(), Decided::Allowed));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_denied_identity_loses_its_open_connections() {
    let cluster = Cluster::new().await;
    let (_, operator) = cluster.operator();
    let channel = operator.dial(&cluster.address).await.unwrap();
    let mut client = OperatorsClient::new(channel);
    let mut standings = client.watch_standing(StatusRequest {}).await.unwrap().into_inner();
    standings.message().await.unwrap().unwrap();
    let identity = operator.own.current().id().to_string();
    cluster.ask(Command::Deny(Deny { denied: Some(deny::Denied::Identity(identity)) })).await;
    // Although the client sends nothing, the server closes the denied operator's stream. A denial is guaranteed to take
    // effect within a minute, and this takes much less.
    let ended =
        tokio::time::timeout(Duration::from_secs(20), async { while let Ok(Some(_)) = standings.message().await {} });
    ended.await.unwrap();
    assert!(cluster.status().await.is_none(), "the denied operator is let in again");
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_a_member_without_a_leader_disconnects_clients_it_cannot_check_for_denial() {
    let mut cluster = Cluster::new().await;
    let (token, [second, health]) = (cluster.token().await, free_addresses());
    cluster.join("m2", &token, &second).await.unwrap();
    let config = cluster.path("m2").join("config.toml");
    let text = std::fs::read_to_string(&config).unwrap();
    std::fs::write(&config, format!("health = \"{health}\"\n{text}")).unwrap();
    cluster.run("m2");
    let (_, operator) = cluster.operator();
    let standings = until(async || {
        let status = cluster.status().await?;
        status.members.iter().filter(|member| member.part == "voter").nth(1)?;
        let mut client = OperatorsClient::new(operator.dial(&second).await.ok()?);
        Some(client.watch_standing(StatusRequest {}).await.ok()?.into_inner())
    });
    let mut standings = standings.await;
    standings.message().await.unwrap().unwrap();
    // With the first member stopped, the second member can no longer learn of additions to the deny-list.
    let (stop, first) = cluster.tasks.remove(0);
    stop.send(()).unwrap();
    first.await.unwrap().unwrap();
    let begun = SystemClock.monotonic();
    let ended = tokio::time::timeout(TIMEOUT, async { while let Ok(Some(_)) = standings.message().await {} });
    ended.await.expect("the stream of an operator outlives the minute");
    let readiness = tokio::task::spawn_blocking(move || page(&health, "/readyz")).await.unwrap();
    let (status, why) = readiness.unwrap();
    assert!(status.contains("503") && why.contains("no leader"), "{status}: {why}");
    assert!(SystemClock.monotonic().since(begun) > Duration::from_secs(20), "an election would close all connections");
    // A new client gets an error that says that its command was not executed.
    let session = random_array(&SystemEntropy).unwrap();
    let mut client = Client::new(operator, vec![second.clone()], session);
    let deny =
        Command::Deny(Deny { denied: Some(deny::Denied::Identity("spiffe://acme.example/here/agent/x".into())) });
    let refused = client.execute(deny, Duration::from_secs(10)).await.unwrap_err();
    assert!(matches!(&refused, AskError::NotDone { .. }), "{refused:?}");
    // The second member still accepts connections from other members. Once the first member is back, the second serves
    // clients again.
    cluster.run("m1");
    let (_, operator) = cluster.operator();
    until(async || {
        let mut client = OperatorsClient::new(operator.dial(&second).await.ok()?);
        client.status(StatusRequest {}).await.ok()
    })
    .await;
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_operators_certificate_is_renewed_only_after_half_its_lifetime() {
    let cluster = Cluster::new().await;
    let members = [cluster.address.clone()];
    let serial = |home: &Home| home.identity("").unwrap().certificate().serial.clone();
    let (home, operator) = cluster.operator();
    let first = serial(&home);
    renewed(&home, &operator, &members, &SystemClock).await.unwrap();
    assert_eq!(serial(&home), first, "a fresh certificate was renewed");
    // A client with a wrong clock requests a certificate renewal too early. The member must refuse, because the client
    // would otherwise renew endlessly.
    let wrong = OffsetClock(AtomicI64::new(RENEWAL_DUE.as_micros().try_into().unwrap()));
    let refused = renewed(&home, &operator, &members, &wrong).await.unwrap_err();
    assert!(matches!(&refused, HostError::NoAnswer { last } if last.contains("clock")), "{refused:?}");
    assert_eq!(serial(&home), first);
    cluster.set_ahead(RENEWAL_DUE);
    until(async || renewed(&home, &operator, &members, cluster.clock.as_ref()).await.ok()).await;
    assert_ne!(serial(&home), first);
    let session = random_array(&SystemEntropy).unwrap();
    let (_, operator) = cluster.operator();
    let mut client = Client::new(operator, members.to_vec(), session);
    let asked = client.read(TIMEOUT, |mut members| async move {
        members.status(StatusRequest {}).await.map(|reply| Ok(reply.into_inner()))
    });
    asked.await.unwrap();
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_a_cluster_recovers_from_days_offline_and_from_clocks_days_ahead() {
    let mut cluster = Cluster::new().await;
    let (token, [second]) = (cluster.token().await, free_addresses());
    cluster.join("m2", &token, &second).await.unwrap();
    cluster.run("m2");
    until(async || {
        let status = cluster.status().await?;
        status.members.iter().filter(|member| member.part == "voter").nth(1).map(drop)
    })
    .await;
    // In the first iteration all certificates have expired. In the second, the clock is set back, so they only become
    // valid in a few days.
    for ahead in [Duration::from_hours(3 * 24), Duration::ZERO] {
        cluster.stop().await;
        cluster.set_ahead(ahead);
        let now = cluster.clock.wall();
        for name in ["m1", "m2"] {
            let own = Home::open(&cluster.path(name)).unwrap().identity(home::OWN).unwrap();
            assert!(!own.validity().holds_at(now), "{name} has a valid certificate");
            cluster.run(name);
        }
        for address in [&cluster.address, &second] {
            until(async || {
                let (home, operator) = cluster.operator();
                renewed(&home, &operator, std::slice::from_ref(&cluster.address), cluster.clock.as_ref()).await.ok()?;
                let channel = operator.dial(address).await.ok()?;
                OperatorsClient::new(channel).status(StatusRequest {}).await.ok()
            })
            .await;
        }
    }
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_issuer_certificate_is_signed_offline_with_the_root_key() {
    let cluster = Cluster::new().await;
    let token = cluster.token().await;
    let [address] = free_addresses();
    cluster.join("m2", &token, &address).await.unwrap();
    let (request, certificate) = (cluster.path("request.pem"), cluster.path("issuer.pem"));
    let member = Home::open(&cluster.path("m2")).unwrap().identity(home::OWN).unwrap();
    let issuer = SpiffeId { role: Role::Issuer, ..member.id().clone() }.to_string();
    let verbs = [
        Issuer::Request { folder: cluster.path("m2"), output: request.clone() },
        Issuer::Sign {
            issuer,
            request,
            root_key: cluster.path("m1").join(home::ROOT_KEY),
            output: certificate.clone(),
        },
        Issuer::Install { folder: cluster.path("m2"), certificate },
    ];
    for verb in verbs {
        run_verb(&Verb::Issuer(verb), &cluster.machine(), &Notify::default()).unwrap();
    }
    let home = Home::open(&cluster.path("m2")).unwrap();
    let (own, issuer) = (home.identity(home::OWN).unwrap(), home::issuer(&home).unwrap().unwrap());
    assert_eq!((issuer.id().subject, issuer.id().role), (own.id().subject, Role::Issuer));
    cluster.end().await;
}

fn program(arguments: &[&str]) -> Program {
    let mut command = Program::new(env!("CARGO_BIN_EXE_strongroom-coordinator"));
    for (name, _) in std::env::vars_os().filter(|(name, _)| name.to_string_lossy().starts_with("STRONGROOM_")) {
        command.env_remove(name);
    }
    command.args(arguments).stdin(Stdio::null());
    command
}

fn init(folder: &Path, listen: &str, health: &str) -> Output {
    let folder = folder.to_str().unwrap();
    let words = ["init", folder, "--name", "m1", "--region", "here", "--jurisdiction", "DE"];
    let more = ["--trust-domain", "acme.example", "--listen", listen, "--health", health];
    program(&[&words[..], &more].concat()).output().unwrap()
}

/// Fetches an HTTP page and returns its status line and body.
fn page(address: &str, path: &str) -> Option<(String, String)> {
    let mut stream = TcpStream::connect(address).ok()?;
    stream.write_all(format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes()).ok()?;
    let mut text = String::new();
    stream.read_to_string(&mut text).ok()?;
    let (head, body) = text.split_once("\r\n\r\n")?;
    Some((head.lines().next()?.to_owned(), body.to_owned()))
}

/// A child process that is killed on drop.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        drop(self.0.kill());
        drop(self.0.wait());
    }
}

#[tokio::test]
async fn the_program_serves_health_checks_and_exits_on_sigterm() {
    let folder = TempDir::new().unwrap();
    let home = folder.path().join("m1");
    let [listen, health] = free_addresses();
    let made = init(&home, &listen, &health);
    assert!(made.status.success(), "{made:?}");
    assert!(String::from_utf8_lossy(&made.stdout).contains("root-key.pem"));
    assert_eq!(init(&home, &listen, &health).status.code(), Some(2));

    let child = program(&["run", home.to_str().unwrap()]).stderr(Stdio::null()).spawn().unwrap();
    let mut running = Running(child);
    until(async || page(&health, "/readyz").filter(|(status, _)| status.contains("200"))).await;
    assert!(page(&health, "/healthz").unwrap().0.contains("200"));
    assert!(page(&health, "/other").unwrap().0.contains("404"));
    let (_, metrics) = page(&health, "/metrics").unwrap();
    let wanted = [
        "strongroom_raft_is_leader 1",
        "strongroom_raft_members{state=\"voter\"} 1",
        "# TYPE strongroom_certificates_issued_total counter",
        "strongroom_certificates_issued_total 2",
        "strongroom_operators 1",
        "strongroom_denials_closed 0",
        "strongroom_raft_is_cut_off 0",
        "# TYPE strongroom_raft_sync_seconds histogram",
    ];
    for line in wanted {
        assert!(metrics.lines().any(|found| found == line), "{line} is not in:\n{metrics}");
    }
    let syncs = metrics.lines().find_map(|line| line.strip_prefix("strongroom_raft_sync_seconds_count ")).unwrap();
    assert!(syncs.parse::<u64>().unwrap() > 0, "{metrics}");
    let mut numbers = metrics.lines().filter(|line| !line.starts_with('#'));
    assert!(numbers.all(|line| !line.contains("acme") && !line.contains("here")), "{metrics}");

    let second = program(&["run", home.to_str().unwrap()]).output().unwrap();
    assert_eq!(second.status.code(), Some(i32::from(Code::MemberEnded.exit())), "{second:?}");

    let pid = rustix::process::Pid::from_raw(i32::try_from(running.0.id()).unwrap()).unwrap();
    rustix::process::kill_process(pid, rustix::process::Signal::TERM).unwrap();
    assert!(running.0.wait().unwrap().success());
}

#[test]
fn an_uninitialised_directory_and_invalid_options_are_refused() {
    let folder = TempDir::new().unwrap();
    let run = |path: &Path| program(&["run", path.to_str().unwrap()]).output().unwrap();
    for path in [folder.path().to_owned(), folder.path().join("missing")] {
        let output = run(&path);
        assert_eq!(output.status.code(), Some(10));
        assert!(String::from_utf8_lossy(&output.stderr).contains("error SR0066"), "{output:?}");
    }
    let wrong = program(&[
        "init",
        "x",
        "--name",
        "M 1",
        "--region",
        "here",
        "--jurisdiction",
        "DE",
        "--trust-domain",
        "a.b",
        "--listen",
        "127.0.0.1:1",
    ]);
    let output = { wrong }.current_dir(folder.path()).output().unwrap();
    assert_eq!(output.status.code(), Some(2));
    assert!(!folder.path().join("x").exists(), "invalid options created a directory");
}
