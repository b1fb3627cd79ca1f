//! Tests that malformed certificates cause neither a panic nor a change of identity.

use std::sync::{Arc, LazyLock};

use proptest::prelude::*;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::danger::ClientCertVerifier;

use super::world::{NOW, World};
use crate::tls::config::SERVER_NAME;
use crate::tls::name::RootCertificate;
use crate::tls::validity::unix;
use crate::tls::verify::{Expect, PeerVerifier, TrustBundle};
use crate::tls::{CertificateChain, Identity, NamedCertificate, PinnedVerifier, Role, RootPin};

/// One trust domain shared by all cases, because generating keys is slower than parsing certificates.
static WORLD: LazyLock<(World, Identity)> = LazyLock::new(|| {
    let world = World::new();
    let agent = world.identity(Role::Agent, 1);
    (world, agent)
});

/// A corruption applied to the bytes.
#[derive(Clone, Debug)]
enum Mutation {
    Flip(usize, u8),
    Cut(usize),
    Insert(usize, Vec<u8>),
    Repeat(usize, usize),
}

fn mutation() -> impl Strategy<Value = Mutation> {
    prop_oneof![
        (any::<usize>(), 1u8..).prop_map(|(at, flip)| Mutation::Flip(at, flip)),
        any::<usize>().prop_map(Mutation::Cut),
        (any::<usize>(), prop::collection::vec(any::<u8>(), 1..8)).prop_map(|(at, bytes)| Mutation::Insert(at, bytes)),
        (any::<usize>(), 1usize..64).prop_map(|(at, len)| Mutation::Repeat(at, len)),
    ]
}

fn mutated(der: &[u8], mutations: &[Mutation]) -> CertificateDer<'static> {
    let mut bytes = der.to_vec();
    for mutation in mutations {
        let len = bytes.len().max(1);
        match mutation {
            Mutation::Flip(at, flip) => bytes.iter_mut().skip(at % len).take(1).for_each(|byte| *byte ^= flip),
            Mutation::Cut(at) => bytes.truncate(at % len),
            Mutation::Insert(at, extra) => {
                let at = (at % len).min(bytes.len());
                bytes.splice(at..at, extra.iter().copied());
            }
            Mutation::Repeat(at, run) => {
                let at = (at % len).min(bytes.len());
                let part = bytes[at..(at + run).min(bytes.len())].to_vec();
                bytes.splice(at..at, part);
            }
        }
    }
    CertificateDer::from(bytes)
}

/// Whether a verifier that accepts any role accepts this chain.
fn is_accepted(leaf: &CertificateDer<'_>, issuer: &CertificateDer<'_>) -> bool {
    let (world, _) = &*WORLD;
    let expect = Expect { roles: Role::ALL.into(), ..world.expect(Role::Agent) };
    let verifier = PeerVerifier::new(expect, &world.bundles(), Arc::clone(&world.denied)).unwrap();
    let (above, now) = (std::slice::from_ref(issuer), unix(NOW).unwrap());
    let host = ServerName::try_from(SERVER_NAME).unwrap();
    let as_client = verifier.verify_client_cert(leaf, above, now).is_ok();
    let as_server = verifier.verify_server_cert(leaf, above, &host, &[], now).is_ok();
    assert_eq!(as_client, as_server);
    as_client
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn a_mutated_leaf_is_never_accepted_as_another_subject(mutations in prop::collection::vec(mutation(), 1..4)) {
        let (_, agent) = &*WORLD;
        let leaf = mutated(agent.chain().leaf(), &mutations);
        if is_accepted(&leaf, agent.chain().issuer()) {
            let named = NamedCertificate::read(&leaf).unwrap();
            prop_assert_eq!(&named, agent.certificate());
        }
    }

    #[test]
    fn a_mutated_issuer_is_refused(mutations in prop::collection::vec(mutation(), 1..4)) {
        let (_, agent) = &*WORLD;
        let issuer = mutated(agent.chain().issuer(), &mutations);
        if is_accepted(agent.chain().leaf(), &issuer) {
            prop_assert_eq!(&issuer, agent.chain().issuer());
        }
    }

    #[test]
    fn a_mutated_root_does_not_match_the_pin(mutations in prop::collection::vec(mutation(), 1..4)) {
        let (world, agent) = &*WORLD;
        let root = mutated(world.root.certificate(), &mutations);
        let _ = RootCertificate::read(&root);
        let _ = TrustBundle::new(std::slice::from_ref(&root));
        let verifier = PinnedVerifier::new(RootPin::of(world.root.certificate()));
        let above = [agent.chain().issuer().clone(), root.clone()];
        let host = ServerName::try_from(SERVER_NAME).unwrap();
        let now = unix(NOW).unwrap();
        prop_assert!(verifier.verify_server_cert(agent.chain().leaf(), &above, &host, &[], now).is_err());
        prop_assert_eq!(verifier.root(&above).is_some(), root == *world.root.certificate());
    }

    #[test]
    fn random_bytes_are_not_a_certificate(noise in prop::collection::vec(any::<u8>(), 0..600)) {
        prop_assert!(NamedCertificate::read(&noise).is_err());
        let text = String::from_utf8_lossy(&noise);
        prop_assert!(CertificateChain::from_pem(&text).is_err());
    }
}

#[test]
fn the_intact_chain_is_accepted() {
    let (_, agent) = &*WORLD;
    assert!(is_accepted(agent.chain().leaf(), agent.chain().issuer()));
    // The chain is invalid in reverse order, or with one certificate repeated.
    assert!(!is_accepted(agent.chain().issuer(), agent.chain().leaf()));
    assert!(!is_accepted(agent.chain().leaf(), agent.chain().leaf()));
    assert!(!is_accepted(agent.chain().issuer(), agent.chain().issuer()));
}
