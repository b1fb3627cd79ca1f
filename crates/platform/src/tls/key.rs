//! Private keys of certificates: ECDSA over P-256, which the FIPS profile also allows.
//!
//! Key generation and signing use the cryptographic library's own random generator, as FIPS 140 requires. A simulation
//! can't seed it, but no simulated decision depends on the bytes of a key or certificate. A key is never printed, and
//! its bytes are zeroed on drop.

use std::fmt;
use std::sync::Arc;

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair, KeyPair as _};
use rcgen::{PKCS_ECDSA_P256_SHA256, PublicKeyData, SignatureAlgorithm, SigningKey};
use rustls::crypto::aws_lc_rs::sign::any_ecdsa_type;
use rustls::pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use thiserror::Error;
use zeroize::Zeroizing;

use super::pem::{self, NotPem};

/// Length of an uncompressed P-256 point: the byte 4, then both coordinates.
const POINT_LEN: usize = 65;

/// A private key can't be generated or read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum KeyError {
    /// The cryptographic library failed to generate a key.
    #[error("the cryptographic library failed to generate a key")]
    NotGenerated,
    /// The input is not a P-256 private key.
    #[error("not a P-256 private key")]
    NotAKey,
    /// The file is not the expected kind of PEM.
    #[error(transparent)]
    Pem(#[from] NotPem),
}

/// The private key of a certificate.
pub(super) struct PrivateKey {
    pair: EcdsaKeyPair,
    pkcs8: Zeroizing<Vec<u8>>,
}

impl PrivateKey {
    /// Generates a new key.
    pub(super) fn generate() -> Result<Self, KeyError> {
        let document = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &SystemRandom::new())
            .map_err(|_| KeyError::NotGenerated)?;
        Self::from_pkcs8(document.as_ref())
    }

    /// Reads a key in PKCS#8 (RFC 5958).
    pub(super) fn from_pkcs8(pkcs8: &[u8]) -> Result<Self, KeyError> {
        let pair = EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, pkcs8).map_err(|_| KeyError::NotAKey)?;
        Ok(Self { pair, pkcs8: Zeroizing::new(pkcs8.to_vec()) })
    }

    /// Reads a key file.
    pub(super) fn from_pem(pem: &str) -> Result<Self, KeyError> {
        Self::from_pkcs8(pem::read_key(pem)?.secret_pkcs8_der())
    }

    /// The key in PEM.
    pub(super) fn to_pem(&self) -> Zeroizing<String> {
        pem::write("PRIVATE KEY", &self.pkcs8)
    }

    /// The public key.
    pub(super) fn public(&self) -> Result<PublicKey, KeyError> {
        PublicKey::new(self.pair.public_key().as_ref()).ok_or(KeyError::NotAKey)
    }

    /// The key as a rustls signing key.
    pub(super) fn for_tls(&self) -> Result<Arc<dyn rustls::sign::SigningKey>, KeyError> {
        let der = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(self.pkcs8.as_slice()));
        any_ecdsa_type(&der).map_err(|_| KeyError::NotAKey)
    }
}

impl fmt::Debug for PrivateKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("PrivateKey(P-256, not shown)")
    }
}

impl PublicKeyData for PrivateKey {
    fn der_bytes(&self) -> &[u8] {
        self.pair.public_key().as_ref()
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

impl SigningKey for PrivateKey {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        let signature = self.pair.sign(&SystemRandom::new(), message);
        signature.map(|signature| signature.as_ref().to_vec()).map_err(|_| rcgen::Error::RingUnspecified)
    }
}

/// A public key: an uncompressed P-256 point.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct PublicKey([u8; POINT_LEN]);

impl PublicKey {
    /// Takes a point as it is encoded in a certificate; `None` if it is not in uncompressed form. Whether it is on the
    /// curve is checked only when it is used.
    pub(super) fn new(point: &[u8]) -> Option<Self> {
        <[u8; POINT_LEN]>::try_from(point).ok().filter(|point| point.first() == Some(&4)).map(Self)
    }
}

impl fmt::Debug for PublicKey {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "PublicKey({})", hex::encode(self.0))
    }
}

impl PublicKeyData for PublicKey {
    fn der_bytes(&self) -> &[u8] {
        &self.0
    }

    fn algorithm(&self) -> &'static SignatureAlgorithm {
        &PKCS_ECDSA_P256_SHA256
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_round_trips_through_pem_and_is_not_printed() {
        let key = PrivateKey::generate().unwrap();
        let pem = key.to_pem();
        let read = PrivateKey::from_pem(&pem).unwrap();
        assert_eq!(read.public().unwrap(), key.public().unwrap());
        assert_eq!(format!("{key:?}"), "PrivateKey(P-256, not shown)");
    }

    #[test]
    fn invalid_bytes_are_not_a_key() {
        assert_eq!(PrivateKey::from_pkcs8(&[0x30, 0x82]).err(), Some(KeyError::NotAKey));
        assert!(matches!(PrivateKey::from_pem("x").err(), Some(KeyError::Pem(_))));
        assert!(PublicKey::new(&[4; 64]).is_none() && PublicKey::new(&[2; 65]).is_none());
    }
}
