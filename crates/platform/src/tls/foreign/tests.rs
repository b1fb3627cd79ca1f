//! Tests each kind of server certificate at each verification level.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey as _, date_time_ymd};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ProtocolVersion, SupportedProtocolVersion};

use super::*;
use crate::clock::SimClock;
use crate::tls::tests::world::{Failure, NOW, run_handshake_with};

/// A test certificate authority that signs server certificates.
struct Acme {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

fn params(common: &str, hosts: &[&str]) -> CertificateParams {
    let mut params = CertificateParams::new(hosts.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common);
    params
}

impl Acme {
    fn new() -> Self {
        let (mut params, key) = (params("acme", &[]), KeyPair::generate().unwrap());
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    fn sign(&self, params: &CertificateParams) -> (CertificateDer<'static>, KeyPair) {
        let key = KeyPair::generate().unwrap();
        (params.signed_by(&key, &self.issuer).unwrap().into(), key)
    }

    /// Signs a version 1 certificate without extensions, as `openssl x509 -req` does.
    fn sign_version_1(&self, params: &CertificateParams) -> (CertificateDer<'static>, KeyPair) {
        let (certificate, key) = self.sign(params);
        let outer = elements(&certificate)[0].1;
        let [(_, signed, _), (_, _, algorithm), _] = elements(outer)[..] else { panic!("no certificate") };
        let kept = elements(signed).into_iter().filter(|(tag, ..)| !matches!(tag, 0xa0 | 0xa3));
        let signed = element(0x30, &kept.flat_map(|(.., whole)| whole).copied().collect::<Vec<_>>());
        let signature = [&[0], &self.issuer.key().sign(&signed).unwrap()[..]].concat();
        let certificate = element(0x30, &[&signed, algorithm, &element(0x03, &signature)].concat());
        (certificate.into(), key)
    }

    fn authorities(&self) -> Authorities {
        Authorities::read(self.pem.as_bytes()).unwrap()
    }
}

/// Returns the tag, the content and the full encoding of each DER element.
fn elements(mut der: &[u8]) -> Vec<(u8, &[u8], &[u8])> {
    let mut found = Vec::new();
    while let [tag, first, rest @ ..] = der {
        let octets = usize::from(first.checked_sub(0x80).unwrap_or(0));
        let long = rest[..octets].iter().fold(0, |length, byte| length << 8 | usize::from(*byte));
        let length = if octets == 0 { usize::from(*first) } else { long };
        let end = 2 + octets + length;
        found.push((*tag, &der[2 + octets..end], &der[..end]));
        der = &der[end..];
    }
    found
}

fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let length = u16::try_from(content.len()).unwrap().to_be_bytes();
    [&[tag, 0x82], &length[..], content].concat()
}

fn server(
    (certificate, key): (CertificateDer<'static>, KeyPair),
    version: &'static SupportedProtocolVersion,
) -> ServerConfig {
    let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialized_der()));
    let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&der).unwrap();
    let presented = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let builder = ServerConfig::builder_with_provider(Arc::new(provider())).with_protocol_versions(&[version]);
    builder.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(presented))
}

/// Performs a handshake with a server named `db.acme.example`.
fn connect(proof: ServerProof, server: ServerConfig) -> Result<Option<ProtocolVersion>, rustls::Error> {
    connect_to("db.acme.example", proof, server)
}

fn connect_to(
    host: &'static str,
    proof: ServerProof,
    server: ServerConfig,
) -> Result<Option<ProtocolVersion>, rustls::Error> {
    let client = foreign_client_config(proof, None, Arc::new(SimClock::starting_at(NOW))).unwrap();
    let met = run_handshake_with(host, client, server).map_err(Failure::by_client);
    met.map(|(client, _)| client.protocol_version())
}

