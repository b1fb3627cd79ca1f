//! Runs an agent, two depots and the coordinator over real sockets. A snapshot becomes protected, and depots reject
//! uploads that the coordinator has not authorised.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strongroom_chaos_tests::processes::cluster::{Cluster, REGION};
use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::entropy::{Entropy as _, random_array};
use strongroom_core::frame::{Compressor, FrameBuilder, ObjectKind};
use strongroom_core::id::{ChunkId, DomainId, ObjectId, PackId, SnapshotId, SourceId, UploadId};
use strongroom_core::manifest::{
    ManifestBody, ManifestDraft, PackRef, SealedManifest, SignedHead, SnapshotTotals, snapshot_root,
};
use strongroom_core::pack::PackIdentity;
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, Recipient, Scope, SigningKey};
use strongroom_core::time::WallTime;
use strongroom_core::upload::{Object, Opening, UploadItem};
use strongroom_depot::backend::DirectoryBackend;
use strongroom_depot::verify::verify;
use strongroom_depot::{Depot, DepotFormat, daemon};
use strongroom_host::enrol::{Enrolling, EnrollingParty, enrol};
use strongroom_host::transport::UPLOAD_ALPN;
use strongroom_host::uploads::{Contents, LaneOver, Shipping};
use strongroom_host::{Home, Machine, Notify, Transport};
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::RealDisk;
use strongroom_platform::rng::SystemEntropy;
use strongroom_platform::tls::{HotIdentity, JoinToken, Role};
use strongroom_platform::transport::{Dialer, TransportKind};
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::{
    ChangeReply, CloseUploadRequest, CommitSnapshotRequest, Done, OpenSessionRequest, OpenUploadRequest, Session,
    change_reply,
};
use strongroom_proto::client::Dial as _;
use strongroom_proto::operators::v1::execute_request::Command;
use strongroom_proto::operators::v1::{RegisterSource, SourceFacts};
use strongroom_testkit::port;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tonic::transport::Channel;

const TIMEOUT: Duration = Duration::from_mins(1);
const SOURCE: SourceId = SourceId([2; 16]);
const DOMAIN: DomainId = DomainId([3; 16]);
const PROFILE: CipherSuite = CipherSuite::Blake3;

fn machine() -> Machine {
    Machine { clock: Arc::new(SystemClock), entropy: Arc::new(SystemEntropy) }
}

/// An agent's encrypted objects, held in memory.
struct Spool(BTreeMap<Object, Vec<u8>>);

