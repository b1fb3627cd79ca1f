//! The head of a manifest: the part that can be read without a key.
//!
//! The fields are stored in this order, first the left table and then the right:
//!
//! ```text
//!   field       bytes  content                        field        bytes  content
//!   version         2  1 or 2                         sequence         8  manifest number, from 1
//!   compatible      4  feature flags; none yet        previous        32  previous head's hash; zeros in the first
//!   read-only       4  feature flags; none yet        snapshot id     16
//!   incompatible    4  flag bit 0: FIPS cipher suite  snapshot root   32
//!   home domain    16                                 flags            1  bit 0: the snapshot is complete
//!   source id      16                                                     bit 1: "packs added" lists all its packs
//!   environment    32  hash of its name                                   bit 2: "interval" is present
//!   places         32  hash of the allowed locations  started          8  µs since 1970 UTC, as an i64
//!   wrap kind       1  how the body's key is wrapped  finished         8  as "started"
//!   epoch           4  epoch of the wrapping key      interval      0/16  earliest and latest possible snapshot time
//!   key id          8  id of the wrapping key         totals              two varints: records, plaintext bytes
//!   wrapped key    80  the body's key, encrypted;     classes             varint count, then for each class:
//!                      113 bytes in the FIPS suite                          id (16), tags (2), root (32)
//!   signer          8  id of the signing key          packs added         varint count, then for each pack:
//!   body hash      32                                                       id (16), varint size, root (32)
//!   body length     8                                 packs dropped       varint count, then each pack's id (16)
//! ```
//!
//! Numbers are big-endian unless they are varints. Classes and packs are sorted by id, so a head has exactly one
//! encoding. Version 2 has a [`DeltaHead`] in place of the classes.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::ManifestError;
use super::delta::{DeltaHead, class_set};
use crate::codec::{Malformed, Reader, put_varint};
use crate::digest::CipherSuite;
use crate::id::{
    ClassId, ClassRoot, DomainId, EnvironmentHash, HeadHash, KeyId, MerkleRoot, PackId, PlacesHash, SnapshotId,
    SnapshotRoot, SourceId,
};
use crate::merkle::labelled_hash;
use crate::seal::{EpochNumber, Scope, WrapKind, WrappedKey, wrapped_len};
use crate::time::{Interval, WallTime};

const VERSION: u16 = 1;
const VERSION_DELTA: u16 = 2;
/// The size of one entry of the class list.
pub(super) const CLASS_BYTES: usize = 50;
const INCOMPATIBLE_FIPS: u32 = 1;
const FLAG_COMPLETE: u8 = 1;
const FLAG_RESTART: u8 = 2;
const FLAG_INTERVAL: u8 = 4;
const WHAT: &str = "head";

/// A bit set of predefined tags that describe a class, such as its tier. The tags are in the manifest's unencrypted
/// head, so policies can use them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClassTags(u16);

impl ClassTags {
    /// Restored first.
    pub const TIER_1: Self = Self(1);
    /// Restored second.
    pub const TIER_2: Self = Self(2);
    /// Restored last.
    pub const TIER_3: Self = Self(4);
    /// The class stores the change history of other records.
    pub const HISTORY: Self = Self(8);
    /// Data about people.
    pub const PERSONAL: Self = Self(16);
    /// Credentials and the like.
    pub const SECRET: Self = Self(32);
    const ALL: u16 = 63;

    /// The union of both sets.
    #[must_use]
    pub const fn with(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    /// Whether all of `other` is set.
    pub const fn has(self, other: Self) -> bool {
        self.0 & other.0 == other.0
    }

    pub(super) const fn bits(self) -> u16 {
        self.0
    }

    pub(super) const fn from_bits(bits: u16) -> Result<Self, Malformed> {
        if bits & !Self::ALL == 0 { Ok(Self(bits)) } else { Err(Malformed::new(WHAT)) }
    }
}

/// The head's entry for one class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClassHead {
    /// The class.
    pub class: ClassId,
    /// The class's tags. They are unencrypted, so policies can use them.
    pub tags: ClassTags,
    /// The root digest of the class's records.
    pub root: ClassRoot,
}

