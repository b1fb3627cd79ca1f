//! The parameters of one class's tree, and the class root, whose digest covers those parameters.

use serde::{Deserialize, Serialize};

use crate::codec::put_varint;
use crate::digest::IdFunctions;
use crate::id::{ClassRoot, LeafId, NodeId, SchemaDigest};
use crate::limits::{LEAF_BYTES_TARGET, LEAF_RECORDS_TARGET_MAX, LEAF_RECORDS_TARGET_MIN, NODE_CHILDREN_TARGET};

/// The target sizes of a tree's leaves and nodes, fixed when the class is first backed up. Only trees with equal
/// parameters can be compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeParams {
    /// The target number of records per leaf. A leaf holds between half and one and a half times as many.
    pub leaf_records_target: u32,
    /// The target number of children per inner node. A node has between half and one and a half times as many.
    pub node_children_target: u32,
}

impl TreeParams {
    /// Computes the parameters that give leaves of about 32 KiB, from a count of records and their total size.
    pub fn calc(records: u64, record_bytes: u64) -> Self {
        let mean = (record_bytes / records.max(1)).max(1);
        let target = u32::try_from(LEAF_BYTES_TARGET / mean).unwrap_or(u32::MAX);
        Self {
            leaf_records_target: target.clamp(LEAF_RECORDS_TARGET_MIN, LEAF_RECORDS_TARGET_MAX),
            node_children_target: NODE_CHILDREN_TARGET,
        }
    }

    /// Whether the parameters are within the limits that readers rely on.
    pub const fn is_valid(self) -> bool {
        self.leaf_records_target >= LEAF_RECORDS_TARGET_MIN
            && self.leaf_records_target <= LEAF_RECORDS_TARGET_MAX
            && self.node_children_target >= 4
            && self.node_children_target <= 4096
    }

    /// The target number of records per leaf if `level` is 0, and otherwise of children per node.
    pub const fn target(self, level: u8) -> u32 {
        if level == 0 { self.leaf_records_target } else { self.node_children_target }
    }
}

/// The id of a tree leaf or an inner node. The id does not say which: that follows from the tree level, where 0 means a
/// leaf.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartId(pub [u8; 32]);

impl From<LeafId> for PartId {
    fn from(id: LeafId) -> Self {
        Self(id.0)
    }
}

impl From<NodeId> for PartId {
    fn from(id: NodeId) -> Self {
        Self(id.0)
    }
}

/// The topmost node of a class's tree, or its only leaf. A class without records has no `Top`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Top {
    /// The height of the topmost node above the leaves; 0 if the tree is a single leaf.
    pub level: u8,
    /// The id of the topmost node or leaf.
    pub id: PartId,
    /// The number of records in the tree.
    pub records: u64,
}

/// The root of a class. Two backups of the class have the same root if and only if their records and schemas are equal.
pub fn class_root(ids: &IdFunctions, params: TreeParams, schema: &SchemaDigest, top: Option<Top>) -> ClassRoot {
    let mut message = Vec::with_capacity(128);
    put_varint(&mut message, u64::from(params.leaf_records_target));
    put_varint(&mut message, u64::from(params.node_children_target));
    message.extend_from_slice(schema.as_bytes());
    if let Some(top) = top {
        message.push(top.level);
        message.extend_from_slice(&top.id.0);
        put_varint(&mut message, top.records);
    }
    ClassRoot(ids.class.digest(&message))
}
