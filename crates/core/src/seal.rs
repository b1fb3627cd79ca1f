//! Encryption, signatures of manifest heads, and key management.
//!
//! In identifiers, *seal* means encrypt and *open* means decrypt. Three levels of keys protect a pack:
//!
//! 1. The pack's contents are encrypted with AES-256-GCM under a *data key*, which is used for that pack only.
//! 2. The data key is encrypted to the public key of an epoch with HPKE (hybrid public key encryption). The result is
//!    stored in the pack's header.
//! 3. The epoch's private key is wrapped by a *key service*, such as a key file or a hardware token. The result is
//!    stored in the keyring, under `keys/`.
//!
//! An agent has only the epoch's public key, so it can't decrypt the packs that it uploads. For packs in its local
//! cache, it encrypts the data key with AES-256-GCM under the host key instead. Only that host can decrypt those packs.
//!
//! Ciphertext is bound to its [`Scope`]: cipher suite, home domain, environment and allowed locations. Decryption fails
//! if the ciphertext is moved to another scope, another pack or another position in its pack.
//!
//! This module reads no files. The caller supplies all randomness, except for the nonces of the FIPS cipher suite.
//! Secrets are zeroised on drop and never printed.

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