impl Contents for Spool {
    fn read(&self, object: Object, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<()> {
        let offset = usize::try_from(offset).map_err(io::Error::other)?;
        let piece = self.0.get(&object).and_then(|bytes| bytes.get(offset..offset + len));
        into.extend_from_slice(piece.ok_or(io::ErrorKind::NotFound)?);
        Ok(())
    }
}

/// Builds a pack of random bytes and a manifest that references it.
fn build_snapshot(folder: PathBuf, signer: &SigningKey) -> (PackRef, Vec<u8>, SealedManifest) {
    let entropy = SystemEntropy;
    let disk = Arc::new(RealDisk::create(folder).unwrap());
    let format = DepotFormat { profile: PROFILE, domain: DOMAIN };
    let depot = Depot::create(Arc::new(DirectoryBackend::new(disk)), format).unwrap();
    let key = EpochPrivateKey::generate(PROFILE, EpochNumber(1), &entropy).unwrap();
    let scope = Scope::new(PROFILE, DOMAIN, "production", "DE");
    let identity = PackIdentity { pack: PackId(random_array(&entropy).unwrap()), source: SOURCE, scope };
    let mut upload = depot.begin_pack(identity, Recipient::Epoch(key.public()), &entropy).unwrap();
    let (mut body, mut compressor) = (vec![0; 900_000], Compressor::new().unwrap());
    for _ in 0..4 {
        entropy.fill(&mut body).unwrap();
        let mut builder = FrameBuilder::new();
        let id = ObjectId::Chunk(ChunkId(random_array(&entropy).unwrap()));
        let frames = builder.push(id, ObjectKind::Chunk, &body).unwrap();
        for frame in frames.into_iter().chain(builder.flush()) {
            upload.append(&compressor.compress(frame, 1).unwrap()).unwrap();
        }
    }
    let pack = upload.finish().unwrap();
    let pack = PackRef { pack: pack.pack, bytes: pack.bytes, root: pack.root };
    let bytes = depot.backend().read_pack(pack.pack, 0, usize::try_from(pack.bytes).unwrap()).unwrap();
    let ids = IdFunctions::new(PROFILE, &IdKey::from_bytes([1; 32]));
    let draft = ManifestDraft {
        scope,
        source: SOURCE,
        sequence: 1,
        previous: None,
        snapshot: SnapshotId(random_array(&entropy).unwrap()),
        root: snapshot_root(&ids, &[], &[]),
        complete: true,
        restarts_packs: true,
        started: WallTime(1),
        finished: WallTime(2),
        interval: None,
        totals: SnapshotTotals::default(),
        classes: vec![],
        packs_added: vec![pack],
        packs_dropped: vec![],
    };
    let manifest = draft.seal(&ManifestBody::default(), Recipient::Epoch(key.public()), signer, &entropy).unwrap();
    (pack, bytes, manifest)
}

/// A depot that runs in this process.
struct RunningDepot {
    folder: PathBuf,
    address: String,
    stop: oneshot::Sender<()>,
    running: JoinHandle<Result<(), daemon::DaemonError>>,
}

async fn server(cluster: &Cluster, root: &Path, name: &str) -> RunningDepot {
    let token = JoinToken::from_text(&cluster.mint("depot", REGION).await.unwrap()).unwrap();
    let address = port::hold().unwrap().local_addr().unwrap().to_string();
    let addresses = (address.clone(), address.clone());
    let settings = daemon::Settings::new(name.to_owned(), addresses, 1 << 40, cluster.addresses());
    let folder = root.join(name);
    daemon::enrol(&folder, token, settings, &machine()).await.unwrap();
    let ((stop, stopped), place) = (oneshot::channel::<()>(), folder.clone());
    let running = tokio::spawn(async move {
        daemon::run(&place, &machine(), &Notify::default(), async { drop(stopped.await) }).await
    });
    RunningDepot { folder, address, stop, running }
}

/// An enrolled agent.
struct Agent {
    transport: Transport,
    dialer: Dialer,
}

impl Agent {
    async fn enrol(cluster: &Cluster, root: &Path, name: &str) -> Self {
        let token = JoinToken::from_text(&cluster.mint("agent", REGION).await.unwrap()).unwrap();
        let newcomer = EnrollingParty::Agent { name: name.to_owned() };
        let folder = root.join(name);
        enrol(&folder, Enrolling { token, endpoints: cluster.addresses(), newcomer }, &machine()).await.unwrap();
        let home = Home::open(&folder).unwrap();
        let own = Arc::new(HotIdentity::new(home.identity("").unwrap()));
        let transport = Transport::new(own, home.roots("").unwrap(), Arc::new(SystemClock));
        let tls = transport.client(transport.expect(&[Role::Depot]), UPLOAD_ALPN).unwrap();
        let dialer = Dialer::new(tls.as_ref().clone(), Arc::new(SystemClock)).unwrap();
        Self { transport, dialer }
    }

    /// Uploads objects to a depot, and waits until it has signed receipts for all packs.
    async fn upload_to(
        &self,
        to: &RunningDepot,
        opening: Opening,
        spool: &Arc<Spool>,
        loads: &[UploadItem],
    ) -> Result<(), LaneOver> {
        let lane = self.dialer.dial(&to.address).await.unwrap();
        assert_eq!(lane.way, TransportKind::Quic);
        let shipping = Shipping::new(opening, Arc::clone(spool));
        for load in loads {
            shipping.add(*load, spool.0.get(&load.object()).unwrap().len() as u64);
        }
        shipping.settle();
        shipping.close();
        let (news, _receiver) = mpsc::channel(100);
        tokio::time::timeout(TIMEOUT, shipping.carry(lane.incoming, lane.outgoing, &news)).await.unwrap()
    }
}

fn done(reply: tonic::Response<ChangeReply>) -> Done {
    match reply.into_inner().result {
        Some(change_reply::Result::Done(done)) => done,
        refused => panic!("{refused:?}"),
    }
}

/// An agent's session with the cluster's only member.
struct AgentSession {
    client: AgentsClient<Channel>,
    sequence: u64,
}

impl AgentSession {
    async fn open(agent: &Agent, address: &str) -> Self {
        let mut client = AgentsClient::new(agent.transport.dial(address).await.unwrap());
        done(client.open_session(OpenSessionRequest { id: vec![7; 16] }).await.unwrap());
        Self { client, sequence: 0 }
    }

