//! Helpers for connectors whose URLs are local paths.

use std::path::Path;

use strongroom_core::error::Code;

use crate::source::SourceError;

/// The path behind the scheme of a URL. An absolute one begins with a single slash, so that it means the same behind a
/// scheme again.
pub fn path_in_url(rest: &str) -> &str {
    let mut path = rest.strip_prefix("//").unwrap_or(rest);
    while let Some(shorter) = path.strip_prefix('/').filter(|shorter| shorter.starts_with('/')) {
        path = shorter;
    }
    path
}

/// The URL of a path, made absolute.
pub fn absolute_url(scheme: &str, path: &Path) -> Result<String, SourceError> {
    let absolute = std::path::absolute(path).map_err(|error| SourceError::Engine {
        code: Code::NotFound,
        subject: path.display().to_string(),
        message: "the path can't be made absolute".into(),
        source: Some(Box::new(error)),
    })?;
    Ok(format!("{scheme}:{}", absolute.display()))
}

/// The last component of the path in a URL.
pub fn file_name(url: &str) -> &str {
    let path = url.split_once(':').map_or(url, |(_, path)| path);
    path.trim_end_matches('/').rsplit('/').next().unwrap_or_default()
}

/// The warning about a file that a source needs and that does not exist.
pub fn missing_file(file: &Path) -> String {
    format!("{} does not exist; backups fail until it does", file.display())
}
