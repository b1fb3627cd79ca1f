//! The agent's cache of a source's newest committed snapshot, which lets a scan store only changes.
//!
//! ```text
//!   index           one file per class: each leaf's lineage, a token per record     (rebuildable)
//!   snapshot_cache  the newest trees' forms and their delta bases                   (packs under the host key)
//!   recent          the manifests of the newest snapshots                           (under the host key)
//! ```
//!
//! The cache records the head, and thereby the root, of the snapshot that it describes, and advances only after that
//! snapshot is committed. Before a class is compared, its root is recomputed from the index; if it differs from the
//! committed root, the class is read as if it were new. A lost, stale, too new or rolled-back cache therefore costs
//! space, but never changes the result of a restore.

mod compact;
pub mod entry;
pub mod snapshot_cache;
pub mod index;
pub mod recent;
mod tokens;
mod tree_file;
mod values;
mod verified;

pub use compact::{CompactError, Living, compact, compact_if_grown};
pub use entry::{LeafEntry, NodeEntry};
pub use index::{ClassIndex, ClassWriter, Index, IndexError};
pub use snapshot_cache::{SnapshotCache, SnapshotCacheError, SnapshotCacheUpdate, SnapshotCacheWriter};
use strongroom_core::error::Code;
use strongroom_platform::disk::DiskError;
pub(crate) use tokens::{IndexedLeaf, Token};
pub use tree_file::{Leaves, Span};
pub(crate) use verified::{IndexTag, IndexedLeaves, IndexedTree, TaggedWriter};

/// The code of a failure of the host's disk.
pub fn disk_code(error: &DiskError) -> Code {
    match error {
        DiskError::NoSpace { .. } => Code::NoSpace,
        _ => Code::VolumeFailed,
    }
}
