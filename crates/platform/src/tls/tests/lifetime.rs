//! Tests of certificates that are not yet valid, valid, in their grace period, and expired.

use std::sync::Arc;
use std::time::Duration;

use rustls::{CertificateError, Error};
use strongroom_core::time::WallTime;

use super::world::{ALPN, Failure, NOW, World, new_issuer, run_handshake};
use crate::clock::SimClock;
use crate::tls::authority::{AuthorityError, BACKDATED, CERTIFICATE_TTL_MAX, ISSUER_TTL};
use crate::tls::identity::RENEWAL_GRACE;
use crate::tls::verify::Expect;
use crate::tls::{HotIdentity, Identity, Issuer, PendingIdentity, Role, server_config};

const SECOND: Duration = Duration::from_secs(1);

fn after(time: WallTime, duration: Duration) -> WallTime {
    WallTime(time.0 + i64::try_from(duration.as_micros()).unwrap())
}

/// Has a depot, whose clock reads `at`, verify an agent's certificate that was issued at [`NOW`]. The agent's clock
/// stays at [`NOW`], so only the depot can reject the handshake.
fn verify_at_depot(at: WallTime, grace: bool) -> Result<(), Error> {
    verify_at_depot_with(at, |expect| if grace { expect.with_grace() } else { expect })
}

fn verify_at_depot_with(at: WallTime, how: impl FnOnce(Expect) -> Expect) -> Result<(), Error> {
    let world = World::new();
    let client = world.client(world.identity(Role::Agent, 1), world.expect(Role::Depot));
    let other = SimClock::starting_at(at);
    let expect = how(world.expect(Role::Agent));
    let own = Arc::new(HotIdentity::new(world.identity(Role::Depot, 2)));
    let server = server_config(own, world.verifier(expect), Arc::new(other), ALPN).unwrap();
    run_handshake(client, server).map(|_| ()).map_err(Failure::by_server)
}

fn is_expired(answer: &Result<(), Error>) -> bool {
    matches!(answer, Err(Error::InvalidCertificate(CertificateError::ExpiredContext { .. })))
}

#[test]
fn a_certificate_is_valid_from_its_first_to_its_last_second() {
    let (first, last) = (WallTime(NOW.0 - 300_000_000), after(NOW, CERTIFICATE_TTL_MAX));
    assert_eq!(verify_at_depot(first, false), Ok(()));
    assert_eq!(verify_at_depot(last, false), Ok(()));
    assert!(is_expired(&verify_at_depot(after(last, SECOND), false)));
    let early = verify_at_depot(WallTime(first.0 - 1_000_000), false);
    assert!(matches!(early, Err(Error::InvalidCertificate(CertificateError::NotValidYetContext { .. }))));
}

#[test]
fn the_grace_period_lasts_seven_days_and_applies_only_if_enabled() {
    let end = after(NOW, CERTIFICATE_TTL_MAX);
    for past in [SECOND, RENEWAL_GRACE] {
        assert_eq!(verify_at_depot(after(end, past), true), Ok(()), "{past:?}");
        assert!(is_expired(&verify_at_depot(after(end, past), false)), "{past:?}");
    }
    assert!(is_expired(&verify_at_depot(after(end, RENEWAL_GRACE + SECOND), true)));
    // A certificate issued while a clock was ahead can be used for a renewal immediately.
    assert_eq!(verify_at_depot(WallTime(NOW.0 - 301_000_000), true), Ok(()));
}

/// Has a member, whose clock reads `at`, verify a peer with `role`. The peer connects for something other than a
/// certificate renewal.
fn verify_at_member(at: WallTime, role: Role) -> Result<(), Error> {
    let world = World::new();
    let client = world.client(world.identity(role, 1), world.expect(Role::Coordinator));
    let expect = world.expect(role).with_grace_for_members();
    let own = Arc::new(HotIdentity::new(world.identity(Role::Coordinator, 2)));
    let server = server_config(own, world.verifier(expect), Arc::new(SimClock::starting_at(at)), ALPN).unwrap();
    run_handshake(client, server).map(|_| ()).map_err(Failure::by_server)
}

#[test]
fn only_members_are_accepted_outside_their_validity_period() {
    let end = after(NOW, Role::Coordinator.certificate_ttl());
    let weeks_before = WallTime(NOW.0 - i64::try_from(Duration::from_hours(21 * 24).as_micros()).unwrap());
    for at in [NOW, weeks_before, after(end, SECOND), after(end, RENEWAL_GRACE)] {
        assert_eq!(verify_at_member(at, Role::Coordinator), Ok(()), "{at}");
        for other in [Role::Agent, Role::Depot, Role::Operator] {
            let is_good = World::new().identity(other, 1).validity().holds_at(at);
            assert_eq!(verify_at_member(at, other).is_ok(), is_good, "{other} at {at}");
        }
    }
    assert!(is_expired(&verify_at_member(after(end, RENEWAL_GRACE + SECOND), Role::Coordinator)));
}

