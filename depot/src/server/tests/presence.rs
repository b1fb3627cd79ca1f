//! Tests of bulk pack lookups in a depot that has scanned its directories.

use strongroom_core::upload::Found;
use strongroom_platform::disk::RealDisk;

use super::*;
use crate::backend::{DirectoryBackend, PackIntake as _, RepositoryReader as _};
use crate::server::presence::{BULK_LOOKUP_MIN, Presence};

/// Uploads all packs and obtains a receipt. Returns the number of bytes that had to be sent.
async fn upload_packs(world: &World, server: &Arc<Server>, epoch: u64) -> u64 {
    let shipping = world.shipping(epoch, true);
    shipping.close();
    carry(&shipping, dial(server, 1)).await.0.unwrap();
    world.read()
}

fn recovered(world: &World) -> Depot {
    let depot = world.depot();
    depot.backend().recover().unwrap();
    depot
}

#[tokio::test(flavor = "multi_thread")]
async fn only_missing_or_truncated_packs_are_sent_after_a_bulk_lookup() {
    let world = World::new(BULK_LOOKUP_MIN + 1, 100);
    let depot = recovered(&world);
    assert!(world.packs.iter().all(|it| depot.backend().is_known_absent(it.pack)));
    let server = world.serve_at(depot);
    assert_eq!(upload_packs(&world, &server, 1).await, world.bytes());
    assert_eq!(upload_packs(&world, &server, 2).await, 0, "received packs are not sent again");
    assert_eq!(upload_packs(&world, &world.serve(), 3).await, 0, "the lookup checks the disk");

    let server = world.serve_at(recovered(&world));
    let (gone, short) = (&world.packs[0], &world.packs[1]);
    world.disk.remove(&pack_path(gone.pack)).unwrap();
    world.disk.open_update(&pack_path(short.pack)).unwrap().set_len(short.bytes - 1).unwrap();
    assert_eq!(upload_packs(&world, &server, 4).await, gone.bytes + short.bytes);
}

#[tokio::test(flavor = "multi_thread")]
async fn packs_that_were_copied_in_by_hand_are_sent_once_more_at_worst() {
    let world = World::new(BULK_LOOKUP_MIN, 100);
    let depot = recovered(&world);
    let server = world.serve_at(depot.clone());
    upload_packs(&world, &world.serve(), 1).await;
    let seen = depot.backend().open_pack(world.packs[0].pack).unwrap();
    assert_eq!(upload_packs(&world, &server, 2).await, world.bytes() - seen.bytes().unwrap());
    assert!(
        world.disk.list(&format!("incoming/{SOURCE}")).unwrap().iter().all(|part| part.len == 0),
        "no pack is stored twice"
    );
    assert_eq!(upload_packs(&world, &server, 3).await, 0);
}

#[test]
fn a_pack_known_to_be_absent_resumes_from_its_partial_file() {
    let (world, pack) = (World::new(1, 100), PackId([7; 16]));
    world.depot().backend().receive_pack(SOURCE, pack, 0).unwrap().write(&vec![0; 1_500_000]).unwrap();
    let depot = recovered(&world);
    let presence = Presence { backend: depot.backend().as_ref(), source: SOURCE, has_parts: true };
    assert_eq!(
        presence.of(&[(pack, MerkleRoot([0; 32])); BULK_LOOKUP_MIN]),
        vec![Ok(Found::Part(1 << 20)); BULK_LOOKUP_MIN]
    );
}

#[test]
fn a_partial_file_hard_linked_to_a_stored_pack_is_not_truncated() {
    let (folder, pack) = (tempfile::tempdir().unwrap(), PackId([7; 16]));
    let backend = DirectoryBackend::new(Arc::new(RealDisk::open(folder.path()).unwrap()));
    let mut sink = backend.receive_pack(SOURCE, pack, 0).unwrap();
    sink.write(b"records").unwrap();
    let incoming = std::fs::read_dir(folder.path().join(format!("incoming/{SOURCE}")));
    let part = incoming.unwrap().next().unwrap().unwrap().path();
    sink.commit().unwrap();
    std::fs::hard_link(folder.path().join(pack_path(pack)), part).unwrap();

    drop(backend.receive_pack(SOURCE, pack, 0).unwrap());
    assert_eq!(backend.read_pack(pack, 0, 7).unwrap(), b"records");
}