/// An entry in a manifest head's list of packs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PackRef {
    /// The pack.
    pub pack: PackId,
    /// The size of the pack file.
    pub bytes: u64,
    /// The Merkle root of the pack's ciphertext.
    pub root: MerkleRoot,
}

/// The totals of a snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotTotals {
    /// Records of all classes.
    pub records: u64,
    /// Bytes of records and blobs before compression.
    pub plaintext_bytes: u64,
}

/// The fields of a manifest's head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ManifestHead {
    /// The cipher suite, home domain, environment and allowed locations to which the encrypted body is bound.
    pub scope: Scope,
    /// The source.
    pub source: SourceId,
    /// The body's data key, wrapped.
    pub key: WrappedKey,
    /// The key that signed the head.
    pub signer: KeyId,
    /// Hash over the encrypted body.
    pub body_hash: [u8; 32],
    /// Length of the encrypted body.
    pub body_bytes: u64,
    /// Position in the source's chain, from 1.
    pub sequence: u64,
    /// Hash of the previous head; `None` at sequence 1.
    pub previous: Option<HeadHash>,
    /// The snapshot.
    pub snapshot: SnapshotId,
    /// Root over all classes and blobs.
    pub root: SnapshotRoot,
    /// Whether everything that was selected was captured.
    pub complete: bool,
    /// Whether `packs_added` lists all packs that the snapshot needs, instead of only the additions since the previous
    /// manifest.
    pub restarts_packs: bool,
    /// The source host's clock when reading began.
    pub started: WallTime,
    /// The source host's clock when reading ended.
    pub finished: WallTime,
    /// The earliest and latest possible snapshot time, if clock measurements are available.
    pub interval: Option<Interval>,
    /// The snapshot's totals.
    pub totals: SnapshotTotals,
    /// The classes, ascending by id. Empty in a delta manifest: see [`Self::class_count`] and the body.
    pub classes: Vec<ClassHead>,
    /// For a delta manifest: the summary of its classes, and the earlier manifests that its body depends on.
    pub delta: Option<DeltaHead>,
    /// Packs that this snapshot needs and its predecessor did not, ascending by id.
    pub packs_added: Vec<PackRef>,
    /// Packs that the previous snapshot needed and this snapshot does not, ascending by id.
    pub packs_dropped: Vec<PackId>,
}

impl ManifestHead {
    /// The hash by which the next head refers to this one.
    pub fn hash(&self) -> HeadHash {
        HeadHash(labelled_hash(self.scope.profile, "manifest head", &self.encode()))
    }

    /// The ascending sequence numbers of the earlier manifests that are needed to decompress this manifest's body. They
    /// belong to the same chain as this manifest.
    pub fn bases(&self) -> &[u64] {
        self.delta.as_ref().map_or_default(|delta| delta.bases.as_slice())
    }

    /// The number of captured classes.
    pub fn class_count(&self) -> u64 {
        self.delta.as_ref().map_or(self.classes.len() as u64, |delta| delta.class_count)
    }

    /// The union of the captured classes' tags.
    pub fn class_tags(&self) -> ClassTags {
        self.delta.as_ref().map_or_else(|| all_tags(&self.classes), |delta| delta.tags)
    }

    /// Whether exactly these classes were captured.
    pub fn has_classes(&self, classes: &BTreeSet<ClassId>) -> bool {
        let is_listed = || self.classes.iter().map(|it| &it.class).eq(classes);
        let is_summarised = |delta: &DeltaHead| delta.class_set == class_set(self.scope.profile, classes);
        self.class_count() == classes.len() as u64 && self.delta.as_ref().map_or_else(is_listed, is_summarised)
    }