fn refused(proof: ServerProof, presented: (CertificateDer<'static>, KeyPair)) -> ServerRefused {
    let error = connect(proof, server(presented, &TLS13)).unwrap_err();
    ServerRefused::find(&error).unwrap_or_else(|| panic!("another error: {error}")).clone()
}

#[test]
fn old_and_new_certificates_are_accepted_with_tls_1_2_and_1_3() {
    let acme = Acme::new();
    let (by_name, common) = (params("db", &["db.acme.example"]), params("*.acme.example", &[]));
    let mut with_ca_flag = by_name.clone();
    with_ca_flag.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for (version, spoken) in [(&TLS12, ProtocolVersion::TLSv1_2), (&TLS13, ProtocolVersion::TLSv1_3)] {
        for presented in
            [acme.sign(&by_name), acme.sign(&with_ca_flag), acme.sign(&common), acme.sign_version_1(&common)]
        {
            let key = || KeyPair::from_pem(&presented.1.serialize_pem()).unwrap();
            for proof in [
                ServerProof::Nothing,
                ServerProof::Authority(acme.authorities()),
                ServerProof::Name(acme.authorities()),
            ] {
                let met = connect(proof, server((presented.0.clone(), key()), version));
                assert_eq!(met, Ok(Some(spoken)));
            }
        }
    }
}

#[test]
fn each_reason_for_rejection_is_distinguished() {
    let (acme, other) = (Acme::new(), Acme::new());
    let name = || ServerProof::Name(acme.authorities());
    let here = params("db", &["db.acme.example"]);
    let mut with_ca_flag = here.clone();
    with_ca_flag.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for presented in [other.sign(&here), other.sign(&with_ca_flag), other.sign_version_1(&here)] {
        assert_eq!(refused(name(), presented), ServerRefused::UnknownAuthority);
    }
    for (elsewhere, named) in [
        (params("db.acme.example", &["b.example", "10.0.0.1"]), "b.example, 10.0.0.1"),
        (params("c.example", &[]), "c.example"),
    ] {
        let (called, named) = ("db.acme.example".to_owned(), named.to_owned());
        assert_eq!(refused(name(), acme.sign(&elsewhere)), ServerRefused::OtherName { called, named });
        connect(ServerProof::Authority(acme.authorities()), server(acme.sign(&elsewhere), &TLS13)).unwrap();
    }
    let mut ended = params("db.acme.example", &[]);
    ended.not_after = date_time_ymd(2025, 12, 31);
    let mut early = params("db.acme.example", &[]);
    early.not_before = date_time_ymd(2027, 1, 1);
    for make in [Acme::sign, Acme::sign_version_1] {
        assert!(refused(name(), make(&acme, &ended)).to_string().contains("expired on 2025-12-31"));
        assert!(refused(name(), make(&acme, &early)).to_string().contains("not valid before 2027-01-01"));
    }
}

#[test]
fn the_common_name_is_used_unless_an_alternative_name_of_its_kind_exists() {
    let acme = Acme::new();
    for (host, common, others, is_accepted) in [
        ("db.acme.example", "db.acme.example", &["10.0.0.1"][..], true),
        ("10.0.0.1", "10.0.0.1", &["db.acme.example"], true),
        ("db.acme.example", "db.acme.example", &["10.0.0.1", "b.example"], false),
        ("10.0.0.1", "10.0.0.1", &["db.acme.example", "10.0.0.2"], false),
        ("10.0.0.1", "c.example", &["db.acme.example"], false),
    ] {
        let presented = acme.sign(&params(common, others));
        let met = connect_to(host, ServerProof::Name(acme.authorities()), server(presented, &TLS13));
        assert_eq!(met.is_ok(), is_accepted, "{host}: {common}, {others:?}");
    }
}

#[test]
fn a_server_must_hold_its_certificates_key_even_without_verification() {
    let acme = Acme::new();
    let params = params("db.acme.example", &[]);
    for version in [&TLS12, &TLS13] {
        for (stolen, _) in [acme.sign(&params), acme.sign_version_1(&params)] {
            let thief = KeyPair::generate().unwrap();
            assert!(connect(ServerProof::Nothing, server((stolen, thief), version)).is_err());
        }
    }
}

#[test]
fn a_self_signed_certificate_is_accepted_only_if_it_is_in_the_ca_file() {
    let mut params = params("db.acme.example", &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = || KeyPair::generate().map(|key| (params.self_signed(&key).unwrap(), key)).unwrap();
    let (pinned, key) = own();
    let proof = || ServerProof::Name(Authorities::read(pinned.pem().as_bytes()).unwrap());
    connect(proof(), server((pinned.der().clone(), key), &TLS13)).unwrap();
    let (other, key) = own();
    assert!(connect(proof(), server((other.der().clone(), key), &TLS13)).is_err());
}

#[test]
fn the_channel_binding_uses_the_hash_of_the_signature() {
    let length = |algorithm| {
        let key = KeyPair::generate_for(algorithm).unwrap();
        server_end_point(params("db", &[]).self_signed(&key).unwrap().der()).map(|hash| hash.len())
    };
    assert_eq!(length(&rcgen::PKCS_ECDSA_P256_SHA256), Some(32));
    assert_eq!(length(&rcgen::PKCS_ECDSA_P384_SHA384), Some(48));
    assert_eq!(length(&rcgen::PKCS_ED25519), None);
    assert_eq!(server_end_point(b"no certificate"), None);
}

#[test]
fn a_client_certificate_needs_its_matching_key() {
    let acme = Acme::new();
    let [(own, key), (_, other)] = [acme.sign(&params("ann", &[])), acme.sign_version_1(&params("bob", &[]))];
    let pem = crate::tls::pem::write("CERTIFICATE", &own);
    let read = |key: &str| ClientCertificate::read(pem.as_bytes(), key.as_bytes()).map(|_| ());
    assert_eq!(read(&key.serialize_pem()), Ok(()));
    assert_eq!(read(&other.serialize_pem()), Err(ClientCertificateError::OtherKey));
    assert!(matches!(read(&pem), Err(ClientCertificateError::NotPem(_))));
    assert!(ClientCertificate::read(b"", key.serialize_pem().as_bytes()).is_err());
    assert!(Authorities::read(key.serialize_pem().as_bytes()).is_err() && Authorities::read(b"").is_err());
}
