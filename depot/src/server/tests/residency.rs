//! Tests of the depot's own residency check, when the coordinator and the peer allow everything.

use std::sync::Arc;

use strongroom_core::error::Code;
use strongroom_core::fetch::ReaderPlace;
use strongroom_platform::disk::SimDisk;
use strongroom_residency::local::PolicyCopy;
use strongroom_residency::messages::{Directive, HostReport, PolicyUpdate};
use strongroom_residency::rules::{Rule, RuleKind};
use strongroom_residency::{Location, Policy};
use tokio::runtime::Handle;

use super::{OTHER, PipeDialer, World, carry, dial, peer, remote, uploaded_world};
use crate::backend::{Backend, RemoteBackend};
use crate::server::SourcePolicy;
use crate::testing::SOURCE;

/// Returns a policy that allows only Germany, for a depot in the US.
pub(super) fn germany_only(kind: RuleKind) -> PolicyUpdate {
    let rule = Rule { kind, origin: "the source".into(), names: vec!["DE".into()], countries: ["DE".into()].into() };
    let copy = PolicyCopy { policy: Policy { rules: vec![rule] }, lock: None };
    PolicyUpdate { copy, location: Location::country("US"), reported: HostReport::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forbidden_depot_refuses_uploads() {
    let world = World::new(1, 1_000);
    *world.cluster.policy.lock().unwrap() = Some(germany_only(RuleKind::Jurisdictions));
    let shipping = world.shipping(1, false);
    shipping.close();
    let refused = carry(&shipping, dial(&world.serve(), 1)).await.0.unwrap_err();
    assert!(format!("{refused:?}").contains("`jurisdictions = DE`"), "{refused:?}");
    assert!(world.depot().backend().read_pack(world.packs[0].pack, 0, 1).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forbidden_depot_refuses_to_replicate() {
    let (world, server) = uploaded_world().await;
    let empty = world.domain.depot(Arc::new(SimDisk::from_seed(4))).unwrap();
    let (forbidden, mut welcome) = (world.serve_at(empty.clone()), world.charge().welcome);
    welcome.policy = Some(germany_only(RuleKind::Jurisdictions));
    let directive = Directive { is_allowed: true, is_listed: true, ..Directive::default() };
    forbidden.follow_policy(SourcePolicy { source: SOURCE, welcome, directive }).await;
    let filled = forbidden.fill(world.charge(), vec![(OTHER, remote(&server, "depot", 3))]).await;
    assert_eq!(filled.unwrap_err().code, Code::ResidencyRefused);
    assert!(empty.backend().read_pack(world.packs[0].pack, 0, 1).is_err());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_depot_serves_only_readers_that_declare_an_allowed_country() {
    let (world, server) = uploaded_world().await;
    *world.cluster.policy.lock().unwrap() = Some(germany_only(RuleKind::RestoreIn));
    let (pack, refused) = (world.packs[0].pack, Some(Code::ResidencyRefused));
    for (countries, expected) in [(&["DE"][..], None), (&["US"], refused), (&["DE", "FR"], refused), (&[], refused)] {
        let place = ReaderPlace::of(countries.iter().map(|it| it.as_bytes()));
        let way = Arc::new(PipeDialer(Arc::clone(&server), peer("operator", 5)));
        let backend: Arc<dyn Backend> = Arc::new(RemoteBackend::for_reader_in(place, SOURCE, way, Handle::current()));
        let read = tokio::task::spawn_blocking(move || backend.read_pack(pack, 0, 1)).await.unwrap();
        assert_eq!(read.err().map(|error| error.code()), expected, "{countries:?}");
    }
}
