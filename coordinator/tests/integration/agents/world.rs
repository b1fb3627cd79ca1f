//! Test fixture: a running single-member cluster with enrolled hosts, and a clock that the test advances.

use std::collections::BTreeMap;
use std::future::Future;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use strongroom_coordinator::daemon::health::Pages;
use strongroom_coordinator::id::MemberId;
use strongroom_coordinator::member::{Answer, Member, MemberConfig, MemberOrigin};
use strongroom_coordinator::raft::Role as MemberRole;
use strongroom_coordinator::scheduler::Outlook;
use strongroom_coordinator::server::engine::subject_of;
use strongroom_coordinator::server::{Running, Settings, run};
use strongroom_coordinator::state::base::bytes::PublicKey;
use strongroom_coordinator::state::base::text::{Address, CountryCode, JurisdictionName, Name, SourceName, Subject};
use strongroom_coordinator::state::cluster::session::OpenSession;
use strongroom_coordinator::state::enrolment::tokens::{
    Enrolment, JoinRole, KeyDigest, MintToken, SecretHash, SpendToken, TokenTerms,
};
use strongroom_coordinator::state::registry::agents::NewAgent;
use strongroom_coordinator::state::registry::contracts::BackupPolicyDocument;
use strongroom_coordinator::state::registry::depots::{DepotFacts, NewDepot};
use strongroom_coordinator::state::registry::members::{MemberDetails, PutMember};
use strongroom_coordinator::state::registry::places::{PutJurisdiction, PutRegion, PutSite};
use strongroom_coordinator::state::registry::sources::{Engine, RegisterSource, SourceFacts};
use strongroom_coordinator::state::schedule::runs::{RunOutcome, RunRow, RunState};
use strongroom_coordinator::state::{Actor, Command, Decision, Outcome, Request, Sequence, Stamp, query};
use strongroom_core::audit::LeafIndex;
use strongroom_core::digest::CipherSuite;
use strongroom_core::id::{AgentId, ClientSession, DepotId, DomainId, HostGroup, SourceId, TokenId};
use strongroom_core::manifest::ClassTags;
use strongroom_core::seal::SigningKey;
use strongroom_core::time::WallTime;
use strongroom_host::Transport;
use strongroom_host::dial::dial;
use strongroom_host::health::serve;
use strongroom_platform::clock::SimClock;
use strongroom_platform::disk::{Disk, SimDisk};
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::Role;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tonic::transport::Channel;

use super::authority::{Authority, name};

/// 2026-11-22T12:00:00Z.
pub(crate) const NOON: WallTime = WallTime(1_795_348_800_000_000);
const SESSION: ClientSession = ClientSession([7; 16]);
/// Size of one step of the simulated clock. It is well below the heartbeat timeout after which an agent counts as
/// absent.
const STEP: Duration = Duration::from_secs(4);

/// Awaits `future` with a real-time timeout.
pub(crate) async fn within<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_mins(1), future).await.expect("it takes too long")
}

pub(crate) fn source_id(number: u8) -> SourceId {
    SourceId([number; 16])
}

/// Returns the key that signs a source's manifest heads or a depot's receipts.
pub(crate) fn key(number: u8) -> SigningKey {
    SigningKey::from_seed(CipherSuite::Blake3, &[number; 32]).unwrap()
}

fn public(number: u8) -> PublicKey {
    PublicKey::new(key(number).verifying_key().as_bytes()).unwrap()
}

fn word(text: &str) -> Name {
    Name::new(text).unwrap()
}

/// Returns a backup policy for one copy in Germany, with a run every five minutes and an RPO of ten minutes. The JSON
/// object `keys` overrides the policy's fields.
pub(crate) fn contract(keys: &Value) -> Value {
    let mut whole = json!({
        "rpo_s": 600, "rto_s": 7200, "retention": {"daily": 7}, "jurisdictions": ["DE"], "copies": 1, "regions": 1,
        "cadence": {"every": {"minutes": 5}},
        "retries": {"attempts_max": 4, "backoff_base_s": 20, "backoff_max_s": 600},
    });
    whole.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    whole
}

pub(crate) struct World {
    pub(crate) clock: SimClock,
    authority: Authority,
    disk: Arc<dyn Disk>,
    member: MemberId,
    running: Option<Running>,
    address: SocketAddr,
    sequence: u64,
    /// Agents send a heartbeat whenever this counter changes.
    pub(crate) beats: watch::Sender<u64>,
    /// For each agent, the newest heartbeat that the member has processed.
    acked_beats: Mutex<Vec<watch::Receiver<u64>>>,
}

