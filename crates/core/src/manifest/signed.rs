//! A manifest without its body: just the head and the signature.
//!
//! The coordinator's catalog uses this to verify a head whose body is stored elsewhere. The signature covers the same
//! bytes as in the full manifest file, so no second signature is needed. It still authenticates the body, because the
//! head contains the body's hash.

use super::head::ManifestHead;
use super::{MAGIC, ManifestError};
use crate::codec::Reader;
use crate::id::{HeadHash, SourceId};
use crate::seal::{SIGNATURE_LEN, VerifyingKey};

/// A manifest head whose signature was verified against its source's key. The caller must check the head's position in
/// the chain.
#[derive(Clone, Debug)]
pub struct SignedHead {
    head: ManifestHead,
    hash: HeadHash,
    bytes: u64,
}

impl SignedHead {
    /// The bytes of a manifest file before the body; `None` if the file is truncated or not a manifest.
    pub fn of_manifest(manifest: &[u8]) -> Option<&[u8]> {
        let len = manifest.strip_prefix(MAGIC)?.first_chunk::<4>().copied()?;
        let head = usize::try_from(u32::from_be_bytes(len)).ok()?;
        manifest.get(..(MAGIC.len() + len.len() + SIGNATURE_LEN).checked_add(head)?)
    }

    /// The source that the unverified head names, for looking up its verifying key.
    pub fn claimed_source(bytes: &[u8]) -> Result<SourceId, ManifestError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(ManifestError::NotAManifest)?;
        let mut reader = Reader::new(rest, "signed head");
        let len = reader.u32()? as usize;
        Ok(ManifestHead::decode(reader.take(len)?)?.source)
    }

    /// Parses a signed manifest head, and checks the signature against the source's key. Trailing bytes are an error.
    pub fn verify(bytes: &[u8], signer: &VerifyingKey) -> Result<Self, ManifestError> {
        let rest = bytes.strip_prefix(MAGIC).ok_or(ManifestError::NotAManifest)?;
        let mut reader = Reader::new(rest, "signed head");
        let len = reader.u32()? as usize;
        let head = ManifestHead::decode(reader.take(len)?)?;
        let under_signature = bytes.get(..bytes.len() - reader.remaining()).unwrap_or_default();
        let signature = reader.take(SIGNATURE_LEN)?;
        reader.finish()?;
        if head.signer != signer.id() {
            return Err(ManifestError::UnknownSigner { signer: head.signer });
        }
        if !signer.verifies(under_signature, signature) {
            return Err(ManifestError::BadSignature { signer: head.signer });
        }
        let hash = head.hash();
        Ok(Self { head, hash, bytes: bytes.len() as u64 })
    }

    /// The head's fields.
    pub const fn head(&self) -> &ManifestHead {
        &self.head
    }

    /// The hash by which the next head refers to this one.
    pub const fn hash(&self) -> HeadHash {
        self.hash
    }

    /// Bytes of the whole manifest, body included.
    pub const fn manifest_bytes(&self) -> u64 {
        self.bytes.saturating_add(self.head.body_bytes)
    }
}
