//! A depot daemon that extends a room's repository in place.

use std::path::Path;

use strongroom_core::id::SnapshotId;
use strongroom_host::segments::SegmentName;
use strongroom_platform::disk::RealDisk;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Role as CopyRole};
use tempfile::TempDir;

use super::super::keyrings::{KeyringState, StoredKeyring, store_keyring};
use super::object_store::{Bucket, Daemon, settings, upload};
use super::*;
use crate::backend::{Backend, Deletion, DirectoryBackend};
use crate::daemon::Layout;
use crate::discover::repositories;
use crate::gc::Collector;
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

pub(super) fn on_directory(world: &World) -> (TempDir, Depot, Daemon) {
    let directory = tempfile::tempdir().unwrap();
    let room = create_room(world, Arc::new(DirectoryBackend::new(Arc::new(RealDisk::open(directory.path()).unwrap()))));
    let daemon = start_in(&directory);
    (directory, room, daemon)
}

fn start_in(directory: &TempDir) -> Daemon {
    let mut settings = settings(None);
    settings.layout = Layout::Shared;
    settings.directory = Some(Path::new("..").join(directory.path().file_name().unwrap()));
    Daemon::open(&settings)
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

#[test]
fn a_source_that_has_only_journal_segments_is_found_after_a_restart() {
    let world = World::new(1, 1_000);
    let (_directory, room, daemon) = on_directory(&world);
    let name = SegmentName { base_sequence: 4, base: SnapshotId([4; 16]), number: 1 };
    room.backend().put_segment(SOURCE, name, b"segment").unwrap();

    let depot = daemon.depot(SOURCE).unwrap();
    let collector = Collector { depot: &depot, source: SOURCE, signers: &[] };
    assert_eq!(collector.inventory().unwrap().packs, 1);
    collector.remove_all(CopyRole::Erased, &mut || true).unwrap();
    assert_eq!(room.backend().list_segments(SOURCE, 0).unwrap(), []);
}

#[test]
fn an_erasure_deletes_what_a_removed_copy_has_left() {
    let world = World::new(1, 1_000);
    let (directory, room, daemon) = on_directory(&world);
    for (source, pack) in [(SOURCE, PackId([1; 16])), (EARLIER, PackId([2; 16]))] {
        world.domain.put_as(&room, (source, pack), &frames(&bodies(1, 1, 100))).unwrap();
        room.backend().quarantine(pack).unwrap();
        room.backend().put_erasures(source, b"erasures").unwrap();
    }
    assert!(daemon.depot(SOURCE).is_none());

    assert_eq!(daemon.repositories.erase_hidden(SOURCE, Domain::id()).unwrap(), Deletion::Done);
    let has_erasures = |source| room.backend().read_erasures(source).unwrap().is_some();
    assert_eq!([SOURCE, EARLIER].map(has_erasures), [false, true]);
    assert_eq!(std::fs::read_dir(directory.path().join("damaged")).unwrap().count(), 1);
}

/// Uploads a snapshot, corrupts its pack's header at an offset, and lets a restarted daemon delete it.
async fn delete_with_corrupt_header(offset: u64, delete: impl Fn(Collector<'_>)) {
    let world = World::new(1, 1_000);
    let (directory, room, daemon) = on_directory(&world);
    upload(&world, &daemon.serve(&world), 1).await;
    let disk = RealDisk::open(directory.path()).unwrap();
    disk.open_update(&pack_path(world.packs[0].pack)).unwrap().write_at(offset, &[0xff; 4]).unwrap();

    let restarted = start_in(&directory);
    let depot = restarted.depot(SOURCE).unwrap();
    let collector = Collector { depot: &depot, source: SOURCE, signers: std::slice::from_ref(&world.cluster.signer) };
    assert_eq!(collector.packs().unwrap(), []);
    delete(collector);
    let left: Vec<_> = room.backend().list_packs().unwrap().items.iter().map(|it| it.pack).collect();
    assert_eq!((left, room.sequences(SOURCE).unwrap()), (vec![EARLIER_PACK], vec![]));
}

/// Offsets in a pack's header: its magic number, and the id of its source.
const HEADER_OFFSETS: [u64; 2] = [0, 40];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_removal_of_a_copy_deletes_a_pack_whose_header_is_corrupt() {
    for offset in HEADER_OFFSETS {
        delete_with_corrupt_header(offset, |collector| {
            collector.remove_all(CopyRole::Surplus, &mut || true).unwrap();
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_deletes_a_pack_whose_header_is_corrupt() {
    let (collected, mut order) = (Sequences::range(1, 1), ExtendedOrder::default());
    order.basic.tombstones.collected = collected.clone();
    for offset in HEADER_OFFSETS {
        delete_with_corrupt_header(offset, |collector| {
            // The first pass finds the pack, and the second deletes it.
            for _ in 0..2 {
                let garbage = collector.survey(&collector.packs().unwrap(), &collected, 1).unwrap();
                collector.sweep_files(&garbage.collected, &collected, &order, &mut || true).unwrap();
            }
        })
        .await;
    }
}

#[test]
fn a_source_cannot_claim_the_pack_of_another() {
    let world = World::new(1, 1_000);
    let (_directory, _room, daemon) = on_directory(&world);
    let depot = daemon.repositories.of(SOURCE, Domain::id(), CipherSuite::Blake3).unwrap();
    depot.view().unwrap().claim(&[EARLIER_PACK].into()).unwrap();
    assert_eq!(depot.backend().list_packs().unwrap().items, []);
}
