//! Servers with certificates of all kinds, under each proof that can be asked for.

use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, SigningKey as _, date_time_ymd};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::ServerConfig;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ProtocolVersion, SupportedProtocolVersion};

use super::*;
use crate::clock::SimClock;
use crate::tls::tests::world::{Failure, NOW, shake_with};

/// An authority, and servers below it.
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

    /// The same as `openssl x509 -req` makes it: of version 1, without extensions.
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

/// Tag, content and whole of each element of DER.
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
    let shown = SingleCertAndKey::from(CertifiedKey::new(vec![certificate], key));
    let builder = ServerConfig::builder_with_provider(Arc::new(provider())).with_protocol_versions(&[version]);
    builder.unwrap().with_no_client_auth().with_cert_resolver(Arc::new(shown))
}

/// Shakes hands with a server that is called `db.acme.example`.
fn meet(proof: ServerProof, server: ServerConfig) -> Result<Option<ProtocolVersion>, rustls::Error> {
    call("db.acme.example", proof, server)
}

fn call(
    host: &'static str,
    proof: ServerProof,
    server: ServerConfig,
) -> Result<Option<ProtocolVersion>, rustls::Error> {
    let client = foreign_client_config(proof, None, Arc::new(SimClock::starting_at(NOW))).unwrap();
    let met = shake_with(host, client, server).map_err(Failure::by_client);
    met.map(|(client, _)| client.protocol_version())
}

fn refused(proof: ServerProof, shown: (CertificateDer<'static>, KeyPair)) -> ServerRefused {
    let error = meet(proof, server(shown, &TLS13)).unwrap_err();
    ServerRefused::find(&error).unwrap_or_else(|| panic!("another error: {error}")).clone()
}

#[test]
fn old_and_new_certificates_are_believed_by_old_and_new_versions() {
    let acme = Acme::new();
    let (by_name, common) = (params("db", &["db.acme.example"]), params("*.acme.example", &[]));
    let mut mighty = by_name.clone();
    mighty.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for (version, spoken) in [(&TLS12, ProtocolVersion::TLSv1_2), (&TLS13, ProtocolVersion::TLSv1_3)] {
        for shown in [acme.sign(&by_name), acme.sign(&mighty), acme.sign(&common), acme.sign_version_1(&common)] {
            let key = || KeyPair::from_pem(&shown.1.serialize_pem()).unwrap();
            for proof in [
                ServerProof::Nothing,
                ServerProof::Authority(acme.authorities()),
                ServerProof::Name(acme.authorities()),
            ] {
                let met = meet(proof, server((shown.0.clone(), key()), version));
                assert_eq!(met, Ok(Some(spoken)));
            }
        }
    }
}

#[test]
fn each_reason_for_disbelief_is_told_apart() {
    let (acme, other) = (Acme::new(), Acme::new());
    let name = || ServerProof::Name(acme.authorities());
    let here = params("db", &["db.acme.example"]);
    let mut mighty = here.clone();
    mighty.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    for shown in [other.sign(&here), other.sign(&mighty), other.sign_version_1(&here)] {
        assert_eq!(refused(name(), shown), ServerRefused::UnknownAuthority);
    }
    for (elsewhere, named) in [
        (params("db.acme.example", &["b.example", "10.0.0.1"]), "b.example, 10.0.0.1"),
        (params("c.example", &[]), "c.example"),
    ] {
        let (called, named) = ("db.acme.example".to_owned(), named.to_owned());
        assert_eq!(refused(name(), acme.sign(&elsewhere)), ServerRefused::OtherName { called, named });
        meet(ServerProof::Authority(acme.authorities()), server(acme.sign(&elsewhere), &TLS13)).unwrap();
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
fn a_common_name_counts_unless_there_is_another_of_its_kind() {
    let acme = Acme::new();
    for (host, common, others, is_believed) in [
        ("db.acme.example", "db.acme.example", &["10.0.0.1"][..], true),
        ("10.0.0.1", "10.0.0.1", &["db.acme.example"], true),
        ("db.acme.example", "db.acme.example", &["10.0.0.1", "b.example"], false),
        ("10.0.0.1", "10.0.0.1", &["db.acme.example", "10.0.0.2"], false),
        ("10.0.0.1", "c.example", &["db.acme.example"], false),
    ] {
        let shown = acme.sign(&params(common, others));
        let met = call(host, ServerProof::Name(acme.authorities()), server(shown, &TLS13));
        assert_eq!(met.is_ok(), is_believed, "{host}: {common}, {others:?}");
    }
}

#[test]
fn who_shows_a_certificate_must_hold_its_key_even_if_nothing_else_is_asked() {
    let acme = Acme::new();
    let params = params("db.acme.example", &[]);
    for version in [&TLS12, &TLS13] {
        for (stolen, _) in [acme.sign(&params), acme.sign_version_1(&params)] {
            let thief = KeyPair::generate().unwrap();
            assert!(meet(ServerProof::Nothing, server((stolen, thief), version)).is_err());
        }
    }
}

#[test]
fn a_certificate_in_the_file_vouches_for_itself_and_for_no_other() {
    let mut params = params("db.acme.example", &[]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let own = || KeyPair::generate().map(|key| (params.self_signed(&key).unwrap(), key)).unwrap();
    let (pinned, key) = own();
    let proof = || ServerProof::Name(Authorities::read(pinned.pem().as_bytes()).unwrap());
    meet(proof(), server((pinned.der().clone(), key), &TLS13)).unwrap();
    let (other, key) = own();
    assert!(meet(proof(), server((other.der().clone(), key), &TLS13)).is_err());
}

#[test]
fn the_binding_is_hashed_as_the_certificate_is_signed() {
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
fn a_client_is_a_certificate_and_its_own_key() {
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
