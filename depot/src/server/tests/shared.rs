//! A depot daemon that extends a room's repository in place.

use std::path::Path;

use strongroom_platform::disk::RealDisk;
use tempfile::TempDir;

use super::super::keyrings::{KeyringState, StoredKeyring, store_keyring};
use super::object_store::{Bucket, Daemon, settings, upload};
use super::*;
use crate::backend::{Backend, DirectoryBackend};
use crate::daemon::Layout;
use crate::discover::repositories;
use crate::testing::frames;

/// A source that the room has backed up already, and its pack.
const EARLIER: SourceId = SourceId([7; 16]);
const EARLIER_PACK: PackId = PackId([7; 16]);

/// Returns a keyring for `source` with the same epochs as the test source's keyring.
fn keyring_of(world: &World, source: SourceId) -> Keyring {
    let (signer, entropy) = (&world.cluster.signer, SimEntropy::from_seed(8));
    keyring(signer).for_source(source, &IdKey::from_bytes([2; 32]), signer, &entropy).unwrap()
}

/// Writes the repository of a room that has backed up one source.
fn create_room(world: &World, backend: Arc<dyn Backend>) -> Depot {
    let room = Depot::create(backend, DepotFormat { profile: CipherSuite::Blake3, domain: Domain::id() }).unwrap();
    world.domain.put_as(&room, (EARLIER, EARLIER_PACK), &frames(&bodies(1, 1, 100))).unwrap();
    room.backend().put_manifest(EARLIER, 1, b"manifest").unwrap();
    room.put_keyring(&keyring_of(world, EARLIER)).unwrap();
    room
}

fn on_directory(world: &World) -> (TempDir, Depot, Daemon) {
    let directory = tempfile::tempdir().unwrap();
    let room = create_room(world, Arc::new(DirectoryBackend::new(Arc::new(RealDisk::open(directory.path()).unwrap()))));
    let mut settings = settings(None);
    settings.layout = Layout::Shared;
    settings.directory = Some(Path::new("..").join(directory.path().file_name().unwrap()));
    (directory, room, Daemon::open(&settings))
}

async fn is_extended_in_place_and_read_by_source(world: &World, room: &Depot, daemon: &Daemon) {
    assert!(daemon.depot(SOURCE).is_none() && daemon.depot(EARLIER).is_some());
    let server = daemon.serve(world);
    upload(world, &server, 1).await;
    assert_eq!(room.backend().list_packs().unwrap().items.len(), world.packs.len() + 1);
    assert_eq!(room.sequences(SOURCE).unwrap(), [1]);
    let (own, merged) = (keyring(&world.cluster.signer), room.read_keyring().unwrap().unwrap());
    assert!(own.grows_into(&merged) && keyring_of(world, EARLIER).grows_into(&merged));
    world.assert_intact_at(&daemon.depot(SOURCE).unwrap());
    assert_eq!(daemon.scrub(world).await, Damage::default());

    let reader = remote(&server, "depot", 3);
    let read = tokio::task::spawn_blocking(move || {
        assert!(matches!(reader.backend().read_pack(EARLIER_PACK, 0, 1), Err(BackendError::NoPack { .. })));
        (reader.backend().list_packs().unwrap().items.len(), reader.read_keyring().unwrap())
    });
    assert_eq!(read.await.unwrap(), (world.packs.len(), Some(own)));
    let replica = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let others = vec![(OTHER, remote(&server, "depot", 3))];
    world.serve_at(replica.clone()).fill(world.charge(), others).await.unwrap();
    world.assert_intact_at(&replica);

    let (foreign, domain) = (SourceId([9; 16]), DomainId([9; 16]));
    daemon.repositories.of(foreign, domain, CipherSuite::Fips).unwrap();
    let (all, failed) = daemon.repositories.all();
    assert_eq!((all.iter().map(|it| it.source).collect(), failed), (vec![SOURCE, EARLIER, foreign], 0));
    let found = repositories(daemon.directory.path().to_str().unwrap()).unwrap();
    let names: Vec<&str> = found.iter().map(|it| it.name.as_str()).collect();
    assert_eq!(names, [names[0], &format!("{}/{domain}/{foreign}", names[0])]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rooms_directory_is_extended_in_place_and_read_by_source() {
    let world = World::new(2, 300_000);
    let (_directory, room, daemon) = on_directory(&world);
    is_extended_in_place_and_read_by_source(&world, &room, &daemon).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn slow_a_rooms_bucket_is_extended_in_place_and_read_by_source() {
    let Some(bucket) = Bucket::start("server::shared::a_rooms_bucket_is_extended", "") else { return };
    let world = World::new(2, 300_000);
    let room = create_room(&world, bucket.backend("room"));
    let mut settings = settings(Some(bucket.url("room")));
    settings.layout = Layout::Shared;
    is_extended_in_place_and_read_by_source(&world, &room, &Daemon::open(&settings)).await;
}

#[test]
fn concurrent_uploads_lose_no_keys_and_a_contradicting_keyring_is_refused() {
    let world = World::new(1, 1_000);
    let (_directory, room, daemon) = on_directory(&world);
    let view = |source| daemon.repositories.of(source, Domain::id(), CipherSuite::Blake3).unwrap();
    let uploads: Vec<_> =
        (10..18).map(|byte| SourceId([byte; 16])).map(|it| (view(it), keyring_of(&world, it))).collect();
    std::thread::scope(|scope| {
        for (depot, keyring) in &uploads {
            scope.spawn(move || store_keyring(depot, keyring).unwrap());
        }
    });
    let merged = room.read_keyring().unwrap().unwrap();
    assert_eq!(merged.sources().count(), uploads.len() + 1);

    let (id_key, entropy) = (IdKey::from_bytes([9; 32]), SimEntropy::from_seed(9));
    let contradicting = merged.for_source(EARLIER, &id_key, &world.cluster.signer, &entropy).unwrap();
    assert_eq!(store_keyring(&view(EARLIER), &contradicting).unwrap_err().code, Code::GroupRefused);
    assert_eq!(
        StoredKeyring::read(&room).unwrap(),
        Some(StoredKeyring { keyring: merged, files: KeyringState::Intact })
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_repairs_its_own_files_and_cannot_replace_those_of_another() {
    let world = World::new(1, 300_000);
    let (directory, room, daemon) = on_directory(&world);
    let peer = world.serve();
    upload(&world, &peer, 1).await;
    upload(&world, &daemon.serve(&world), 1).await;
    let disk = RealDisk::open(directory.path()).unwrap();
    // Corrupt the source id in the pack's header, and the whole keyring.
    disk.open_update(&pack_path(world.packs[0].pack)).unwrap().write_at(40, &[0xff]).unwrap();
    std::fs::write(directory.path().join(&keyring_paths()[0]), "corrupt").unwrap();
    let damage = daemon.scrub(&world).await;
    assert_eq!((damage.packs.len(), damage.keyring), (1, true));
    let others = vec![(OTHER, remote(&peer, "depot", 3))];
    assert_eq!(daemon.serve(&world).mend(world.charge(), others, damage).await.unwrap(), Damage::default());
    let view = daemon.depot(SOURCE).unwrap();
    world.assert_intact_at(&view);
    assert!(room.read_keyring().unwrap().unwrap().sources().eq([SOURCE, EARLIER]));

    assert!(matches!(view.backend().receive_pack(SOURCE, EARLIER_PACK, 0), Err(BackendError::PackExists { .. })));
}
