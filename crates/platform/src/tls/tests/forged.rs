//! Certificates that an attacker with a stolen key might sign, presented as a client and as a server.

use std::sync::Arc;

use rcgen::{
    BasicConstraints, CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyPair, PKCS_ECDSA_P256_SHA256,
    PKCS_ECDSA_P384_SHA384, SanType,
};
use rustls::pki_types::UnixTime;
use rustls::server::WebPkiClientVerifier;
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, Error, RootCertStore};

use super::world::{Forger, NOW, World, forged_params, new_issuer, presented, uri};
use crate::tls::Role;
use crate::tls::name::{NameError, NamedCertificate};
use crate::tls::validity::unix;
use crate::tls::verify::{PeerIdentity, PeerRefused};

/// Asserts that both a server and a client reject the presented chain with the reason `why`.
fn refused(world: &World, presented: &CertifiedKey, why: &PeerRefused) {
    for answer in world.verify_both_ways(presented, &world.expect(Role::Operator)) {
        let error = answer.unwrap_err();
        assert_eq!(PeerRefused::find(&error), Some(why), "{error}");
    }
}

/// Asserts that chain verification fails on both a server and a client.
fn chain_is_refused(world: &World, presented: &CertifiedKey, is_expected: impl Fn(&CertificateError) -> bool) {
    for answer in world.verify_both_ways(presented, &world.expect(Role::Operator)) {
        match answer {
            Err(Error::InvalidCertificate(why)) if is_expected(&why) => {}
            answer => panic!("another answer: {answer:?}"),
        }
    }
}

fn operator(world: &World) -> SanType {
    uri(&world.name(Role::Operator, 1).to_string())
}

fn plain(_: &mut CertificateParams) {}

fn make_ca(params: &mut CertificateParams) {
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
}

#[test]
fn a_well_formed_forgery_is_accepted_as_a_control() {
    let world = World::new();
    let presented = world.forger().forge_chain(&[operator(&world)], plain);
    assert!(world.verify_both_ways(&presented, &world.expect(Role::Operator)).iter().all(Result::is_ok));
}

#[test]
fn a_certificate_that_does_not_name_one_subject_is_refused() {
    let world = World::new();
    let (id, dns) = (operator(&world), SanType::DnsName("acme.example".try_into().unwrap()));
    let other = uri(&world.name(Role::Agent, 2).to_string());
    let cases = [
        (vec![], NameError::NoName),
        (vec![id.clone(), other], NameError::ManyNames { found: 2 }),
        (vec![id.clone(), id.clone()], NameError::ManyNames { found: 2 }),
        (vec![dns.clone()], NameError::ForeignName),
        (vec![id.clone(), dns.clone()], NameError::ForeignName),
        (vec![dns, id.clone()], NameError::ForeignName),
        (vec![id, SanType::IpAddress([127, 0, 0, 1].into())], NameError::ForeignName),
    ];
    for (names, source) in cases {
        refused(&world, &world.forger().forge_chain(&names, plain), &PeerRefused::Certificate { source });
    }
}

#[test]
fn a_uri_that_is_not_a_strongroom_id_is_refused() {
    let world = World::new();
    for text in ["https://acme.example/", "spiffe://acme.example", "spiffe://acme.example/eu/root/1"] {
        let presented = world.forger().forge_chain(&[uri(text)], plain);
        let source = text.parse::<crate::tls::SpiffeId>().unwrap_err();
        refused(&world, &presented, &PeerRefused::Certificate { source: NameError::NotSpiffe { source } });
    }
}

#[test]
fn an_issuer_cannot_sign_for_another_trust_domain() {
    let world = World::new();
    let names = [uri(&super::world::name("other.example", Role::Operator, 1).to_string())];
    let (found, expected) = ("other.example".parse().unwrap(), "acme.example".parse().unwrap());
    refused(&world, &world.forger().forge_chain(&names, plain), &PeerRefused::OtherTrustDomain { found, expected });
}

#[test]
fn a_self_signed_certificate_is_refused() {
    let world = World::new();
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
    let leaf = forged_params(&[operator(&world)], plain).self_signed(&key).unwrap();
    let alone = presented(vec![leaf.der().clone()], &key);
    refused(&world, &alone, &PeerRefused::ChainLength { found: 1 });
    let dressed = presented(vec![leaf.der().clone(), world.forger().certificate], &key);
    chain_is_refused(&world, &dressed, |why| *why == CertificateError::UnknownIssuer);
}

#[test]
fn a_leaf_cannot_sign_another_leaf() {
    let world = World::new();
    let agent = world.identity(Role::Agent, 3);
    let leaf = pem_of(agent.chain().leaf());
    let thief = Forger::new(&leaf, &agent.key_pem());
    let id = agent.id().clone();
    refused(&world, &thief.forge_chain(&[operator(&world)], plain), &PeerRefused::NotAnIssuer { id });
    // If the real issuer is presented as the parent, the leaf's signature does not match it.
    let (forged, key) = thief.sign(&[operator(&world)], plain);
    let dressed = presented(vec![forged, world.forger().certificate], &key);
    chain_is_refused(&world, &dressed, |why| *why == CertificateError::UnknownIssuer || is_bad_signature(why));
    // A chain of three certificates is rejected whatever it contains.
    let (forged, key) = thief.sign(&[operator(&world)], plain);
    let long = presented(vec![forged, thief.certificate.clone(), world.forger().certificate], &key);
    refused(&world, &long, &PeerRefused::ChainLength { found: 3 });
}

