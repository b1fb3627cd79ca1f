//! Signs checkpoints, as the log or as a witness.
//!
//! Both signers sign whatever they are given. The caller must check that a checkpoint extends all those signed before,
//! and must store it durably before publishing it, because two contradictory checkpoints can't be withdrawn. The caller
//! supplies the keys' random seeds, and must use these keys only for C2SP signed notes.

use super::keys::{KeyName, SignatureKind, VerifierKey, cosigned};
use super::note::NoteSignature;
use crate::digest::CipherSuite;
use crate::seal::{SIGNATURE_LEN, SealError, SigningKey};

/// Signs the checkpoints of one log.
pub struct LogSigner {
    pair: SigningKey,
    key: VerifierKey,
}

impl LogSigner {
    /// Derives the Ed25519 key of the log `origin` from 32 random bytes.
    pub fn from_seed(origin: KeyName, seed: &[u8; 32]) -> Result<Self, SealError> {
        let pair = SigningKey::from_seed(CipherSuite::Blake3, seed)?;
        let key = VerifierKey::new(origin, SignatureKind::Note, pair.verifying_key().clone());
        Ok(Self { pair, key })
    }

    /// The public key.
    pub const fn verifier_key(&self) -> &VerifierKey {
        &self.key
    }

    /// Signs the text of a note.
    pub fn sign(&self, text: &str) -> Result<NoteSignature, SealError> {
        let bytes = self.pair.sign(text.as_bytes())?.to_vec();
        Ok(NoteSignature { name: self.key.name().clone(), id: self.key.id(), bytes })
    }
}

/// A witness, which cosigns audit checkpoints. Its signature states that a checkpoint extends every checkpoint of the
/// same log that the witness saw before. The caller must verify that statement, and must store the checkpoint durably
/// before releasing the signature.
pub struct Cosigner {
    pair: SigningKey,
    key: VerifierKey,
}

impl Cosigner {
    /// Derives an Ed25519 key from 32 random bytes. The key must not be used for anything else.
    pub fn from_seed(name: KeyName, seed: &[u8; 32]) -> Result<Self, SealError> {
        let pair = SigningKey::from_seed(CipherSuite::Blake3, seed)?;
        let key = VerifierKey::new(name, SignatureKind::Cosignature, pair.verifying_key().clone());
        Ok(Self { pair, key })
    }

    /// The public key.
    pub const fn verifier_key(&self) -> &VerifierKey {
        &self.key
    }

    /// Signs the text of a note, together with the time at which the witness saw it.
    pub fn cosign(&self, text: &str, seen_unix_seconds: u32) -> Result<NoteSignature, SealError> {
        let seconds = u64::from(seen_unix_seconds);
        let mut bytes = Vec::with_capacity(8 + SIGNATURE_LEN);
        bytes.extend_from_slice(&seconds.to_be_bytes());
        bytes.extend_from_slice(&self.pair.sign(cosigned(seconds, text).as_bytes())?);
        Ok(NoteSignature { name: self.key.name().clone(), id: self.key.id(), bytes })
    }
}
