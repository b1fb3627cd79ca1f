//! A scripted agent, and the depot that receives its packs.

use std::collections::BTreeMap;
use std::sync::Arc;

use strongroom_core::digest::{CipherSuite, IdFunctions, IdKey};
use strongroom_core::id::{ClassId, ClassRoot, DepotId, DomainId, HeadHash, MerkleRoot, PackId, SnapshotId};
use strongroom_core::manifest::{
    ClassHead, ClassTags, ManifestBody, ManifestDraft, PackRef, SignedHead, SnapshotTotals, snapshot_root,
};
use strongroom_core::receipt::{Receipt, packs_root};
use strongroom_core::seal::{EpochNumber, EpochPrivateKey, Recipient, Scope};
use strongroom_core::time::WallTime;
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::tls::Role;
use strongroom_proto::agents::v1::agents_client::AgentsClient;
use strongroom_proto::agents::v1::change_reply::Result as Changed;
use strongroom_proto::agents::v1::from_agent::Message as Said;
use strongroom_proto::agents::v1::run_ended::Outcome;
use strongroom_proto::agents::v1::to_agent::Message;
use strongroom_proto::agents::v1::{
    Alive, CalledOff, ChangeReply, CommitSnapshotRequest, Done, FromAgent, Hello, OpenSessionRequest,
    OpenUploadRequest, Progress, RunEnded, Session, StartRun, ToAgent,
};
use strongroom_proto::common::v1::Failure;
use strongroom_proto::depots::v1::depots_client::DepotsClient;
use strongroom_proto::depots::v1::{HeldPack, RegisterReceiptRequest};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use tonic::transport::Channel;

use super::world::{NOON, World, key, source_id, within};

/// How the scripted agent ends its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RunBehaviour {
    Succeeds,
    Fails,
    Hangs,
    /// Reports a snapshot of another source as the run's result.
    ReportsWrongSnapshot,
}

/// The messages that an agent has received, for tests to inspect.
#[derive(Clone, Debug, Default)]
pub(crate) struct Received {
    pub(crate) starts: Vec<Vec<u8>>,
    pub(crate) called_off: Vec<Vec<u8>>,
    pub(crate) noted: Vec<Vec<u8>>,
    /// The runs whose outcome the member rejected, each with a flag that tells whether the run has ended.
    pub(crate) refused: Vec<(Vec<u8>, bool)>,
}

pub(crate) struct Agent {
    pub(crate) behaviour: watch::Sender<RunBehaviour>,
    pub(crate) received: watch::Receiver<Received>,
    task: tokio::task::JoinHandle<()>,
}

impl Agent {
    /// Starts an agent that opens its `Follow` stream and reports `runs` as in progress.
    pub(crate) async fn follow(
        world: &World,
        number: u8,
        boot: u64,
        behaviour: RunBehaviour,
        runs: &[Vec<u8>],
    ) -> Self {
        let (out, outgoing) = mpsc::channel(64);
        let hello = Hello { version: "0.1.0".into(), boot, runs: runs.to_vec(), takes_jobs: false };
        out.send(FromAgent { message: Some(Said::Hello(hello)) }).await.unwrap();
        let mut client = AgentsClient::new(world.channel(Role::Agent, "berlin", number).await);
        let mut orders = within(client.follow(ReceiverStream::new(outgoing))).await.unwrap().into_inner();
        let first = within(orders.message()).await.unwrap().unwrap().message;
        assert!(matches!(first, Some(Message::Welcome(_))), "{first:?}");
        let (behaviour, behaviour_receiver) = watch::channel(behaviour);
        let (received_sender, received) = watch::channel(Received::default());
        let work = SnapshotClient::new(world, client, boot).await;
        let beats = world.beats.subscribe();
        let (acked_beat, heard) = watch::channel(*beats.borrow());
        world.track_heartbeats(heard);
        let script = Script { out, orders, behaviour: behaviour_receiver, received_sender, work, beats, acked_beat };
        Self { behaviour, received, task: tokio::spawn(script.play()) }
    }

    /// Simulates the loss of the agent's host.
    pub(crate) async fn disconnect(self) {
        self.task.abort();
        drop(self.task.await);
    }
}

struct Script {
    out: mpsc::Sender<FromAgent>,
    orders: Streaming<ToAgent>,
    behaviour: watch::Receiver<RunBehaviour>,
    received_sender: watch::Sender<Received>,
    work: SnapshotClient,
    beats: watch::Receiver<u64>,
    acked_beat: watch::Sender<u64>,
}

