//! Manifests: the files that describe snapshots, one file per snapshot.
//!
//! A manifest has a signed plaintext *head* and an encrypted *body*. This is the file's layout, with sizes in bytes:
//!
//! ```text
//!   field:     magic (8)                 head length (4)   head        signature (64)   body
//!   content:   53 52 4d 41 4e 49 0d 0a                     plaintext                    AES-256-GCM, own data key
//! ```
//!
//! The head has enough information to rebuild the catalogue of snapshots and to collect garbage without any key. It
//! holds opaque ids, roots, sizes and the list of packs that the snapshot needs. That list is stored as a difference
//! from the previous manifest's list. Names, schemas and per-class counts are in the body.
//!
//! The head is signed with the source's key, and includes the body's hash. A sequence number and the previous head's
//! hash link it to the source's previous manifest. Reading a manifest takes three steps:
//!
//! ```text
//!   bytes ──parse──► UnverifiedManifest ──verify(signers, predecessor)──► VerifiedManifest ──open_body(keys)──► body
//! ```
//!
//! Only a verified manifest's head can be trusted. The unverified manifest's accessor is therefore named
//! `claimed_head`.
//!
//! A manifest in format version 1 is self-contained. Version 2 is a *delta manifest*: its body is compressed against
//! the body of an earlier manifest of the same chain, called its *base*. Its head has only a summary of the classes.

mod bases;
mod body;
mod delta;
mod head;
mod journal;
mod packs;
mod seal;
mod signed;
mod verify;

pub use bases::ManifestBases;
pub use body::{BlobEntry, ClassEntry, ClockReadings, Finding, IntegrationState, ManifestBody, NodeRef, Severity};
pub use delta::DeltaHead;
pub use head::{ClassHead, ClassTags, ManifestHead, PackRef, SnapshotTotals};
pub use journal::{AbsorbedJournal, JournalCheck, JournalPart};
pub use packs::NeededPacks;
pub use seal::{ManifestDraft, SealedManifest, snapshot_root};
pub use signed::SignedHead;
pub use verify::{Predecessor, UnverifiedManifest, VerifiedManifest};

use crate::codec::Malformed;
use crate::error::Code;
use crate::id::{KeyId, PackId};
use crate::seal::SealError;
pub use crate::time::Interval;

const MAGIC: &[u8; 8] = b"SRMANI\r\n";

/// A manifest can't be written or read.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    /// The bytes are not a manifest.
    #[error("not a manifest")]
    NotAManifest,
    /// A later version of the format.
    #[error("manifest of unknown version {found}")]
    UnknownVersion {
        /// The version that the head or body states.
        found: u32,
    },
    /// The manifest uses features that this reader doesn't support.
    #[error("the manifest needs unsupported features {flags:#010x}")]
    UnknownFeature {
        /// The unknown incompatible flags.
        flags: u32,
    },
    /// The head is signed by a key that is not registered for the source.
    #[error("the manifest is signed by key {signer}, which is not registered for its source")]
    UnknownSigner {
        /// The signing key that the manifest's head names.
        signer: KeyId,
    },
    /// The signature does not match the head.
    #[error("the manifest's signature does not match key {signer}")]
    BadSignature {
        /// The signing key that the manifest's head names.
        signer: KeyId,
    },
    /// The manifest's sequence number or previous-head hash does not match the preceding manifest.
    #[error(
        "manifest {found} does not follow its predecessor: expected sequence {expected} and the predecessor's hash"
    )]
    BrokenChain {
        /// The expected sequence number.
        expected: u64,
        /// The sequence number of the head.
        found: u64,
    },
    /// The manifest's changes to the list of required packs are inconsistent: it removes a pack that is not on the
    /// list, or adds a pack that already is.
    #[error("the manifest's list of packs does not continue its predecessor's at pack {pack}")]
    BrokenPackList {
        /// The inconsistent pack.
        pack: PackId,
    },
    /// The key that the head names is not available.
    #[error("the manifest's body is encrypted with key {needed}, which is not available")]
    WrongKey {
        /// The key that would decrypt the body.
        needed: KeyId,
    },
    /// The bytes were modified or truncated.
    #[error("the manifest is damaged: {what}")]
    Damaged {
        /// The part in which the damage was detected.
        what: &'static str,
    },
    /// The encryption key, the signing key and the manifest's `Scope` do not all use the same cipher suite.
    #[error("the keys belong to a different format profile")]
    WrongProfile,
    /// The body is longer than readers accept.
    #[error("a manifest's body of {bytes} bytes is longer than the format allows")]
    TooLong {
        /// The body's length.
        bytes: usize,
    },
    /// Encryption or signing failed.
    #[error(transparent)]
    Seal(SealError),
    /// The body can't be expressed as JSON.
    #[error("the manifest's body can't be written")]
    Encoding(#[source] serde_json::Error),
    /// The compression library failed, which happens only when it is out of memory.
    #[error("compression failed")]
    Compression(#[source] std::io::Error),
    /// The body is a delta against a manifest that is not available.
    #[error("it is stored as a difference from manifest {sequence}, which is missing or damaged")]
    MissingBase {
        /// The sequence number of the unavailable base manifest.
        sequence: u64,
    },
}

impl ManifestError {
    /// The stable code of the error.
    pub const fn code(&self) -> Code {
        match self {
            Self::NotAManifest | Self::UnknownVersion { .. } | Self::UnknownFeature { .. } => Code::UnknownFormat,
            Self::WrongKey { .. } => Code::WrongKey,
            Self::UnknownSigner { .. }
            | Self::BadSignature { .. }
            | Self::BrokenChain { .. }
            | Self::BrokenPackList { .. }
            | Self::MissingBase { .. }
            | Self::Damaged { .. } => Code::Damaged,
            Self::Seal(error) => error.code(),
            Self::WrongProfile | Self::TooLong { .. } | Self::Encoding(_) | Self::Compression(_) => Code::Internal,
        }
    }
}

impl From<SealError> for ManifestError {
    fn from(error: SealError) -> Self {
        match error {
            SealError::WrongKey { needed } => Self::WrongKey { needed },
            SealError::Damaged { what } => Self::Damaged { what },
            other => Self::Seal(other),
        }
    }
}

impl From<Malformed> for ManifestError {
    fn from(malformed: Malformed) -> Self {
        Self::Damaged { what: malformed.what }
    }
}

#[cfg(test)]
mod tests;