    /// Encodes the head.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(512 + self.classes.len() * CLASS_BYTES + self.packs_added.len() * 52);
        let incompatible = match self.scope.profile {
            CipherSuite::Blake3 => 0,
            CipherSuite::Fips => INCOMPATIBLE_FIPS,
        };
        out.extend_from_slice(&version(self.delta.is_some()).to_be_bytes());
        for flags in [0, 0, incompatible] {
            out.extend_from_slice(&flags.to_be_bytes());
        }
        out.extend_from_slice(&self.scope.domain.0);
        out.extend_from_slice(&self.source.0);
        out.extend_from_slice(&self.scope.environment.0);
        out.extend_from_slice(&self.scope.places.0);
        out.push(self.key.kind as u8);
        out.extend_from_slice(&self.key.epoch.0.to_be_bytes());
        out.extend_from_slice(&self.key.key_id.0);
        out.extend_from_slice(&self.key.bytes);
        out.extend_from_slice(&self.signer.0);
        out.extend_from_slice(&self.body_hash);
        out.extend_from_slice(&self.body_bytes.to_be_bytes());
        out.extend_from_slice(&self.sequence.to_be_bytes());
        out.extend_from_slice(&self.previous.map_or([0; 32], |previous| previous.0));
        out.extend_from_slice(&self.snapshot.0);
        out.extend_from_slice(&self.root.0);
        self.encode_metadata(&mut out);
        out
    }

    fn encode_metadata(&self, out: &mut Vec<u8>) {
        let flag = |set: bool, flag: u8| if set { flag } else { 0 };
        out.push(
            flag(self.complete, FLAG_COMPLETE)
                | flag(self.restarts_packs, FLAG_RESTART)
                | flag(self.interval.is_some(), FLAG_INTERVAL),
        );
        let interval = self.interval.map(|interval| [interval.lo, interval.hi]);
        for time in [self.started, self.finished].iter().chain(interval.iter().flatten()) {
            out.extend_from_slice(&time.0.to_be_bytes());
        }
        put_varint(out, self.totals.records);
        put_varint(out, self.totals.plaintext_bytes);
        match &self.delta {
            Some(delta) => delta.encode(out),
            None => put_varint(out, self.classes.len() as u64),
        }
        for class in &self.classes {
            out.extend_from_slice(&class.class.0);
            out.extend_from_slice(&class.tags.0.to_be_bytes());
            out.extend_from_slice(&class.root.0);
        }
        put_varint(out, self.packs_added.len() as u64);
        for pack in &self.packs_added {
            out.extend_from_slice(&pack.pack.0);
            put_varint(out, pack.bytes);
            out.extend_from_slice(&pack.root.0);
        }
        put_varint(out, self.packs_dropped.len() as u64);
        self.packs_dropped.iter().for_each(|pack| out.extend_from_slice(&pack.0));
    }

    /// Decodes a manifest's head. Trailing bytes are an error.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, ManifestError> {
        let mut reader = Reader::new(bytes, WHAT);
        let version = reader.u16()?;
        if ![VERSION, VERSION_DELTA].contains(&version) {
            return Err(ManifestError::UnknownVersion { found: version.into() });
        }
        let (_compatible, _read_only, incompatible) = (reader.u32()?, reader.u32()?, reader.u32()?);
        let unknown = incompatible & !INCOMPATIBLE_FIPS;
        if unknown != 0 {
            return Err(ManifestError::UnknownFeature { flags: unknown });
        }
        let profile = if incompatible == 0 { CipherSuite::Blake3 } else { CipherSuite::Fips };
        Ok(Self::decode_known(version, profile, reader)?)
    }

    fn decode_known(version: u16, profile: CipherSuite, mut reader: Reader<'_>) -> Result<Self, Malformed> {
        let domain = DomainId(reader.array()?);
        let source = SourceId(reader.array()?);
        let environment = EnvironmentHash(reader.array()?);
        let places = PlacesHash(reader.array()?);
        let kind = WrapKind::from_byte(reader.u8()?)?;
        let key = WrappedKey {
            kind,
            epoch: EpochNumber(reader.u32()?),
            key_id: KeyId(reader.array()?),
            bytes: reader.take(wrapped_len(profile))?.to_vec(),
        };
        let (signer, body_hash, body_bytes) = (KeyId(reader.array()?), reader.array()?, reader.u64()?);
        let sequence = reader.u64()?;
        let previous: [u8; 32] = reader.array()?;
        let previous = (previous != [0; 32]).then_some(HeadHash(previous));
        if sequence == 0 || previous.is_none() != (sequence == 1) {
            return Err(reader.malformed());
        }
        let (snapshot, root) = (SnapshotId(reader.array()?), SnapshotRoot(reader.array()?));
        let flags = reader.u8()?;
        if flags & !(FLAG_COMPLETE | FLAG_RESTART | FLAG_INTERVAL) != 0 {
            return Err(reader.malformed());
        }
        let (started, finished) = (time(&mut reader)?, time(&mut reader)?);
        let interval = match flags & FLAG_INTERVAL {
            0 => None,
            _ => Some(Interval { lo: time(&mut reader)?, hi: time(&mut reader)? }),
        };
        let totals = SnapshotTotals { records: reader.varint()?, plaintext_bytes: reader.varint()? };
        let (classes, delta) = match version {
            VERSION => (list(&mut reader, CLASS_BYTES, class)?, None),
            _ => (Vec::new(), Some(DeltaHead::decode(&mut reader)?)),
        };
        let head = Self {
            scope: Scope { profile, domain, environment, places },
            source,
            key,
            signer,
            body_hash,
            body_bytes,
            sequence,
            previous,
            snapshot,
            root,
            complete: flags & FLAG_COMPLETE != 0,
            restarts_packs: flags & FLAG_RESTART != 0,
            started,
            finished,
            interval,
            totals,
            classes,
            delta,
            packs_added: list(&mut reader, 49, pack)?,
            packs_dropped: list(&mut reader, PackId::LEN, |reader| Ok(PackId(reader.array()?)))?,
        };
        reader.finish()?;
        if head.is_ordered() { Ok(head) } else { Err(Malformed::new(WHAT)) }
    }

    /// Whether the class and pack lists are strictly ascending by id, which rules out duplicates. For a delta manifest,
    /// also checks that its base manifests come earlier in the chain.
    pub(super) fn is_ordered(&self) -> bool {
        self.classes.is_sorted_by(|a, b| a.class < b.class)
            && self.delta.as_ref().is_none_or(|delta| !self.restarts_packs && delta.precedes(self.sequence))
            && self.packs_added.is_sorted_by(|a, b| a.pack < b.pack)
            && self.packs_dropped.is_sorted_by(|a, b| a < b)
    }
}

