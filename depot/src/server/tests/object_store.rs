//! The server, the scrub and discovery with a depot whose repositories are in a bucket of `SeaweedFS`.

use strongroom_host::Home;
use strongroom_host::program::ExitError as _;
use strongroom_platform::clock::SystemClock;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Order};
use strongroom_testkit::emulator::{Emulator, s3_credentials};
use tempfile::TempDir;

use super::super::keyrings::{KeyringState, StoredKeyring};
use super::*;
use crate::backend::object::ObjectLocation;
use crate::backend::{ObjectBackend, RepositoryWriter as _};
use crate::daemon::scrubbing::slice;
use crate::daemon::{Repositories, Settings};
use crate::discover::repositories;
use crate::gc::Collector;

const LOCKED: &str = "x-amz-bucket-object-lock-enabled: true\r\n";

/// A running object store emulator with a bucket named `depot`.
pub(super) struct Bucket {
    server: Emulator,
    credentials: (TempDir, String),
}

impl Bucket {
    pub(super) fn start(test: &str, headers: &str) -> Option<Self> {
        let server = Emulator::seaweedfs(test)?;
        server.make_bucket("depot", headers);
        let bucket = Self { server, credentials: s3_credentials() };
        // Warm up the store. SeaweedFS delays its second PUT until about 15 s after it starts, which is longer than a
        // depot's timeout for opening an upload.
        for sequence in 1..=2 {
            bucket.backend("warm-up").put_manifest(SOURCE, sequence, b"warm-up").unwrap();
        }
        Some(bucket)
    }

    pub(super) fn url(&self, prefix: &str) -> String {
        let (address, credentials) = (self.server.address, &self.credentials.1);
        format!("s3://depot/{prefix}?endpoint=http://{address}&credentials_file={credentials}")
    }

    pub(super) fn backend(&self, prefix: &str) -> Arc<ObjectBackend> {
        let location = ObjectLocation::parse(&self.url(prefix)).unwrap();
        Arc::new(ObjectBackend::open(&location, Arc::new(SystemClock)).unwrap())
    }

    /// Sends the object store an HTTP request without a body. `path` names a file of the test source, under the bucket
    /// prefix `p`.
    fn request(&self, method: &str, path: &str) -> String {
        let (status, response) = self.server.ask(method, &format!("/depot/p/{}/{SOURCE}/{path}", Domain::id()), "");
        assert!((200..300).contains(&status), "{response}");
        response
    }

    fn retained_until(&self, pack: PackId) -> String {
        self.locked_until(&pack_path(pack))
    }

    fn locked_until(&self, path: &str) -> String {
        let response = self.request("HEAD", path).to_lowercase();
        response.lines().find_map(|line| line.strip_prefix("x-amz-object-lock-retain-until-date:")).unwrap().to_owned()
    }
}

/// The storage of a depot daemon.
pub(super) struct Daemon {
    pub(super) directory: TempDir,
    pub(super) repositories: Arc<Repositories>,
}

pub(super) fn settings(store: Option<String>) -> Settings {
    let address = "127.0.0.1:0".to_owned();
    let mut settings = Settings::new("vault".into(), (address.clone(), address), 1 << 40, Vec::new());
    settings.store = store;
    settings
}

impl Daemon {
    pub(super) fn open(settings: &Settings) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(directory.path()).unwrap();
        home.write_settings(settings).unwrap();
        let repositories = Arc::new(Repositories::open(&home, settings, Arc::new(SystemClock)).unwrap());
        Self { directory, repositories }
    }

    pub(super) fn serve(&self, world: &World) -> Arc<Server> {
        world.serve_from(Arc::clone(&self.repositories) as _)
    }

    pub(super) fn depot(&self, source: SourceId) -> Option<Depot> {
        self.repositories.find(source, Domain::id(), CipherSuite::Blake3).unwrap()
    }

    /// Scrubs the test source's files, and returns the damage found.
    pub(super) async fn scrub(&self, world: &World) -> Damage {
        let (all, failed) = self.repositories.all();
        assert_eq!(failed, 0);
        let stored = all.iter().find(|stored| stored.source == SOURCE).unwrap();
        let mut damage = Damage::default();
        for number in world.packs.iter().map(|pack| pack.pack.0[0]).chain([1]).collect::<BTreeSet<u8>>() {
            slice::read(stored, number, true, &mut damage).await.unwrap();
        }
        damage
    }
}

