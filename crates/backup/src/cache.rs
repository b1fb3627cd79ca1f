//! The agent's cache: what it remembers of the newest committed snapshot of one source, so that a scan stores only what
//! changed.
//!
//! ```text
//!   index  a file per class: of each leaf keys, record digests, lineage   (rebuildable)
//!   image  the newest tree's forms with the bases of their chains         (packs under the host's key)
//!   recent what the newest snapshots consist of                           (under the host's key)
//! ```
//!
//! The cache names the head of the snapshot that it describes, and with it its root, and advances only once that snapshot
//! is committed. Before a class is compared, its root is recomputed from the index; unless it equals the committed one,
//! the class is read as if nothing were known. So a cache that is lost, stale, ahead or rolled back costs space, and
//! never changes what a restore yields.

mod compact;
pub mod entry;
pub mod snapshot_cache;
pub mod index;
pub mod recent;
mod tree_file;

pub use compact::{CompactError, Living, compact, compact_if_grown};
pub use entry::{LeafEntry, NodeEntry};
pub use index::{ClassIndex, ClassWriter, Index, IndexError};
pub use snapshot_cache::{SnapshotCache, SnapshotCacheError, SnapshotCacheUpdate, SnapshotCacheWriter};
pub use tree_file::{Leaves, Span};
