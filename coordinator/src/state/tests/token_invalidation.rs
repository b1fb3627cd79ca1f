//! Tests of what a spent token still allows, and of the tokens and certificates of a removed identity.

use std::collections::BTreeSet;

use strongroom_core::id::{AgentId, CertificateSerial, TokenId};
use strongroom_core::time::WallTime;

use super::world::{World, ground, member, mint, name, new_agent, put_member, spend, subject};
use crate::server::engine::subject_of;
use crate::state::base::actor::Actor;
use crate::state::base::text::Subject;
use crate::state::enrolment::issuance::{IssuanceBasis, IssueCertificate};
use crate::state::enrolment::tokens::{
    ANSWERED_MS, CERTIFICATES_OF_A_TOKEN_MAX, Enrolment, JoinRole, KeyDigest, TokenRow, TokenState, Tokens,
    unanswerable, worthless,
};
use crate::state::identity::denials::{Denial, Deny};
use crate::state::registry::agents::RetireAgent;
use crate::state::registry::operators::{AddOperator, OperatorRole, RemoveOperator, SetOperatorRoles};
use crate::state::{Outcome, Refusal, ResourceKind, query};

const MINUTE_MS: u64 = 60 * 1_000;

fn issue(serial: u8, of: (&str, u8), ground: IssuanceBasis) -> IssueCertificate {
    let subject = subject(of.0, of.1);
    IssueCertificate { serial: CertificateSerial([serial; 16]), subject, not_after: WallTime(1), ground }
}

/// The basis for issuing a certificate: the join token numbered `token`, spent with the key that has the same number.
fn by_token(token: u8) -> IssuanceBasis {
    IssuanceBasis::Token { token: TokenId([token; 8]), key: KeyDigest([token; 32]) }
}

fn is_denied(world: &World, serial: u8) -> bool {
    let denial = Denial::Serial(CertificateSerial([serial; 16]));
    query::denied_since(world.machine.rows(), &denial).unwrap().is_some()
}

fn row(world: &World, token: u8) -> TokenRow {
    world.machine.rows().get::<Tokens>(&TokenId([token; 8])).unwrap().unwrap()
}

/// The refusal that the enrolment service would return for this join token without proposing a Raft log entry.
fn predicted_refusal(world: &World, token: u8, subject: &Subject) -> Option<Refusal> {
    let (rows, row) = (world.machine.rows(), row(world, token));
    let over = worthless(rows, &row, world.now_ms).unwrap();
    over.or_else(|| match row.state {
        TokenState::Spent(spent) => unanswerable(rows, &spent, &spent.by, subject).unwrap(),
        _ => None,
    })
}

fn add(number: u8, role: OperatorRole) -> AddOperator {
    let name = name(&format!("operator-{number}"));
    AddOperator { name, subject: subject("operator", number), roles: BTreeSet::from([role]) }
}

fn remove(number: u8) -> RemoveOperator {
    RemoveOperator { name: name(&format!("operator-{number}")) }
}

fn operator(number: u8) -> Enrolment {
    Enrolment::Operator { name: name(&format!("operator-{number}")), subject: subject("operator", number) }
}

/// Mints a token for operator `number`, as operator `by`.
fn mint_for(world: &mut World, token: u8, number: u8, by: u8) {
    let mut minted = mint(token, JoinRole::Operator, "berlin", world.now_ms);
    minted.terms.name_hint = Some(name(&format!("operator-{number}")));
    let mut request = world.request(minted);
    request.actor = Actor::Identity(subject("operator", by));
    assert!(matches!(world.send(&request), Outcome::Done(_)));
}

/// A cluster with three operators. The tests remove operator 1 and add it again.
fn with_operators() -> World {
    let mut world = World::installed();
    for number in [1, 2, 3] {
        world.done(add(number, OperatorRole::Operator));
    }
    world
}

