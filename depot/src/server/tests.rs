//! Tests of agents and a depot, over in-memory pipes and on simulated disks.

mod fips;
mod dishonest_peer;
mod object_store;
mod prefetch;
mod presence;
mod reinstatement;
mod remains;
mod residency;
mod corruption;
mod segments;
mod shared;
mod compromised_agent;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use strongroom_core::digest::{CipherSuite, IdKey};
use strongroom_core::id::HeadHash;
use strongroom_core::id::UploadId;
use strongroom_core::incident::Suspect;
use strongroom_core::manifest::{PackRef, SealedManifest, SignedHead};
use strongroom_core::pack::SealedPack;
use strongroom_core::receipt::Receipt;
use strongroom_core::seal::{Keyring, Recovery};
use strongroom_core::time::WallTime;
use strongroom_core::upload::{Object, SenderEvent, UploadItem};
use strongroom_host::uploads::{Contents, LaneOver, Shipping};
use strongroom_platform::clock::SimClock;
use strongroom_platform::disk::{Disk, FailpointDisk, Fault, SimDisk, durable_replace};
use strongroom_platform::keys::KeyFile;
use strongroom_platform::rng::SimEntropy;
use strongroom_platform::transport::Connection;
use strongroom_testkit::wait;
use tokio::sync::watch;

use super::replication::Replicated;
use super::reregistration::Reregistered;
use super::*;
use crate::backend::remote::Way;
use crate::backend::{BackendError, RemoteBackend};
use crate::format::DepotFormat;
use crate::testing::{Domain, SOURCE, bodies};
use crate::verify::{scrub, scrub_pack, verify};

const DEPOT: DepotId = DepotId([8; 16]);
const OTHER: DepotId = DepotId([3; 16]);
/// Buffer size of a pipe in bytes.
const PIPE_BYTES: usize = 256 * 1024;
/// Timeout that bounds every wait in these tests.
const TIMEOUT: Duration = Duration::from_mins(1);

fn peer(role: &str, number: u8) -> PeerIdentity {
    let id = format!("spiffe://acme.example/eu-central/{role}/{number:032x}");
    PeerIdentity::of_this_process(id.parse().unwrap())
}

/// A mock coordinator that records what the depot reports.
struct MockCluster {
    signer: VerifyingKey,
    committed: Mutex<BTreeSet<HeadHash>>,
    receipts: Mutex<Vec<SignedReceipt>>,
    confirmations: Mutex<Vec<SignedReceipt>>,
    incidents: watch::Sender<Vec<Incident>>,
    is_agent_denied: AtomicBool,
    policy: Mutex<Option<PolicyUpdate>>,
    /// Holding this lock blocks an upload's thread at its next receipt.
    gate: tokio::sync::Mutex<()>,
}

impl MockCluster {
    /// Takes the incidents reported since the last call.
    fn reported(&self) -> BTreeSet<(IncidentKind, Suspect)> {
        self.incidents.send_replace(Vec::new()).iter().map(|it| (it.kind, it.suspect)).collect()
    }

    /// Waits until the depot reports an incident against the agent, and returns the kind of incident.
    async fn agent_reported(&self, what: &str) -> IncidentKind {
        let mut incidents = self.incidents.subscribe();
        assert!(tokio::time::timeout(TIMEOUT, incidents.wait_for(|all| !all.is_empty())).await.is_ok(), "{what}");
        let (kind, suspect) = self.reported().pop_first().unwrap();
        assert_eq!(Some(suspect), suspect_of(&peer("agent", 1).id), "{what}");
        kind
    }
}

#[async_trait]
impl Group for MockCluster {
    async fn judge(&self, agent: &PeerIdentity, opening: &Opening) -> Result<SourceInfo, Refusal> {
        let is_its = agent.id == peer("agent", 1).id
            && opening.source == SOURCE
            && !self.is_agent_denied.load(Ordering::Relaxed);
        let refusal = || Refusal::new(Code::GroupRefused, "the source is not assigned to this agent");
        let welcome = SourceInfo {
            policy: self.policy.lock().unwrap().clone(),
            keys: None,
            signer: self.signer.clone(),
            domain: Domain::id(),
            run: None,
            former_signers: Vec::new(),
            quota_left: None,
        };
        is_its.then_some(welcome).ok_or_else(refusal)
    }

