//! Tests of corrupt or outdated keyrings and manifests, with honest peers.

use super::super::keyrings::{KeyringState, StoredKeyring, store_keyring};
use super::*;

/// Returns a copy of the keyring with one more signer.
fn grown(keyring: &Keyring) -> Keyring {
    let mut grown = keyring.clone();
    grown.add_signer(SOURCE, SigningKey::from_seed(CipherSuite::Blake3, &[5; 32]).unwrap().verifying_key()).unwrap();
    grown
}

#[test]
fn corruption_of_any_byte_of_a_keyring_or_its_spare_is_detected_and_repaired() {
    let world = World::new(1, 1_000);
    let (depot, own) = (world.depot(), keyring(&world.cluster.signer));
    store_keyring(&depot, &own).unwrap();
    let mut unseen = 0;
    for (path, files) in keyring_paths().into_iter().zip([KeyringState::KeyringCorrupt, KeyringState::SpareCorrupt]) {
        let sound = world.disk.read(&path, u64::MAX).unwrap();
        for at in 0..sound.len() {
            let mut corrupt = sound.clone();
            corrupt[at] ^= 1;
            replace(&world.disk, &path, &corrupt);
            unseen += usize::from(matches!(depot.read_keyring(), Ok(Some(read)) if read != own));
            let kept = StoredKeyring::read(&depot).unwrap();
            assert_eq!(kept, Some(StoredKeyring { keyring: own.clone(), files }), "{path} at {at}");
            store_keyring(&depot, &own).unwrap();
            assert_eq!(world.disk.read(&path, u64::MAX).unwrap(), sound);
        }
    }
    assert!(unseen > 100, "corruption can't be detected from the keyring alone");
}

#[test]
fn a_keyring_written_by_hand_is_used_and_gets_a_spare() {
    let world = World::new(1, 1_000);
    let (depot, first) = (world.depot(), keyring(&world.cluster.signer));
    for keyring in [first.clone(), grown(&first)] {
        depot.put_keyring(&keyring).unwrap();
        assert_eq!(StoredKeyring::read(&depot).unwrap().unwrap().files, KeyringState::NoSpare);
        store_keyring(&depot, &keyring).unwrap();
        assert_eq!(StoredKeyring::read(&depot).unwrap(), Some(StoredKeyring { keyring, files: KeyringState::Intact }));
    }
    world.disk.remove(&keyring_paths()[0]).unwrap();
    store_keyring(&depot, &first).unwrap();
    assert_eq!(depot.read_keyring().unwrap(), Some(grown(&first)), "an older keyring removes no key");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyring_with_a_corrupt_spare_is_trusted_only_if_a_peer_has_the_same() {
    let (world, server) = uploaded_world().await;
    let sound = String::from_utf8(keyring(&world.cluster.signer).to_json().unwrap()).unwrap();
    for (text, left) in [(sound.replace("\"DE\"", "\"DD\""), 1), (sound, 0)] {
        let (disk, [path, spare]) = (SimDisk::from_seed(4), keyring_paths());
        let other = world.serve_at(world.domain.depot(Arc::new(disk.clone())).unwrap());
        disk.create_dir_all("keys").unwrap();
        replace(&disk, &path, text.as_bytes());
        replace(&disk, &spare, b"rot");
        let repair = |others| other.mend(world.charge(), others, Damage { keyring: true, ..Damage::default() });
        assert_eq!(repair(Vec::new()).await.unwrap().files(), 1);
        assert_eq!(repair(vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap().files(), left);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_keyring_and_spare_are_restored_from_a_peers_spare() {
    let (world, server) = uploaded_world().await;
    replace(&world.disk, &keyring_paths()[0], b"rot");
    let empty = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let (other, damage) = (world.serve_at(empty.clone()), Damage { keyring: true, ..Damage::default() });
    assert_eq!(other.mend(world.charge(), Vec::new(), damage.clone()).await.unwrap(), damage);
    let left = other.mend(world.charge(), vec![(OTHER, remote(&server, "depot", 3))], damage).await.unwrap();
    assert_eq!((left.files(), empty.read_keyring().unwrap()), (0, Some(keyring(&world.cluster.signer))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_newer_keyring_nor_a_corrupt_manifest_prevents_replication() {
    let (world, server) = uploaded_world().await;
    let (disk, newer) = (SimDisk::from_seed(4), grown(&keyring(&world.cluster.signer)));
    let depot = world.domain.depot(Arc::new(disk.clone())).unwrap();
    store_keyring(&depot, &newer).unwrap();
    let (other, others) = (world.serve_at(depot.clone()), || vec![(OTHER, remote(&server, "depot", 3))]);
    assert_eq!(other.fill(world.charge(), others()).await.unwrap().snapshots, 1);
    assert_eq!(depot.read_keyring().unwrap(), Some(newer));

    replace(&disk, &manifest_path(1), b"rot");
    world.cluster.receipts.lock().unwrap().clear();
    other.fill(Assignment { is_uncounted: true, ..world.charge() }, others()).await.unwrap();
    assert_eq!(world.cluster.receipts.lock().unwrap().len(), 1);
    world.assert_intact_at(&depot);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_peer_is_not_reported_for_a_manifest_unknown_to_the_cluster() {
    let (world, server) = uploaded_world().await;
    world.cluster.committed.lock().unwrap().clear();
    let other = world.serve_at(world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap());
    let filled = other.fill(world.charge(), vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap();
    assert_eq!((filled, world.cluster.reported()), (Replicated::default(), [].into()));
}
