//! Keys for data that a process spills to disk and reads back itself.
//!
//! A scratch key exists in one process only and is never stored. The caller must give each encrypted chunk of data a
//! unique number.

use zeroize::{Zeroize as _, Zeroizing};

use super::SealError;
use super::aead::{Aead, aead_overhead};
use crate::digest::CipherSuite;
use crate::entropy::{Entropy, EntropyError, random_array};

const AAD: &[u8] = b"strongroom scratch v1";
const WHAT: &str = "scratch data";

/// An ephemeral key that never leaves this process.
pub struct ScratchKey(Aead);

impl ScratchKey {
    /// Generates a key.
    pub fn generate(entropy: &dyn Entropy) -> Result<Self, ScratchKeyError> {
        let mut bytes: Zeroizing<[u8; 32]> = Zeroizing::new(random_array(entropy)?);
        let aead = Aead::new(CipherSuite::Blake3, &bytes)?;
        bytes.zeroize();
        Ok(Self(aead))
    }

    /// Encrypts a chunk of data and appends the result to `out`. `number` identifies the chunk, and must not have been
    /// used with this key before.
    pub fn seal(&self, number: u64, plaintext: &[u8], out: &mut Vec<u8>) -> Result<(), SealError> {
        self.0.seal_append(number, AAD, plaintext, out)
    }

    /// Decrypts in place the chunk that was encrypted with `number`, and returns the length of the plaintext at the
    /// start of the buffer.
    pub fn open(&self, number: u64, sealed: &mut [u8]) -> Result<usize, SealError> {
        let plain = self.0.open(number, AAD, sealed, WHAT)?;
        Ok(plain.len())
    }

    /// The number of bytes that encryption adds.
    pub const fn overhead() -> usize {
        aead_overhead(CipherSuite::Blake3)
    }
}

/// A scratch key could not be created.
#[derive(Debug, thiserror::Error)]
pub enum ScratchKeyError {
    /// Random bytes are unavailable.
    #[error(transparent)]
    Entropy(#[from] EntropyError),
    /// The cipher refused the key.
    #[error(transparent)]
    Seal(#[from] SealError),
}