impl World {
    /// Starts a member with a region, a site, agents 1 and 2, and depot 9.
    pub(crate) async fn new() -> Self {
        let clock = SimClock::starting_at(NOON);
        let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(5));
        let identity =
            Member::create(&disk, MemberOrigin::Group, &MemberConfig::LAN, &SimEntropy::from_seed(3)).unwrap();
        let (authority, beats) = (Authority::bootstrap(NOON), watch::Sender::new(0));
        let address = "127.0.0.1:0".parse().unwrap();
        let member = identity.member;
        let mut world = Self {
            clock,
            authority,
            disk,
            member,
            running: None,
            address,
            sequence: 0,
            beats,
            acked_beats: Mutex::default(),
        };
        world.open().await;
        world.install().await;
        world
    }

    /// Opens the member and waits until it is the leader.
    pub(crate) async fn open(&mut self) {
        let member = Member::open(&self.disk, MemberConfig::LAN, &SimEntropy::from_seed(4)).unwrap();
        let subject = subject_of(member.identity().member);
        let settings = Settings {
            tick: Duration::from_millis(2),
            disk: Arc::clone(&self.disk),
            clock: Arc::new(self.clock.clone()),
            server: self.authority.server(subject, &self.clock),
            client: self.authority.client(name(Role::Coordinator, "berlin", subject), &self.clock),
            listener: tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap(),
            known: BTreeMap::new(),
        };
        let running = run(member, settings).unwrap();
        self.address = running.address();
        let mut standing = running.engine().watch();
        while standing.borrow_and_update().role != MemberRole::Leader {
            self.clock.advance(Duration::from_millis(50));
            running.engine().wake().unwrap();
            drop(tokio::time::timeout(Duration::from_millis(1), standing.changed()).await);
        }
        self.running = Some(running);
    }

    /// Stops the member and keeps its data directory.
    pub(crate) async fn stop(&mut self) {
        let thread = self.running.take().unwrap().stop().await;
        tokio::task::spawn_blocking(|| thread.join().unwrap().unwrap()).await.unwrap();
    }

    fn running(&self) -> &Running {
        self.running.as_ref().unwrap()
    }

    async fn install(&mut self) {
        let jurisdiction_name = JurisdictionName::new("DE").unwrap();
        self.done(OpenSession { session: SESSION }).await;
        self.done(PutJurisdiction { name: jurisdiction_name.clone(), codes: [CountryCode::new("DE").unwrap()].into() })
            .await;
        self.done(PutRegion { name: word("berlin"), jurisdiction: jurisdiction_name }).await;
        self.done(PutSite { name: word("berlin-1"), region: word("berlin") }).await;
        let address = Address::new("member:7000").unwrap();
        let (peer_address, api_address) = (address.clone(), address);
        let details = MemberDetails { name: word("member"), region: word("berlin"), peer_address, api_address };
        self.done(PutMember { member: self.member, details }).await;
        for agent in [1, 2] {
            let subject = Subject::new(&name(Role::Agent, "berlin", [agent; 16]).to_string()).unwrap();
            let new = NewAgent { agent: AgentId([agent; 16]), name: word(&format!("agent-{agent}")), subject };
            self.join(agent, JoinRole::Agent, Enrolment::Agent(new)).await;
        }
        let subject = Subject::new(&name(Role::Depot, "berlin", [9; 16]).to_string()).unwrap();
        let address = Address::new("depot:7000").unwrap();
        let facts = DepotFacts { capacity_bytes: 1 << 40, key: public(9), address };
        let new = NewDepot { depot: DepotId([9; 16]), name: word("depot-9"), subject, facts };
        self.join(9, JoinRole::Depot, Enrolment::Depot(new)).await;
    }

    async fn join(&mut self, number: u8, role: JoinRole, enrolment: Enrolment) {
        let (token, secret_hash) = (TokenId([number; 8]), SecretHash([number; 32]));
        let terms = TokenTerms {
            role,
            region: word("berlin"),
            site: Some(word("berlin-1")),
            name_hint: None,
            renews: None,
            expires_ms: 3_600_000,
        };
        self.done(MintToken { token, secret_hash, terms }).await;
        self.done(SpendToken { token, secret_hash, key: KeyDigest([1; 32]), enrolment }).await;
    }

    /// Registers a source of an agent, on a host group.
    pub(crate) async fn register(&mut self, source: u8, agent: u8, host_group: u8, contract: &Value) {
        let facts = SourceFacts {
            name: SourceName::new(&format!("source-{source}")).unwrap(),
            engine: Engine::PostgreSql,
            domain: DomainId([1; 16]),
            agent: AgentId([agent; 16]),
            host_group: HostGroup([host_group; 16]),
            signer: public(source),
            tags: ClassTags::TIER_1,
        };
        let contract = BackupPolicyDocument::new(serde_json::from_value(contract.clone()).unwrap()).unwrap();
        self.done(RegisterSource { source: source_id(source), facts, contract }).await;
    }

    pub(crate) async fn done(&mut self, command: impl Into<Command>) {
        self.sequence += 1;
        let command = command.into();
        let is_opening = matches!(command, Command::OpenSession(_));
        let request = Request {
            session: (!is_opening).then_some((SESSION, Sequence(self.sequence))),
            acknowledged_below: Sequence(self.sequence),
            actor: Actor::System,
            decision: Decision::default(),
            stamp: Stamp::default(),
            command,
        };
        let answer = within(self.running().engine().submit(request)).await.unwrap();
        assert!(matches!(answer, Answer::Applied { outcome: Outcome::Done(_), .. }), "{answer:?}");
    }

    /// Returns a channel to the member, authenticated as the member itself.
    pub(crate) async fn own_channel(&self) -> Channel {
        let tls = self.authority.client(name(Role::Coordinator, "berlin", subject_of(self.member)), &self.clock);
        within(dial(&self.address.to_string(), tls)).await.unwrap()
    }

    /// Returns the transport of a host that uses `clock`, and the member's address.
    pub(crate) fn transport(&self, role: Role, subject: u8, clock: &SimClock) -> (Transport, String) {
        (self.authority.transport(name(role, "berlin", [subject; 16]), clock), self.address.to_string())
    }

    /// Returns a channel to the member, authenticated with the given identity.
    pub(crate) async fn channel(&self, role: Role, region: &str, subject: u8) -> Channel {
        let tls = self.authority.client(name(role, region, [subject; 16]), &self.clock);
        within(dial(&self.address.to_string(), tls)).await.unwrap()
    }

    /// Advances the clock in steps, waiting for one scheduler iteration after each step.
    pub(crate) async fn pass(&self, seconds: u64) {
        let mut outlook = self.running().outlook().clone();
        for _ in 0..seconds.div_ceil(STEP.as_secs()) {
            outlook.mark_unchanged();
            self.clock.advance(STEP);
            within(outlook.changed()).await.unwrap();
            self.beats.send_modify(|beat| *beat += 1);
            self.wait_for_heartbeats().await;
        }
    }

    /// Registers an agent whose heartbeats are awaited after each clock step.
    pub(crate) fn track_heartbeats(&self, acked_beats: watch::Receiver<u64>) {
        self.acked_beats.lock().unwrap().push(acked_beats);
    }

    /// Waits until the member has processed every agent's heartbeat, so that no agent appears absent on a busy machine.
    async fn wait_for_heartbeats(&self) {
        let beat = *self.beats.borrow();
        let agents = self.acked_beats.lock().unwrap().clone();
        for mut acked_beats in agents {
            // The wait fails for a disconnected agent, which is expected.
            drop(within(acked_beats.wait_for(|acked_beats| *acked_beats >= beat)).await);
        }
    }

    /// Advances the clock until `condition` holds, by at most one hour.
    pub(crate) async fn until(&self, condition: impl AsyncFn() -> bool) {
        for _ in 0..3_600 / STEP.as_secs() {
            if condition().await {
                return;
            }
            self.pass(STEP.as_secs()).await;
        }
        panic!("the condition is still false after an hour");
    }

    pub(crate) fn outlook(&self) -> Arc<Outlook> {
        self.running().outlook().borrow().clone()
    }

    /// Fetches the metrics page over unauthenticated HTTP.
    pub(crate) async fn metrics(&self) -> String {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(serve(Pages::of(self.running(), Arc::new(self.clock.clone())), Some(listener)));
        let mut stream = within(tokio::net::TcpStream::connect(address)).await.unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").await.unwrap();
        let mut text = String::new();
        within(stream.read_to_string(&mut text)).await.unwrap();
        serving.abort();
        let (head, body) = text.split_once("\r\n\r\n").unwrap();
        assert!(head.starts_with("HTTP/1.0 200"), "{text}");
        body.to_owned()
    }

    /// Returns the audit log, one event per line: actor, action, object and result.
    pub(crate) async fn audited(&self) -> Vec<String> {
        let looked = self
            .running()
            .engine()
            .inspect(|member| query::audit_events(member.machine().rows(), LeafIndex(0), 1_000).unwrap().rows);
        let events = within(looked).await.unwrap().into_iter().map(|(_, (_, event))| event);
        events
            .map(|it| [it.actor.as_str(), it.action.as_str(), it.object.as_str(), it.result.as_str()].join(" "))
            .collect()
    }

    /// Returns the runs of a source, oldest first.
    pub(crate) async fn runs(&self, source: u8) -> Vec<RunRow> {
        let looked = self
            .running()
            .engine()
            .inspect(move |member| query::runs(member.machine().rows(), source_id(source), None, 100).unwrap().rows);
        let mut rows: Vec<RunRow> = within(looked).await.unwrap().into_iter().map(|(_, row)| row).collect();
        rows.reverse();
        rows
    }

    pub(crate) async fn outcomes(&self, source: u8) -> Vec<RunOutcome> {
        let outcome = |row: RunRow| if let RunState::Finished(outcome) = row.state { Some(outcome) } else { None };
        self.runs(source).await.into_iter().filter_map(outcome).collect()
    }

    /// Returns the cluster times at which a source's runs started.
    pub(crate) async fn starts(&self, source: u8) -> Vec<u64> {
        self.runs(source).await.into_iter().filter_map(|row| row.started_ms).collect()
    }
}
