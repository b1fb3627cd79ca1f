//! Tests of the approval rules that feature level 13 adds: who counts as a second person, changes that reduce
//! protection, and requests that combine several changes.

use serde_json::{Value, json};
use strongroom_access::approval::{Description, Explanation};
use strongroom_access::messages::{Change, Preview};
use strongroom_core::features::FeatureLevel;
use strongroom_core::id::DepotId;
use strongroom_failover::placement::Settings;

use super::{ADA, BOB, CY, allow, approve, by, requested, settings, with_operators};
use crate::state::access::{ChangeAccess, query};
use crate::state::cluster::failover::SetFailover;
use crate::state::cluster::features::EnableFeatures;
use crate::state::cluster::guards::SetGuards;
use crate::state::registry::contracts::BackupPolicyDocument;
use crate::state::registry::depots::{DepotState, SetDepotState};
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator};
use crate::state::registry::sources::{PauseSource, SetContract};
use crate::state::schedule::source_lifecycle::RetireSource;
use crate::state::tests::world::{World, name, receipt, source_id, subject};
use crate::state::{Actor, Command, Refusal, ResourceKind};

fn at_level(level: FeatureLevel, has_guards: bool) -> World {
    let mut world = with_operators(settings(true));
    world.done(EnableFeatures { level });
    world.done(SetGuards { is_on: has_guards, is_initial: false });
    world
}

fn guarded() -> World {
    at_level(FeatureLevel::GOVERNANCE, true)
}

/// A command that sets source 1's original backup policy, with the settings in `changes` overridden.
fn policy(changes: &Value) -> Command {
    let mut policy = serde_json::to_value(allow(&["de"]).contract.contract()).unwrap();
    policy.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    let contract = BackupPolicyDocument::new(serde_json::from_value(policy).unwrap()).unwrap();
    SetContract { source: source_id(1), contract }.into()
}

fn pause(is_paused: bool) -> Command {
    PauseSource { source: source_id(1), is_paused }.into()
}

fn link(operator: &str, login: &str, is_linked: bool) -> ChangeAccess {
    ChangeAccess(Change::Link { operator: operator.to_owned(), login: login.to_owned(), is_linked })
}

fn preview(world: &World, commands: &[Command]) -> Preview {
    world.machine.preview(&Actor::Identity(subject("operator", ADA)), commands, false).unwrap().unwrap()
}

fn add(world: &mut World, who: &str, number: u8) {
    let roles = [OperatorRole::Operator].into();
    world.done(AddOperator { name: name(who), subject: subject("operator", number), roles });
}

#[test]
fn each_reduction_needs_an_approval_only_with_the_level_and_the_guards() {
    let depot = |to| SetDepotState { depot: DepotId([2; 16]), from: DepotState::Active, to }.into();
    let reductions: [Command; 12] = [
        policy(&json!({"copies": 1, "regions": 1})),
        policy(&json!({"regions": 1})),
        policy(&json!({"rpo_s": 86_400})),
        policy(&json!({"cadence": {"every": {"minutes": 120}}})),
        policy(&json!({"quota_bytes": 1_u64 << 30})),
        policy(&json!({"environment": "test"})),
        policy(&json!({"retries": {"attempts_max": 1}})),
        pause(true),
        RetireSource { source: source_id(1) }.into(),
        depot(DepotState::Draining),
        depot(DepotState::Lost),
        SetFailover { settings: Settings { is_automatic: false, ..Settings::default() } }.into(),
    ];
    for command in reductions {
        let mut world = guarded();
        let id = requested(&mut world, ADA, command.clone());
        approve(&mut world, BOB, id).unwrap();
        by(&mut world, ADA, command.clone()).unwrap();
        for mut world in [at_level(FeatureLevel::CONTINUOUS, true), at_level(FeatureLevel::GOVERNANCE, false)] {
            assert_eq!(preview(&world, std::slice::from_ref(&command)).unguarded.len(), 1, "{command:?}");
            by(&mut world, ADA, command.clone()).unwrap();
        }
    }
}

