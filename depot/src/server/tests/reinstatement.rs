//! Tests of snapshots that a depot has collected, and that a recovered coordinator retains.

use strongroom_core::manifest::ManifestDraft;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Order, Report, Role as CopyRole, Tombstones};

use super::*;
use crate::backend::StoredFile;

/// Two depots with a full snapshot, an increment and another full snapshot. `own` has tombstones for the first two.
struct Recovered {
    world: World,
    own: Depot,
    peer: Depot,
    packs: Vec<PackId>,
}

fn first_chain() -> Tombstones {
    Tombstones { forgotten: Sequences::range(1, 2), collected: Sequences::range(1, 2) }
}

impl Recovered {
    fn new() -> Self {
        let world = World::new(1, 100);
        let (own, peer) = (world.depot(), world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap());
        peer.put_keyring(&keyring(&world.cluster.signer)).unwrap();
        let (mut packs, mut previous) = (Vec::new(), None);
        for sequence in 1..=3_u8 {
            let pack = world.domain.put_pack(&peer, &bodies(sequence, 1, 100)).unwrap();
            let draft = world.domain.draft(sequence.into(), previous, &[&pack]);
            let manifest = world.domain.seal(ManifestDraft { restarts_packs: sequence != 2, ..draft });
            peer.put_manifest(&manifest.bytes).unwrap();
            world.cluster.committed.lock().unwrap().insert(manifest.head_hash);
            previous = Some(manifest.head_hash);
            packs.push(pack.pack);
        }
        Self { world, own, peer, packs }
    }

    async fn with_tombstones() -> Self {
        let new = Self::new();
        assert_eq!(new.maintain(3, Tombstones::default()).await, 3);
        new.own.update_tombstones(SOURCE, &first_chain()).unwrap();
        new
    }

    /// Deletes the first chain as retention does, which keeps the first manifest.
    fn delete_first_chain(&self, depot: &Depot) {
        let packs = self.packs[..2].iter().map(|it| StoredFile::Pack(*it));
        for file in packs.chain([StoredFile::Manifest(SOURCE, 2)]) {
            depot.backend().delete(file).unwrap();
        }
    }

    /// Lets `own` execute an order and replicate. Returns the number of snapshots that it has completed.
    async fn maintain(&self, newest: u64, tombstones: Tombstones) -> u64 {
        let (server, assignment) = (self.world.serve(), Assignment { newest, ..self.world.charge() });
        let reported = Some(Report { version: 1, ..Report::default() });
        let order = Order { version: 1, tombstones, newest, role: CopyRole::Replica, reported, ..Order::default() };
        let order = ExtendedOrder { prunes_manifests: true, ..order.into() };
        assert!(server.execute_order(SourceOrder { source: SOURCE, welcome: assignment.welcome.clone(), order }).await);
        let copied = server.fill(assignment.clone(), vec![(OTHER, self.peer.clone())]).await.unwrap().snapshots;
        assert_eq!(server.fill(assignment, vec![(OTHER, self.peer.clone())]).await.unwrap().snapshots, 0);
        copied
    }

    fn assert_reinstated(&self) {
        assert_eq!(self.own.tombstones(SOURCE).unwrap(), Tombstones::default());
        assert_eq!(self.own.sequences(SOURCE).unwrap(), [1, 2, 3]);
        for pack in &self.packs {
            assert_eq!(scrub_pack(self.own.backend().as_ref(), *pack, None).unwrap(), None);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_snapshots_are_copied_again_from_a_depot_that_still_has_them() {
    let it = Recovered::with_tombstones().await;
    it.delete_first_chain(&it.own);
    it.world.cluster.confirmations.lock().unwrap().clear();
    assert_eq!(it.maintain(3, Tombstones::default()).await, 2);
    it.assert_reinstated();
    assert_eq!(it.world.cluster.confirmations.lock().unwrap().len(), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_depot_that_still_has_them_removes_its_tombstones() {
    let it = Recovered::with_tombstones().await;
    it.delete_first_chain(&it.peer);
    assert_eq!(it.maintain(3, Tombstones::default()).await, 2);
    it.assert_reinstated();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_increment_stays_collected_if_no_depot_has_its_base() {
    let it = Recovered::with_tombstones().await;
    it.delete_first_chain(&it.own);
    it.peer.backend().delete(StoredFile::Pack(it.packs[0])).unwrap();
    assert_eq!(it.maintain(3, Tombstones::default()).await, 0);
    assert_eq!((it.own.tombstones(SOURCE).unwrap(), it.own.sequences(SOURCE).unwrap()), (first_chain(), vec![1, 3]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshots_in_the_trash_are_copied_again_too() {
    let it = Recovered::with_tombstones().await;
    it.delete_first_chain(&it.own);
    assert_eq!(it.maintain(3, first_chain()).await, 0);
    assert_eq!(it.maintain(3, Tombstones { collected: Sequences::default(), ..first_chain() }).await, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tombstones_stay_until_the_catalog_has_passed_them() {
    let it = Recovered::with_tombstones().await;
    assert_eq!(it.maintain(1, Tombstones::default()).await, 0);
    assert_eq!(it.own.tombstones(SOURCE).unwrap(), first_chain());
}
