//! The connector for `file:PATH`.

use strongroom_connector::paths::{absolute_url, file_name};
use strongroom_connector::sandbox::Sandboxes;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{BrokenReferences, ConnectOptions, Connector};

use crate::sandbox::FilesSandboxes;
use crate::{FilesLocation, FilesSource, FilesTarget};

/// A directory tree.
#[derive(Clone, Copy, Debug)]
pub struct FilesConnector;

impl Connector for FilesConnector {
    fn engine(&self) -> &'static str {
        "files"
    }

    fn url_form(&self) -> &'static str {
        "file:PATH"
    }

    fn accepts(&self, url: &str) -> bool {
        url.starts_with("file:")
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        let mut source = FilesSource::from_url(url)?;
        if let Some(directory) = &options.scratch_dir {
            source = source.with_copies_in(directory);
        }
        if let Some(directory) = &options.own_dir {
            source = source.without(directory);
        }
        Ok(Box::new(source))
    }

    fn target(&self, url: &str, _: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(FilesTarget::from_url(url)?))
    }

    fn redact(&self, url: &str) -> String {
        url.to_owned()
    }

    fn sandboxes(&self) -> Option<&dyn Sandboxes> {
        Some(&FilesSandboxes)
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        absolute_url("file", FilesLocation::parse(url)?.path())
    }

    fn default_name<'u>(&self, url: &'u str) -> &'u str {
        file_name(url)
    }

    /// Files have no foreign keys.
    fn broken_references(&self, _: &str) -> Result<Option<BrokenReferences>, SourceError> {
        Ok(Some(BrokenReferences::default()))
    }
}