impl Script {
    async fn play(mut self) {
        loop {
            tokio::select! {
                order = self.orders.message() => {
                    let Ok(Some(ToAgent { message: Some(order) })) = order else { return };
                    self.handle_order(order).await;
                }
                changed = self.beats.changed() => {
                    if changed.is_err() {
                        return;
                    }
                    let beat = *self.beats.borrow_and_update();
                    self.send_message(Said::Alive(Alive::default())).await;
                    let (run, outcome) = (probe_run_id(beat), Some(Outcome::CalledOff(CalledOff {})));
                    self.send_message(Said::Ended(RunEnded { run, outcome })).await;
                }
            }
        }
    }

    async fn send_message(&self, message: Said) {
        drop(self.out.send(FromAgent { message: Some(message) }).await);
    }

    async fn handle_order(&mut self, order: Message) {
        match order {
            Message::Job(call) => panic!("a job for an agent that takes none: {call:?}"),
            Message::Start(start) => {
                self.received_sender.send_modify(|received| received.starts.push(start.run.clone()));
                let progress = Progress { run: start.run.clone(), bytes: 10, records: 1 };
                self.send_message(Said::Progress(progress)).await;
                let behaviour = *self.behaviour.borrow();
                let outcome = match behaviour {
                    RunBehaviour::Hangs => return,
                    RunBehaviour::Fails => Outcome::Failed(30),
                    RunBehaviour::Succeeds => Outcome::Snapshot(self.work.snapshot(&start).await),
                    RunBehaviour::ReportsWrongSnapshot => {
                        let other = StartRun { run: Vec::new(), source: source_id(2).0.to_vec(), ..start.clone() };
                        Outcome::Snapshot(self.work.snapshot(&other).await)
                    }
                };
                self.send_message(Said::Ended(RunEnded { run: start.run, outcome: Some(outcome) })).await;
            }
            Message::CallOff(it) => {
                self.received_sender.send_modify(|received| received.called_off.push(it.run.clone()));
                let outcome = Some(Outcome::CalledOff(CalledOff {}));
                self.send_message(Said::Ended(RunEnded { run: it.run, outcome })).await;
            }
            Message::EndRefused(it) if it.run[..8] == PROBE_PREFIX => {
                let beat = it.run.last_chunk().copied().map(u64::from_be_bytes).unwrap();
                self.acked_beat.send_replace(beat);
            }
            Message::EndNoted(it) => self.received_sender.send_modify(|received| received.noted.push(it.run)),
            Message::EndRefused(it) => {
                self.received_sender.send_modify(|received| received.refused.push((it.run, it.is_over)));
            }
            Message::Welcome(_) | Message::Failure(_) => {}
        }
    }
}

/// Id prefix of a nonexistent run that serves as a probe. The agent reports an outcome for this run, and the member's
/// rejection shows that the member has processed all earlier messages.
const PROBE_PREFIX: [u8; 8] = *b"question";

fn probe_run_id(beat: u64) -> Vec<u8> {
    [PROBE_PREFIX, beat.to_be_bytes()].concat()
}

/// Makes the calls with which an agent and its depot create a snapshot.
pub(crate) struct SnapshotClient {
    pub(crate) agents: AgentsClient<Channel>,
    pub(crate) depots: DepotsClient<Channel>,
    pub(crate) session: [u8; 16],
    sequence: u64,
    chains: BTreeMap<u8, (u64, HeadHash)>,
    entropy: Arc<SimEntropy>,
}

impl SnapshotClient {
    pub(crate) async fn new(world: &World, mut agents: AgentsClient<Channel>, boot: u64) -> Self {
        let depots = DepotsClient::new(world.channel(Role::Depot, "berlin", 9).await);
        let mut session = [1; 16];
        session[..8].copy_from_slice(&boot.to_be_bytes());
        let opened = within(agents.open_session(OpenSessionRequest { id: session.to_vec() })).await.unwrap();
        done(opened.into_inner()).unwrap();
        let entropy = Arc::new(SimEntropy::from_seed(boot));
        Self { agents, depots, session, sequence: 0, chains: BTreeMap::new(), entropy }
    }

    pub(crate) fn next(&mut self) -> Session {
        self.sequence += 1;
        Session { id: self.session.to_vec(), sequence: self.sequence, acknowledged_below: self.sequence }
    }

    /// Returns the byte from which the next upload's id is built.
    fn upload(&self) -> u8 {
        u8::try_from(self.sequence % 256).unwrap()
    }

    /// Opens an upload. The result contains the upload epoch.
    pub(crate) async fn open(&mut self, source: u8, run: &[u8]) -> Result<Done, Failure> {
        let upload = vec![self.upload(); 16];
        let (session, run) = (Some(self.next()), run.to_vec());
        let open = OpenUploadRequest { session, upload, source: source_id(source).0.to_vec(), run };
        done(within(self.agents.open_upload(open)).await.unwrap().into_inner())
    }

