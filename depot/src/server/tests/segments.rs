//! Journal segments: acceptance, reading and deletion.

use strongroom_host::segments::{SegmentName, SegmentUpload, StoredSegment, UploadError};
use strongroom_repository::segments::Segments;
use strongroom_residency::rules::RuleKind;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Order, Role};

use super::*;
use crate::gc::Collector;

async fn connect(server: &Arc<Server>, agent: u8) -> Result<SegmentUpload, UploadError> {
    SegmentUpload::open(dial(server, agent), SOURCE, DEPOT, server.site.key.verifying_key().clone()).await
}

async fn put(server: &Arc<Server>, (name, bytes): &(SegmentName, Vec<u8>)) -> Result<(), Code> {
    let sent = async {
        let mut upload = connect(server, 1).await?;
        upload.begin(bytes.len()).await?;
        upload.write(bytes).await?;
        let receipt = upload.receipt(&[StoredSegment { name: *name, bytes: bytes.len() as u64 }]).await;
        upload.close().await;
        receipt
    };
    sent.await.map_err(|error| error.code())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_are_stored_once_repaired_and_read_over_the_network() {
    let world = World::new(1, 100);
    let (server, chain) = (world.serve(), world.domain.segments(1, 3));
    world.depot().backend().put_segment(SOURCE, chain[1].0, b"corrupt").unwrap();
    for segment in chain.iter().chain(&chain) {
        assert_eq!(put(&server, segment).await, Ok(()));
    }
    assert_eq!(put(&server, &world.domain.segments(1, 1)[0]).await, Err(Code::Damaged), "history was replaced");
    assert_eq!(connect(&server, 1).await.unwrap().list(1, chain[2].0).await.unwrap().len(), 3);
    let backend = Arc::clone(remote(&server, "operator", 5).backend());
    let (signers, keys) = (world.domain.signers(), world.domain.keys());
    let read = tokio::task::spawn_blocking(move || {
        assert_eq!(backend.read_segment(SOURCE, SegmentName::before(7)).unwrap(), None);
        let segments = Segments::list(SOURCE, signers, vec![backend], 1).unwrap();
        segments.parts(chain[0].0.base, &keys).map(|part| part.unwrap()[0]).collect::<Vec<_>>()
    });
    assert_eq!(read.await.unwrap(), [1, 2, 3]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_of_another_snapshot_with_a_stored_number_is_no_tip() {
    let (world, server) = uploaded_world().await;
    assert_eq!(put(&server, &world.domain.segments(1, 1)[0]).await, Ok(()));
    assert_eq!(server.journal_tips(), []);
    assert_eq!(put(&server, &world.domain.segments(2, 1)[0]).await, Ok(()));
    assert_eq!(server.journal_tips()[0].base, 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_hole_after_another_snapshot_with_a_stored_number_is_no_damage() {
    let (world, server) = uploaded_world().await;
    let [abandoned, needed] = [1, 2].map(|base| world.domain.segments(base, 2));
    for (name, bytes) in [&abandoned[1], &needed[1]] {
        world.depot().backend().put_segment(SOURCE, *name, bytes).unwrap();
    }
    let ordered = SourceOrder { source: SOURCE, welcome: world.charge().welcome, order: ExtendedOrder::default() };
    assert_eq!(server.scrub_segments(&ordered, Sequences::range(1, 2)).await.unwrap(), [needed[0].0].into());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn segments_pass_the_checks_of_packs() {
    let mut world = World::new(1, 100);
    let chain = world.domain.segments(1, 2);
    world.limits.source_bytes_max = Some(chain[0].1.len() as u64 + 10);
    let server = world.serve();
    let signing = SigningKey::from_seed(CipherSuite::Blake3, &[8; 32]).unwrap();
    let forged = Domain { signing, ..Domain::new(CipherSuite::Blake3, 1) }.segments(1, 1);
    assert_eq!(put(&server, &forged[0]).await, Err(Code::Damaged));
    assert_eq!(connect(&server, 2).await.err().map(|it| it.code()), Some(Code::GroupRefused));
    assert_eq!(put(&server, &chain[0]).await, Ok(()));
    assert_eq!(put(&server, &chain[1]).await, Err(Code::NoSpace));
    *world.cluster.policy.lock().unwrap() = Some(residency::germany_only(RuleKind::Jurisdictions));
    assert_eq!(put(&server, &chain[1]).await, Err(Code::ResidencyRefused));
    world.cluster.is_agent_denied.store(true, Ordering::Relaxed);
    assert_eq!(put(&server, &chain[1]).await, Err(Code::GroupRefused));
    assert_eq!(world.depot().backend().list_segments(SOURCE, 0).unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_needed_and_authentic_segments_are_replicated_and_damaged_ones_are_replaced() {
    let (world, peer) = uploaded_world().await;
    let chain = world.domain.segments(3, 3);
    for (name, bytes) in chain.iter().chain(&world.domain.segments(2, 1)) {
        world.depot().backend().put_segment(SOURCE, *name, bytes).unwrap();
    }
    world.depot().backend().put_segment(SOURCE, SegmentName { number: 4, ..chain[0].0 }, &chain[0].1).unwrap();
    let depot = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let (server, assignment, bases) =
        (world.serve_at(depot.clone()), world.charge(), Sequences::from(vec![(1, 1), (3, 3)]));
    let replicate = |corrupt| {
        server.replicate_segments(&assignment, vec![(OTHER, remote(&peer, "depot", 3))], bases.clone(), corrupt)
    };
    assert!(replicate([].into()).await.unwrap().is_empty());
    let stored = depot.backend().list_segments(SOURCE, 0).unwrap();
    assert!(stored.iter().map(|it| it.name).eq(chain.iter().map(|it| it.0)), "{stored:?}");

    depot.backend().delete_segment(SOURCE, chain[0].0).unwrap();
    depot.backend().repair_segment(SOURCE, chain[2].0, &chain[1].1).unwrap();
    let ordered = SourceOrder { source: SOURCE, welcome: assignment.welcome.clone(), order: ExtendedOrder::default() };
    let damaged = server.scrub_segments(&ordered, bases.clone()).await.unwrap();
    assert_eq!(damaged, [chain[0].0, chain[2].0].into());
    replicate(damaged).await.unwrap();
    assert!(server.scrub_segments(&ordered, bases.clone()).await.unwrap().is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_surplus_copy_stays_until_the_replica_has_all_its_unabsorbed_segments() {
    let world = World::new(1, 100);
    let (leaving, assignment) = (world.serve(), world.charge());
    let depot = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let replica = world.serve_at(depot.clone());
    let order = ExtendedOrder {
        absorbing: Sequences::range(0, 0),
        replicas: vec![DepotId(peer("depot", 3).id.subject.0)],
        ..ExtendedOrder::from(Order { newest: 1, role: Role::Surplus, ..Order::default() })
    };
    let left_after_removal = async || {
        leaving.collections.repeat(SOURCE);
        // Retry the deletion order in a loop, because it can't finish while the replica's connection is still open.
        let ordered = SourceOrder { source: SOURCE, welcome: assignment.welcome.clone(), order: order.clone() };
        let pass = async {
            while !leaving.execute_order(ordered.clone()).await {
                strongroom_platform::clock::pause(Duration::from_millis(20)).await;
            }
        };
        tokio::time::timeout(TIMEOUT, pass).await.unwrap();
        world.depot().backend().list_segments(SOURCE, 0).unwrap().len()
    };
    for (stored, (name, bytes)) in (1..).zip(world.domain.segments(1, 2)) {
        world.depot().backend().put_segment(SOURCE, name, &bytes).unwrap();
        assert_eq!(left_after_removal().await, stored);
        let peers = vec![(DEPOT, remote(&leaving, "depot", 3))];
        assert!(
            replica.replicate_segments(&assignment, peers, order.unabsorbed(), [].into()).await.unwrap().is_empty()
        );
    }
    assert_eq!(left_after_removal().await, 0);
    assert_eq!(depot.backend().list_segments(SOURCE, 0).unwrap().len(), 2);
}

#[test]
fn segments_are_deleted_only_on_order_or_with_the_whole_copy() {
    let world = World::new(1, 100);
    let depot = &world.depot();
    for (name, bytes) in [world.domain.segments(1, 2), world.domain.segments(2, 3)].concat() {
        depot.backend().put_segment(SOURCE, name, &bytes).unwrap();
    }
    let collector = Collector { depot, source: SOURCE, signers: &[] };
    let left_after = |journal, is_unread: bool| {
        let order = ExtendedOrder { journal, ..ExtendedOrder::from(Order { newest: 9, ..Order::default() }) };
        collector.sweep_and_prune(&[], &order, &mut || is_unread).unwrap();
        collector.inventory().unwrap().packs
    };
    assert_eq!(left_after(Sequences::default(), true), 5);
    assert_eq!(left_after(Sequences::range(1, 1), false), 5);
    assert_eq!(left_after(Sequences::range(1, 1), true), 3);
    let stored = collector.inventory().unwrap().bytes;
    assert_eq!(collector.remove_all(Role::Erased, &mut || true).unwrap().bytes, stored);
    assert!(collector.inventory().unwrap().is_empty());
}
