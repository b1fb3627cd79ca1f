//! The connector for `servicenow://` URLs.

use strongroom_api::{InPlace, resolve_files};
use strongroom_connector::checks::Checks;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};

use crate::endpoint::{Endpoint, FORM};
use crate::{ENGINE, checks};

/// The CMDB of a ServiceNow instance.
#[derive(Clone, Copy, Debug)]
pub struct ServiceNowConnector;

impl Connector for ServiceNowConnector {
    fn engine(&self) -> &'static str {
        ENGINE
    }

    fn url_form(&self) -> &'static str {
        FORM
    }

    fn accepts(&self, url: &str) -> bool {
        ["servicenow:", "servicenow+http:", "servicenow+https:"].iter().any(|scheme| url.starts_with(scheme))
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

    fn check_reads(&self, url: &str, options: &ConnectOptions, checks: &mut Checks) -> Result<(), SourceError> {
        checks::reads(&Endpoint::parse(url)?.with(options), checks)
    }

    fn check_writes(
        &self,
        url: &str,
        options: &ConnectOptions,
        marker: &str,
        checks: &mut Checks,
    ) -> Result<(), SourceError> {
        checks::writes(&Endpoint::parse(url)?.with(options), marker, checks)
    }

    fn write_check_plan(&self) -> Option<&'static str> {
        Some(checks::WRITE_PLAN)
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