    pub(crate) async fn commit(&mut self, upload: u8, epoch: u64, signed_head: Vec<u8>) -> Result<Done, Failure> {
        let (session, upload) = (Some(self.next()), vec![upload; 16]);
        let commit = CommitSnapshotRequest { session, upload, epoch, signed_head, cut_age_ms: 1_000 };
        done(within(self.agents.commit_snapshot(commit)).await.unwrap().into_inner())
    }

    /// Registers a receipt of depot 9 for one pack.
    pub(crate) async fn receipt(&mut self, source: u8, epoch: u64, pack: PackId, signer: u8) -> Result<(), Failure> {
        let packs = [(pack, MerkleRoot([3; 32]))];
        let root = packs_root(CipherSuite::Blake3, &packs);
        let (depot, count) = (DepotId([9; 16]), 1);
        let receipt = Receipt { profile: CipherSuite::Blake3, depot, source: source_id(source), epoch, count, root };
        let signature = receipt.sign(&key(signer)).unwrap().to_vec();
        let held = HeldPack { pack: pack.0.to_vec(), root: vec![3; 32] };
        let asked =
            RegisterReceiptRequest { source: source_id(source).0.to_vec(), epoch, packs: vec![held], signature };
        let reply = within(self.depots.register_receipt(asked)).await.unwrap().into_inner();
        match reply.result.unwrap() {
            strongroom_proto::depots::v1::change_reply::Result::Done(_) => Ok(()),
            strongroom_proto::depots::v1::change_reply::Result::Failure(failure) => Err(failure),
        }
    }

    /// Creates a protected snapshot and returns its id.
    async fn snapshot(&mut self, start: &StartRun) -> Vec<u8> {
        let source = start.source[0];
        let upload = self.upload();
        let epoch = self.open(source, &start.run).await.unwrap().epoch;
        let (sequence, previous) =
            self.chains.get(&source).map_or((1, None), |(sequence, hash)| (sequence + 1, Some(*hash)));
        let (head, hash, snapshot, pack) = head(source, sequence, previous, source, &self.entropy);
        self.receipt(source, epoch, pack, 9).await.unwrap();
        let committed = self.commit(upload, epoch, head).await.unwrap();
        assert!(committed.is_protected);
        self.chains.insert(source, (sequence, hash));
        snapshot.0.to_vec()
    }
}

pub(crate) fn done(reply: ChangeReply) -> Result<Done, Failure> {
    match reply.result.unwrap() {
        Changed::Done(done) => Ok(done),
        Changed::Failure(failure) => Err(failure),
    }
}

/// Builds a manifest head that adds one new pack, signed with the key of `signer`.
pub(crate) fn head(
    source: u8,
    sequence: u64,
    previous: Option<HeadHash>,
    signer: u8,
    entropy: &SimEntropy,
) -> (Vec<u8>, HeadHash, SnapshotId, PackId) {
    head_of(NOON, source, (sequence, previous), signer, entropy)
}

/// Builds a signed manifest head like `head`, with `time` as the snapshot's claimed time.
pub(crate) fn head_of(
    time: WallTime,
    source: u8,
    (sequence, previous): (u64, Option<HeadHash>),
    signer: u8,
    entropy: &SimEntropy,
) -> (Vec<u8>, HeadHash, SnapshotId, PackId) {
    let profile = CipherSuite::Blake3;
    let ids = IdFunctions::new(profile, &IdKey::from_bytes([1; 32]));
    let mut id = [source; 16];
    id[..8].copy_from_slice(&sequence.to_be_bytes());
    let (snapshot, pack) = (SnapshotId(id), PackId(id));
    let classes = vec![ClassHead { class: ClassId([1; 16]), tags: ClassTags::TIER_1, root: ClassRoot([1; 32]) }];
    let draft = ManifestDraft {
        scope: Scope::new(profile, DomainId([1; 16]), "production", "DE"),
        source: source_id(source),
        sequence,
        previous,
        snapshot,
        root: snapshot_root(&ids, &classes, &[]),
        complete: true,
        restarts_packs: true,
        started: time,
        finished: time,
        interval: None,
        totals: SnapshotTotals { records: 12, plaintext_bytes: 3_456 },
        classes,
        packs_added: vec![PackRef { pack, bytes: 1_000, root: MerkleRoot([3; 32]) }],
        packs_dropped: vec![],
    };
    let body = ManifestBody::default();
    let epoch = EpochPrivateKey::generate(profile, EpochNumber(1), entropy).unwrap();
    let sealed = draft.seal(&body, Recipient::Epoch(epoch.public()), &key(signer), entropy).unwrap();
    (SignedHead::of_manifest(&sealed.bytes).unwrap().to_vec(), sealed.head_hash, snapshot, pack)
}
