//! Encryption, signatures and key management.
//!
//! This module provides HPKE to a domain's epoch key, authenticated encryption under a data key that is used for one
//! pack only, the keyring that stores the epochs' wrapped private keys, and the signatures of manifest heads. It reads
//! no files, and the caller supplies all randomness except the FIPS suite's nonces. Secrets are zeroised on drop and
//! never printed. In identifiers, *seal* means encrypt and *open* means decrypt.
//!
//! ```text
//!   key service ──unwrap──► epoch private key ──HPKE open──► data key ──AES-256-GCM──► frames of one pack
//!   (key file, token …)     (keyring, keys/)                 (pack header)
//!
//!   agent: epoch public key ──HPKE seal──► data key of a new pack          can't decrypt what left the host
//!          host key         ──AES-256-GCM─► data key of a cache pack       decrypts only on this host
//! ```
//!
//! Ciphertext is bound to its [`Scope`]: cipher suite, home domain, environment and allowed locations. Ciphertext that
//! is moved to another scope, pack or position fails to decrypt.

mod aead;
pub mod hpke;
mod message;
mod keyfile;
mod keyring;
mod keys;
mod module;
mod possession;
mod scope;
mod scratch;
mod service;
mod sign;

pub use aead::OpeningKey;
pub(crate) use aead::{Aead, aead_overhead};
pub use keyfile::{KeyFileError, MasterKey, PassphraseCost};
pub use keyring::{Authenticity, Endorsement, KeyInfo, Keyring, KeyringError, OpenKeyring, Recovery};
pub use keys::{EpochNumber, EpochPrivateKey, EpochPublicKey, HostKey, OpensDataKeys, Recipient, WrapKind, WrappedKey};
pub(crate) use keys::{new_data_key, wrapped_len};
pub use message::{decrypt_message, encrypt_message};
pub use module::is_fips_module;
pub use scope::Scope;
pub use scratch::{ScratchKey, ScratchKeyError};
pub use service::{KeyService, KeyServiceError, ServiceKind};
pub use sign::{SIGNATURE_LEN, SigningKey, VerifyingKey};

use crate::entropy::EntropyError;
use crate::error::Code;
use crate::id::KeyId;

/// Encryption or decryption failed.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// The key that the ciphertext needs is not available.
    #[error("encrypted with key {needed}, which is not available")]
    WrongKey {
        /// The key that would decrypt the ciphertext.
        needed: KeyId,
    },
    /// The key is right but authentication failed: the ciphertext was modified, or belongs to other data.
    #[error("failed to decrypt {what}: it was modified or belongs to other data")]
    Damaged {
        /// The data that failed to decrypt.
        what: &'static str,
    },
    /// The key material is invalid.
    #[error("{what} is not a usable key")]
    BadKey {
        /// Which key.
        what: &'static str,
    },
    /// The cryptographic library failed an operation that can't fail on valid input.
    #[error("the cryptographic library failed to {action}")]
    Refused {
        /// The operation that failed.
        action: &'static str,
    },
    /// Random bytes are unavailable.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
}

impl SealError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::WrongKey { .. } => Code::WrongKey,
            Self::Damaged { .. } | Self::BadKey { .. } => Code::Damaged,
            Self::Refused { .. } | Self::Entropy(_) => Code::Internal,
        }
    }
}
