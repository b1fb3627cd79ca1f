//! What can be made sure of a pack without a key, while its bytes come by.
//!
//! Owns four questions: is it a pack of a known form, is it the one that was named, is it of the source that it is
//! brought for, and does it end with the root of its own bytes. A depot believes nothing else of a pack.

use crate::id::{MerkleRoot, PackId, SourceId};
use crate::merkle::MerkleHasher;
use crate::pack::{PackError, PackHeader, ROOT_LEN};

/// Bytes that are no sound pack of this name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", self.what())]
pub enum Unfit {
    /// There are fewer bytes than a pack has, or fewer or more than were said.
    CutOff,
    /// The header is damaged, or there is none.
    Header,
    /// The form is one that this program does not know.
    UnknownFormat,
    /// It is another pack.
    OtherPack,
    /// It holds the records of another source.
    OtherSource,
    /// The bytes are not those of the root.
    Root,
}

impl Unfit {
    /// What is wrong, in a few words.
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

/// A pack under inspection.
pub struct PackCheck {
    pack: PackId,
    source: Option<SourceId>,
    /// Bytes before the root that are still to come.
    content_left: u64,
    /// The first bytes, until there are enough for a header.
    head: Vec<u8>,
    hasher: Option<MerkleHasher>,
    stated: Vec<u8>,
}

impl PackCheck {
    /// Begins with a pack of a length, which may have to belong to a source.
    pub fn new(pack: PackId, source: Option<SourceId>, bytes: u64) -> Result<Self, Unfit> {
        let content_left = bytes.checked_sub(ROOT_LEN as u64).filter(|content| *content > 0).ok_or(Unfit::CutOff)?;
        Ok(Self { pack, source, content_left, head: Vec::new(), hasher: None, stated: Vec::new() })
    }

    /// Takes the next bytes.
    pub fn feed(&mut self, bytes: &[u8]) -> Result<(), Unfit> {
        let content = usize::try_from(self.content_left).map_or(bytes.len(), |left| left.min(bytes.len()));
        let (content, stated) = bytes.split_at_checked(content).ok_or(Unfit::CutOff)?;
        self.content_left -= content.len() as u64;
        match &mut self.hasher {
            Some(hasher) => hasher.update(content),
            None => self.begin(content)?,
        }
        if self.stated.len() + stated.len() > ROOT_LEN {
            return Err(Unfit::CutOff);
        }
        self.stated.extend_from_slice(stated);
        Ok(())
    }

    /// The root, once all bytes have been there.
    pub fn finish(self) -> Result<MerkleRoot, Unfit> {
        let stated = <[u8; ROOT_LEN]>::try_from(self.stated).map_err(|_| Unfit::CutOff)?;
        let root = self.hasher.ok_or(Unfit::Header)?.finish();
        if root == MerkleRoot(stated) { Ok(root) } else { Err(Unfit::Root) }
    }

    /// Looks at the header as soon as it is there. It says which hash it is, and is under that hash itself.
    fn begin(&mut self, content: &[u8]) -> Result<(), Unfit> {
        self.head.extend_from_slice(content);
        if self.head.len() < PackHeader::LEN_MAX && self.content_left > 0 {
            return Ok(());
        }
        let identity = match PackHeader::parse(&self.head) {
            Ok(header) => header.identity,
            Err(PackError::UnknownVersion { .. } | PackError::UnknownFeature { .. }) => {
                return Err(Unfit::UnknownFormat);
            }
            Err(_) => return Err(Unfit::Header),
        };
        if identity.pack != self.pack {
            return Err(Unfit::OtherPack);
        }
        if self.source.is_some_and(|source| source != identity.source) {
            return Err(Unfit::OtherSource);
        }
        let mut hasher = MerkleHasher::new(identity.scope.profile);
        hasher.update(&std::mem::take(&mut self.head));
        self.hasher = Some(hasher);
        Ok(())
    }
}
