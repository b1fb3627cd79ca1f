//! The interface for reading a snapshot's objects: its tree leaves and nodes, and its blobs.
//!
//! It decouples the code that reads snapshots from the code that stores packs.

use crate::blob::BlobLength;
use crate::digest::IdFunctions;
use crate::error::Code;
use crate::id::BlobId;
use crate::tree::reader::PartSource;

/// Provides read access to stored tree leaves, nodes and blobs.
pub trait ObjectStore: PartSource + Sync
where
    Self::Error: std::error::Error + Send + Sync + 'static,
{
    /// Returns the content of a blob, verified against its id. A blob of unexpected length is rejected before its
    /// chunks are read.
    fn blob(&self, ids: &IdFunctions, blob: BlobId, expected: BlobLength) -> Result<Vec<u8>, Self::Error>;

    /// The stable code of a failure.
    fn code(error: &Self::Error) -> Code;
}