    async fn judge_reading(&self, reader: &PeerIdentity, source: SourceId, _: bool) -> Result<SourceInfo, Refusal> {
        let may_read = [peer("depot", 3).id, peer("operator", 5).id].contains(&reader.id) && source == SOURCE;
        let refusal = || Refusal::new(Code::GroupRefused, "only other depots read");
        let welcome = SourceInfo {
            policy: self.policy.lock().unwrap().clone(),
            keys: None,
            signer: self.signer.clone(),
            domain: Domain::id(),
            run: None,
            former_signers: Vec::new(),
            quota_left: None,
        };
        may_read.then_some(welcome).ok_or_else(refusal)
    }

    async fn charges(&self) -> Result<Vec<Assignment>, Refusal> {
        Ok(Vec::new())
    }

    async fn is_committed(&self, _: SourceId, _: u64, head: HeadHash) -> Result<bool, Refusal> {
        let committed = self.committed.lock().unwrap();
        let refusal = || Refusal::new(Code::GroupRefused, "the group has committed nothing at this place");
        (!committed.is_empty()).then(|| committed.contains(&head)).ok_or_else(refusal)
    }

    async fn regain(&self, signed_head: &[u8]) -> Result<(), Refusal> {
        assert!(!self.receipts.lock().unwrap().is_empty(), "the receipt must precede the head");
        let signed = SignedHead::verify(signed_head, &self.signer).unwrap();
        self.committed.lock().unwrap().insert(signed.hash());
        Ok(())
    }

    async fn signers_of(&self, _: PackId) -> Result<Vec<DepotId>, Refusal> {
        Ok(vec![DEPOT, OTHER])
    }

    async fn report(&self, incident: Incident) {
        self.incidents.send_modify(|all| all.push(incident));
    }

    async fn register(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        drop(self.gate.lock().await);
        self.receipts.lock().unwrap().push(receipt);
        Ok(())
    }

    async fn register_manifests(&self, receipt: SignedReceipt) -> Result<(), Refusal> {
        self.confirmations.lock().unwrap().push(receipt);
        Ok(())
    }
}

/// The objects that an agent uploads, and the number of bytes read from them.
#[derive(Default)]
struct Spool {
    objects: BTreeMap<Object, Vec<u8>>,
    read: AtomicU64,
}

impl Contents for Spool {
    fn read(&self, object: Object, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<()> {
        let offset = usize::try_from(offset).unwrap();
        into.extend_from_slice(&self.objects[&object][offset..offset + len]);
        self.read.fetch_add(len as u64, Ordering::Relaxed);
        Ok(())
    }
}

/// Test fixture: a source's packs and manifests, a depot, and a mock coordinator.
struct World {
    domain: Domain,
    packs: Vec<SealedPack>,
    manifest: SealedManifest,
    spool: Arc<Spool>,
    disk: SimDisk,
    cluster: Arc<MockCluster>,
    limits: Limits,
    receipt_profile: CipherSuite,
    clock: SimClock,
}

impl World {
    /// Creates one snapshot of `packs` packs, each slightly larger than `bytes`.
    fn new(packs: usize, bytes: usize) -> Self {
        Self::of_profile(CipherSuite::Blake3, packs, bytes)
    }

    fn of_profile(profile: CipherSuite, packs: usize, bytes: usize) -> Self {
        let domain = Domain::new(profile, 1);
        let made = domain.depot(Arc::new(SimDisk::from_seed(2))).unwrap();
        let mut spool = Spool::default();
        let packs: Vec<SealedPack> = (0..packs)
            .map(|number| {
                // Random bytes can't be compressed.
                let mut body = vec![0; bytes];
                domain_fill(&domain, &mut body);
                let sealed = domain.put_pack(&made, &[body, bodies(number.to_le_bytes()[0], 1, 10).remove(0)]);
                let sealed = sealed.unwrap();
                let len = usize::try_from(sealed.bytes).unwrap();
                spool.objects.insert(Object::Pack(sealed.pack), made.backend().read_pack(sealed.pack, 0, len).unwrap());
                sealed
            })
            .collect();
        let manifest = domain.manifest(1, None, &packs.iter().collect::<Vec<_>>());
        spool.objects.insert(Object::Manifest(1), manifest.bytes.clone());
        let signer = domain.signers().remove(0);
        let committed = Mutex::new(BTreeSet::from([manifest.head_hash]));
        let cluster = Arc::new(MockCluster {
            signer,
            committed,
            receipts: Mutex::default(),
            confirmations: Mutex::default(),
            incidents: watch::Sender::default(),
            is_agent_denied: AtomicBool::default(),
            policy: Mutex::default(),
            gate: tokio::sync::Mutex::default(),
        });
        let disk = SimDisk::from_seed(3);
        domain.depot(Arc::new(disk.clone())).unwrap();
        Self {
            domain,
            packs,
            manifest,
            spool: Arc::new(spool),
            disk,
            cluster,
            limits: Limits::default(),
            receipt_profile: CipherSuite::Blake3,
            clock: SimClock::starting_at(WallTime(1_800_000_000_000_000)),
        }
    }