#[test]
fn certificate_requires_a_token_spent_for_the_same_identity_and_key() {
    let mut world = World::installed();
    world.done(mint(2, JoinRole::Agent, "berlin", world.now_ms));
    assert_eq!(world.refused(issue(1, ("agent", 1), by_token(2))), Refusal::TokenClosed, "nobody spent it");
    world.done(spend(2, Enrolment::Agent(new_agent(2))));
    let other_key = IssuanceBasis::Token { token: TokenId([2; 8]), key: KeyDigest([9; 32]) };
    assert_eq!(world.refused(issue(1, ("agent", 2), other_key)), Refusal::TokenMismatch);
    assert_eq!(world.refused(issue(1, ("agent", 1), by_token(2))), Refusal::TokenMismatch);
    assert_eq!(world.refused(issue(1, ("agent", 2), by_token(9))), Refusal::Missing(ResourceKind::Token));
    world.done(issue(1, ("agent", 2), by_token(2)));

    world.done(mint(3, JoinRole::Member, "berlin", world.now_ms));
    let details = put_member(7).details;
    world.done(spend(3, Enrolment::Member { member: member(7), details }));
    let named = format!("spiffe://example.org/berlin/coordinator/{}", hex::encode(subject_of(member(7))));
    let subject = Subject::new(&named).unwrap();
    world.done(IssueCertificate { subject, ..issue(2, ("agent", 1), by_token(3)) });
}

#[test]
fn only_the_system_can_issue_a_bootstrap_certificate() {
    let mut world = World::installed();
    let mut request = world.request(issue(1, ("agent", 1), IssuanceBasis::Founding));
    request.actor = Actor::Identity(subject("coordinator", 1));
    assert_eq!(world.send(&request), Outcome::Rejected(Refusal::Forbidden));
}

#[test]
fn token_invalidated_after_it_was_spent_gives_no_certificate() {
    let mut world = with_operators();
    for token in [50, 51] {
        mint_for(&mut world, token, 1, 2);
    }
    // Between spending the first token and recording its certificate, the operator re-enrols with another token.
    world.done(spend(50, operator(1)));
    world.done(spend(51, operator(1)));
    assert_eq!(predicted_refusal(&world, 50, &subject("operator", 1)), Some(Refusal::TokenClosed));
    assert_eq!(world.refused(issue(1, ("operator", 1), by_token(50))), Refusal::TokenClosed);
    world.done(issue(2, ("operator", 1), by_token(51)));
    // An earlier token also yields no certificate if the operator was removed and then added again.
    world.done(remove(1));
    world.done(add(1, OperatorRole::Operator));
    assert_eq!(world.refused(issue(3, ("operator", 1), by_token(51))), Refusal::TokenClosed);
    assert_eq!(world.refused(issue(3, ("operator", 1), ground(Some(2)))), Refusal::Denied);
}

#[test]
fn spent_token_can_be_retried_for_a_while_after_it_expires() {
    let mut world = World::installed();
    world.done(mint(2, JoinRole::Agent, "berlin", world.now_ms));
    world.pass(60 * MINUTE_MS - 1);
    let spent = spend(2, Enrolment::Agent(new_agent(2)));
    world.done(spent.clone());
    world.pass(ANSWERED_MS - 1);
    assert_eq!(predicted_refusal(&world, 2, &subject("agent", 2)), None);
    world.done_without_session(spent.clone());
    world.done(issue(1, ("agent", 2), by_token(2)));
    world.pass(1);
    assert_eq!(predicted_refusal(&world, 2, &subject("agent", 2)), Some(Refusal::TokenExpired));
    assert_eq!(world.refused(spent), Refusal::TokenExpired);
    assert_eq!(world.refused(issue(2, ("agent", 2), by_token(2))), Refusal::TokenExpired);
}

#[test]
fn certificates_per_token_are_limited_however_often_it_is_spent() {
    let mut world = World::installed();
    world.done(mint(2, JoinRole::Agent, "berlin", world.now_ms));
    for _ in 0..3 {
        world.done_without_session(spend(2, Enrolment::Agent(new_agent(2))));
    }
    for serial in 1..=CERTIFICATES_OF_A_TOKEN_MAX {
        assert_eq!(predicted_refusal(&world, 2, &subject("agent", 2)), None);
        world.done(issue(serial, ("agent", 2), by_token(2)));
    }
    assert_eq!(predicted_refusal(&world, 2, &subject("agent", 2)), Some(Refusal::TooMany(ResourceKind::Certificate)));
    assert_eq!(world.refused(issue(90, ("agent", 2), by_token(2))), Refusal::TooMany(ResourceKind::Certificate));
    // The daily limit still allows a regular renewal.
    world.done(issue(90, ("agent", 2), ground(Some(1))));
}

