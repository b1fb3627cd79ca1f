//! Tests of which depots and agents prevent a cluster from using delta manifests.

use strongroom_core::features::FeatureLevel;
use strongroom_core::id::{AgentId, DepotId};

use super::world::World;
use crate::state::cluster::features::EnableFeatures;
use crate::state::host_levels::HostLevels;

#[test]
fn older_host_is_always_outdated_and_an_unreported_one_only_until_the_level_is_enabled() {
    let (mut world, level) = (World::installed(), FeatureLevel::COMPACT_HISTORY);
    let upgraded = HostLevels {
        depots: (0..10).map(|it| (DepotId([it; 16]), level)).collect(),
        agents: (0..10).map(|it| (AgentId([it; 16]), level)).collect(),
    };
    let (mut old_depot, mut old_agent) = (upgraded.clone(), upgraded.clone());
    old_depot.depots.insert(DepotId([1; 16]), FeatureLevel::BASE);
    old_agent.agents.insert(AgentId([1; 16]), FeatureLevel::DRILLS);
    let cases = [upgraded, old_depot, old_agent, HostLevels::default()];
    let outdated = |world: &World| cases.each_ref().map(|it| it.outdated_host(world.machine.rows()).unwrap().is_some());
    assert_eq!(outdated(&world), [false, true, true, true]);
    world.done(EnableFeatures { level });
    assert_eq!(outdated(&world), [false, true, true, false]);
}
