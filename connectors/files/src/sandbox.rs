//! Throwaway directories for drills.

use strongroom_connector::ConnectOptions;
use strongroom_connector::paths::absolute_url;
use strongroom_connector::sandbox::{SandboxRequest, Sandboxes, Scratch, path_exists, remove_tree};
use strongroom_connector::source::SourceError;

use crate::FilesLocation;

pub(crate) struct FilesSandboxes;

impl Sandboxes for FilesSandboxes {
    fn describe(&self, _: &SandboxRequest<'_>) -> Result<String, SourceError> {
        Ok("a temporary directory".to_owned())
    }

    fn start(&self, _: &SandboxRequest<'_>, scratch: &mut Scratch) -> Result<String, SourceError> {
        absolute_url("file", &scratch.path().join("restored"))
    }

    fn exists(&self, url: &str, _: &ConnectOptions) -> Result<bool, SourceError> {
        path_exists(FilesLocation::parse(url)?.path())
    }

    fn remove(&self, url: &str, _: &ConnectOptions) -> Result<(), SourceError> {
        remove_tree(FilesLocation::parse(url)?.path())
    }
}
