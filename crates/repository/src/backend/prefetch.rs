//! Requests for reading several files at once, where each read would cost a round trip.

use strongroom_core::id::{PackId, SourceId};
use strongroom_host::segments::StoredSegment;

use super::{RepositoryReader, StoredManifest};

/// The most concurrent requests to an object store.
const THREADS_MAX: usize = 64;

/// One read of [`RepositoryReader::prefetch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadRequest {
    /// A complete manifest.
    Manifest(StoredManifest),
    /// A complete journal segment, with its listed size.
    Segment(SourceId, StoredSegment),
    /// A range within a pack.
    PackRange {
        /// The pack.
        pack: PackId,
        /// The position of the first byte.
        offset: u64,
        /// The number of bytes.
        len: u32,
    },
}

impl ReadRequest {
    fn read_from(self, backend: &dyn RepositoryReader) -> Option<Vec<u8>> {
        match self {
            Self::Manifest(StoredManifest { source, sequence }) => backend.read_manifest(source, sequence).ok(),
            Self::Segment(source, stored) => backend.read_segment(source, stored.name).ok().flatten(),
            Self::PackRange { pack, offset, len } => backend.read_pack(pack, offset, len as usize).ok(),
        }
    }
}

/// Prefetches with ordinary reads on several threads. Each stops at its first failure, which may have been a timeout.
pub(crate) fn on_threads(backend: &dyn RepositoryReader, requests: &[ReadRequest]) -> Vec<Option<Vec<u8>>> {
    let mut results = vec![None; requests.len()];
    let share = requests.len().div_ceil(THREADS_MAX).max(1);
    std::thread::scope(|scope| {
        for (requests, results) in requests.chunks(share).zip(results.chunks_mut(share)) {
            let read = requests.iter().map_while(move |request| request.read_from(backend));
            scope.spawn(move || results.iter_mut().zip(read).for_each(|(result, bytes)| *result = Some(bytes)));
        }
    });
    results
}
