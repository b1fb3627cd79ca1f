//! Computes the digests that verify a state when it is backed up or restored.
//!
//! The digest that members compare covers each row once, but omits the state machine's metadata (`StateMetadata`), which
//! changes with every entry. A transferred state includes that metadata, and its log position, time and membership must
//! be verified too, so the metadata has a digest of its own.

use std::fmt;

use crate::state::base::digest::StateDigest;
use crate::state::base::rows::{RawRows, count_rows};
use crate::state::base::tables;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::{MetadataDigest as NotesDigest, TransferDigests as Carried};

/// The digest of the state machine's metadata: log position, state digest, configuration and stamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MetadataDigest([u8; 32]);

impl MetadataDigest {
    /// Parses a digest from hexadecimal digits.
    pub fn from_text(text: &str) -> Option<Self> {
        let mut bytes = [0; 32];
        hex::decode_to_slice(text, &mut bytes).ok()?;
        Some(Self(bytes))
    }
}

impl fmt::Display for MetadataDigest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&hex::encode(self.0))
    }
}

/// Accumulates the digests of a transferred state.
#[derive(Clone, Debug, Default)]
pub struct TransferDigests {
    digest: StateDigest,
    notes: blake3::Hasher,
}

impl TransferDigests {
    /// Adds rows, which must be in key order.
    pub fn count(&mut self, rows: &RawRows) {
        count_rows(&mut self.digest, rows);
        // A valid state has only one metadata row. Hash every row of the `META` table anyway, so that an extra row
        // causes a digest mismatch.
        for (key, value) in rows.iter().filter(|(key, _)| key.first() == Some(&tables::META)) {
            self.notes.update(&(key.len() as u64).to_be_bytes()).update(key);
            self.notes.update(&(value.len() as u64).to_be_bytes()).update(value);
        }
    }

    /// The digest of the state.
    pub const fn digest(&self) -> StateDigest {
        self.digest
    }

    /// The digest of the metadata.
    pub fn notes(&self) -> MetadataDigest {
        MetadataDigest(*self.notes.finalize().as_bytes())
    }
}
