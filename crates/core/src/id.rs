//! Identifiers. Each kind has its own type, so that, for example, a tree node's id can't be used to request a leaf.
//!
//! An id is either random or derived. The caller generates random ids from an injected source of randomness. Derived
//! ids are digests, which come from [`crate::digest`]. All ids are displayed as lower-case hexadecimal, and serialised
//! that way in human-readable formats. Binary formats store the raw bytes.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Text that is not the hexadecimal form of an id of this length.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not an id: expected {expected} hexadecimal digits")]
pub struct NotAnId {
    /// The expected number of digits.
    pub expected: usize,
}

macro_rules! id {
    ($(#[$doc:meta])* $name:ident, $len:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub [u8; $len]);

        impl $name {
            /// Length in bytes.
            pub const LEN: usize = $len;

            /// The bytes of the id.
            pub const fn as_bytes(&self) -> &[u8; $len] {
                &self.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(&hex::encode(self.0))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), hex::encode(self.0))
            }
        }

        impl FromStr for $name {
            type Err = NotAnId;

            fn from_str(text: &str) -> Result<Self, NotAnId> {
                let mut bytes = [0; $len];
                hex::decode_to_slice(text, &mut bytes).map_err(|_| NotAnId { expected: 2 * $len })?;
                Ok(Self(bytes))
            }
        }

        impl schemars::JsonSchema for $name {
            fn schema_name() -> std::borrow::Cow<'static, str> {
                stringify!($name).into()
            }

            fn json_schema(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
                schemars::json_schema!({ "type": "string", "pattern": "^[0-9a-f]+$" })
            }
        }

        impl Serialize for $name {
            fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                if serializer.is_human_readable() { serializer.collect_str(self) } else { self.0.serialize(serializer) }
            }
        }

        impl<'de> Deserialize<'de> for $name {
            fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                if deserializer.is_human_readable() {
                    String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
                } else {
                    <[u8; $len]>::deserialize(deserializer).map(Self)
                }
            }
        }
    };
}

id!(
    /// A protected system. Random, never reused.
    SourceId,
    16
);
id!(
    /// A class of one source. Random and opaque, so that policies and the catalogue contain no class names.
    ClassId,
    16
);
id!(
    /// One snapshot of one source. Random, except that the snapshots of a recovery set's capture have the same second half.
    SnapshotId,
    16
);

impl SnapshotId {
    /// The id of a member's snapshot in a capture of its recovery set.
    #[doc(hidden)]
    #[must_use]
    pub const fn in_capture(self, capture: RunId) -> Self {
        let (own, shared) = (u128::from_be_bytes(self.0) >> 64 << 64, Self(capture.0).capture_mark());
        Self((own | shared).to_be_bytes())
    }

    /// The part that the snapshots of one capture share, by which they can be matched without a key.
    #[doc(hidden)]
    pub const fn capture_mark(self) -> u128 {
        u128::from_be_bytes(self.0) << 64 >> 64
    }
}

id!(
    /// One restore into one target. Random.
    RestoreId,
    16
);
id!(
    /// One encrypted pack, and the name of its file. Random.
    PackId,
    16
);
id!(
    /// Identifies the home domain whose keys encrypt a source. A domain is one tenant in one jurisdiction. Random.
    DomainId,
    16
);
id!(
    /// An agent, for the lifetime of its keys. Random, never reused.
    AgentId,
    16
);
id!(
    /// A depot, for as long as its directory or bucket is used. Random, never reused.
    DepotId,
    16
);
id!(
    /// One attempt to take a snapshot of a source. Random.
    RunId,
    16
);
id!(
    /// One agent's upload of one snapshot. Random.
    UploadId,
    16
);
id!(
    /// Identifies the database host or hosts that several sources share, for limiting concurrent runs. Opaque, so that
    /// only the operator knows the host names.
    HostGroup,
    16
);
id!(
    /// Identifies a join token. Random, and not secret.
    TokenId,
    8
);
id!(
    /// Serial number of a certificate. Random.
    CertificateSerial,
    16
);
id!(
    /// A client's session with the cluster, within which a retried request takes effect once. Random.
    ClientSession,
    16
);
id!(
    /// Keyed digest of one canonical record.
    RecordDigest,
    16
);
id!(
    /// Keyed hash over the ordered (key, record digest) pairs of a leaf.
    LeafId,
    32
);
id!(
    /// Keyed hash over the children of an inner node.
    NodeId,
    32
);
id!(
    /// Keyed hash over one class's tree parameters, its schema digest, and the top node or leaf of its Merkle tree.
    ClassRoot,
    32
);
id!(
    /// Keyed hash over the class roots and blobs of one snapshot.
    SnapshotRoot,
    32
);
id!(
    /// Keyed hash over the content of a blob, independent of its chunking.
    BlobId,
    32
);
id!(
    /// Keyed hash over one chunk of a blob.
    ChunkId,
    32
);
id!(
    /// Keyed hash over a class schema.
    SchemaDigest,
    32
);
id!(
    /// Unkeyed hash over ciphertext, which anyone can recompute; see [`crate::merkle`].
    MerkleRoot,
    32
);
id!(
    /// A hash in the tree of the audit log: of one event, of a subtree, or the root; see [`crate::audit`].
    TreeHash,
    32
);
id!(
    /// Hash of a request as it was received. The resulting audit event includes it.
    RequestDigest,
    32
);
id!(
    /// Hash of the policy under which a decision was made.
    PolicyHash,
    32
);
id!(
    /// Hash of one manifest's signed head. The next head includes it.
    HeadHash,
    32
);
id!(
    /// Hash of the name of an environment (production, test …). Ciphertext is bound to it.
    EnvironmentHash,
    32
);
id!(
    /// Hash of the text that names the allowed storage locations, such as `DE FR`. Ciphertext is bound to it.
    PlacesHash,
    32
);
id!(
    /// Identifies a key without revealing it: a prefix of a public key's hash, or of a secret key's check value.
    KeyId,
    8
);

/// The id of an object in a pack, by which a reader requests the object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ObjectId {
    /// A leaf, in any form.
    Leaf(LeafId),
    /// An inner node, in any form.
    Node(NodeId),
    /// A blob: whole, or the list of its chunks.
    Blob(BlobId),
    /// One chunk of a blob.
    Chunk(ChunkId),
}

impl ObjectId {
    /// The bytes of the id, for any kind.
    pub const fn as_bytes(&self) -> &[u8; 32] {
        match self {
            Self::Leaf(LeafId(bytes))
            | Self::Node(NodeId(bytes))
            | Self::Blob(BlobId(bytes))
            | Self::Chunk(ChunkId(bytes)) => bytes,
        }
    }

    /// The id prefix by which packs index the object. The reader always checks the object against the full id.
    pub fn hint(&self) -> Hint {
        let bytes = self.as_bytes();
        Hint([bytes[0], bytes[1], bytes[2], bytes[3], bytes[4], bytes[5]])
    }
}

impl fmt::Display for ObjectId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.as_bytes()))
    }
}

id!(
    /// The first bytes of an object's id. Several objects may share this prefix, so readers recompute the full id.
    Hint,
    6
);
