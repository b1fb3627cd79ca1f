//! Encrypts a message to an epoch's public key, so that it can pass through hosts that must not read it.
//!
//! The result has two consecutive parts:
//!
//! 1. A random *data key*, encrypted to the epoch's public key. This takes 80 or 113 bytes, depending on the cipher
//!    suite.
//! 2. The message, compressed and then encrypted under the data key. The caller's `context` is the associated data.

use super::{Aead, EpochPublicKey, OpensDataKeys, Recipient, SealError, WrappedKey, new_data_key, wrapped_len};
use crate::entropy::Entropy;
use crate::frame::{Compressor, Decompressor};

const WHAT: &str = "an encrypted message";
const LEVEL: i32 = 3;
/// The largest message, after decompression.
const MESSAGE_BYTES_MAX: usize = 64 << 20;

/// Encrypts a message. The same `context` is needed to decrypt it.
pub fn encrypt_message(
    to: &EpochPublicKey,
    context: &[u8],
    message: &[u8],
    entropy: &dyn Entropy,
) -> Result<Vec<u8>, SealError> {
    let compressed = Compressor::new().and_then(|mut compressor| compressor.envelope(message, LEVEL));
    let compressed = compressed.map_err(|_| SealError::Refused { action: "compress a message" })?;
    let key = new_data_key(entropy)?;
    let mut out = Recipient::Epoch(to).wrap(context, &key, entropy)?.bytes;
    Aead::new(to.profile(), &key)?.seal_append(0, context, &compressed, &mut out)?;
    Ok(out)
}

/// Decrypts a message that was encrypted to `to`.
pub fn decrypt_message(
    to: &EpochPublicKey,
    keys: &dyn OpensDataKeys,
    context: &[u8],
    encrypted: &[u8],
) -> Result<Vec<u8>, SealError> {
    let damaged = || SealError::Damaged { what: WHAT };
    let (wrapped, ciphertext) = encrypted.split_at_checked(wrapped_len(to.profile())).ok_or_else(damaged)?;
    let (kind, epoch, key_id) = Recipient::Epoch(to).address();
    let key = keys.open_data_key(&WrappedKey { kind, epoch, key_id, bytes: wrapped.to_vec() }, context)?;
    let mut ciphertext = ciphertext.to_vec();
    let compressed = Aead::new(to.profile(), key.expose())?.open(0, context, &mut ciphertext, WHAT)?;
    let mut decompressor = Decompressor::new().map_err(|_| SealError::Refused { action: "decompress a message" })?;
    decompressor.open(compressed, MESSAGE_BYTES_MAX, WHAT).map_err(|_| damaged())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::digest::CipherSuite;
    use crate::entropy::testing::Seeded;
    use crate::seal::{EpochNumber, EpochPrivateKey};

    #[test]
    fn only_the_right_key_and_context_decrypt_an_unchanged_message() {
        for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
            let key = |seed| EpochPrivateKey::generate(profile, EpochNumber(1), &Seeded::new(seed)).unwrap();
            let (own, other) = (key(1), key(2));
            let encrypted = encrypt_message(own.public(), b"job 1", b"dcim_device", &Seeded::new(3)).unwrap();
            assert_eq!(decrypt_message(own.public(), &own, b"job 1", &encrypted).unwrap(), b"dcim_device");
            assert!(decrypt_message(own.public(), &own, b"job 2", &encrypted).is_err());
            assert!(decrypt_message(own.public(), &other, b"job 1", &encrypted).is_err());
            for len in 0..encrypted.len() {
                assert!(decrypt_message(own.public(), &own, b"job 1", &encrypted[..len]).is_err());
            }
        }
    }
}