#[test]
fn more_protection_needs_no_approval_but_ending_the_journal_always_does() {
    for has_guards in [true, false] {
        let mut world = at_level(FeatureLevel::GOVERNANCE, has_guards);
        let mut stronger = json!({"copies": 3, "rpo_s": 7200, "owner": "ops"});
        let without_journal = policy(&stronger);
        by(&mut world, ADA, without_journal.clone()).unwrap();
        stronger["cadence"] = json!({"continuous": {"every": {"minutes": 60}}});
        by(&mut world, ADA, policy(&stronger)).unwrap();
        requested(&mut world, ADA, without_journal);
    }
}

#[test]
fn a_narrower_policy_needs_an_approval_if_it_deletes_a_copy() {
    let (mut world, narrow) = (guarded(), [Command::from(allow(&["de"]))]);
    world.done(allow(&["de", "fr"]));
    assert_eq!(preview(&world, &narrow), Preview::default());
    let epoch = world.upload(1, 1);
    world.done(receipt(1, epoch, 3, &[1]));
    let summary = preview(&world, &narrow).unapproved.remove(0).summary;
    assert!(summary.ends_with("is deleted without a trash period"), "{summary}");
    requested(&mut world, ADA, allow(&["de"]));
}

#[test]
fn one_person_is_refused_under_each_name_and_counts_once() {
    let mut world = guarded();
    add(&mut world, "web-ada-0a1b2c3d", 4);
    let id = requested(&mut world, ADA, pause(true));
    assert_eq!(approve(&mut world, 4, id), Err(Refusal::OwnRequest));
    approve(&mut world, CY, id).unwrap();
    by(&mut world, BOB, link("cy", "Ada@example.org", true)).unwrap();
    assert_eq!(requested(&mut world, ADA, pause(true)), id);
    assert_eq!(approve(&mut world, CY, id), Err(Refusal::OwnRequest));
    requested(&mut world, ADA, link("cy", "Ada@example.org", false));
    add(&mut world, "dee", 5);
    by(&mut world, BOB, link("cy", "dee", true)).unwrap();
    requested(&mut world, ADA, RemoveOperator { name: name("cy") });
    assert_eq!(by(&mut world, ADA, link("bob", "ada", true)), Err(Refusal::TooFewApprovers));
    assert_eq!(by(&mut world, ADA, RemoveOperator { name: name("bob") }), Err(Refusal::TooFewApprovers));
}

#[test]
fn an_upgrade_does_not_lock_out_the_only_approver() {
    let mut world = with_operators(settings(true));
    add(&mut world, "web-ada", 4);
    for other in ["bob", "cy"] {
        by(&mut world, ADA, RemoveOperator { name: name(other) }).unwrap();
    }
    world.done(EnableFeatures { level: FeatureLevel::GOVERNANCE });
    let id = requested(&mut world, ADA, allow(&["de", "fr"]));
    assert_eq!(approve(&mut world, 4, id), Ok(()));
}

#[test]
fn a_combined_request_covers_each_of_its_changes_once() {
    let (mut world, commands) = (guarded(), [pause(true), allow(&["de", "fr"]).into()]);
    let parts = preview(&world, &commands).unapproved;
    let id = Description::of_all(&parts).id(subject("operator", ADA).as_str());
    by(&mut world, ADA, ChangeAccess(Change::Request(parts.clone()))).unwrap();
    assert_eq!((parts.len(), &preview(&world, &commands).unapproved), (2, &parts));
    let explain = || ChangeAccess(Change::Explain(id, Explanation { reason: Some("move".to_owned()), plan: None }));
    assert_eq!(by(&mut world, CY, explain()), Err(Refusal::Forbidden));
    by(&mut world, ADA, explain()).unwrap();
    approve(&mut world, BOB, id).unwrap();
    assert_eq!(by(&mut world, ADA, explain()), Err(Refusal::Changed(ResourceKind::Request)));
    let other = requested(&mut world, CY, pause(true));
    by(&mut world, CY, ChangeAccess(Change::Reject(other))).unwrap();
    by(&mut world, ADA, pause(true)).unwrap();
    by(&mut world, ADA, pause(false)).unwrap();
    by(&mut world, ADA, ChangeAccess(Change::Request(parts.clone()))).unwrap();
    assert_eq!(preview(&world, &commands).unapproved, parts[..1]);
    by(&mut world, ADA, allow(&["de", "fr"])).unwrap();
    assert!(!query::has_requests(world.machine.rows()).unwrap());
}