#[test]
fn time_queries_ignore_the_validity_period() {
    let years = Duration::from_hours(10 * 365 * 24);
    for at in [after(NOW, years), WallTime(NOW.0 - i64::try_from(years.as_micros()).unwrap())] {
        assert!(verify_at_depot(at, false).is_err());
        assert_eq!(verify_at_depot_with(at, Expect::whenever), Ok(()));
    }
}

#[test]
fn a_denied_peer_gets_no_grace_period() {
    let world = World::new();
    let agent = world.identity(Role::Agent, 1);
    let id = agent.id().clone();
    let client = world.client(agent, world.expect(Role::Depot));
    world.clock.advance(CERTIFICATE_TTL_MAX + SECOND);
    let server = world.server(world.identity(Role::Depot, 2), world.expect(Role::Agent).with_grace());
    assert!(run_handshake(client.clone(), server.clone()).is_ok());
    world.deny(&[&id], &[]);
    assert!(run_handshake(client, server).is_err());
}

#[test]
fn the_grace_period_applies_if_the_issuer_expired_with_the_leaf() {
    let world = World::new();
    world.clock.advance(ISSUER_TTL.checked_sub(Duration::from_mins(1)).unwrap());
    let agent = world.identity(Role::Agent, 1);
    assert_eq!(agent.validity().not_after(), world.issuer.validity().not_after());
    let client = world.client(agent, world.expect(Role::Depot));
    let issuer = new_issuer(&world.root, "acme.example", 2, world.now(), &world.entropy);
    world.clock.advance(Duration::from_hours(3 * 24));
    let depot = leaf_of(&issuer, &world, Role::Depot);
    let server = world.server(depot, world.expect(Role::Agent).with_grace());
    assert!(run_handshake(client, server).is_ok());
}

fn leaf_of(issuer: &Issuer, world: &World, role: Role) -> Identity {
    let pending = PendingIdentity::new(world.name(role, 77)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let chain = issuer.issue(&request, CERTIFICATE_TTL_MAX, world.now(), &world.entropy).unwrap();
    pending.into_identity(chain).unwrap()
}

#[test]
fn an_issuer_signs_only_within_its_validity_period() {
    let world = World::new();
    let pending = PendingIdentity::new(world.name(Role::Agent, 1)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let issue = |now| world.issuer.issue(&request, CERTIFICATE_TTL_MAX, now, &world.entropy);
    let end = world.issuer.validity().not_after();
    assert_eq!(end, after(NOW, ISSUER_TTL));
    assert!(issue(end).is_ok());
    let late = after(end, SECOND);
    assert!(
        matches!(issue(late), Err(AuthorityError::NotInForce { not_after, now }) if (not_after, now) == (end, late))
    );
    let early = WallTime(NOW.0 - i64::try_from(BACKDATED.as_micros()).unwrap() - 1_000_000);
    assert!(matches!(issue(early), Err(AuthorityError::NotInForce { .. })));
}

#[test]
fn no_issuer_outlives_its_root() {
    let world = World::new();
    let end = world.root.validity().not_after();
    let late = WallTime(end.0 - 1_000_000);
    let issuer = new_issuer(&world.root, "acme.example", 2, late, &world.entropy);
    assert_eq!(issuer.validity().not_after(), end);
    let pending = PendingIdentity::new(world.name(Role::Issuer, 3)).unwrap();
    let request = pending.request().check(pending.id()).unwrap();
    let over = world.root.sign_issuer(&request, after(end, SECOND), &world.entropy);
    assert!(matches!(over, Err(AuthorityError::NotInForce { .. })));
}

#[test]
fn an_agent_that_was_offline_for_a_week_can_renew() {
    let world = World::new();
    let agent = world.identity(Role::Agent, 1);
    world.clock.advance(Duration::from_hours(7 * 24));
    assert!(agent.renewal_due(world.now()));
    let pending = agent.renewal().unwrap();
    let client = world.client(agent, world.expect(Role::Coordinator));
    let renewal = world.server(world.identity(Role::Coordinator, 1), world.expect(Role::Agent).with_grace());
    assert!(run_handshake(client, renewal).is_ok());
    let renewed = world.certify(pending);
    assert!(!renewed.renewal_due(world.now()));
    let client = world.client(renewed, world.expect(Role::Coordinator));
    let ordinary = world.server(world.identity(Role::Coordinator, 1), world.expect(Role::Agent));
    assert!(run_handshake(client, ordinary).is_ok());
}
