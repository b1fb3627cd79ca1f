//! Packs: the immutable, encrypted files that store the data of snapshots. This module does no I/O itself.
//!
//! A pack holds *objects*, such as the leaves of Merkle trees. Objects are grouped into *frames*, each of which is
//! compressed and encrypted as a unit. One random *data key* encrypts the whole pack. The file has this layout:
//!
//! ```text
//!   ┌────────┬─────────┬─────┬─────────┬────────┬─────────┬─────────┬──────┐
//!   │ header │ frame 0 │  …  │ frame n │ footer │ padding │ trailer │ root │
//!   └────────┴─────────┴─────┴─────────┴────────┴─────────┴─────────┴──────┘
//!  plaintext └──────────── encrypted under the data key ────────────┘ plaintext
//!
//!   header   the encrypted data key, the id of the key that decrypts it, and the pack's scope (cipher suite,
//!            home domain, environment and allowed locations); fixed length per cipher suite
//!   footer   the directory: each frame's length, and each object's kind and hint (a prefix of its id)
//!   padding  encrypted zeros, so that the file size reveals little
//!   trailer  the location of footer and padding; fixed length, so that a reader can start at the end of the file
//!   root     Merkle root over all bytes before it, so that a scrub needs no key
//! ```
//!
//! Each pack has a fresh data key, is written once from start to end, and is never encrypted again. After a crash, an
//! unfinished pack is discarded, and its contents go into a new pack under a new key. The agent's local snapshot cache
//! uses the same format under the host key.
//!
//! A reader trusts no input until it is authenticated. It recomputes each object's id instead of trusting the hint.

mod directory;
mod header;
mod padding;
mod reader;
mod writer;

pub use directory::{Directory, DirectoryEntry, FrameInfo};
pub use header::{PackHeader, PackIdentity};
pub use padding::padded_len;
pub use reader::{OpenPack, PackReader, Trailer, check_root};
pub use writer::{FrameNumber, PackWriter, SealedPack};

use crate::codec::Malformed;
use crate::error::Code;
use crate::id::KeyId;
use crate::seal::SealError;

/// Length of the unencrypted Merkle root at the end of a pack.
pub const ROOT_LEN: usize = 32;

/// A pack can't be written or read.
#[derive(Debug, thiserror::Error)]
pub enum PackError {
    /// The bytes are not a pack.
    #[error("not a pack")]
    NotAPack,
    /// A later version of the format.
    #[error("pack of unknown version {found}")]
    UnknownVersion {
        /// The version that the header states.
        found: u16,
    },
    /// The pack uses features that this reader doesn't support.
    #[error("the pack needs unsupported features {flags:#010x}")]
    UnknownFeature {
        /// The unknown incompatible flags.
        flags: u32,
    },
    /// The key that the header names is not available.
    #[error("the pack is encrypted with key {needed}, which is not available")]
    WrongKey {
        /// The key that would decrypt the pack.
        needed: KeyId,
    },
    /// The bytes were modified, truncated or spliced from several packs.
    #[error("the pack is damaged: {what}")]
    Damaged {
        /// The part in which the damage was detected.
        what: &'static str,
    },
    /// The writer was given more than a pack can hold.
    #[error("a pack can't hold more {what}")]
    Full {
        /// The quantity that exceeds its limit.
        what: &'static str,
    },
    /// The key that should wrap the pack's data key belongs to a different cipher suite than the pack.
    #[error("the key belongs to a different format profile")]
    WrongProfile,
    /// Encryption failed.
    #[error(transparent)]
    Seal(SealError),
    /// The compression library failed, which happens only when it is out of memory.
    #[error("compression failed")]
    Compression(#[source] std::io::Error),
}

impl PackError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::NotAPack | Self::UnknownVersion { .. } | Self::UnknownFeature { .. } => Code::UnknownFormat,
            Self::WrongKey { .. } => Code::WrongKey,
            Self::Damaged { .. } => Code::Damaged,
            Self::Seal(error) => error.code(),
            Self::Full { .. } | Self::WrongProfile | Self::Compression(_) => Code::Internal,
        }
    }
}

impl From<SealError> for PackError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::WrongKey { needed } => Self::WrongKey { needed },
            SealError::Damaged { what } => Self::Damaged { what },
            other => Self::Seal(other),
        }
    }
}

impl From<Malformed> for PackError {
    fn from(malformed: Malformed) -> Self {
        Self::Damaged { what: malformed.what }
    }
}

/// An encrypted part of a pack. Each has a number that goes into its nonce and associated data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Part {
    Frame(u32),
    Footer,
    Padding,
    Trailer,
}

impl Part {
    const fn kind(self) -> u8 {
        match self {
            Self::Frame(_) => 1,
            Self::Footer => 2,
            Self::Padding => 3,
            Self::Trailer => 4,
        }
    }

    /// The number that goes into this part's nonce and associated data. Frames count from zero. The footer, padding and
    /// trailer take the three highest numbers, which no frame reaches.
    const fn number(self) -> u64 {
        match self {
            Self::Frame(number) => number as u64,
            Self::Footer => u64::MAX - 2,
            Self::Padding => u64::MAX - 1,
            Self::Trailer => u64::MAX,
        }
    }

    const fn what(self) -> &'static str {
        match self {
            Self::Frame(_) => "frame",
            Self::Footer => "footer",
            Self::Padding => "padding",
            Self::Trailer => "trailer",
        }
    }
}

#[cfg(test)]
mod tests;
