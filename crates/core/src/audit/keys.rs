//! Names, keys and signatures of C2SP signed notes, and the set of keys that a reader trusts.
//!
//! A key is identified by its name and a four-byte hash of its name, kind and public key. That hash, the key's id, is
//! only for lookup and proves nothing. A log's key has the same name as the log (its origin), and only that key can
//! sign a checkpoint. All other trusted keys are cosigners, whose signatures supplement the log's but never replace it.

use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::base64;
use super::note::{NoteSignature, SignedNote};
use crate::digest::CipherSuite;
use crate::merkle::sha256;
use crate::seal::VerifyingKey;

/// The maximum length of a key name, so that cosigners can encode its length in one byte.
const NAME_BYTES_MAX: usize = 255;
const PUBLIC_KEY_LEN: usize = 32;

/// Why a key name, a verifier key or a set of keys is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KeyFault {
    /// The name is invalid.
    #[error("a key's name has 1 to {NAME_BYTES_MAX} bytes, without spaces, plus signs and control characters")]
    Name,
    /// The verifier key is malformed.
    #[error("a verifier key must be NAME+ID+BASE64, with an Ed25519 key after the key type")]
    Form,
    /// The id does not match the name and key.
    #[error("the id of the verifier key does not match its name and key")]
    Id,
    /// Two different trusted keys have the same name and id.
    #[error("two trusted keys have the same name and the same id")]
    Ambiguous,
}

/// The name of a key, or of an audit log (which C2SP calls its origin). It is usually a URL without its scheme.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(transparent)]
pub struct KeyName(String);

impl KeyName {
    /// Validates a name.
    pub fn new(name: &str) -> Result<Self, KeyFault> {
        let is_allowed = |c: char| !c.is_whitespace() && !c.is_control() && c != '+';
        let is_name = (1..=NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_allowed);
        if is_name { Ok(Self(name.to_owned())) } else { Err(KeyFault::Name) }
    }

    /// The text.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for KeyName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl<'de> Deserialize<'de> for KeyName {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Self::new(&String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
    }
}

/// The first bytes of a key's hash, used to look up the key that made a signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NoteKeyId(pub [u8; 4]);

/// The kind of signature that a key makes. It is the first byte of the encoded key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignatureKind {
    /// A signature over the note's text (C2SP `signed-note`, type byte 01).
    Note,
    /// A signature over the note's text and the time at which the cosigner saw it, in seconds since 1970 (C2SP
    /// `tlog-cosignature`, type byte 04).
    Cosignature,
}

impl SignatureKind {
    const fn byte(self) -> u8 {
        match self {
            Self::Note => 1,
            Self::Cosignature => 4,
        }
    }
}

/// A public key with its name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VerifierKey {
    name: KeyName,
    kind: SignatureKind,
    key: VerifyingKey,
}

impl VerifierKey {
    pub(super) const fn new(name: KeyName, kind: SignatureKind, key: VerifyingKey) -> Self {
        Self { name, kind, key }
    }

    /// Its name.
    pub const fn name(&self) -> &KeyName {
        &self.name
    }

    /// The kind of signature that the key makes.
    pub const fn kind(&self) -> SignatureKind {
        self.kind
    }

    /// The key's id: the first four bytes of `SHA-256(name ‖ 0A ‖ kind ‖ public key)`.
    pub fn id(&self) -> NoteKeyId {
        let [a, b, c, d, ..] = sha256(&[self.name.0.as_bytes(), b"\n", &[self.kind.byte()], self.key.as_bytes()]);
        NoteKeyId([a, b, c, d])
    }

    /// Whether this key made the signature over a note's text. The key name and key id in `signature` are ignored.
    pub fn verifies(&self, text: &str, signature: &NoteSignature) -> bool {
        match self.kind {
            SignatureKind::Note => self.key.verifies(text.as_bytes(), &signature.bytes),
            SignatureKind::Cosignature => {
                signature.bytes.split_first_chunk::<8>().is_some_and(|(seconds, signature)| {
                    let seconds = u64::from_be_bytes(*seconds);
                    let is_time = i64::try_from(seconds).is_ok();
                    is_time && self.key.verifies(cosigned(seconds, text).as_bytes(), signature)
                })
            }
        }
    }
}

impl fmt::Display for VerifierKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut bytes = vec![self.kind.byte()];
        bytes.extend_from_slice(self.key.as_bytes());
        write!(f, "{}+{}+{}", self.name, hex::encode(self.id().0), base64::encode(&bytes))
    }
}

impl FromStr for VerifierKey {
    type Err = KeyFault;

    fn from_str(text: &str) -> Result<Self, KeyFault> {
        let (name, rest) = text.split_once('+').ok_or(KeyFault::Form)?;
        let (id, key) = rest.split_once('+').ok_or(KeyFault::Form)?;
        let bytes = base64::decode(key).ok_or(KeyFault::Form)?;
        let (kind, public) = match bytes.split_first() {
            Some((1, public)) => (SignatureKind::Note, public),
            Some((4, public)) => (SignatureKind::Cosignature, public),
            _ => return Err(KeyFault::Form),
        };
        if public.len() != PUBLIC_KEY_LEN {
            return Err(KeyFault::Form);
        }
        let key = VerifyingKey::new(CipherSuite::Blake3, public.to_vec()).map_err(|_| KeyFault::Form)?;
        let key = Self::new(KeyName::new(name)?, kind, key);
        if id == hex::encode(key.id().0) { Ok(key) } else { Err(KeyFault::Id) }
    }
}

impl Serialize for VerifierKey {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for VerifierKey {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The message that a cosigner signs.
pub(super) fn cosigned(seconds: u64, text: &str) -> String {
    format!("cosignature/v1\ntime {seconds}\n{text}")
}

/// An invalid signature that is attributed to a trusted key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Forged(pub(super) KeyName);

/// The keys that a reader trusts, of both logs and cosigners.
#[derive(Clone, Debug, Default)]
pub struct TrustedKeys {
    keys: BTreeMap<(KeyName, NoteKeyId), VerifierKey>,
}

impl TrustedKeys {
    /// Creates a set of keys, ignoring duplicates.
    pub fn new(keys: impl IntoIterator<Item = VerifierKey>) -> Result<Self, KeyFault> {
        let mut trusted = Self::default();
        for key in keys {
            let replaced = trusted.keys.insert((key.name.clone(), key.id()), key.clone());
            if replaced.is_some_and(|other| other != key) {
                return Err(KeyFault::Ambiguous);
            }
        }
        Ok(trusted)
    }

    /// The trusted keys that signed a note, in the note's order. Signatures of unknown keys are ignored. An invalid
    /// signature attributed to a trusted key fails the whole note.
    pub(super) fn signers(&self, note: &SignedNote) -> Result<Vec<&VerifierKey>, Forged> {
        let mut signers = Vec::new();
        for signature in note.signatures() {
            let Some(key) = self.keys.get(&(signature.name.clone(), signature.id)) else { continue };
            if !key.verifies(note.text(), signature) {
                return Err(Forged(signature.name.clone()));
            }
            signers.push(key);
        }
        Ok(signers)
    }
}

#[cfg(test)]
pub(super) mod tests;
