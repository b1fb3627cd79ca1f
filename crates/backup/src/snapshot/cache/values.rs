//! Reads large values from the local snapshot cache, which makes it a store for whole snapshots.

use strongroom_core::blob::{BlobForm, BlobLength, BlobVerifier, ChunkList};
use strongroom_core::codec::Malformed;
use strongroom_core::digest::IdFunctions;
use strongroom_core::error::Code;
use strongroom_core::frame::Object;
use strongroom_core::id::{BlobId, ObjectId};
use strongroom_core::objects::ObjectStore;

use super::{SnapshotCache, SnapshotCacheError};

const MISSING: Malformed = Malformed::new("large value in the local snapshot cache");

impl SnapshotCache {
    fn chunks(&self, ids: &IdFunctions, blob: BlobId, list: &ChunkList) -> Result<Vec<u8>, SnapshotCacheError> {
        let (mut verifier, mut content) = (BlobVerifier::new(ids, blob, list), Vec::new());
        for chunk in &list.chunks {
            let (_, body) = self.committed_values(&ObjectId::Chunk(chunk.id))?.pop().ok_or(MISSING)?;
            verifier.push(&body).map_err(|_| MISSING)?;
            content.extend_from_slice(&body);
        }
        verifier.finish().map_err(|_| MISSING)?;
        Ok(content)
    }
}

impl ObjectStore for SnapshotCache {
    fn blob(&self, ids: &IdFunctions, blob: BlobId, expected: BlobLength) -> Result<Vec<u8>, SnapshotCacheError> {
        // Values are indexed by a prefix of their ids, so some candidates may be others.
        for (kind, body) in self.committed_values(&ObjectId::Blob(blob))? {
            match BlobForm::decode(ids, blob, expected, Object { kind, body: &body }) {
                Ok(BlobForm::Whole(content)) => return Ok(content.into_owned()),
                Ok(BlobForm::List(list)) => return self.chunks(ids, blob, &list),
                Err(_) => {}
            }
        }
        Err(MISSING.into())
    }

    fn code(_: &SnapshotCacheError) -> Code {
        Code::Damaged
    }
}