fn pem_of(der: &[u8]) -> String {
    crate::tls::pem::write("CERTIFICATE", der).to_string()
}

fn is_bad_signature(why: &CertificateError) -> bool {
    *why == CertificateError::BadSignature
}

#[test]
fn an_issuer_cannot_sign_another_issuer() {
    let world = World::new();
    let sub = [uri(&world.name(Role::Issuer, 66).to_string())];
    let (certificate, key) = world.forger().sign(&sub, make_ca);
    let thief = Forger::new(&pem_of(&certificate), &key.serialize_pem());
    let below = thief.forge_chain(&[operator(&world)], plain);
    chain_is_refused(&world, &below, |why| *why == CertificateError::UnknownIssuer);
    let (leaf, key) = thief.sign(&[operator(&world)], plain);
    let chain = vec![leaf, certificate, world.forger().certificate];
    refused(&world, &presented(chain.clone(), &key), &PeerRefused::ChainLength { found: 3 });

    // webpki would also reject this chain, because of the path length constraint in the real issuer's certificate.
    let mut roots = RootCertStore::empty();
    roots.add(world.root.certificate().clone()).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let now: UnixTime = unix(NOW).unwrap();
    assert!(verifier.verify_client_cert(&chain[0], &chain[1..], now).is_err());
    assert!(verifier.verify_client_cert(&chain[1], &chain[2..], now).is_err());
    let honest = world.identity(Role::Agent, 1);
    let above = [honest.chain().issuer().clone()];
    assert!(verifier.verify_client_cert(honest.chain().leaf(), &above, now).is_ok());
}

#[test]
fn an_authority_certificate_cannot_be_used_to_connect() {
    let world = World::new();
    let issuer = new_issuer(&world.root, "acme.example", 5, NOW, &world.entropy);
    let key = KeyPair::from_pem(&issuer.key_pem()).unwrap();
    let certificate = Forger::new(&issuer.certificate_pem(), &issuer.key_pem()).certificate;
    let alone = presented(vec![certificate.clone()], &key);
    refused(&world, &alone, &PeerRefused::ChainLength { found: 1 });
    let presented = presented(vec![certificate, world.forger().certificate], &key);
    let answers = world.verify_both_ways(&presented, &world.expect(Role::Issuer));
    assert!(answers.iter().all(Result::is_err), "{answers:?}");
    // A leaf with the issuer role is rejected too, even if that role is expected.
    let forged = world.forger().forge_chain(&[uri(&world.name(Role::Issuer, 6).to_string())], plain);
    for answer in world.verify_both_ways(&forged, &world.expect(Role::Issuer)) {
        let id = world.name(Role::Issuer, 6);
        assert_eq!(PeerRefused::find(&answer.unwrap_err()), Some(&PeerRefused::WrongRole { id }));
    }
}

#[test]
fn an_authority_without_an_issuers_name_is_refused() {
    let world = World::new();
    let agent = world.name(Role::Agent, 7);
    let (certificate, key) = world.root_forger().sign(&[uri(&agent.to_string())], make_ca);
    let thief = Forger::new(&pem_of(&certificate), &key.serialize_pem());
    refused(&world, &thief.forge_chain(&[operator(&world)], plain), &PeerRefused::NotAnIssuer { id: agent });
    // If the root signs a leaf directly, the root certificate takes the issuer's place in the chain. That chain is
    // rejected, because the root certificate does not carry an issuer's SPIFFE id.
    let below = world.root_forger().forge_chain(&[operator(&world)], plain);
    for answer in world.verify_both_ways(&below, &world.expect(Role::Operator)) {
        let error = answer.unwrap_err();
        assert!(matches!(PeerRefused::find(&error), Some(PeerRefused::Certificate { .. })), "{error}");
    }
}

#[test]
fn extended_key_usage_is_enforced() {
    let world = World::new();
    let only =
        |usage: ExtendedKeyUsagePurpose| move |params: &mut CertificateParams| params.extended_key_usages = vec![usage];
    let expect = world.expect(Role::Operator);
    let as_client = world.forger().forge_chain(&[operator(&world)], only(ExtendedKeyUsagePurpose::ClientAuth));
    let [by_server, by_client] = world.verify_both_ways(&as_client, &expect);
    assert!(by_server.is_ok() && by_client.is_err());
    let as_server = world.forger().forge_chain(&[operator(&world)], only(ExtendedKeyUsagePurpose::ServerAuth));
    let [by_server, by_client] = world.verify_both_ways(&as_server, &expect);
    assert!(by_server.is_err() && by_client.is_ok());
}

#[test]
fn a_key_of_another_kind_is_refused() {
    let world = World::new();
    let key = KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384).unwrap();
    let forger = world.forger();
    let signer_key = KeyPair::from_pem(&world.issuer.key_pem()).unwrap();
    let signer = rcgen::Issuer::from_ca_cert_der(&forger.certificate, signer_key).unwrap();
    let leaf = forged_params(&[operator(&world)], plain).signed_by(&key, &signer).unwrap();
    let source = NameError::Malformed;
    assert_eq!(NamedCertificate::read(leaf.der()), Err(source.clone()));
    let peer = PeerIdentity::of_connection(&[leaf.into(), forger.certificate]);
    assert_eq!(peer, Err(PeerRefused::Certificate { source }));
}
