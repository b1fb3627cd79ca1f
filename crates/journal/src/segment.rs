//! Segments: the files in which an interval travels until a snapshot absorbs it.
//!
//! A segment is a signed head followed by a pack that holds one part. Writing one needs only the public epoch key.
//! Depots check the signature, the pack's root and the chain without any secret.

use strongroom_core::codec::{Malformed, Reader};
use strongroom_core::entropy::Entropy;
use strongroom_core::error::Code;
use strongroom_core::frame::{Compressor, Decompressor, FrameBuilder, ObjectKind};
use strongroom_core::id::{BlobId, HeadHash, KeyId, MerkleRoot, ObjectId, PackId, SnapshotId, SourceId};
use strongroom_core::merkle::labelled_hash;
use strongroom_core::pack::{OpenPack, PackError, PackHeader, PackIdentity, PackWriter, check_root};
use strongroom_core::seal::{OpensDataKeys, Recipient, SIGNATURE_LEN, Scope, SealError, SigningKey, VerifyingKey};
use strongroom_core::time::WallTime;

/// The largest segment file.
pub const SEGMENT_BYTES_MAX: usize = 64 << 20;

/// The length of the head, without its signature.
pub const HEAD_LEN: usize = 138;

const MAGIC: &[u8; 8] = b"SRJRNL\r\n";
const VERSION: u16 = 1;
const COMPRESSION_LEVEL: i32 = 3;

/// The clear metadata of a segment. The segments with the same source and base form a chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHead {
    /// The source.
    pub source: SourceId,
    /// The interval's base snapshot.
    pub base: SnapshotId,
    /// That snapshot's sequence number.
    pub base_sequence: u64,
    /// The place in the chain, from 1.
    pub number: u64,
    /// The hash of the previous segment; `None` for number 1.
    pub previous: Option<HeadHash>,
    /// [`crate::Mark::until`] of the last mark in this segment, if it has one.
    pub until: Option<WallTime>,
}

/// What encrypts and signs segments.
#[derive(Clone, Copy)]
pub struct SegmentKeys<'a> {
    /// The source's scope, as for its packs.
    pub scope: Scope,
    /// Who can decrypt the segment.
    pub recipient: Recipient<'a>,
    /// The key that signs the source's manifests.
    pub signing_key: &'a SigningKey,
    /// The source of the data key and the pack id.
    pub entropy: &'a dyn Entropy,
}

/// A segment that is ready to be stored.
#[derive(Clone, Debug)]
pub struct SealedSegment {
    /// The file.
    pub bytes: Vec<u8>,
    /// The next segment's [`SegmentHead::previous`].
    pub hash: HeadHash,
}

impl SegmentHead {
    /// Encrypts a part, and signs this head.
    pub fn seal(&self, part: &[u8], keys: &SegmentKeys<'_>) -> Result<SealedSegment, SegmentError> {
        let (pack, root) = write_pack(self.source, part, keys)?;
        let len = HEAD_LEN + SIGNATURE_LEN + pack.len();
        if len > SEGMENT_BYTES_MAX || !self.is_valid() {
            return Err(Malformed::new("draft of a journal segment").into());
        }
        let mut bytes = Vec::with_capacity(len);
        bytes.extend(MAGIC);
        bytes.extend(VERSION.to_be_bytes());
        bytes.extend(self.source.0);
        bytes.extend(self.base.0);
        bytes.extend(self.base_sequence.to_be_bytes());
        bytes.extend(self.number.to_be_bytes());
        bytes.extend(self.previous.map_or([0; 32], |hash| hash.0));
        bytes.extend(self.until.map_or(0, |time| time.0).to_be_bytes());
        bytes.extend(root.0);
        bytes.extend(keys.signing_key.verifying_key().id().0);
        let hash = head_hash(&keys.scope, &bytes);
        let signature = keys.signing_key.sign(&bytes).map_err(PackError::from)?;
        bytes.extend(signature);
        bytes.extend(pack);
        Ok(SealedSegment { bytes, hash })
    }

    /// Reads the head from the first [`HEAD_LEN`] bytes of a file, without verifying it.
    pub fn claimed(bytes: &[u8]) -> Result<Self, SegmentError> {
        Self::read(&mut Reader::new(bytes, "journal segment"))
    }

