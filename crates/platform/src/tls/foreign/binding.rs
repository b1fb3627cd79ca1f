//! The `tls-server-end-point` channel binding (RFC 5929, section 4.1), which ties password authentication to the
//! server's certificate.

use aws_lc_rs::digest;
use x509_parser::oid_registry::{
    OID_PKCS1_SHA1WITHRSA, OID_PKCS1_SHA256WITHRSA, OID_PKCS1_SHA384WITHRSA, OID_PKCS1_SHA512WITHRSA,
    OID_SIG_ECDSA_WITH_SHA256, OID_SIG_ECDSA_WITH_SHA384, OID_SIG_ECDSA_WITH_SHA512,
};

use super::authorities::parse;

/// Hashes a server's certificate with the hash function that its signature uses, or with SHA-256 if that function is
/// weaker. Returns `None` if the signature names no hash function (Ed25519).
pub fn server_end_point(certificate: &[u8]) -> Option<Vec<u8>> {
    let signed = parse(certificate).ok()?.signature_algorithm.algorithm;
    let is_one_of = |known: &[_]| known.contains(&signed);
    let function = if is_one_of(&[OID_PKCS1_SHA256WITHRSA, OID_SIG_ECDSA_WITH_SHA256, OID_PKCS1_SHA1WITHRSA]) {
        &digest::SHA256
    } else if is_one_of(&[OID_PKCS1_SHA384WITHRSA, OID_SIG_ECDSA_WITH_SHA384]) {
        &digest::SHA384
    } else if is_one_of(&[OID_PKCS1_SHA512WITHRSA, OID_SIG_ECDSA_WITH_SHA512]) {
        &digest::SHA512
    } else {
        return None;
    };
    Some(digest::digest(function, certificate).as_ref().to_vec())
}
