//! The connector for `axon+https://` URLs.

use strongroom_api::resolve_files;
use strongroom_connector::checks::Checks;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::upload::UploadWriter;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_core::error::Code;

use crate::endpoint::{Endpoint, FORM};
use crate::{ENGINE, checks, upload};

/// The facets and relationships of an Informatica Axon server.
#[derive(Clone, Copy, Debug)]
pub struct AxonConnector;

fn read_only() -> SourceError {
    SourceError::engine(Code::Usage, "Axon", "it has no write API that Strongroom can use").advise(
        "Write the records as CSV with `strongroom export SNAPSHOT --format axon --class FACET -o FILE.csv`, and load the \
         file with Axon's bulk upload wizard; docs/sources/axon.md has the steps.",
    )
}

impl Connector for AxonConnector {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn url_form(&self) -> &'static str {
        FORM
    }

    fn accepts(&self, url: &str) -> bool {
        ["axon:", "axon+http:", "axon+https:"].iter().any(|scheme| url.starts_with(scheme))
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(Endpoint::parse(url)?.with(options)))
    }

    fn target(&self, _: &str, _: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Err(read_only())
    }

    fn live_target(&self, _: &str, _: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Err(read_only())
    }

    fn upload_writer(&self) -> Option<UploadWriter> {
        Some(upload::table)
    }

    fn check_reads(&self, url: &str, options: &ConnectOptions, checks: &mut Checks) -> Result<(), SourceError> {
        checks::run(&Endpoint::parse(url)?.with(options), checks)
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        Endpoint::parse(url).map(|_| resolve_files(url))
    }

    fn default_name<'u>(&self, _: &'u str) -> &'u str {
        ENGINE
    }

    fn warnings(&self, url: &str) -> Vec<String> {
        Endpoint::parse(url).map_or_default(|endpoint| endpoint.http.warnings())
    }

    fn server(&self, url: &str) -> Result<Option<String>, SourceError> {
        Ok(Some(Endpoint::parse(url)?.http.place()))
    }
}