    /// Whether this segment directly follows another one, or is the first of its chain if there is none.
    pub fn follows(&self, previous: Option<(&Self, HeadHash)>) -> bool {
        previous.map_or(self.number == 1, |(head, hash)| {
            (self.source, self.base, self.base_sequence) == (head.source, head.base, head.base_sequence)
                && head.number.checked_add(1) == Some(self.number)
                && self.previous == Some(hash)
        })
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, SegmentError> {
        if reader.take(MAGIC.len())? != MAGIC {
            return Err(reader.malformed().into());
        }
        let found = reader.u16()?;
        if found != VERSION {
            return Err(SegmentError::UnknownVersion { found });
        }
        let head = Self {
            source: SourceId(reader.array()?),
            base: SnapshotId(reader.array()?),
            base_sequence: reader.u64()?,
            number: reader.u64()?,
            previous: Some(HeadHash(reader.array()?)).filter(|hash| hash.0 != [0; 32]),
            until: Some(WallTime(reader.u64()?.cast_signed())).filter(|time| time.0 != 0),
        };
        if head.is_valid() { Ok(head) } else { Err(reader.malformed().into()) }
    }

    const fn is_valid(&self) -> bool {
        self.number > 0 && self.previous.is_none() == (self.number == 1)
    }
}

fn head_hash(scope: &Scope, head: &[u8]) -> HeadHash {
    HeadHash(labelled_hash(scope.profile, "segment head", head))
}

fn write_pack(source: SourceId, part: &[u8], keys: &SegmentKeys<'_>) -> Result<(Vec<u8>, MerkleRoot), PackError> {
    let mut pack = PackId([0; PackId::LEN]);
    keys.entropy.fill(&mut pack.0).map_err(SealError::from)?;
    let (identity, mut bytes) = (PackIdentity { pack, source, scope: keys.scope }, Vec::new());
    let mut writer = PackWriter::begin(identity, keys.recipient, keys.entropy, &mut bytes)?;
    // The part is found by its place and authenticated by the signed root, so it needs no id.
    let mut builder = FrameBuilder::new();
    builder.push(ObjectId::Blob(BlobId([0; BlobId::LEN])), ObjectKind::WholeBlob, part)?;
    if let Some(frame) = builder.flush() {
        let frame = Compressor::new().and_then(|mut compressor| compressor.compress(frame, COMPRESSION_LEVEL));
        writer.append(&frame.map_err(PackError::Compression)?, &mut bytes)?;
    }
    let root = writer.finish(&mut bytes)?.root;
    Ok((bytes, root))
}

/// An intact segment that its source signed. [`SegmentHead::follows`] checks its place in the chain.
#[derive(Clone, Debug)]
pub struct Segment<'a> {
    head: SegmentHead,
    hash: HeadHash,
    header: PackHeader,
    pack: &'a [u8],
}

impl<'a> Segment<'a> {
    /// Checks every byte of a file against the signature of one of the source's keys.
    pub fn verify(bytes: &'a [u8], signers: &[VerifyingKey]) -> Result<Self, SegmentError> {
        let mut reader = Reader::new(bytes, "journal segment");
        let head_bytes = reader.clone().take(HEAD_LEN)?;
        let head = SegmentHead::read(&mut reader)?;
        let (root, signer) = (MerkleRoot(reader.array()?), KeyId(reader.array()?));
        let key = signers.iter().find(|key| key.id() == signer).ok_or(SegmentError::UnknownSigner { signer })?;
        if !key.verifies(head_bytes, reader.take(SIGNATURE_LEN)?) {
            return Err(SegmentError::BadSignature { signer });
        }
        let pack = reader.rest();
        if check_root(key.profile(), pack)? != root {
            return Err(PackError::Damaged { what: "it belongs to another segment" }.into());
        }
        let header = PackHeader::parse(pack)?;
        if header.identity.source != head.source {
            return Err(PackError::Damaged { what: "it belongs to another source" }.into());
        }
        Ok(Self { head, hash: head_hash(&header.identity.scope, head_bytes), header, pack })
    }

    /// The verified head.
    pub const fn head(&self) -> &SegmentHead {
        &self.head
    }

    /// The next segment's [`SegmentHead::previous`].
    pub const fn hash(&self) -> HeadHash {
        self.hash
    }

    /// The pack's header, with the scope for residency checks and the wrapped data key.
    pub const fn pack_header(&self) -> &PackHeader {
        &self.header
    }

    /// Decrypts the part, which [`crate::Entries`] decodes.
    pub fn open(&self, keys: &dyn OpensDataKeys) -> Result<Vec<u8>, SegmentError> {
        let mut decompressor = Decompressor::new().map_err(PackError::Compression)?;
        let pack = OpenPack::open(self.pack, keys, &mut decompressor)?;
        let frame = pack.frame(0, &mut decompressor)?;
        let part =
            frame.object(0).filter(|it| it.kind == ObjectKind::WholeBlob && pack.directory().objects().len() == 1);
        Ok(part.ok_or(Malformed::new("pack of a journal segment"))?.body.to_vec())
    }
}

/// A segment can't be written or read.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SegmentError {
    /// The bytes don't follow the format.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// A later release wrote the segment.
    #[error("journal segment of unknown version {found}")]
    UnknownVersion {
        /// The version in the head.
        found: u16,
    },
    /// The signer is not one of the source's keys.
    #[error("the journal segment is signed by the unknown key {signer}")]
    UnknownSigner {
        /// The key that the head names.
        signer: KeyId,
    },
    /// The head was modified.
    #[error("the journal segment's signature by key {signer} is invalid")]
    BadSignature {
        /// The key that the head names.
        signer: KeyId,
    },
    /// The pack can't be written or read.
    #[error(transparent)]
    Pack(#[from] PackError),
}

impl SegmentError {
    /// The stable code.
    pub const fn code(&self) -> Code {
        match self {
            Self::Malformed(_) | Self::UnknownSigner { .. } | Self::BadSignature { .. } => Code::Damaged,
            Self::UnknownVersion { .. } => Code::UnknownFormat,
            Self::Pack(error) => error.code(),
        }
    }
}