    fn depot(&self) -> Depot {
        Depot::open(Arc::new(crate::backend::DirectoryBackend::new(Arc::new(self.disk.clone())))).unwrap()
    }

    /// Creates a server for the depot, as a new process would.
    fn serve(&self) -> Arc<Server> {
        self.serve_at(self.depot())
    }

    fn serve_at(&self, depot: Depot) -> Arc<Server> {
        self.serve_from(Arc::new(depot))
    }

    fn serve_from(&self, stores: Arc<dyn Stores>) -> Arc<Server> {
        let key = SigningKey::from_seed(self.receipt_profile, &[9; 32]).unwrap();
        let site = ServerContext {
            capacity: Arc::default(),
            limits: self.limits,
            stores,
            id: DEPOT,
            key,
            group: Arc::clone(&self.cluster) as Arc<dyn Group>,
            clock: Arc::new(self.clock.clone()),
        };
        Arc::new(Server::new(Arc::new(site)))
    }

    /// Returns the assignment of the source to this depot.
    fn charge(&self) -> Assignment {
        let welcome = SourceInfo {
            policy: None,
            keys: None,
            signer: self.cluster.signer.clone(),
            domain: Domain::id(),
            run: None,
            former_signers: Vec::new(),
            quota_left: None,
        };
        Assignment {
            source: SOURCE,
            welcome,
            newest: 1,
            epoch: 1,
            holders: Vec::new(),
            is_uncounted: false,
            unconfirmed: Vec::new(),
            unsigned: Vec::new(),
            is_elsewhere: false,
            urgency: 0,
            bytes_per_s_max: 0,
        }
    }

    /// Creates an upload of all packs.
    fn shipping(&self, epoch: u64, in_doubt: bool) -> Shipping<Spool> {
        let upload = UploadId([u8::try_from(epoch).unwrap(); 16]);
        let shipping = Shipping::new(Opening { source: SOURCE, upload, epoch, base: 0 }, Arc::clone(&self.spool));
        for pack in &self.packs {
            shipping.add(UploadItem::Pack { pack: pack.pack, root: pack.root, is_in_doubt: in_doubt }, pack.bytes);
        }
        shipping.settle();
        shipping
    }

    /// Builds a valid pack with the given source and id, whose content differs from every other pack.
    fn forged(&self, source: SourceId, pack: PackId) -> Vec<u8> {
        let made = self.domain.depot(Arc::new(SimDisk::from_seed(2))).unwrap();
        let mut body = vec![0; 400_000];
        domain_fill(&self.domain, &mut body);
        let sealed = self.domain.put_as(&made, (source, pack), &crate::testing::frames(&[body])).unwrap();
        made.backend().read_pack(pack, 0, usize::try_from(sealed.bytes).unwrap()).unwrap()
    }

    fn bytes(&self) -> u64 {
        self.packs.iter().map(|pack| pack.bytes).sum()
    }

    fn read(&self) -> u64 {
        self.spool.read.swap(0, Ordering::Relaxed)
    }

    /// Asserts that all packs and the manifest are stored and intact.
    fn assert_intact(&self) {
        self.assert_intact_at(&self.depot());
    }