pub(super) const fn version(is_delta: bool) -> u16 {
    if is_delta { VERSION_DELTA } else { VERSION }
}

pub(super) fn all_tags(classes: &[ClassHead]) -> ClassTags {
    classes.iter().fold(ClassTags::default(), |tags, class| tags.with(class.tags))
}

fn time(reader: &mut Reader<'_>) -> Result<WallTime, Malformed> {
    Ok(WallTime(i64::from_be_bytes(reader.array()?)))
}

fn class(reader: &mut Reader<'_>) -> Result<ClassHead, Malformed> {
    Ok(ClassHead {
        class: ClassId(reader.array()?),
        tags: ClassTags::from_bits(reader.u16()?)?,
        root: ClassRoot(reader.array()?),
    })
}

fn pack(reader: &mut Reader<'_>) -> Result<PackRef, Malformed> {
    Ok(PackRef { pack: PackId(reader.array()?), bytes: reader.varint()?, root: MerkleRoot(reader.array()?) })
}

/// Reads a count, then that many items. Each item takes at least `least` bytes, so a count that can't fit into the
/// remaining input is rejected.
fn list<T>(
    reader: &mut Reader<'_>,
    least: usize,
    item: impl Fn(&mut Reader<'_>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let count = reader.bounded((reader.remaining() / least) as u64)?;
    (0..count).map(|_| item(reader)).collect()
}