/// Uploads the packs, the manifest and a keyring.
pub(super) async fn upload(world: &World, server: &Arc<Server>, epoch: u64) {
    let shipping = world.shipping(epoch, true);
    shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
    shipping.close();
    carry(&shipping, dial(server, 1)).await.0.unwrap();
    upload_keyring(server, &keyring(&world.cluster.signer), epoch + 1).await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_an_interrupted_upload_reaches_the_bucket_and_is_replicated_and_discovered() {
    let Some(bucket) = Bucket::start("server::object_store::an_interrupted_upload", "") else { return };
    // Larger than one part of a multipart upload.
    let world = World::new(1, 9_000_000);
    let daemon = Daemon::open(&settings(Some(bucket.url("p"))));
    assert!(daemon.depot(SOURCE).is_none());
    assert!(carry(&world.shipping(1, false), dial_breaking(&daemon.serve(&world), 8_000_000)).await.0.is_err());
    world.read();
    let server = daemon.serve(&world);
    upload(&world, &server, 2).await;
    assert!(world.read() < world.bytes(), "the upload was resumed");
    assert_eq!(world.cluster.receipts.lock().unwrap().len(), 1);
    let depot = daemon.depot(SOURCE).unwrap();
    world.assert_intact_at(&depot);
    assert_eq!(StoredKeyring::read(&depot).unwrap().unwrap().files, KeyringState::Intact);
    let staged = daemon.directory.path().join(format!("data/incoming/{SOURCE}"));
    assert_eq!(std::fs::read_dir(staged).unwrap().count(), 0);

    let second = Daemon::open(&settings(Some(bucket.url("q"))));
    let filled = second.serve(&world).fill(world.charge(), vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap();
    assert_eq!(filled, Replicated { snapshots: 1, bytes: world.bytes() });
    world.assert_intact_at(&second.depot(SOURCE).unwrap());

    let path = format!("p/{}/{SOURCE}", Domain::id());
    let urls = ["p", &format!("p/{}", Domain::id()), &path].map(|prefix| bucket.url(prefix));
    let directories = ["", "data"].map(|name| daemon.directory.path().join(name).display().to_string());
    for location in urls.iter().chain(&directories) {
        let found = repositories(location).unwrap();
        let [found] = found.as_slice() else { panic!("{location}: {} repositories", found.len()) };
        assert_eq!((&found.name, &found.keyring_domains), (&format!("s3://depot/{path}"), &vec![Domain::id()]));
        assert_eq!(found.backend.read_manifest(SOURCE, 1).unwrap(), world.manifest.bytes);
    }
    assert_eq!(repositories(&bucket.url("empty")).err().unwrap().code(), Code::NoRoom);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_the_scrub_repairs_objects_and_does_not_treat_an_outage_as_damage() {
    let Some(bucket) = Bucket::start("server::object_store::the_scrub_repairs_objects", LOCKED) else { return };
    let world = World::new(2, 300_000);
    let peer = world.serve();
    upload(&world, &peer, 1).await;
    let daemon = Daemon::open(&settings(Some(bucket.url("p") + "&lock=compliance&lock_days=1&retry_seconds=2")));
    upload(&world, &daemon.serve(&world), 1).await;
    // Start a new server, because a server repairs nothing while it has an open upload.
    let server = daemon.serve(&world);
    assert_eq!(daemon.scrub(&world).await, Damage::default());
    let repair = async |damage| server.mend(world.charge(), vec![(OTHER, remote(&peer, "depot", 3))], damage).await;

    bucket.request("PUT", &pack_path(world.packs[0].pack));
    bucket.request("DELETE", &pack_path(world.packs[1].pack));
    bucket.request("PUT", &keyring_paths()[1]);
    let damage = daemon.scrub(&world).await;
    assert_eq!((damage.packs.len(), damage.keyring), (2, true));
    assert_eq!(repair(damage).await.unwrap(), Damage::default());

    bucket.request("PUT", &manifest_path(1));
    let damage = daemon.scrub(&world).await;
    assert_eq!(damage, Damage { manifests: [1].into(), ..Damage::default() });
    assert_eq!(repair(damage).await.unwrap(), Damage::default());
    assert_eq!(daemon.scrub(&world).await, Damage::default());
    world.assert_intact_at(&daemon.depot(SOURCE).unwrap());

    let (all, _) = daemon.repositories.all();
    drop(bucket);
    let mut damage = Damage::default();
    assert_eq!(slice::read(&all[0], 1, true, &mut damage).await, None);
    assert_eq!(damage, Damage::default());
    assert_eq!(refused(&world.shipping(3, true), dial(&server, 1)).await, Code::Busy);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_a_new_manifest_extends_the_retention_of_the_older_packs_that_it_needs() {
    let Some(bucket) = Bucket::start("server::object_store::a_new_manifest_extends", LOCKED) else { return };
    let world = World::new(2, 1_000);
    let locking =
        |days: u32| Daemon::open(&settings(Some(format!("{}&lock=compliance&lock_days={days}", bucket.url("p")))));
    let daemon = locking(1);
    upload(&world, &daemon.serve(&world), 1).await;
    let (needed, dropped) = (world.packs[0].pack, world.packs[1].pack);
    let before = [needed, dropped].map(|pack| bucket.retained_until(pack));

    let second = world.domain.manifest_dropping(2, Some(world.manifest.head_hash), &[], vec![dropped]);
    world.cluster.committed.lock().unwrap().insert(second.head_hash);
    let bytes = second.bytes.len() as u64;
    let spool = Spool { objects: BTreeMap::from([(Object::Manifest(2), second.bytes)]), read: AtomicU64::new(0) };
    let shipping =
        Shipping::new(Opening { source: SOURCE, upload: UploadId([5; 16]), epoch: 5, base: 1 }, Arc::new(spool));
    shipping.add(UploadItem::Manifest(2), bytes);
    shipping.close();
    let daemon = locking(30);
    carry(&shipping, dial(&daemon.serve(&world), 1)).await.0.unwrap();
    assert!(bucket.retained_until(needed) > before[0]);
    assert_eq!(bucket.retained_until(dropped), before[1]);
}

#[test]
fn slow_the_locks_of_segments_are_renewed_unless_they_are_absorbed_or_forgotten() {
    let Some(bucket) = Bucket::start("server::object_store::the_locks_of_segments", LOCKED) else { return };
    let locking =
        |days: u32| Daemon::open(&settings(Some(format!("{}&lock=compliance&lock_days={days}", bucket.url("p")))));
    let (domain, daemon) = (Domain::new(CipherSuite::Blake3, 1), locking(1));
    let (depot, mut previous) = (daemon.repositories.of(SOURCE, Domain::id(), CipherSuite::Blake3).unwrap(), None);
    let paths = [1_u8, 2, 3, 4].map(|base| {
        let manifest = domain.manifest(base.into(), previous, &[]);
        previous = Some(manifest.head_hash);
        depot.put_manifest(&manifest.bytes).unwrap();
        let (name, bytes) = domain.segments(base, 1).remove(0);
        depot.backend().put_segment(SOURCE, name, &bytes).unwrap();
        format!("journal/{SOURCE}/{}", name.file_name())
    });
    let locks = || paths.each_ref().map(|path| bucket.locked_until(path));
    let before = locks();

    let mut order = ExtendedOrder::from(Order { newest: 4, lock_days_min: Some(400), ..Order::default() });
    order.absorbing = Sequences::range(3, 3);
    order.basic.tombstones.forgotten = Sequences::range(1, 1);
    let daemon = locking(30);
    let collector = Collector { depot: &daemon.depot(SOURCE).unwrap(), source: SOURCE, signers: &domain.signers() };
    collector.renew_all_locks(&order, WallTime(0)).unwrap();
    let [forgotten, absorbed, never_absorbed, open] = locks();
    assert_eq!([forgotten, absorbed], before[..2]);
    assert!(open > before[3] && never_absorbed.trim()[..4] > open.trim()[..4], "{open} {never_absorbed}");
}

#[test]
fn slow_a_depot_does_not_start_on_an_unsuitable_store() {
    let Some(bucket) = Bucket::start("server::object_store::a_depot_does_not_start", "") else { return };
    let directory = tempfile::tempdir().unwrap();
    let home = Home::open(directory.path()).unwrap();
    let refusal = |url| Repositories::open(&home, &settings(Some(url)), Arc::new(SystemClock)).err().unwrap();
    let no_lock = refusal(bucket.url("p") + "&lock=governance&lock_days=1");
    assert_eq!(no_lock.to_string(), "the bucket of s3://depot/p has no Object Lock");
    assert!(no_lock.code() == Code::DepotRefused && no_lock.next_step().contains("lock_days"));
    assert_eq!(refusal(bucket.url("p") + "&colour=red").code(), Code::Usage);
    std::fs::write(&bucket.credentials.1, "AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=wrong\n").unwrap();
    assert_eq!(refusal(bucket.url("p")).code(), Code::DepotRefused);
    assert!(bucket.backend("p").check().is_err());
}
