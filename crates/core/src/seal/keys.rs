//! The keys that wrap (encrypt) data keys: the epoch keys of a home domain, and the host key.
//!
//! A *data key* encrypts one pack. It is wrapped once, when the pack is started, and is stored in the pack's header,
//! which never changes. The header also has the wrapping key's [`KeyId`] in plaintext, so that a reader can distinguish
//! a wrong key from corruption.

use std::fmt;

use aws_lc_rs::aead::{self, AES_256_GCM, LessSafeKey, NONCE_LEN, Nonce, RandomizedNonceKey, UnboundKey};
use serde::{Deserialize, Serialize};
use zeroize::{Zeroize, Zeroizing};

use super::{OpeningKey, SealError, hpke};
use crate::codec::Malformed;
use crate::digest::{CipherSuite, KeyedHash};
use crate::entropy::{Entropy, random_array};
use crate::id::{HostGroup, KeyId};
use crate::merkle::labelled_hash;

const INFO: &[u8] = b"strongroom v1 data key";
const WHAT: &str = "a wrapped data key";
/// Length of an encrypted data key: 32 bytes and a tag.
const WRAP_LEN: usize = 32 + 16;

/// The number of an epoch of one home domain, counted from 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct EpochNumber(pub u32);

impl fmt::Display for EpochNumber {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The kind of key that a data key is wrapped for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[repr(u8)]
pub enum WrapKind {
    /// The data key is encrypted with HPKE to an epoch's public key.
    Epoch = 1,
    /// The data key is encrypted with AES-256-GCM under a host key.
    Host = 2,
}

impl WrapKind {
    /// Decodes the kind from its byte in a header.
    pub(crate) const fn from_byte(byte: u8) -> Result<Self, Malformed> {
        match byte {
            1 => Ok(Self::Epoch),
            2 => Ok(Self::Host),
            _ => Err(Malformed::new("wrap kind")),
        }
    }
}

/// A wrapped data key, with plaintext fields that identify the key that unwraps it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WrappedKey {
    /// Whether an epoch key or a host key wraps the data key.
    pub kind: WrapKind,
    /// The epoch whose key wraps the data key; 0 if a host key wraps it.
    pub epoch: EpochNumber,
    /// The id of the epoch key or host key that unwraps the data key.
    pub key_id: KeyId,
    /// For an epoch key, the HPKE encapsulated key and the ciphertext. For a host key, the nonce and the ciphertext,
    /// padded with zeros. The length is 80 bytes, or 113 in the FIPS suite.
    pub bytes: Vec<u8>,
}

/// Length of [`WrappedKey::bytes`] in a cipher suite.
pub(crate) const fn wrapped_len(profile: CipherSuite) -> usize {
    hpke::enc_len(profile) + WRAP_LEN
}

/// Generates a data key for one writer.
pub(crate) fn new_data_key(entropy: &dyn Entropy) -> Result<Zeroizing<[u8; 32]>, SealError> {
    Ok(Zeroizing::new(random_array(entropy)?))
}

/// An epoch's public key, the only key that an agent needs to encrypt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EpochPublicKey {
    profile: CipherSuite,
    epoch: EpochNumber,
    id: KeyId,
    bytes: Vec<u8>,
}

impl EpochPublicKey {
    /// A public key in the serialised form of RFC 9180.
    pub fn new(profile: CipherSuite, epoch: EpochNumber, bytes: Vec<u8>) -> Result<Self, SealError> {
        if bytes.len() != hpke::enc_len(profile) {
            return Err(SealError::BadKey { what: "an epoch's public key" });
        }
        Ok(Self { profile, epoch, id: public_key_id(profile, &bytes), bytes })
    }

    /// The epoch.
    pub const fn epoch(&self) -> EpochNumber {
        self.epoch
    }

    /// The id by which the headers of encrypted files refer to this key.
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// The serialised key.
    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The key's cipher suite.
    pub const fn profile(&self) -> CipherSuite {
        self.profile
    }
}

/// An epoch's private key, held while a key provider or the `rescue` command needs it.
#[derive(Clone)]
pub struct EpochPrivateKey {
    public: EpochPublicKey,
    private: Zeroizing<[u8; 32]>,
}