    fn session(&mut self) -> Session {
        self.sequence += 1;
        Session { id: vec![7; 16], sequence: self.sequence, acknowledged_below: self.sequence }
    }
}

async fn register(cluster: &Cluster, agent: &Agent, signer: &SigningKey) {
    let contract = serde_json::json!({
        "rpo_s": 600, "rto_s": 7200, "retention": {"daily": 7}, "jurisdictions": ["DE"], "copies": 2, "regions": 1,
        "cadence": {"every": {"minutes": 5}},
        "retries": {"attempts_max": 4, "backoff_base_s": 20, "backoff_max_s": 600},
    });
    let facts = SourceFacts {
        name: "cmdb".into(),
        engine: "sqlite".into(),
        domain: DOMAIN.0.to_vec(),
        agent: agent.transport.own.current().id().subject.0.to_vec(),
        host_group: vec![4; 16],
        signer: signer.verifying_key().as_bytes().to_vec(),
        tags: 0,
    };
    let contract = contract.to_string().into_bytes();
    let register = RegisterSource { source: SOURCE.0.to_vec(), facts: Some(facts), contract };
    cluster.client().unwrap().execute(Command::RegisterSource(register), TIMEOUT).await.unwrap();
}

fn is_refused(outcome: &Result<(), LaneOver>) -> bool {
    matches!(outcome, Err(LaneOver::Refused { .. }))
}

/// Stops a depot and verifies its contents, using only the source's public key.
async fn check(server: RunningDepot, signer: &SigningKey) {
    let RunningDepot { folder, stop, running, .. } = server;
    stop.send(()).unwrap();
    running.await.unwrap().unwrap();
    let disk =
        Arc::new(RealDisk::create(folder.join("data").join(DOMAIN.to_string()).join(SOURCE.to_string())).unwrap());
    let depot = Depot::open(Arc::new(DirectoryBackend::new(disk))).unwrap();
    let report = verify(&depot, &|_| vec![signer.verifying_key().clone()], None).unwrap();
    assert!(report.findings.is_empty() && report.packs == 1 && report.manifests == 1, "{report:?}");
}

async fn play(root: &Path) {
    let cluster = Cluster::found_directly(root.to_owned()).await.unwrap();
    let servers = [server(&cluster, root, "vault-1").await, server(&cluster, root, "vault-2").await];
    let agent = Agent::enrol(&cluster, root, "web-1").await;
    let other_agent = Agent::enrol(&cluster, root, "web-2").await;
    let signer = SigningKey::from_seed(PROFILE, &[5; 32]).unwrap();
    register(&cluster, &agent, &signer).await;
    let (pack, bytes, manifest) = build_snapshot(root.join("sealed"), &signer);
    let packs = [UploadItem::Pack { pack: pack.pack, root: pack.root, is_in_doubt: false }];
    let manifests = [UploadItem::Manifest(1)];
    let spool =
        Arc::new(Spool(BTreeMap::from([(packs[0].object(), bytes), (manifests[0].object(), manifest.bytes.clone())])));

    let mut agent_session = AgentSession::open(&agent, cluster.addresses().first().unwrap()).await;
    let (session, upload) = (Some(agent_session.session()), UploadId([6; 16]));
    let (id, source) = (upload.0.to_vec(), SOURCE.0.to_vec());
    let open = OpenUploadRequest { session, upload: id.clone(), source: source.clone(), run: vec![] };
    let epoch = done(agent_session.client.open_upload(open).await.unwrap()).epoch;
    let opening = Opening { source: SOURCE, upload, epoch, base: 0 };
    assert!(is_refused(&other_agent.upload_to(&servers[0], opening, &spool, &packs).await), "another agent");
    let forged = Opening { epoch: epoch + 1, ..opening };
    assert!(is_refused(&agent.upload_to(&servers[0], forged, &spool, &packs).await), "an epoch that is not");
    for server in &servers {
        agent.upload_to(server, opening, &spool, &packs).await.unwrap();
    }
    assert!(
        is_refused(&agent.upload_to(&servers[0], opening, &spool, &manifests).await),
        "a head that is not committed"
    );
    let signed_head = SignedHead::of_manifest(&manifest.bytes).unwrap().to_vec();
    let commit = CommitSnapshotRequest {
        session: Some(agent_session.session()),
        upload: id.clone(),
        epoch,
        signed_head,
        cut_age_ms: 1,
    };
    assert!(done(agent_session.client.commit_snapshot(commit).await.unwrap()).is_protected, "two depots have signed");
    for server in &servers {
        agent.upload_to(server, opening, &spool, &manifests).await.unwrap();
    }
    let close = CloseUploadRequest { session: Some(agent_session.session()), upload: id, source, epoch };
    done(agent_session.client.close_upload(close).await.unwrap());
    assert!(is_refused(&agent.upload_to(&servers[0], opening, &spool, &packs).await), "an upload that is closed");
    for server in servers {
        check(server, &signer).await;
    }
}

#[test]
fn a_snapshot_in_two_depots_is_protected_and_unauthorised_uploads_are_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    runtime.block_on(play(folder.path()));
}