#[test]
fn an_operator_who_is_added_again_gets_no_old_certificate_and_no_old_token_back() {
    let mut world = with_operators();
    for token in [50, 51] {
        mint_for(&mut world, token, 1, 2);
    }
    world.done(spend(50, operator(1)));
    world.done(issue(1, ("operator", 1), by_token(50)));
    world.done(remove(1));
    assert!(is_denied(&world, 1), "a removed operator's certificate is denied");
    world.done(add(1, OperatorRole::Operator));
    assert_eq!(predicted_refusal(&world, 51, &subject("operator", 1)), Some(Refusal::TokenClosed));
    assert_eq!(
        world.refused(spend(51, operator(1))),
        Refusal::TokenClosed,
        "a token outlived the name that it was for"
    );
    assert_eq!(world.refused(spend(50, operator(1))), Refusal::TokenClosed);
    assert_eq!(world.refused(issue(2, ("operator", 1), ground(Some(1)))), Refusal::Denied);
    mint_for(&mut world, 52, 1, 2);
    world.done(spend(52, operator(1)));
    world.done(issue(2, ("operator", 1), by_token(52)));
    assert!(!is_denied(&world, 2));
}

#[test]
fn token_does_not_pass_to_a_new_operator_with_the_same_name() {
    let mut world = with_operators();
    mint_for(&mut world, 50, 1, 2);
    world.done(remove(1));
    world.done(AddOperator { subject: subject("operator", 9), ..add(1, OperatorRole::Operator) });
    let other = Enrolment::Operator { name: name("operator-1"), subject: subject("operator", 9) };
    assert_eq!(world.refused(spend(50, other)), Refusal::TokenClosed);
}

#[test]
fn token_is_invalid_after_its_operators_roles_change() {
    let mut world = with_operators();
    world.done(add(4, OperatorRole::Auditor));
    let roles = |role| SetOperatorRoles { name: name("operator-4"), roles: BTreeSet::from([role]) };
    for token in [50, 51] {
        mint_for(&mut world, token, 4, 2);
    }
    world.done(roles(OperatorRole::Auditor));
    world.done(spend(50, operator(4)));
    world.done(roles(OperatorRole::Operator));
    assert_eq!(world.refused(spend(51, operator(4))), Refusal::TokenClosed);
    mint_for(&mut world, 52, 4, 2);
    world.done(spend(52, operator(4)));
}

#[test]
fn tokens_minted_by_a_removed_operator_stay_invalid_after_it_is_added_again() {
    let mut world = with_operators();
    mint_for(&mut world, 50, 1, 2);
    world.done(remove(2));
    world.done(add(2, OperatorRole::Operator));
    assert_eq!(world.refused(spend(50, operator(1))), Refusal::TokenClosed);
    mint_for(&mut world, 51, 1, 2);
    world.done(spend(51, operator(1)));
}

#[test]
fn denied_operator_can_be_removed() {
    let mut world = with_operators();
    mint_for(&mut world, 50, 1, 2);
    world.done(spend(50, operator(1)));
    world.done(issue(1, ("operator", 1), by_token(50)));
    world.done(Deny { denial: Denial::Identity(subject("operator", 1)) });
    world.done(remove(1));
    assert!(!is_denied(&world, 1), "the name is denied: its certificates need no more room on the list");
    world.done(add(1, OperatorRole::Operator));
    assert_eq!(world.refused(issue(2, ("operator", 1), ground(Some(1)))), Refusal::Denied);
}

#[test]
fn retired_agent_has_its_certificates_denied() {
    let mut world = World::installed();
    world.join_agent(2, "berlin");
    world.done(issue(1, ("agent", 2), by_token(2)));
    world.done(RetireAgent { agent: AgentId([2; 16]) });
    assert!(is_denied(&world, 1));
    assert_eq!(world.refused(issue(2, ("agent", 2), by_token(2))), Refusal::Retired(ResourceKind::Agent));
}