impl EpochPrivateKey {
    /// Generates the key pair of a new epoch.
    pub fn generate(profile: CipherSuite, epoch: EpochNumber, entropy: &dyn Entropy) -> Result<Self, SealError> {
        let pair = hpke::derive_key_pair(profile, &Zeroizing::new(random_array::<32>(entropy)?))?;
        Ok(Self { public: EpochPublicKey::new(profile, epoch, pair.public)?, private: pair.private })
    }

    /// Combines an unwrapped private key with the epoch's public key from the keyring.
    pub(crate) fn from_parts(public: EpochPublicKey, private: &[u8]) -> Result<Self, SealError> {
        let private = private.try_into().map_err(|_| SealError::BadKey { what: "an epoch's private key" })?;
        Ok(Self { public, private: Zeroizing::new(private) })
    }

    /// The public key.
    pub const fn public(&self) -> &EpochPublicKey {
        &self.public
    }

    /// Exposes the private key's bytes. Use this only to have a key service wrap the key.
    pub(crate) const fn expose(&self) -> &Zeroizing<[u8; 32]> {
        &self.private
    }

    /// Decrypts an HPKE message that was encrypted to this key.
    pub(crate) fn open(&self, info: &[u8], aad: &[u8], sealed: &hpke::Sealed) -> Result<Zeroizing<Vec<u8>>, SealError> {
        hpke::open(self.public.profile, &*self.private, info, aad, sealed)
    }
}

/// The domain separation label that precedes a database server's address when it is hashed into a `HostGroup`.
const HOST_GROUP: &[u8] = b"strongroom v1 host group\0";

/// The key of one host, which encrypts its local snapshot cache and its spooled data keys.
#[derive(Clone)]
pub struct HostKey {
    profile: CipherSuite,
    id: KeyId,
    key: Zeroizing<[u8; 32]>,
}

impl HostKey {
    /// A key from 32 random bytes.
    pub fn new(profile: CipherSuite, bytes: [u8; 32]) -> Self {
        let check = KeyedHash::new(profile, &bytes).digest(b"strongroom v1 host key id");
        Self { profile, id: short_id(check), key: Zeroizing::new(bytes) }
    }

    /// The id by which the headers of encrypted files refer to this key.
    pub const fn id(&self) -> KeyId {
        self.id
    }

    /// The key's cipher suite.
    pub const fn profile(&self) -> CipherSuite {
        self.profile
    }

    /// Hashes a database server's normalised address into a `HostGroup` id. Under one host key, all sources on the same
    /// server get the same id. Without the host key, the address can't be recovered from the id, even by guessing
    /// addresses.
    pub fn host_group(&self, server: &str) -> HostGroup {
        let hash = KeyedHash::new(self.profile, &self.key).digest(&[HOST_GROUP, server.as_bytes()].concat());
        let [id @ .., _, _, _, _, _, _, _, _, _, _, _, _, _, _, _, _] = hash;
        HostGroup(id)
    }

    /// Encrypts a small secret under the host key, bound to `context`. Returns the nonce followed by the ciphertext.
    pub fn wrap(&self, context: &[u8], secret: &[u8], entropy: &dyn Entropy) -> Result<Vec<u8>, SealError> {
        self.wrap_in_place(context, secret.to_vec(), entropy)
    }

    /// Like [`Self::wrap`], but reuses the buffer, so that a large value is not copied.
    pub fn wrap_in_place(
        &self,
        context: &[u8],
        mut body: Vec<u8>,
        entropy: &dyn Entropy,
    ) -> Result<Vec<u8>, SealError> {
        let refused = |_| SealError::Refused { action: "wrap a key" };
        let aad = aead::Aad::from(context);
        let nonce = match self.profile {
            CipherSuite::Blake3 => {
                let nonce: [u8; NONCE_LEN] = random_array(entropy)?;
                let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &*self.key).map_err(refused)?);
                key.seal_in_place_append_tag(Nonce::assume_unique_for_key(nonce), aad, &mut body).map_err(refused)?;
                nonce
            }
            CipherSuite::Fips => {
                let key = RandomizedNonceKey::new(&AES_256_GCM, &*self.key).map_err(refused)?;
                *key.seal_in_place_append_tag(aad, &mut body).map_err(refused)?.as_ref()
            }
        };
        body.splice(..0, nonce);
        Ok(body)
    }

    /// Decrypts the result of [`Self::wrap`].
    pub fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, SealError> {
        let damaged = || SealError::Damaged { what: "a key wrapped for this host" };
        let (nonce, body) = wrapped.split_first_chunk::<NONCE_LEN>().ok_or_else(damaged)?;
        let mut body = Zeroizing::new(body.to_vec());
        let key = UnboundKey::new(&AES_256_GCM, &*self.key).map_err(|_| damaged())?;
        let nonce = Nonce::assume_unique_for_key(*nonce);
        let opened = LessSafeKey::new(key).open_in_place(nonce, aead::Aad::from(context), &mut body);
        let len = opened.map_err(|_| damaged())?.len();
        body.truncate(len);
        Ok(body)
    }
}

