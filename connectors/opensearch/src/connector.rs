//! The connectors for `opensearch+https://` and `elasticsearch+https://` URLs.

use strongroom_api::{InPlace, resolve_files};
use strongroom_connector::checks::Checks;
use strongroom_connector::live::LiveTarget;
use strongroom_connector::source::{Source, SourceError};
use strongroom_connector::target::Target;
use strongroom_connector::{ConnectOptions, Connector};

use crate::server::Endpoint;
use crate::source::SearchSource;
use crate::target::SearchTarget;

/// One of the two products. They differ only in name here: the server says which dialect it speaks.
#[derive(Clone, Copy, Debug)]
pub struct SearchConnector {
    engine: &'static str,
    form: &'static str,
}

impl SearchConnector {
    /// OpenSearch.
    pub const OPENSEARCH: Self = Self { engine: "opensearch", form: "opensearch+https://USER@HOST:9200/INDICES" };
    /// Elasticsearch.
    pub const ELASTICSEARCH: Self =
        Self { engine: "elasticsearch", form: "elasticsearch+https://USER@HOST:9200/INDICES" };

    fn endpoint(&self, url: &str, options: &ConnectOptions) -> Result<Endpoint, SourceError> {
        let endpoint = Endpoint::parse(url, self.form)?;
        Ok(Endpoint { http: endpoint.http.with(options), ..endpoint })
    }
}

impl Connector for SearchConnector {
    fn engine(&self) -> &'static str {
        self.engine
    }

    fn url_form(&self) -> &'static str {
        self.form
    }

    fn accepts(&self, url: &str) -> bool {
        url.strip_prefix(self.engine)
            .is_some_and(|rest| [":", "+http:", "+https:"].iter().any(|it| rest.starts_with(it)))
    }

    fn source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, SourceError> {
        Ok(Box::new(SearchSource { endpoint: self.endpoint(url, options)?, engine: self.engine }))
    }

    fn target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Target>, SourceError> {
        Ok(Box::new(SearchTarget(self.endpoint(url, options)?)))
    }

    fn live_target(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn LiveTarget>, SourceError> {
        Ok(Box::new(InPlace(self.endpoint(url, options)?)))
    }

    fn check_reads(&self, url: &str, options: &ConnectOptions, checks: &mut Checks) -> Result<(), SourceError> {
        crate::checks::reads(&self.endpoint(url, options)?, checks)
    }

    fn write_check_plan(&self) -> Option<&'static str> {
        Some(crate::checks::WRITE_PLAN)
    }

    fn check_writes(
        &self,
        url: &str,
        options: &ConnectOptions,
        marker: &str,
        checks: &mut Checks,
    ) -> Result<(), SourceError> {
        crate::checks::writes(&self.endpoint(url, options)?, marker, checks)
    }

    fn resolve(&self, url: &str) -> Result<String, SourceError> {
        Endpoint::parse(url, self.form).map(|_| resolve_files(url))
    }

    fn default_name<'u>(&self, _: &'u str) -> &'u str {
        self.engine
    }

    fn warnings(&self, url: &str) -> Vec<String> {
        Endpoint::parse(url, self.form).map_or_default(|endpoint| endpoint.http.warnings())
    }

    fn server(&self, url: &str) -> Result<Option<String>, SourceError> {
        Ok(Some(Endpoint::parse(url, self.form)?.http.place()))
    }
}
