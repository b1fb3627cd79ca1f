//! No inventory counts quarantined packs and incomplete uploads. Both are mostly readable, so they must be deleted too.

use strongroom_core::id::{PackId, SourceId};
use strongroom_platform::disk::Disk as _;
use strongroom_residency::messages::{Directive, PolicyUpdate};
use strongroom_residency::rules::RuleKind;
use strongroom_retention::Sequences;
use strongroom_retention::order::{ExtendedOrder, Role};

use super::residency::germany_only;
use super::shared::on_directory;
use super::{World, uploaded_world};
use crate::Depot;
use crate::gc::Collector;
use crate::server::{Server, SourceInfo, SourcePolicy};
use crate::testing::{SOURCE, bodies, frames};

/// A depot with one snapshot, whose first pack has a quarantined copy, as after a repair.
async fn repaired_world() -> World {
    let (world, _) = uploaded_world().await;
    let (depot, pack) = (world.depot(), world.packs[0].pack);
    let length = usize::try_from(world.packs[0].bytes).unwrap();
    let bytes = depot.backend().read_pack(pack, 0, length).unwrap();
    let mut sink = depot.backend().receive_pack(SOURCE, pack, 0).unwrap();
    sink.write(&bytes).unwrap();
    sink.commit_replacing().unwrap();
    assert_eq!(quarantined(&world), 1);
    world
}

fn quarantined(world: &World) -> usize {
    world.disk.file_names("damaged").unwrap().len()
}

/// Leaves a pack in quarantine, and the start of its replacement.
fn leave_remains(world: &World, depot: &Depot, source: SourceId, pack: PackId) {
    world.domain.put_as(depot, (source, pack), &frames(&bodies(1, 1, 100))).unwrap();
    depot.backend().quarantine(pack).unwrap();
    depot.backend().receive_pack(source, pack, 0).unwrap().write(b"the first bytes").unwrap();
}

fn has_part(depot: &Depot, source: SourceId, pack: PackId) -> bool {
    depot.backend().open_part(source, pack).unwrap().is_some()
}

/// Applies a policy to a depot for which the coordinator lists no copy.
async fn follow(world: &World, server: &Server, policy: Option<PolicyUpdate>) {
    let directive = Directive { is_allowed: policy.is_none(), ..Directive::default() };
    let welcome = SourceInfo { policy, ..world.charge().welcome };
    assert!(server.follow_policy(SourcePolicy { source: SOURCE, welcome, directive }).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_deletes_a_quarantined_pack_with_its_snapshot() {
    let world = repaired_world().await;
    let depot = world.depot();
    let collector = Collector { depot: &depot, source: SOURCE, signers: std::slice::from_ref(&world.cluster.signer) };
    for (collected, expected) in [(Sequences::default(), 1), (Sequences::range(1, 1), 0)] {
        let garbage = collector.survey(&collector.packs().unwrap(), &collected, 1).unwrap();
        collector.sweep_files(&garbage.collected, &collected, &ExtendedOrder::default(), &mut || true).unwrap();
        assert_eq!(quarantined(&world), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_removal_of_a_surplus_copy_deletes_its_quarantined_packs() {
    let world = repaired_world().await;
    Collector { depot: &world.depot(), source: SOURCE, signers: &[] }.remove_all(Role::Surplus, &mut || true).unwrap();
    assert_eq!(quarantined(&world), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_depot_without_a_copy_deletes_the_remains_once_it_is_forbidden() {
    let (world, pack) = (World::new(1, 1_000), PackId([1; 16]));
    let depot = world.depot();
    leave_remains(&world, &depot, SOURCE, pack);
    let server = world.serve();
    for (policy, expected) in [(None, 1), (Some(germany_only(RuleKind::Jurisdictions)), 0)] {
        follow(&world, &server, policy).await;
        assert_eq!((quarantined(&world), has_part(&depot, SOURCE, pack)), (expected, expected > 0));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_repository_deletes_only_the_remains_of_the_forbidden_source() {
    let world = World::new(1, 1_000);
    let (directory, room, daemon) = on_directory(&world);
    let packs = [(SOURCE, PackId([1; 16])), (SourceId([8; 16]), PackId([2; 16]))];
    for (source, pack) in packs {
        leave_remains(&world, &room, source, pack);
    }
    follow(&world, &daemon.serve(&world), Some(germany_only(RuleKind::Jurisdictions))).await;
    assert_eq!(packs.map(|(_, pack)| directory.path().join(format!("damaged/{pack}.pack")).exists()), [false, true]);
    assert_eq!(packs.map(|(source, pack)| has_part(&room, source, pack)), [false, true]);
}