/// The key that a new pack is encrypted for.
#[derive(Clone, Copy)]
pub enum Recipient<'a> {
    /// The public key of a home domain's newest epoch.
    Epoch(&'a EpochPublicKey),
    /// This host's key.
    Host(&'a HostKey),
}

impl Recipient<'_> {
    /// The cipher suite of the recipient's key.
    pub const fn profile(&self) -> CipherSuite {
        match self {
            Self::Epoch(key) => key.profile,
            Self::Host(key) => key.profile,
        }
    }

    /// The plaintext fields that identify this key in a `WrappedKey`. They are needed before the data key is wrapped,
    /// because the wrap authenticates them.
    pub(crate) const fn address(&self) -> (WrapKind, EpochNumber, KeyId) {
        match self {
            Self::Epoch(key) => (WrapKind::Epoch, key.epoch, key.id),
            Self::Host(key) => (WrapKind::Host, EpochNumber(0), key.id),
        }
    }

    /// Wraps a data key, bound to `context`.
    pub(crate) fn wrap(&self, context: &[u8], key: &[u8; 32], entropy: &dyn Entropy) -> Result<WrappedKey, SealError> {
        let (kind, epoch, key_id) = self.address();
        let mut bytes = match self {
            Self::Epoch(to) => {
                let sealed = hpke::seal(to.profile, &to.bytes, INFO, context, key, entropy)?;
                [sealed.enc, sealed.ciphertext].concat()
            }
            Self::Host(host) => host.wrap(context, key, entropy)?,
        };
        bytes.resize(wrapped_len(self.profile()), 0);
        Ok(WrappedKey { kind, epoch, key_id, bytes })
    }
}

/// A holder of keys that can unwrap data keys, such as an opened keyring or a host key.
pub trait OpensDataKeys {
    /// Unwraps a data key. Returns [`SealError::WrongKey`] if it is wrapped for another key.
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError>;
}

impl OpensDataKeys for EpochPrivateKey {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        if wrapped.kind != WrapKind::Epoch || wrapped.key_id != self.public.id {
            return Err(SealError::WrongKey { needed: wrapped.key_id });
        }
        let damaged = || SealError::Damaged { what: WHAT };
        let (enc, ciphertext) =
            wrapped.bytes.split_at_checked(hpke::enc_len(self.public.profile)).ok_or_else(damaged)?;
        let sealed = hpke::Sealed { enc: enc.to_vec(), ciphertext: ciphertext.to_vec() };
        opening_key(&self.open(INFO, context, &sealed)?)
    }
}

impl OpensDataKeys for HostKey {
    fn open_data_key(&self, wrapped: &WrappedKey, context: &[u8]) -> Result<OpeningKey, SealError> {
        if wrapped.kind != WrapKind::Host || wrapped.key_id != self.id {
            return Err(SealError::WrongKey { needed: wrapped.key_id });
        }
        let damaged = || SealError::Damaged { what: WHAT };
        let (sealed, filler) = wrapped.bytes.split_at_checked(NONCE_LEN + WRAP_LEN).ok_or_else(damaged)?;
        if filler.iter().any(|byte| *byte != 0) {
            return Err(damaged());
        }
        opening_key(&self.unwrap(context, sealed)?)
    }
}

fn opening_key(bytes: &[u8]) -> Result<OpeningKey, SealError> {
    let mut array: [u8; 32] = bytes.try_into().map_err(|_| SealError::Damaged { what: WHAT })?;
    let key = OpeningKey::from_bytes(array);
    array.zeroize();
    Ok(key)
}

/// The id of a public key.
pub(crate) fn public_key_id(profile: CipherSuite, key: &[u8]) -> KeyId {
    short_id(labelled_hash(profile, "public key", key))
}

fn short_id(hash: [u8; 32]) -> KeyId {
    let mut id = [0; KeyId::LEN];
    id.iter_mut().zip(hash).for_each(|(to, from)| *to = from);
    KeyId(id)
}
