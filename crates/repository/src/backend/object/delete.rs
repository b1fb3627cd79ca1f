//! Deletes objects.
//!
//! In an S3 bucket with versioning, a plain `DELETE` only hides an object, even a locked one. So the versions are deleted by
//! their ids, the newest first.

use std::sync::Arc;

use http::{Method, StatusCode};
use object_store::ObjectStoreExt as _;
use strongroom_core::time::WallTime;

use super::ObjectBackend;
use super::error::StoreError;
use super::s3::{LOCK_UNTIL, S3Bucket, generic};
use crate::backend::Deletion;

/// Only a repair writes a second version.
const VERSIONS_MAX: usize = 64;

impl ObjectBackend {
    pub(super) fn delete_object(&self, path: &str) -> Result<Deletion, StoreError> {
        let (store, s3, key) = (Arc::clone(&self.remote.store), self.s3.clone(), self.remote.key(path));
        let deleted = self.remote.engine.run(async move {
            if let Some(s3) = s3
                && let Some(deletion) = delete_versions(&s3, key.as_ref()).await?
            {
                return Ok(deletion);
            }
            store.delete(&key).await.map(|()| Deletion::Done)
        })?;
        match deleted.map_err(|error| self.remote.error(path, error)) {
            Err(StoreError::Missing { .. }) => Ok(Deletion::Done),
            deleted => deleted,
        }
    }
}

/// Deletes all versions of an object. Returns `None` if the bucket has no versions.
async fn delete_versions(s3: &S3Bucket, key: &str) -> object_store::Result<Option<Deletion>> {
    for _ in 0..VERSIONS_MAX {
        let head = s3.send(Method::HEAD, key, None).await?;
        if head.status() == StatusCode::NOT_FOUND {
            return Ok(Some(Deletion::Done));
        }
        require_success(head.status(), key)?;
        let header = |name| head.headers().get(name).and_then(|value| value.to_str().ok());
        let until = header(LOCK_UNTIL).and_then(|text| text.parse::<jiff::Timestamp>().ok());
        if let Some(until) = until.map(|it| WallTime(it.as_microsecond())).filter(|until| *until > s3.clock.wall()) {
            return Ok(Some(Deletion::Locked(until)));
        }
        let Some(version) = header("x-amz-version-id") else { return Ok(None) };
        let query = url::form_urlencoded::Serializer::new(String::new()).append_pair("versionId", version).finish();
        require_success(s3.send(Method::DELETE, key, Some(&query)).await?.status(), key)?;
    }
    Err(generic(std::io::Error::other(format!("{key} has more than {VERSIONS_MAX} versions"))))
}

fn require_success(status: StatusCode, key: &str) -> object_store::Result<()> {
    let error = || std::io::Error::other(format!("the store answered {status} to the deletion of {key}"));
    match status {
        _ if status.is_success() => Ok(()),
        StatusCode::FORBIDDEN => {
            Err(object_store::Error::PermissionDenied { path: key.to_owned(), source: error().into() })
        }
        _ => Err(generic(error())),
    }
}
