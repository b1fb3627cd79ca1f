//! Keyrings and manifests that rot or lag, where nobody lies.

use super::super::keyrings::{Files, KeptKeyring, keep_keyring};
use super::*;

/// The same keyring with one more signer.
fn grown(keyring: &Keyring) -> Keyring {
    let mut grown = keyring.clone();
    grown.add_signer(SOURCE, SigningKey::from_seed(Profile::Blake3, &[5; 32]).unwrap().verifying_key()).unwrap();
    grown
}

#[test]
fn whichever_byte_of_a_keyring_or_its_spare_rots_it_is_found_and_mended() {
    let world = World::new(1, 1_000);
    let (depot, own) = (world.depot(), keyring(&world.book.signer));
    keep_keyring(&depot, &own).unwrap();
    let mut unseen = 0;
    for (path, files) in keyring_paths().into_iter().zip([Files::Rotten, Files::Unproven]) {
        let sound = world.disk.read(&path, u64::MAX).unwrap();
        for at in 0..sound.len() {
            let mut rotten = sound.clone();
            rotten[at] ^= 1;
            replace(&world.disk, &path, &rotten);
            unseen += usize::from(matches!(depot.read_keyring(), Ok(Some(read)) if read != own));
            let kept = KeptKeyring::read(&depot).unwrap();
            assert_eq!(kept, Some(KeptKeyring { keyring: own.clone(), files }), "{path} at {at}");
            keep_keyring(&depot, &own).unwrap();
            assert_eq!(world.disk.read(&path, u64::MAX).unwrap(), sound);
        }
    }
    assert!(unseen > 100, "a keyring by itself does not show that it has rotted");
}

#[test]
fn a_keyring_that_was_put_here_by_hand_counts_and_gets_a_spare() {
    let world = World::new(1, 1_000);
    let (depot, first) = (world.depot(), keyring(&world.book.signer));
    for keyring in [first.clone(), grown(&first)] {
        depot.put_keyring(&keyring).unwrap();
        assert_eq!(KeptKeyring::read(&depot).unwrap().unwrap().files, Files::Unguarded);
        keep_keyring(&depot, &keyring).unwrap();
        assert_eq!(KeptKeyring::read(&depot).unwrap(), Some(KeptKeyring { keyring, files: Files::Sound }));
    }
    world.disk.remove(&keyring_paths()[0]).unwrap();
    keep_keyring(&depot, &first).unwrap();
    assert_eq!(depot.read_keyring().unwrap(), Some(grown(&first)), "an earlier one takes nothing away");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyring_whose_spare_has_rotted_is_believed_only_if_another_depot_has_the_same() {
    let (world, server) = arrived().await;
    let sound = String::from_utf8(keyring(&world.book.signer).to_json().unwrap()).unwrap();
    for (text, left) in [(sound.replace("\"DE\"", "\"DD\""), 1), (sound, 0)] {
        let (disk, [path, spare]) = (SimDisk::from_seed(4), keyring_paths());
        let other = world.serve_at(world.domain.depot(Arc::new(disk.clone())).unwrap());
        disk.create_dir_all("keys").unwrap();
        replace(&disk, &path, text.as_bytes());
        replace(&disk, &spare, b"rot");
        let mend = |others| other.mend(world.charge(), others, Damage { keyring: true, ..Damage::default() });
        assert_eq!(mend(Vec::new()).await.unwrap().files(), 1);
        assert_eq!(mend(vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap().files(), left);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_keyring_that_is_lost_with_its_spare_comes_from_a_depot_whose_own_has_rotted() {
    let (world, server) = arrived().await;
    replace(&world.disk, &keyring_paths()[0], b"rot");
    let empty = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let (other, damage) = (world.serve_at(empty.clone()), Damage { keyring: true, ..Damage::default() });
    assert_eq!(other.mend(world.charge(), Vec::new(), damage.clone()).await.unwrap(), damage);
    let left = other.mend(world.charge(), vec![(OTHER, remote(&server, "depot", 3))], damage).await.unwrap();
    assert_eq!((left.files(), empty.read_keyring().unwrap()), (0, Some(keyring(&world.book.signer))));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_a_newer_keyring_nor_a_rotten_manifest_keeps_a_depot_from_filling_up() {
    let (world, server) = arrived().await;
    let (disk, newer) = (SimDisk::from_seed(4), grown(&keyring(&world.book.signer)));
    let depot = world.domain.depot(Arc::new(disk.clone())).unwrap();
    keep_keyring(&depot, &newer).unwrap();
    let (other, others) = (world.serve_at(depot.clone()), || vec![(OTHER, remote(&server, "depot", 3))]);
    assert_eq!(other.fill(world.charge(), others()).await.unwrap().snapshots, 1);
    assert_eq!(depot.read_keyring().unwrap(), Some(newer));

    replace(&disk, &manifest_path(1), b"rot");
    world.book.receipts.lock().unwrap().clear();
    other.fill(Charge { is_uncounted: true, ..world.charge() }, others()).await.unwrap();
    assert_eq!(world.book.receipts.lock().unwrap().len(), 1);
    world.assert_whole_at(&depot);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_is_accused_of_a_manifest_that_the_group_says_nothing_about() {
    let (world, server) = arrived().await;
    world.book.committed.lock().unwrap().clear();
    let other = world.serve_at(world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap());
    let filled = other.fill(world.charge(), vec![(OTHER, remote(&server, "depot", 3))]).await.unwrap();
    assert_eq!((filled, world.book.reported()), (Filled::default(), [].into()));
}
