//! Validates a pack as it streams in, without a key.
//!
//! It checks that the pack has a known format, has the announced id, belongs to the upload's source, and ends with the
//! Merkle root of its own bytes. A depot relies on nothing else in a pack.

use crate::id::{MerkleRoot, PackId, SourceId};
use crate::merkle::MerkleHasher;
use crate::pack::{PackError, PackHeader, ROOT_LEN};

/// Why bytes are not a valid pack with the expected id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.what())]
pub enum PackCheckError {
    /// The data is too short for a pack, or its length differs from the announced one.
    CutOff,
    /// The header is damaged or missing.
    Header,
    /// This release does not know the pack's format.
    UnknownFormat,
    /// The header has another pack's id.
    OtherPack,
    /// The pack belongs to another source.
    OtherSource,
    /// The bytes do not match the pack's Merkle root.
    Root,
}

impl PackCheckError {
    /// A short description of the problem.
    pub const fn what(self) -> &'static str {
        match self {
            Self::CutOff => "it is truncated",
            Self::Header => "its header",
            Self::UnknownFormat => "its format is unknown",
            Self::OtherPack => "the file's name is not the pack's id",
            Self::OtherSource => "it belongs to another source",
            Self::Root => "its contents do not match its Merkle root",
        }
    }
}

/// The state of a streaming check of one pack.
pub struct PackCheck {
    pack: PackId,
    source: Option<SourceId>,
    /// The number of bytes still expected before the Merkle root at the end of the pack.
    content_left: u64,
    /// Buffers the first bytes until there are enough for a header.
    head: Vec<u8>,
    hasher: Option<MerkleHasher>,
    stated: Vec<u8>,
}

impl PackCheck {
    /// Starts checking a pack of length `bytes`. If `source` is given, the pack must belong to it.
    pub fn new(pack: PackId, source: Option<SourceId>, bytes: u64) -> Result<Self, PackCheckError> {
        let content_left =
            bytes.checked_sub(ROOT_LEN as u64).filter(|content| *content > 0).ok_or(PackCheckError::CutOff)?;
        Ok(Self { pack, source, content_left, head: Vec::new(), hasher: None, stated: Vec::new() })
    }

    /// Takes the next bytes.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), PackCheckError> {
        let content = usize::try_from(self.content_left).map_or(bytes.len(), |left| left.min(bytes.len()));
        let (content, stated) = bytes.split_at_checked(content).ok_or(PackCheckError::CutOff)?;
        self.content_left -= content.len() as u64;
        match &mut self.hasher {
            Some(hasher) => hasher.update(content),
            None => self.begin(content)?,
        }
        if self.stated.len() + stated.len() > ROOT_LEN {
            return Err(PackCheckError::CutOff);
        }
        self.stated.extend_from_slice(stated);
        Ok(())
    }

    /// Verifies and returns the root, after all bytes have been fed.
    pub fn finish(self) -> Result<MerkleRoot, PackCheckError> {
        let stated = <[u8; ROOT_LEN]>::try_from(self.stated).map_err(|_| PackCheckError::CutOff)?;
        let root = self.hasher.ok_or(PackCheckError::Header)?.finish();
        if root == MerkleRoot(stated) { Ok(root) } else { Err(PackCheckError::Root) }
    }

    /// Buffers `content` until the pack header is complete, then parses the header. Hashing can't start earlier,
    /// because the header names the hash function. The hash also covers the header.
    fn begin(&mut self, content: &[u8]) -> Result<(), PackCheckError> {
        self.head.extend_from_slice(content);
        if self.head.len() < PackHeader::LEN_MAX && self.content_left > 0 {
            return Ok(());
        }
        let identity = match PackHeader::parse(&self.head) {
            Ok(header) => header.identity,
            Err(PackError::UnknownVersion { .. } | PackError::UnknownFeature { .. }) => {
                return Err(PackCheckError::UnknownFormat);
            }
            Err(_) => return Err(PackCheckError::Header),
        };
        if identity.pack != self.pack {
            return Err(PackCheckError::OtherPack);
        }
        if self.source.is_some_and(|source| source != identity.source) {
            return Err(PackCheckError::OtherSource);
        }
        let mut hasher = MerkleHasher::new(identity.scope.profile);
        hasher.update(&std::mem::take(&mut self.head));
        self.hasher = Some(hasher);
        Ok(())
    }
}
