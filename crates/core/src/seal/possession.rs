//! Proof of possession: a signature by an epoch's own private key, which anyone with its public key can verify.
//!
//! Only one message is signed this way: the certificate of a domain's first authority.
//!
//! In the BLAKE3 cipher suite, an epoch's key is an X25519 key, which is meant for key agreement. To sign, its secret
//! scalar is used as an Ed25519 key. aws-lc can't do that, so this module uses `ed25519_dalek`.
//!
//! FIPS forbids one key for both purposes. A new FIPS domain therefore has a *root key* that only signs, and the domain's id
//! is a hash of that key and the first epoch's. Whoever knows the id can thus verify the certificate. An older FIPS domain
//! has a random id, and its epoch's key signs.

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
use ed25519_dalek::Sha512;
use ed25519_dalek::hazmat::{ExpandedSecretKey, raw_sign};
use zeroize::Zeroizing;

use super::{EpochPrivateKey, EpochPublicKey, SIGNATURE_LEN, SealError, SigningKey, VerifyingKey};
use crate::digest::{CipherSuite, KeyedHash};
use crate::id::DomainId;
use crate::merkle::labelled_hash;

const NONCE_INFO: &[u8] = b"strongroom v3 possession nonce";

const ROOT_INFO: &[u8] = b"strongroom v4 root key";

fn root_key(epoch: &EpochPrivateKey) -> Result<SigningKey, SealError> {
    let seed = Zeroizing::new(KeyedHash::new(CipherSuite::Fips, epoch.expose()).digest(ROOT_INFO));
    SigningKey::from_seed(CipherSuite::Fips, &seed)
}

fn domain_id(root: &[u8], epoch: &EpochPublicKey) -> DomainId {
    let hash = labelled_hash(CipherSuite::Fips, "domain of a root key", &[root, epoch.as_bytes()].concat());
    DomainId(hash.first_chunk().copied().unwrap_or_default())
}

/// The id of a new FIPS domain with this first epoch.
pub(super) fn domain_of(epoch: &EpochPrivateKey) -> Result<DomainId, SealError> {
    Ok(domain_id(root_key(epoch)?.verifying_key().as_bytes(), epoch.public()))
}

/// Whether a proof consists of a root key and its signature.
pub(super) fn has_root_key(profile: CipherSuite, proof: &[u8]) -> bool {
    profile == CipherSuite::Fips && proof.len() > SIGNATURE_LEN
}

pub(super) fn prove(domain: DomainId, key: &EpochPrivateKey, message: &[u8]) -> Result<Vec<u8>, SealError> {
    let (private, refused) = (key.expose(), || SealError::Refused { action: "sign with an epoch's key" });
    match key.public().profile() {
        CipherSuite::Blake3 => {
            let nonce_key = Zeroizing::new(KeyedHash::new(CipherSuite::Blake3, private).digest(NONCE_INFO));
            let expanded = Zeroizing::new([private.as_slice(), nonce_key.as_slice()].concat());
            let secret = ExpandedSecretKey::from_slice(&expanded).map_err(|_| refused())?;
            let public = ed25519_dalek::VerifyingKey::from(&secret);
            Ok([public.as_bytes().as_slice(), &raw_sign::<Sha512>(&secret, message, &public).to_bytes()].concat())
        }
        CipherSuite::Fips if domain_of(key)? == domain => {
            let root = root_key(key)?;
            Ok([root.verifying_key().as_bytes(), root.sign(message)?.as_slice()].concat())
        }
        CipherSuite::Fips => {
            let (algorithm, public) = (&ECDSA_P256_SHA256_FIXED_SIGNING, key.public().as_bytes());
            let pair = EcdsaKeyPair::from_private_key_and_public_key(algorithm, private.as_slice(), public);
            let signature = pair.map_err(|_| refused())?.sign(&SystemRandom::new(), message);
            Ok(signature.map_err(|_| refused())?.as_ref().to_vec())
        }
    }
}

pub(super) fn verifies(domain: DomainId, key: &EpochPublicKey, message: &[u8], proof: &[u8]) -> bool {
    let is_signed = |public: &[u8], signature: &[u8]| {
        VerifyingKey::new(key.profile(), public.to_vec()).is_ok_and(|it| it.verifies(message, signature))
    };
    match key.profile() {
        CipherSuite::Blake3 => proof.split_first_chunk::<32>().is_some_and(|(public, signature)| {
            let edwards = ed25519_dalek::VerifyingKey::from_bytes(public);
            edwards.is_ok_and(|it| it.to_montgomery().as_bytes() == key.as_bytes()) && is_signed(public, signature)
        }),
        CipherSuite::Fips if has_root_key(key.profile(), proof) => {
            let (root, signature) = proof.split_at(proof.len() - SIGNATURE_LEN);
            domain_id(root, key) == domain && is_signed(root, signature)
        }
        CipherSuite::Fips => is_signed(key.as_bytes(), proof),
    }
}