    fn assert_intact_at(&self, depot: &Depot) {
        let report = verify(depot, &|_| self.domain.signers(), Some(&self.domain.keys())).unwrap();
        assert!(report.findings.is_empty(), "{:?}", report.findings);
        assert_eq!((report.packs, report.manifests), (self.packs.len(), 1));
        assert_eq!(scrub(depot, &[], &mut |_, _| ()).unwrap().findings, []);
    }
}

fn pack_path(pack: PackId) -> String {
    format!("packs/{:02x}/{pack}.pack", pack.0[0])
}

fn manifest_path(place: u64) -> String {
    format!("manifests/{SOURCE}/{place:020}.manifest")
}

fn keyring_paths() -> [String; 2] {
    ["keyring", "spare"].map(|kind| format!("keys/{}.{kind}", Domain::id()))
}

fn replace(disk: &SimDisk, path: &str, bytes: &[u8]) {
    let disk: Arc<dyn Disk> = Arc::new(disk.clone());
    durable_replace(&disk, path, bytes).unwrap();
}

fn domain_fill(domain: &Domain, bytes: &mut [u8]) {
    use strongroom_core::entropy::Entropy as _;
    domain.entropy.fill(bytes).unwrap();
}

/// Connects to a server, and returns the agent's end of the connection.
fn dial(server: &Arc<Server>, agent: u8) -> Connection {
    let (here, there) = Connection::pair((peer("agent", agent), peer("depot", 2)), PIPE_BYTES);
    let server = Arc::clone(server);
    tokio::spawn(async move { server.serve(there).await });
    here
}

/// Runs an upload connection until it ends. Returns its result and the notifications that it produced.
async fn carry(shipping: &Shipping<Spool>, lane: Connection) -> (Result<(), LaneOver>, Vec<SenderEvent>) {
    let (news, mut seen) = mpsc::channel(1_000);
    let carried = tokio::time::timeout(TIMEOUT, shipping.carry(lane.incoming, lane.outgoing, &news)).await;
    drop(news);
    let mut heard = Vec::new();
    while let Some(news) = seen.recv().await {
        heard.extend(news);
    }
    (carried.expect("the upload ends in time"), heard)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_arrives_with_its_manifest_and_a_receipt() {
    let world = World::new(3, 700_000);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    let (carried, seen) = carry(&shipping, dial(&server, 1)).await;
    carried.unwrap();
    world.assert_intact();
    let receipts = world.cluster.receipts.lock().unwrap();
    let [receipt] = receipts.as_slice() else { panic!("{receipts:?}") };
    let signed = Receipt::over(CipherSuite::Blake3, DEPOT, SOURCE, 1, &receipt.packs);
    let key = SigningKey::from_seed(CipherSuite::Blake3, &[9; 32]).unwrap();
    assert!(signed.is_signed_by(key.verifying_key(), &receipt.signature));
    let packs: BTreeMap<PackId, MerkleRoot> = world.packs.iter().map(|pack| (pack.pack, pack.root)).collect();
    assert_eq!(receipt.packs, packs.into_iter().collect::<Vec<_>>());
    assert!(
        seen.contains(&SenderEvent::Ready { has_base: true }) && seen.contains(&SenderEvent::Kept(Object::Manifest(1)))
    );
    assert_eq!(world.read(), world.bytes() + world.manifest.bytes.len() as u64);
}

#[tokio::test(flavor = "multi_thread")]
async fn several_connections_share_the_packs() {
    let world = World::new(12, 300_000);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.close();
    let lanes = [(); 4].map(|()| dial(&server, 1));
    let carried = lanes.map(|lane| {
        let shipping = shipping.clone();
        tokio::spawn(async move { carry(&shipping, lane).await.0 })
    });
    for carried in carried {
        carried.await.unwrap().unwrap();
    }
    assert_eq!(world.depot().backend().list_packs().unwrap().items.len(), 12);
    assert_eq!(world.read(), world.bytes(), "nothing is sent twice");
}

/// Opens a connection that breaks after `after` bytes, and returns the agent's end.
fn dial_breaking(server: &Arc<Server>, after: u64) -> Connection {
    use tokio::io::AsyncReadExt as _;
    let through = dial(server, 1);
    let (here, there) = Connection::pair((peer("agent", 1), peer("depot", 2)), PIPE_BYTES);
    tokio::spawn(async move {
        let (mut from_agent, mut to_depot) = (there.incoming.take(after), through.outgoing);
        let (mut from_depot, mut to_agent) = (through.incoming, there.outgoing);
        tokio::select! {
            _ = tokio::io::copy(&mut from_agent, &mut to_depot) => {}
            _ = tokio::io::copy(&mut from_depot, &mut to_agent) => {}
        }
    });
    here
}

#[tokio::test(flavor = "multi_thread")]
async fn data_from_a_broken_connection_is_not_sent_again() {
    let world = World::new(1, 9_000_000);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.close();
    assert!(carry(&shipping, dial_breaking(&server, 5_000_000)).await.0.is_err());
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
    let again = world.read() - world.bytes();
    assert!(again < 2_000_000, "{again} bytes were sent twice");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upload_resumes_from_disk_after_the_depot_and_agent_crash() {
    let world = World::new(2, 9_000_000);
    let server = world.serve();
    assert!(carry(&world.shipping(1, false), dial_breaking(&server, 15_000_000)).await.0.is_err());
    drop(server);
    let first = world.read();
    // The agent does not remember what it has sent. The second upload waits until the first has closed its files.
    let server = world.serve();
    let shipping = world.shipping(2, true);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
    world.assert_intact();
    let again = first + world.read() - world.bytes();
    // Only these bytes may be sent twice: those that were queued for the disk, in the pipe, or possibly not synced.
    assert!(again < 6_000_000, "{again} bytes were sent twice");
    let left = world.disk.list(&format!("incoming/{SOURCE}")).unwrap();
    assert!(left.is_empty(), "{left:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pack_corrupted_before_its_manifest_arrives_is_replaced_before_the_receipt() {
    let world = World::new(2, 300_000);
    let server = world.serve();
    let first = world.shipping(1, false);
    first.close();
    carry(&first, dial(&server, 1)).await.0.unwrap();
    world.cluster.receipts.lock().unwrap().clear();
    let corrupt = &world.packs[0];
    let path = pack_path(corrupt.pack);
    let file = world.disk.open_update(&path).unwrap();
    file.write_at(corrupt.bytes - 1, &[!corrupt.root.0[31]]).unwrap();

    let again = world.shipping(2, true);
    again.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    again.close();
    carry(&again, dial(&server, 1)).await.0.unwrap();
    world.assert_intact();
    let signed: BTreeSet<_> = world.cluster.receipts.lock().unwrap().iter().flat_map(|it| it.packs.clone()).collect();
    assert_eq!(signed, world.packs.iter().map(|pack| (pack.pack, pack.root)).collect());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pack_with_a_failed_write_is_not_stored() {
    let world = World::new(2, 300_000);
    let mut failed = 0;
    for at in 0.. {
        let disk = Arc::new(FailpointDisk::failing(Arc::new(world.disk.clone()), at, Fault::TornWrite));
        let Ok(depot) = Depot::open(Arc::new(crate::backend::DirectoryBackend::new(Arc::clone(&disk) as _))) else {
            continue;
        };
        let shipping = world.shipping(u64::try_from(at).unwrap() + 1, true);
        shipping.close();
        failed += usize::from(carry(&shipping, dial(&world.serve_at(depot), 1)).await.0.is_err());
        assert_eq!(scrub(&world.depot(), &[], &mut |_, _| ()).unwrap().findings, [], "operation {at}");
        if !disk.has_struck() {
            break;
        }
        for pack in world.depot().backend().list_packs().unwrap().items {
            world.depot().backend().quarantine(pack.pack).unwrap();
        }
    }
    assert!(failed > 3, "{failed} writes failed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_partial_pack_is_discarded_and_sent_again() {
    let world = World::new(1, 9_000_000);
    let server = world.serve();
    assert!(carry(&world.shipping(1, false), dial_breaking(&server, 8_000_000)).await.0.is_err());
    let part = format!("incoming/{SOURCE}/{}.part", world.packs[0].pack);
    // The first upload has closed the partial pack by the time the next upload is accepted.
    drop(server);
    let server = world.serve();
    let received = || world.disk.read(&part, u64::MAX).map_or(0, |bytes| bytes.len());
    wait::until_async("the partial pack", async || received() >= 2_000_000).await;
    world.disk.flip_bit(&part, 8 * 1_000_000).unwrap();
    let damaged = world.shipping(2, true);
    let refused = carry(&damaged, dial(&server, 1)).await.0;
    assert!(matches!(refused, Err(LaneOver::Refused { may_retry: true, .. })), "{refused:?}");
    let again = world.shipping(3, true);
    again.close();
    carry(&again, dial(&server, 1)).await.0.unwrap();
    assert_eq!(scrub(&world.depot(), &[], &mut |_, _| ()).unwrap().findings, []);
}

/// Returns the code with which an upload is refused.
async fn refused(shipping: &Shipping<Spool>, lane: Connection) -> Code {
    match carry(shipping, lane).await.0 {
        Err(LaneOver::Refused { code, .. }) => *Code::ALL.iter().find(|known| known.number() == code).unwrap(),
        carried => panic!("it was not refused: {carried:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_wrong_agent_an_early_manifest_and_a_modified_pack_are_refused() {
    let mut world = World::new(1, 1_000);
    let server = world.serve();
    assert_eq!(refused(&world.shipping(1, false), dial(&server, 2)).await, Code::GroupRefused, "another agent");

    let spool = &world.spool.objects;
    let manifest_alone = Shipping::new(
        Opening { source: SOURCE, upload: UploadId([1; 16]), epoch: 1, base: 0 },
        Arc::clone(&world.spool),
    );
    manifest_alone.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    assert_eq!(refused(&manifest_alone, dial(&server, 1)).await, Code::NotFound, "a manifest before its packs");

    let object = Object::Pack(world.packs[0].pack);
    let mut changed = spool[&object].clone();
    changed[500] ^= 1;
    world.spool = Arc::new(Spool { objects: BTreeMap::from([(object, changed)]), read: AtomicU64::new(0) });
    assert_eq!(refused(&world.shipping(2, false), dial(&server, 1)).await, Code::Damaged, "a pack that is not its own");
    assert!(world.depot().backend().list_packs().unwrap().items.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_uncommitted_manifest_is_not_stored() {
    let world = World::new(1, 1_000);
    world.cluster.committed.lock().unwrap().clear();
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    assert_eq!(refused(&shipping, dial(&server, 1)).await, Code::GroupRefused);
    assert!(world.depot().sequences(SOURCE).unwrap().is_empty());
}

fn keyring(signer: &VerifyingKey) -> Keyring {
    let (disk, entropy): (Arc<dyn Disk>, _) = (Arc::new(SimDisk::from_seed(5)), SimEntropy::from_seed(4));
    let key = KeyFile::create(&disk, "key", CipherSuite::Blake3, None, Arc::new(SimEntropy::from_seed(6))).unwrap();
    let recovery = [Recovery { jurisdiction: "DE", service: &key }];
    let whole = Keyring::create(CipherSuite::Blake3, Domain::id(), &recovery, &entropy).unwrap();
    whole.for_source(SOURCE, &IdKey::from_bytes([1; 32]), signer, &entropy).unwrap()
}

/// Uploads only a keyring, under the given upload epoch.
async fn upload_keyring(server: &Arc<Server>, keyring: &Keyring, epoch: u64) -> Result<(), LaneOver> {
    let (json, upload) = (keyring.to_json().unwrap(), UploadId([9; 16]));
    let bytes = json.len() as u64;
    let spool = Spool { objects: BTreeMap::from([(Object::Keyring, json)]), read: AtomicU64::new(0) };
    let shipping = Shipping::new(Opening { source: SOURCE, upload, epoch, base: 0 }, Arc::new(spool));
    shipping.add(UploadItem::Keyring, bytes);
    shipping.close();
    carry(&shipping, dial(server, 1)).await.0
}

#[tokio::test(flavor = "multi_thread")]
async fn a_keyring_may_gain_keys_but_never_loses_any() {
    let (world, entropy) = (World::new(1, 1_000), SimEntropy::from_seed(4));
    let disk: Arc<dyn Disk> = Arc::new(SimDisk::from_seed(5));
    let key = KeyFile::create(&disk, "key", CipherSuite::Blake3, None, Arc::new(SimEntropy::from_seed(6))).unwrap();
    let recovery = || [Recovery { jurisdiction: "DE", service: &key }];
    let new = || Keyring::create(CipherSuite::Blake3, Domain::id(), &recovery(), &entropy).unwrap();
    let (id_key, signer) = (IdKey::from_bytes([1; 32]), &world.cluster.signer);
    let mut own = new().for_source(SOURCE, &id_key, signer, &entropy).unwrap();
    let server = world.serve();
    upload_keyring(&server, &own, 1).await.unwrap();
    own.rotate(&recovery(), &entropy).unwrap();
    upload_keyring(&server, &own, 2).await.unwrap();
    assert_eq!(world.depot().read_keyring().unwrap().unwrap(), own);

    let another = new().for_source(SOURCE, &id_key, signer, &entropy).unwrap();
    let of_others = new().for_source(SourceId([7; 16]), &id_key, signer, &entropy).unwrap();
    for (epoch, keyring) in [(3, another), (4, of_others)] {
        let refused = upload_keyring(&server, &keyring, epoch).await;
        assert!(matches!(refused, Err(LaneOver::Refused { may_retry: false, .. })), "{refused:?}");
    }
    assert_eq!(world.depot().read_keyring().unwrap().unwrap(), own);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_newer_upload_replaces_the_previous_one() {
    // The pack is large enough that the older upload is still running when the newer one starts.
    let world = World::new(1, 9_000_000);
    let server = world.serve();
    let (older, newer) = (world.shipping(1, false), world.shipping(2, false));
    let waiting = dial(&server, 1);
    let older_lane = tokio::spawn({
        let older = older.clone();
        async move { carry(&older, waiting).await.0 }
    });
    newer.close();
    carry(&newer, dial(&server, 1)).await.0.unwrap();
    assert!(older_lane.await.unwrap().is_err());
    assert_eq!(refused(&older, dial(&server, 1)).await, Code::GroupRefused);
}

/// Connects to a server with the given identity.
struct PipeDialer(Arc<Server>, PeerIdentity);

#[async_trait]
impl Way for PipeDialer {
    async fn dial(&self) -> io::Result<Connection> {
        let (here, there) = Connection::pair((self.1.clone(), peer("depot", 2)), PIPE_BYTES);
        tokio::spawn(Arc::clone(&self.0).serve(there));
        Ok(here)
    }
}

fn remote(server: &Arc<Server>, role: &str, number: u8) -> Depot {
    let way = Arc::new(PipeDialer(Arc::clone(server), peer(role, number)));
    let backend = Arc::new(RemoteBackend::new(SOURCE, way, Handle::current()));
    Depot::open_as(backend, DepotFormat { profile: CipherSuite::Blake3, domain: Domain::id() })
}

/// Returns a fixture whose only snapshot has been uploaded.
async fn uploaded_world() -> (World, Arc<Server>) {
    let world = World::new(3, 3 * 1024 * 1024);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
    upload_keyring(&server, &keyring(&world.cluster.signer), 2).await.unwrap();
    (world, server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_snapshot_is_replicated_from_a_peer_with_a_receipt() {
    let (world, server) = uploaded_world().await;
    let disk = SimDisk::from_seed(4);
    let empty = world.domain.depot(Arc::new(disk)).unwrap();
    let other = world.serve_at(empty.clone());
    let assignment = world.charge();
    world.cluster.receipts.lock().unwrap().clear();
    // A peer that refuses the read is skipped.
    let others = || vec![(OTHER, remote(&server, "depot", 4)), (OTHER, remote(&server, "depot", 3))];
    let filled = other.fill(assignment.clone(), others()).await.unwrap();
    assert_eq!(filled, Replicated { snapshots: 1, bytes: world.bytes() });
    world.assert_intact_at(&empty);
    let signed: Vec<PackId> =
        world.cluster.receipts.lock().unwrap().iter().flat_map(|it| it.packs.clone()).map(|it| it.0).collect();
    assert_eq!(signed.len(), world.packs.len());
    assert_eq!(other.fill(assignment.clone(), others()).await.unwrap(), Replicated::default());
    assert_eq!(world.cluster.receipts.lock().unwrap().len(), 1);
    // The depot was marked as lost, so its earlier receipts no longer count.
    other.fill(Assignment { is_uncounted: true, ..assignment }, others()).await.unwrap();
    assert_eq!(world.cluster.receipts.lock().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_that_the_cluster_lost_is_registered_again_with_a_receipt() {
    let (world, server) = uploaded_world().await;
    let lost = Assignment { newest: 0, is_elsewhere: true, ..world.charge() };
    world.cluster.committed.lock().unwrap().clear();
    world.cluster.receipts.lock().unwrap().clear();
    assert_eq!(server.remind(&lost).await.unwrap(), Reregistered { newest: 1, has_regained: true });
    assert!(world.cluster.committed.lock().unwrap().contains(&world.manifest.head_hash));
    assert_eq!(server.remind(&lost).await.unwrap(), Reregistered { newest: 1, has_regained: false });
    let signed =
        |cluster: &MockCluster| -> usize { cluster.receipts.lock().unwrap().iter().map(|it| it.packs.len()).sum() };
    assert_eq!(signed(&world.cluster), world.packs.len());
    let declaration = strongroom_core::receipt::manifest_entry(SOURCE, strongroom_core::receipt::CONFIRMS_MANIFESTS);
    let confirmations = std::mem::take(&mut *world.cluster.confirmations.lock().unwrap());
    assert!(confirmations.iter().any(|it| it.packs.len() == 2 && it.packs.contains(&declaration)));
    world.cluster.receipts.lock().unwrap().clear();
    // Repeated requests for a receipt yield only one receipt. The depot throttles receipts because the coordinator
    // would never stop asking if one of the packs were missing here.
    for _ in 0..2 {
        server.remind(&Assignment { unsigned: vec![1], ..world.charge() }).await.unwrap();
        assert_eq!(signed(&world.cluster), world.packs.len());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_agent_cannot_read_and_a_reader_cannot_write() {
    let (world, server) = uploaded_world().await;
    let pack = world.packs[0].pack;
    let (agents, others) = (remote(&server, "agent", 1), remote(&server, "depot", 3));
    let read = tokio::task::spawn_blocking(move || {
        let refused = agents.backend().read_pack(pack, 0, 100).unwrap_err();
        assert_eq!(refused.code(), Code::GroupRefused, "{refused}");
        assert!(matches!(others.backend().put_manifest(SOURCE, 2, b"x"), Err(BackendError::OnlyRead)));
        let unknown = others.backend().read_pack(PackId([9; 16]), 0, 1);
        assert!(matches!(unknown, Err(BackendError::NoPack { .. })));
        others.backend().read_pack(pack, 7, 1_000_000).unwrap()
    });
    assert_eq!(read.await.unwrap(), world.depot().backend().read_pack(pack, 7, 1_000_000).unwrap());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_pack_is_replaced_by_another_depots_copy() {
    let (world, server) = uploaded_world().await;
    let pack = world.packs[1].pack;
    let disk = SimDisk::from_seed(4);
    let corrupt = world.domain.depot(Arc::new(disk.clone())).unwrap();
    let other = world.serve_at(corrupt.clone());
    let assignment = world.charge();
    other.fill(assignment.clone(), vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap();
    let path = pack_path(pack);
    let mut bytes = disk.read(&path, u64::MAX).unwrap();
    bytes[1_000] ^= 1;
    durable_replace(&(Arc::new(disk.clone()) as _), &path, &bytes).unwrap();
    assert!(scrub_pack(corrupt.backend().as_ref(), pack, None).unwrap().is_some());

    // No peer has an intact copy, so the damaged pack is kept: most of it can still be read.
    let sealed = &world.packs[1];
    let damaged = Damage { packs: vec![PackRef { pack, bytes: sealed.bytes, root: sealed.root }], ..Damage::default() };
    assert_eq!(other.mend(assignment.clone(), Vec::new(), damaged.clone()).await.unwrap(), damaged);
    assert_eq!(disk.read(&path, u64::MAX).unwrap(), bytes);

    assert_eq!(other.mend(assignment, vec![(OTHER, remote(&server, "depot", 3))], damaged).await.unwrap().files(), 0);
    world.assert_intact_at(&corrupt);
    assert_eq!(disk.read(&format!("damaged/{pack}.pack"), u64::MAX).unwrap(), bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_cannot_exceed_its_size_limit() {
    let mut world = World::new(3, 700_000);
    world.limits.source_bytes_max = Some(world.packs[0].bytes * 5 / 2);
    let server = world.serve();
    let shipping = world.shipping(1, false);
    shipping.close();
    assert_eq!(refused(&shipping, dial(&server, 1)).await, Code::NoSpace);
    assert_eq!(world.cluster.agent_reported("beyond its quota").await, IncidentKind::RefusedUpload);
    let packs = || world.depot().backend().list_packs().unwrap().items.len();
    // The refusal may arrive before the background syncs have stored the packs.
    wait::until_async("two stored packs", async || packs() >= 2).await;
    assert_eq!(packs(), 2);
    // Packs that are already stored do not count twice towards the source's size limit.
    drop(server);
    world.limits.source_bytes_max = Some(world.bytes());
    let shipping = world.shipping(2, true);
    shipping.close();
    carry(&shipping, dial(&world.serve(), 1)).await.0.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_depot_keeps_its_minimum_free_space_and_resumes_when_space_is_freed() {
    let mut world = World::new(3, 700_000);
    world.limits.free_bytes_min = 10_000_000;
    world.disk.set_capacity(11_000_000);
    let server = world.serve();
    assert_eq!(refused(&world.shipping(1, false), dial(&server, 1)).await, Code::NoSpace);
    assert_eq!(world.cluster.agent_reported("down to the floor").await, IncidentKind::RefusedUpload);
    assert!(world.disk.free_space().unwrap() >= 10_000_000 && world.cluster.receipts.lock().unwrap().is_empty());
    world.disk.set_capacity(u64::MAX);
    let shipping = world.shipping(2, true);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    carry(&shipping, dial(&server, 1)).await.0.unwrap();
    world.assert_intact();
}
