//! Tests which peers and Raft snapshots a member accepts.

use std::io;

use hyper_util::rt::TokioIo;
use strongroom_host::dial::dial_through;
use strongroom_platform::clock::SystemClock;
use strongroom_platform::disk::SimDisk;
use strongroom_platform::tls::{SpiffeId, SubjectId};
use strongroom_proto::peers::v1::envelope::Content;
use strongroom_proto::peers::v1::peers_server::PeersServer;
use strongroom_proto::peers::v1::{LogMessage, SnapshotFacts};
use strongroom_testkit::wait;
use tokio::io::duplex;
use tonic::Code;
use tonic::transport::Server;

use super::*;
use crate::id::LogIndex;
use crate::member::SPARE_BYTES;
use crate::portable::RowsWriter;
use crate::recovery::tests::group::Group;
use crate::server::api::tests::installation::{Installation, member_details, nobody};
use crate::server::engine::subject_of;
use crate::state::registry::members::{PutMember, RetireMember};
use crate::store;

const DEADLINE: Duration = Duration::from_secs(30);
/// The Raft message type of a leader's heartbeat.
const HEARTBEAT: u32 = 6;
/// The size of a Raft snapshot's header, which precedes the state rows.
const START_BYTES: usize = 17;

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_member_is_refused() {
    let it = Installation::start().await;
    let request = |number| {
        let mut request = Request::new(());
        request.extensions_mut().insert(it.peer(Role::Coordinator, number));
        request
    };
    let (two, details) = (MemberId::from_number(2).unwrap(), member_details("there"));
    it.agree(2, vec![PutMember { member: two, details }.into()]).await;
    for known_or_new in [1, 2, 3] {
        admit(&it.engine, &request(known_or_new)).await.unwrap();
    }
    it.agree(3, vec![RetireMember { member: two }.into()]).await;
    let refused = admit(&it.engine, &request(2)).await.unwrap_err();
    assert_eq!(refused.code(), Code::PermissionDenied);
    admit(&it.engine, &request(1)).await.unwrap();
}

/// A new member, and the Raft snapshot that its leader sends it.
struct SnapshotFixture {
    engine: Engine,
    sim: SimDisk,
    disk: Arc<dyn Disk>,
    leader: MemberId,
    client: PeersClient<Channel>,
    envelope: Envelope,
    bytes: Vec<u8>,
}

impl SnapshotFixture {
    /// Creates a member that has received a heartbeat from its leader.
    async fn new() -> Self {
        let fixture = Self::without_leader().await;
        let Some(Content::Log(sent)) = &fixture.envelope.content else { panic!("{:?}", fixture.envelope) };
        let heartbeat = LogMessage { kind: HEARTBEAT, term: sent.term, ..LogMessage::default() };
        let heartbeat = Envelope { content: Some(Content::Log(heartbeat)), ..fixture.envelope.clone() };
        fixture.engine.envelope(heartbeat).await.unwrap();
        let (mut standing, leader) = (fixture.engine.watch(), Some(fixture.leader));
        let heard = standing.wait_for(|standing| standing.leader == leader);
        tokio::time::timeout(DEADLINE, heard).await.expect("the leader is known").unwrap();
        fixture
    }

    /// Creates a member that knows no leader yet.
    async fn without_leader() -> Self {
        let group = Group::of(2);
        let identity = group.member(0).identity().group();
        let (envelope, bytes) = group.carried();
        let sim = SimDisk::from_seed(9);
        let disk: Arc<dyn Disk> = Arc::new(sim.clone());
        let member = Group::newcomer(&disk, identity, 1);
        assert_eq!(member.identity().member.number(), envelope.to);
        let links =
            Links::new(member.identity().member, nobody(), Arc::clone(&disk), tokio::runtime::Handle::current());
        let (engine, _thread) = Engine::start(member, Arc::new(links), Arc::new(SystemClock), DEADLINE);
        let leader = MemberId::from_number(envelope.from).unwrap();
        let client = client(&engine, &disk, leader).await;
        Self { engine, sim, disk, leader, client, envelope, bytes }
    }

    /// Sends a Raft snapshot (the envelope, then `bytes` in chunks), and returns the result.
    async fn send(&mut self, envelope: Envelope, bytes: &[u8]) -> Result<(), Code> {
        let pieces = bytes.chunks(1_000).map(|piece| Part::Bytes(piece.to_vec().into()));
        let parts: Vec<_> = std::iter::once(Part::Envelope(envelope)).chain(pieces).collect();
        self.send_parts(parts).await
    }

