//! The certificate authorities (CAs) that are trusted for third-party servers, read from an operator's CA file.
//!
//! Certificate chains are normally verified by webpki, the library that rustls uses. webpki rejects some server
//! certificates that PostgreSQL's clients accept. This module checks those itself, by the simplest safe rules:
//!
//! - A server certificate that is itself in the CA file is trusted without a signature check.
//! - A server certificate that is X.509 version 1, or is marked as a CA, must be signed directly by a CA in the file.

use rustls::RootCertStore;
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::ParsedCertificate;
use x509_parser::certificate::X509Certificate;
use x509_parser::oid_registry::{OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA};
use x509_parser::x509::X509Version;

use super::refused::ServerRefused;
use crate::tls::pem::NotPem;
use crate::tls::validity::{Validity, wall};

/// The trusted certificates of a CA file.
#[derive(Clone, Debug)]
pub struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
}

impl Authorities {
    /// Reads a PEM file. System bundles contain hundreds of authorities, so those that can't be parsed are ignored.
    pub fn read(pem: &[u8]) -> Result<Self, NotPem> {
        let bad = NotPem { what: "certificates" };
        let certificates: Vec<_> = CertificateDer::pem_slice_iter(pem).collect::<Result<_, _>>().map_err(|_| bad)?;
        let mut roots = RootCertStore::empty();
        let (read, _) = roots.add_parsable_certificates(certificates.iter().cloned());
        if read == 0 { Err(bad) } else { Ok(Self { certificates, roots }) }
    }

    /// Checks that the server's certificate `leaf` is valid at `now` and trusted. It must be in the CA file, or chain
    /// to a certificate in that file through the intermediates in `above`.
    pub(super) fn verify_chain(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
        algorithms: &WebPkiSupportedAlgorithms,
    ) -> Result<(), ServerRefused> {
        let certificate = parse(leaf)?;
        let is_own = self.certificates.contains(leaf);
        if is_own || certificate.is_ca() || certificate.version() == X509Version::V1 {
            let is_known = is_own || self.have_signed(&certificate);
            return if is_known { check_time(&certificate, now) } else { Err(ServerRefused::UnknownAuthority) };
        }
        let chain = ParsedCertificate::try_from(leaf)
            .and_then(|leaf| verify_server_cert_signed_by_trust_anchor(&leaf, &self.roots, above, now, algorithms.all));
        chain.map_err(ServerRefused::of_chain)
    }

    /// Whether one of the trusted CAs has signed a certificate directly, with a hash other than SHA-1.
    fn have_signed(&self, certificate: &X509Certificate<'_>) -> bool {
        let weak = [OID_PKCS1_SHA1WITHRSA, OID_SHA1_WITH_RSA];
        let has_signed = |authority: &X509Certificate<'_>| {
            authority.subject() == certificate.issuer()
                && (authority.version() == X509Version::V1 || authority.is_ca())
                && certificate.verify_signature(Some(authority.public_key())).is_ok()
        };
        !weak.contains(&certificate.signature_algorithm.algorithm)
            && self.certificates.iter().any(|authority| parse(authority).is_ok_and(|authority| has_signed(&authority)))
    }
}

/// Parses a certificate of any X.509 version.
pub(super) fn parse(der: &[u8]) -> Result<X509Certificate<'_>, ServerRefused> {
    match x509_parser::parse_x509_certificate(der) {
        Ok(([], certificate)) => Ok(certificate),
        _ => Err(ServerRefused::Unreadable),
    }
}

fn check_time(certificate: &X509Certificate<'_>, now: UnixTime) -> Result<(), ServerRefused> {
    let (times, now) = (certificate.validity(), wall(now));
    let validity = Validity::from_seconds(times.not_before.timestamp(), times.not_after.timestamp());
    let validity = validity.ok_or(ServerRefused::Unreadable)?;
    if validity.since_end(now).is_some() {
        return Err(ServerRefused::Ended { on: validity.not_after() });
    }
    if validity.holds_at(now) { Ok(()) } else { Err(ServerRefused::NotYet { from: validity.not_before() }) }
}
