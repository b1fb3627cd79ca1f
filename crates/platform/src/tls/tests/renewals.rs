//! Renewed issuer and root certificates, and the key that a serial number identifies.

use super::world::{NOW, World, run_handshake};
use crate::tls::authority::{AuthorityError, CERTIFICATE_TTL_MAX, ISSUER_TTL, ROOT_TTL};
use crate::tls::{PendingIdentity, Role, TrustBundle};

fn roots(world: &World) -> TrustBundle {
    TrustBundle::from_pem(&world.root.certificate_pem()).unwrap()
}

#[test]
fn peers_that_hold_an_expired_root_certificate_accept_what_its_renewal_signs() {
    let world = World::new();
    world.clock.advance(ROOT_TTL * 2);
    let root = world.root.renewed(world.now(), &world.entropy).unwrap();
    let renewed = root.renew_issuer(&world.issuer.certificate_pem(), ISSUER_TTL, world.now(), &world.entropy).unwrap();
    let issuer = world.issuer.with_certificate(&renewed, &roots(&world)).unwrap();
    assert_eq!(issuer.validity().left(world.now()), ISSUER_TTL);
    assert!(issuer.validity().holds_at(NOW), "a clock that is corrected must not invalidate it");
    let [agent, depot] = [Role::Agent, Role::Depot].map(|role| {
        let pending = PendingIdentity::new(world.name(role, 1)).unwrap();
        let request = pending.request().check(pending.id()).unwrap();
        pending
            .into_identity(issuer.issue(&request, CERTIFICATE_TTL_MAX, world.now(), &world.entropy).unwrap())
            .unwrap()
    });
    assert!(
        run_handshake(world.client(agent, world.expect(Role::Depot)), world.server(depot, world.expect(Role::Agent)))
            .is_ok()
    );

    let once = roots(&world).with_renewed(&root.certificate_pem()).unwrap();
    let twice = once.with_renewed(&root.renewed(world.now(), &world.entropy).unwrap().certificate_pem()).unwrap();
    assert_eq!((twice.certificates().len(), &twice.certificates()[0]), (2, world.root.certificate()));
    assert_eq!(twice.not_after(), root.validity().not_after());
}

#[test]
fn another_root_of_the_same_name_renews_nothing() {
    let (world, other) = (World::new(), World::of("acme.example", 99));
    let foreign = other.issuer.certificate_pem();
    let renewed = world.root.renew_issuer(&foreign, ISSUER_TTL, NOW, &world.entropy);
    assert!(matches!(renewed, Err(AuthorityError::OtherRoot)));
    assert!(matches!(world.issuer.with_certificate(&foreign, &roots(&world)), Err(AuthorityError::OtherRoot)));
    assert!(roots(&world).with_renewed(&other.root.certificate_pem()).is_none());
}

#[test]
fn a_serial_number_identifies_its_key() {
    let world = World::new();
    let [own, other] = [(); 2].map(|()| PendingIdentity::new(world.name(Role::Agent, 1)).unwrap());
    let requests = [&own, &other].map(|pending| pending.request().check(pending.id()).unwrap());
    let serial = world.certify(own).certificate().serial.as_bytes().try_into().unwrap();
    assert_eq!(requests.map(|request| request.is_key_of(serial)), [true, false]);
}