    async fn send_parts(&mut self, parts: Vec<Part>) -> Result<(), Code> {
        let parts = parts.into_iter().map(|part| SnapshotPart { part: Some(part) });
        let sent = self.client.install(tokio_stream::iter(parts.collect::<Vec<_>>()));
        let sent = tokio::time::timeout(DEADLINE, sent).await.expect("it ends");
        sent.map(|_| ()).map_err(|status| status.code())
    }

    fn facts(&self) -> SnapshotFacts {
        match &self.envelope.content {
            Some(Content::Log(LogMessage { snapshot: Some(facts), .. })) => facts.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// The total size of all files.
    fn used(&self) -> u64 {
        let dirs = ["", "log", store::DIR];
        dirs.iter().flat_map(|dir| self.disk.list(dir).unwrap()).map(|entry| entry.len).sum()
    }

    /// Waits until the transfer's temporary files are gone, and only the member's current state remains.
    async fn wait_for_cleanup(&self) {
        wait::until_async("the removal of the partial state", async || self.disk.list(store::DIR).unwrap().len() <= 1)
            .await;
    }

    /// Waits until the member has installed the Raft snapshot.
    async fn wait_until_installed(&self) {
        let (mut applied, index) = (self.engine.applied(), LogIndex(self.facts().index));
        let installed = applied.wait_for(|applied| *applied == index);
        tokio::time::timeout(DEADLINE, installed).await.expect("the snapshot is installed").unwrap();
        self.wait_for_cleanup().await;
    }
}

/// A client of a member's peer service, authenticated as the member `from`.
async fn client(engine: &Engine, disk: &Arc<dyn Disk>, from: MemberId) -> PeersClient<Channel> {
    let folder = engine.inspect(Member::folder).await.unwrap();
    let service = PeerService::new(engine.clone(), Arc::clone(disk), folder);
    let (trust_domain, region) = ("test.example".parse().unwrap(), "here".parse().unwrap());
    let subject = SubjectId(subject_of(from));
    let peer = PeerIdentity::of_this_process(SpiffeId { trust_domain, region, role: Role::Coordinator, subject });
    let service = PeersServer::with_interceptor(service, move |mut request: Request<()>| {
        request.extensions_mut().insert(peer.clone());
        Ok(request)
    });
    let (ours, theirs) = duplex(64 * 1024);
    let served = Server::builder().add_service(service);
    tokio::spawn(served.serve_with_incoming(tokio_stream::iter([Ok::<_, io::Error>(theirs)])));
    let ours = Mutex::new(Some(ours));
    let connect = move |_| {
        let stream = ours.lock().unwrap().take();
        async { stream.map(TokioIo::new).ok_or_else(|| io::ErrorKind::ConnectionRefused.into()) }
    };
    PeersClient::new(dial_through("member:1", connect).await.unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_installed_intact_or_leaves_no_files() {
    let mut fixture = SnapshotFixture::new().await;
    let (envelope, bytes) = (fixture.envelope.clone(), fixture.bytes.clone());
    let (half, _) = bytes.split_at(bytes.len() / 2);
    let longer = [bytes.as_slice(), &[0]].concat();
    let mut changed = bytes.clone();
    changed[half.len()] ^= 1;
    for spoilt in [half, &longer, &changed, &[]] {
        assert_eq!(fixture.send(envelope.clone(), spoilt).await, Err(Code::InvalidArgument));
        fixture.wait_for_cleanup().await;
    }
    assert_eq!(fixture.send(envelope, &bytes).await, Ok(()));
    fixture.wait_until_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_with_a_wrong_sender_or_envelope_is_refused() {
    let mut fixture = SnapshotFixture::new().await;
    let (envelope, bytes) = (fixture.envelope.clone(), fixture.bytes.clone());
    let claimed = Envelope { from: 3, ..envelope.clone() };
    assert_eq!(fixture.send(claimed, &bytes).await, Err(Code::PermissionDenied));
    let empty = Envelope { content: None, ..envelope.clone() };
    assert_eq!(fixture.send(empty, &bytes).await, Err(Code::InvalidArgument));
    let twice = vec![Part::Envelope(envelope.clone()), Part::Envelope(envelope)];
    assert_eq!(fixture.send_parts(twice).await, Err(Code::InvalidArgument));
    assert_eq!(fixture.send_parts(vec![Part::Bytes(bytes.into())]).await, Err(Code::InvalidArgument));
    fixture.wait_for_cleanup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_is_accepted_only_from_the_leader() {
    let mut without_leader = SnapshotFixture::without_leader().await;
    let (envelope, bytes) = (without_leader.envelope.clone(), without_leader.bytes.clone());
    assert_eq!(without_leader.send(envelope.clone(), &bytes).await, Err(Code::Unavailable), "nobody leads yet");
    let mut fixture = SnapshotFixture::new().await;
    let other = MemberId::from_number(3).unwrap();
    fixture.client = client(&fixture.engine, &fixture.disk, other).await;
    let own = Envelope { from: other.number(), ..envelope };
    assert_eq!(fixture.send(own, &bytes).await, Err(Code::PermissionDenied));
    fixture.wait_for_cleanup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_expands_into_the_spare_space_is_abandoned() {
    let fixture = SnapshotFixture::new().await;
    let mut bytes = fixture.bytes[..START_BYTES].to_vec();
    let mut rows = RowsWriter::new(&mut bytes).unwrap();
    for number in 0..24 {
        rows.write(&vec![(vec![200, number], vec![0; 1024 * 1024])]).unwrap();
    }
    rows.finish().unwrap();
    let digest = blake3::hash(&bytes).as_bytes().to_vec();
    let facts = SnapshotFacts { file_bytes: bytes.len() as u64, file_digest: digest.into(), ..fixture.facts() };
    let content = Some(Content::Log(LogMessage { snapshot: Some(facts), ..LogMessage::default() }));
    let share = fixture.engine.inspect(Member::folder).await.unwrap().take().unwrap();
    let envelope = Envelope { content, ..fixture.envelope.clone() };
    let mut incoming = Incoming::begin(&fixture.disk, share, envelope, 0).unwrap();
    incoming.take(&bytes).unwrap();
    // The Raft snapshot's state rows would fit on the disk, but not without using the reserved spare space.
    fixture.sim.set_capacity(fixture.used() + SPARE_BYTES + 8 * 1024 * 1024);
    assert!(matches!(incoming.stage(), Err(StageError::Disk(DiskError::NoSpace { .. }))));
    fixture.wait_for_cleanup().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_broken_transfer_leaves_no_files_and_does_not_block_the_next() {
    let mut fixture = SnapshotFixture::new().await;
    let (envelope, bytes) = (fixture.envelope.clone(), fixture.bytes.clone());
    let (parts, sent) = mpsc::channel(1);
    let mut client = fixture.client.clone();
    let sending = tokio::spawn(async move { client.install(ReceiverStream::new(sent)).await.map(|_| ()) });
    for part in [Part::Envelope(envelope.clone()), Part::Bytes(bytes[..100].to_vec().into())] {
        parts.send(SnapshotPart { part: Some(part) }).await.unwrap();
    }
    wait::until_async("the start of the transfer", async || fixture.disk.list(store::DIR).unwrap().len() >= 2).await;
    assert_eq!(fixture.send(envelope.clone(), &bytes).await, Err(Code::ResourceExhausted));
    sending.abort();
    // The writer thread of the first transfer may still be finishing.
    let is_accepted = async || fixture.send(envelope.clone(), &bytes).await != Err(Code::ResourceExhausted);
    wait::until_async("the next transfer", is_accepted).await;
    fixture.wait_until_installed().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_refused_for_lack_of_space_is_accepted_later() {
    let mut fixture = SnapshotFixture::new().await;
    let (envelope, bytes) = (fixture.envelope.clone(), fixture.bytes.clone());
    let used = fixture.used();
    // In the first round, the disk has no space for the received Raft snapshot. In the second, the snapshot fits, but
    // the state rows unpacked from it don't.
    for spare in [0, bytes.len() as u64 + 4_096] {
        fixture.sim.set_capacity(used + spare);
        assert_eq!(fixture.send(envelope.clone(), &bytes).await, Err(Code::Unavailable), "{spare} bytes to spare");
        fixture.wait_for_cleanup().await;
    }
    fixture.sim.set_capacity(u64::MAX);
    assert_eq!(fixture.send(envelope, &bytes).await, Ok(()));
    fixture.wait_until_installed().await;
}
