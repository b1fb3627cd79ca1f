//! Approvals and one-time passwords.

mod governance;
mod harmless;

use std::collections::BTreeSet;

use strongroom_access::messages::Change;
use strongroom_access::{Settings, totp};
use strongroom_core::id::ClientSession;
use strongroom_core::time::WallTime;

use super::world::{World, name, policy_document, source_id, subject};
use crate::state::access::{ChangeAccess, query};
use crate::state::base::actor::Actor;
use crate::state::cluster::session::OpenSession;
use crate::state::command::Command;
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator};
use crate::state::registry::sources::SetContract;
use crate::state::{Outcome, Refusal, ResourceKind};

const ADA: u8 = 1;
const BOB: u8 = 2;
const CY: u8 = 3;
const LIFETIME_MS: u64 = 600_000;
/// The wall time of every request of a [`World`].
const WALL: WallTime = WallTime(1_700_000_000_000_000);

fn settings(needs_approvals: bool) -> Settings {
    Settings { needs_approvals, approval_ms: LIFETIME_MS, totp_roles: BTreeSet::new() }
}

/// A cluster with three operators.
fn with_operators(settings: Settings) -> World {
    let mut world = World::installed();
    for (number, who) in [(ADA, "ada"), (BOB, "bob"), (CY, "cy")] {
        let roles = BTreeSet::from([OperatorRole::Operator]);
        world.done(AddOperator { name: name(who), subject: subject("operator", number), roles });
    }
    world.done(ChangeAccess(Change::Configure(settings)));
    world
}

fn by(world: &mut World, operator: u8, command: impl Into<Command>) -> Result<(), Refusal> {
    let mut request = world.request(command);
    request.actor = Actor::Identity(subject("operator", operator));
    request.session = Some((ClientSession([operator; 16]), request.session.unwrap().1));
    let mut open = world.request(OpenSession { session: ClientSession([operator; 16]) });
    (open.actor, open.session) = (request.actor.clone(), None);
    world.send(&open);
    match world.send(&request) {
        Outcome::Done(_) => Ok(()),
        Outcome::Rejected(refusal) => Err(refusal),
    }
}

fn allow(jurisdictions: &[&str]) -> SetContract {
    SetContract { source: source_id(1), contract: policy_document(2, 2, jurisdictions) }
}

fn requested(world: &mut World, operator: u8, command: impl Into<Command>) -> u64 {
    match by(world, operator, command) {
        Err(Refusal::ApprovalNeeded(id)) => id,
        other => panic!("no approval was asked for: {other:?}"),
    }
}

fn approve(world: &mut World, operator: u8, id: u64) -> Result<(), Refusal> {
    by(world, operator, ChangeAccess(Change::Approve(id)))
}

#[test]
fn nobody_approves_their_own_request_and_an_approval_is_used_once() {
    let mut world = with_operators(settings(true));
    let id = requested(&mut world, ADA, allow(&["de", "fr"]));
    assert_eq!(approve(&mut world, ADA, id), Err(Refusal::OwnRequest));
    assert_eq!(requested(&mut world, ADA, allow(&["de", "fr"])), id);
    approve(&mut world, BOB, id).unwrap();
    by(&mut world, ADA, allow(&["de", "fr"])).unwrap();
    by(&mut world, ADA, allow(&["de"])).unwrap();
    requested(&mut world, ADA, allow(&["de", "fr"]));
}

#[test]
fn an_approval_covers_neither_a_changed_request_nor_another_requester() {
    let mut world = with_operators(settings(true));
    let id = requested(&mut world, ADA, allow(&["de", "fr"]));
    approve(&mut world, BOB, id).unwrap();
    let changed = SetContract { contract: policy_document(3, 2, &["de", "fr"]), ..allow(&["de"]) };
    assert_ne!(requested(&mut world, ADA, changed), id);
    assert_ne!(requested(&mut world, CY, allow(&["de", "fr"])), id);
    by(&mut world, ADA, allow(&["de", "fr"])).unwrap();
}

#[test]
fn requests_and_approvals_expire_in_cluster_time() {
    let mut world = with_operators(settings(true));
    let id = requested(&mut world, ADA, allow(&["de", "fr"]));
    world.pass(LIFETIME_MS);
    assert_eq!(approve(&mut world, BOB, id), Err(Refusal::Missing(ResourceKind::Request)));
    requested(&mut world, ADA, allow(&["de", "fr"]));
    approve(&mut world, BOB, id).unwrap();
    world.pass(LIFETIME_MS);
    requested(&mut world, ADA, allow(&["de", "fr"]));
}

#[test]
fn an_approval_ends_with_its_approver_and_two_approvers_always_remain() {
    let mut world = with_operators(settings(true));
    let id = requested(&mut world, ADA, ChangeAccess(Change::Configure(settings(false))));
    approve(&mut world, CY, id).unwrap();
    by(&mut world, BOB, RemoveOperator { name: name("cy") }).unwrap();
    requested(&mut world, ADA, ChangeAccess(Change::Configure(settings(false))));
    assert_eq!(by(&mut world, ADA, RemoveOperator { name: name("bob") }), Err(Refusal::TooFewApprovers));
    approve(&mut world, BOB, id).unwrap();
    by(&mut world, ADA, ChangeAccess(Change::Configure(settings(false)))).unwrap();
    by(&mut world, ADA, allow(&["de", "fr"])).unwrap();
}

#[test]
fn a_one_time_password_is_accepted_once_and_its_effect_ends() {
    let mut world = with_operators(Settings { totp_roles: BTreeSet::from(["operator".to_owned()]), ..settings(false) });
    let (secret, step) = ([7; 20], totp::step_at(WALL));
    let needs_code =
        |world: &World| query::needs_totp(world.machine.rows(), &subject("operator", ADA), world.now_ms, WALL).unwrap();
    let verify = |world: &mut World, step| by(world, ADA, ChangeAccess(Change::VerifyTotp(totp::code(&secret, step))));
    assert_eq!(verify(&mut world, step), Err(Refusal::NotEnrolled));
    by(&mut world, ADA, ChangeAccess(Change::EnrolTotp { secret, code: totp::code(&secret, step - 1) })).unwrap();
    world.pass(totp::VERIFIED_MS);
    assert!(needs_code(&world));
    assert_eq!(verify(&mut world, step - 1), Err(Refusal::UsedCode));
    assert_eq!(verify(&mut world, step + 5), Err(Refusal::WrongCode));
    verify(&mut world, step).unwrap();
    assert!(!needs_code(&world));
    assert_eq!(verify(&mut world, step), Err(Refusal::UsedCode));
}
