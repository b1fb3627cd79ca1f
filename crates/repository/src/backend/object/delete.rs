//! Deletes objects.
//!
//! In an S3 bucket with versioning, a plain `DELETE` only hides an object, even a locked one. So the versions are deleted by
//! their ids, the newest first.

use std::sync::Arc;

use http::{Method, StatusCode};
use object_store::ObjectStoreExt as _;
use object_store::client::HttpResponse;
use strongroom_core::time::WallTime;

use super::ObjectBackend;
use super::error::{StoreError, held};
use super::s3::{LOCK_UNTIL, S3Bucket, generic};
use crate::backend::Deletion;

/// Only a repair writes a second version.
const VERSIONS_MAX: usize = 64;
pub(super) const VERSION_ID: &str = "x-amz-version-id";

impl ObjectBackend {
    pub(crate) fn delete_object(&self, path: &str) -> Result<Deletion, StoreError> {
        let (store, s3, key) = (Arc::clone(&self.remote.store), self.s3.clone(), self.remote.key(path));
        let (rest, has_locks) = (self.rest.clone(), self.retention.is_some());
        let deleted = self.remote.engine.run(async move {
            if let Some(s3) = s3
                && let Some(deletion) = delete_versions(&s3, key.as_ref()).await?
            {
                return Ok(deletion);
            }
            if has_locks && let Some(rest) = &rest {
                return rest.delete_all_versions(key.as_ref()).await;
            }
            match (store.delete(&key).await, rest) {
                (Ok(()), _) => Ok(Deletion::Done),
                (Err(error @ object_store::Error::NotFound { .. }), _) | (Err(error), None) => Err(error),
                (Err(error), Some(rest)) => rest.explain_refusal(key.as_ref(), "", error).await,
            }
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
        if let Some(until) = locked_until(s3, key, &head)? {
            return Ok(Some(Deletion::Locked(until)));
        }
        let Some(version) = header(&head, VERSION_ID) else { return Ok(None) };
        delete_version(s3, key, version).await?;
    }
    Err(generic(std::io::Error::other(format!("{key} has more than {VERSIONS_MAX} versions"))))
}

/// Deletes a version or a delete marker. An attempt whose response was lost may have done so already.
pub(super) async fn delete_version(s3: &S3Bucket, key: &str, version: &str) -> object_store::Result<()> {
    match s3.send(Method::DELETE, key, Some(&query(&[("versionId", version)]))).await?.status() {
        StatusCode::NOT_FOUND => Ok(()),
        status => require_success(status, key),
    }
}

pub(super) fn query(parameters: &[(&str, &str)]) -> String {
    url::form_urlencoded::Serializer::new(String::new()).extend_pairs(parameters).finish().replace('+', "%20")
}

pub(super) fn header<'a>(response: &'a HttpResponse, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// The end of the lock that the response to a `HEAD` shows. A legal hold has no end, and is an error.
pub(super) fn locked_until(s3: &S3Bucket, key: &str, head: &HttpResponse) -> object_store::Result<Option<WallTime>> {
    require_success(head.status(), key)?;
    if header(head, "x-amz-object-lock-legal-hold") == Some("ON") {
        return Err(held(key));
    }
    let until = header(head, LOCK_UNTIL).and_then(|text| text.parse::<jiff::Timestamp>().ok());
    Ok(until.map(|it| WallTime(it.as_microsecond())).filter(|until| *until > s3.clock.wall()))
}

pub(super) fn require_success(status: StatusCode, key: &str) -> object_store::Result<()> {
    let error = || std::io::Error::other(format!("the store answered {status} to the deletion of {key}"));
    match status {
        _ if status.is_success() => Ok(()),
        StatusCode::FORBIDDEN => {
            Err(object_store::Error::PermissionDenied { path: key.to_owned(), source: error().into() })
        }
        _ => Err(generic(error())),
    }
}
