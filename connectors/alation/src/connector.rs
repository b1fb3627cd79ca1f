//! The connector for `alation+https://` URLs.

use strongroom_api::{InPlace, resolve_files};
use strongroom_connector::checks::Checks;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};

use crate::server::{Endpoint, FORM};
use crate::{ENGINE, checks};

/// The catalog of an Alation server.
#[derive(Clone, Copy, Debug)]
pub struct AlationConnector;

impl Connector for AlationConnector {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn url_form(&self) -> &'static str {
        FORM
    }

    fn accepts(&self, url: &str) -> bool {
        ["alation:", "alation+http:", "alation+https:"].iter().any(|scheme| url.starts_with(scheme))
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(Endpoint::parse(url)?.with(options)))
    }

    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(InPlace(Endpoint::parse(url)?.with(options))))
    }

    fn live_target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Ok(Box::new(InPlace(Endpoint::parse(url)?.with(options))))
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

    fn check_reads(&self, url: &str, options: &ConnectOptions, results: &mut Checks) -> Result<(), SourceError> {
        checks::reads(&Endpoint::parse(url)?.with(options), results)
    }

    fn check_writes(
        &self,
        url: &str,
        options: &ConnectOptions,
        marker: &str,
        results: &mut Checks,
    ) -> Result<(), SourceError> {
        checks::writes(&Endpoint::parse(url)?.with(options), marker, results)
    }

    fn write_check_plan(&self) -> Option<&'static str> {
        Some("Creates, changes and deletes a document or term, its steward and a flag on it, and a dataflow.")
    }
}
