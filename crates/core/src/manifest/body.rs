//! The encrypted body of a manifest, version 1: the snapshot's names, counts and descriptions, as JSON.
//!
//! An older reader skips fields that a later release adds, and never rewrites a body. An unknown body version has its
//! own error.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::id::{BlobId, ClassId, ClassRoot, SchemaDigest};
use crate::time::WallTime;

/// The version that this module writes and reads.
pub(super) const VERSION: u32 = 1;

/// The encrypted part of a manifest: the snapshot's readable metadata, such as names and per-class counts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestBody {
    /// The source's name in its room.
    pub source_name: String,
    /// `postgresql`, `sqlite` …
    pub engine: String,
    /// The version as the engine reports it.
    pub engine_version: String,
    /// The application that uses the database, if a profile recognised one.
    pub product: Option<String>,
    /// The profile that recognised the product, and determined what was excluded and recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub profile: Option<String>,
    /// Versions of application, migrations and plugins by name.
    pub application_versions: BTreeMap<String, String>,
    /// The application's integrations with other systems, such as webhooks, at the snapshot time.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub integrations: Vec<IntegrationState>,
    /// Settings of the engine and of the database, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub environment: BTreeMap<String, String>,
    /// The position in the source's own log (LSN, GTID, sequence), by name.
    pub source_position: BTreeMap<String, String>,
    /// The clock readings.
    pub clock: ClockReadings,
    /// The host that the agent ran on.
    pub host: String,
    /// The classes, in the order in which they were captured.
    pub classes: Vec<ClassEntry>,
    /// The blob that holds the schemas of all classes, as JSON.
    pub schemas: BlobId,
    /// Blobs that are needed to restore the source with its database engine's own mechanisms, and other content that is
    /// stored verbatim.
    pub blobs: Vec<BlobEntry>,
    /// Findings to report to the user.
    pub findings: Vec<Finding>,
    /// The operator's tags.
    pub tags: Vec<String>,
}

impl ManifestBody {
    /// The ids of the classes that were captured.
    pub fn captured_classes(&self) -> BTreeSet<ClassId> {
        self.classes.iter().filter(|class| class.captured).map(|class| class.id).collect()
    }
}

/// The empty body of an empty snapshot.
impl Default for ManifestBody {
    fn default() -> Self {
        Self {
            source_name: String::new(),
            engine: String::new(),
            engine_version: String::new(),
            product: None,
            profile: None,
            application_versions: BTreeMap::new(),
            integrations: Vec::new(),
            environment: BTreeMap::new(),
            source_position: BTreeMap::new(),
            clock: ClockReadings::default(),
            host: String::new(),
            classes: Vec::new(),
            schemas: BlobId([0; BlobId::LEN]),
            blobs: Vec::new(),
            findings: Vec::new(),
            tags: Vec::new(),
        }
    }
}

/// An integration with other systems at the snapshot time, such as webhooks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct IntegrationState {
    /// The name of the integration.
    pub name: String,
    /// The class that stores the integration.
    pub class: String,
    /// The columns that were recorded.
    pub columns: Vec<String>,
    /// Their distinct values, in order; SQL NULL is null.
    pub values: Vec<Vec<Option<String>>>,
    /// Whether the list of values is truncated.
    pub is_cut: bool,
}

/// One class of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassEntry {
    /// The opaque id under which the manifest's head lists the class.
    pub id: ClassId,
    /// The class's name in the source.
    pub name: String,
    /// Records captured.
    pub records: u64,
    /// The record count that the source reported, if any.
    pub expected: Option<u64>,
    /// The root digest of the class's records.
    pub root: ClassRoot,
    /// The target number of records per leaf.
    pub leaf_records_target: u32,
    /// The target number of children per node.
    pub node_children_target: u32,
    /// The digest of the schema.
    pub schema_digest: SchemaDigest,
    /// The top node or leaf of the class's Merkle tree; `None` if the class has no records.
    pub top: Option<NodeRef>,
    /// Whether the snapshot contains the class's records.
    pub captured: bool,
    /// Why the class was not captured, or only in part.
    pub reason: Option<String>,
    /// Findings about the class.
    pub findings: Vec<Finding>,
}

/// A leaf or node by level and id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRef {
    /// 0 for a leaf.
    pub level: u8,
    /// The leaf's or node's id.
    #[serde(with = "hex_id")]
    pub id: [u8; 32],
}

/// A blob of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct BlobEntry {
    /// The blob's purpose.
    pub role: String,
    /// Its id.
    pub id: BlobId,
    /// Its length.
    pub bytes: u64,
}

/// The clocks of the source's host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockReadings {
    /// The wall clock time at which the snapshot's consistent view of the source was taken.
    pub wall: Option<WallTime>,
    /// The monotonic clock when the snapshot's consistent view was taken, in nanoseconds.
    pub monotonic_ns: Option<u64>,
    /// The host's boot id. Monotonic clock readings are comparable only within one boot.
    pub boot_id: Option<String>,
    /// Measured offset to true time, in microseconds.
    pub offset_us: Option<i64>,
    /// The error bound of `offset_us`, in microseconds.
    pub error_us: Option<u64>,
    /// The time of the last commit that the snapshot includes, by the source's clock.
    pub commit: Option<WallTime>,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// Informational.
    Info,
    /// Needs attention.
    Warning,
    /// Something is missing or wrong.
    Error,
}

/// A finding that is recorded with a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Finding {
    /// The severity.
    pub severity: Severity,
    /// The object that the finding is about.
    pub subject: String,
    /// The message.
    pub message: String,
}

/// The body with its version in front.
#[derive(Serialize)]
pub(super) struct Versioned<'a> {
    pub(super) version: u32,
    #[serde(flatten)]
    pub(super) body: &'a ManifestBody,
}

/// Only the version of a manifest's body, which is parsed and checked before the other fields.
#[derive(Deserialize)]
pub(super) struct Envelope {
    pub(super) version: u32,
}

mod hex_id {
    use serde::{Deserialize as _, Deserializer, Serializer, de::Error as _};

    pub(super) fn serialize<S: Serializer>(id: &[u8; 32], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&hex::encode(id))
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<[u8; 32], D::Error> {
        let mut id = [0; 32];
        hex::decode_to_slice(String::deserialize(deserializer)?, &mut id).map_err(D::Error::custom)?;
        Ok(id)
    }
}
