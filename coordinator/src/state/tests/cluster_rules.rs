//! Tests of two cluster settings: whether commits must reach a second region, and which regions should lead.
//! A change must name the version of the settings that its caller last read.

use super::world::{World, jurisdiction_name, name};
use crate::state::cluster::rules::{
    CommitRule, CommitRuleRow, PREFERRED_MAX, PreferRegions, RulesRow, SetCommitRule, rules,
};
use crate::state::registry::places::PutRegion;
use crate::state::{Answer, Refusal, ResourceKind};

fn current_rules(world: &World) -> RulesRow {
    rules(world.machine.rows()).unwrap()
}

fn prefer(seen: u64, regions: &[&str]) -> PreferRegions {
    PreferRegions { seen, regions: regions.iter().map(|region| name(region)).collect() }
}

#[test]
fn default_rules_commit_across_regions_and_prefer_no_region() {
    let rules = current_rules(&World::installed());
    let commit = CommitRuleRow { version: 0, rule: CommitRule::AcrossRegions };
    assert_eq!(rules, RulesRow { commit, preferred_version: 0, preferred: Vec::new() });
}

#[test]
fn rule_change_requires_the_current_version_and_is_idempotent() {
    let mut world = World::installed();
    let off = SetCommitRule { seen: 0, rule: CommitRule::AnyMajority };
    assert_eq!(world.done_without_session(off), Answer::Applied);
    let is_off = CommitRuleRow { version: 1, rule: CommitRule::AnyMajority };
    assert_eq!(current_rules(&world).commit, is_off);
    // Repeating the change succeeds and has no effect, whatever version it names.
    assert_eq!(world.done_without_session(off), Answer::Applied);
    assert_eq!(world.done_without_session(SetCommitRule { seen: 7, ..off }), Answer::Applied);
    assert_eq!(current_rules(&world).commit, is_off);
    world.done_without_session(SetCommitRule { seen: 1, rule: CommitRule::AcrossRegions });
    // A delayed request with an outdated version is refused.
    assert_eq!(world.refused(off), Refusal::Changed(ResourceKind::Rules));
    assert_eq!(current_rules(&world).commit, CommitRuleRow { version: 2, rule: CommitRule::AcrossRegions });
}

#[test]
fn the_two_rules_are_versioned_independently() {
    let mut world = World::installed();
    world.done_without_session(prefer(0, &["berlin"]));
    world.done_without_session(SetCommitRule { seen: 0, rule: CommitRule::AnyMajority });
    assert_eq!(world.refused(prefer(0, &[])), Refusal::Changed(ResourceKind::Rules));
    assert_eq!(current_rules(&world).preferred, [name("berlin")]);
    world.done_without_session(prefer(1, &[]));
    assert_eq!((current_rules(&world).preferred_version, current_rules(&world).commit.version), (2, 1));
}

#[test]
fn preferred_regions_must_be_known_and_unique() {
    let mut world = World::installed();
    assert_eq!(world.refused(prefer(0, &["nowhere"])), Refusal::Missing(ResourceKind::Region));
    assert_eq!(world.refused(prefer(0, &["berlin", "berlin"])), Refusal::TooMany(ResourceKind::Region));
    world.done_without_session(prefer(0, &["berlin"]));
    assert_eq!(current_rules(&world).preferred, [name("berlin")]);
    world.done_without_session(prefer(1, &[]));
    assert_eq!(current_rules(&world).preferred, []);
    let many: Vec<String> = (0..=PREFERRED_MAX).map(|number| format!("region-{number}")).collect();
    world.done(crate::state::registry::places::PutJurisdiction {
        name: jurisdiction_name("zone"),
        codes: super::world::codes(&["DE"]),
    });
    for region in &many {
        world.done(PutRegion { name: name(region), jurisdiction: jurisdiction_name("zone") });
    }
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    assert_eq!(world.refused(prefer(2, &many)), Refusal::TooMany(ResourceKind::Region));
}
