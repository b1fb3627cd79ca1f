//! Finds the connector for a URL or an engine name.

use std::sync::Arc;

use strongroom_core::error::Code;

use crate::connector::Connector;
use crate::redact::redact_url;
use crate::source::SourceError;

/// A set of connectors. The first one that accepts a URL handles it.
#[derive(Clone, Default)]
pub struct Registry(Vec<Arc<dyn Connector>>);

impl Registry {
    /// The registry with one more connector.
    #[must_use]
    pub fn with(mut self, connector: impl Connector + 'static) -> Self {
        self.0.push(Arc::new(connector));
        self
    }

    /// All connectors.
    pub fn all(&self) -> impl Iterator<Item = &dyn Connector> {
        self.0.iter().map(Arc::as_ref)
    }

    /// The connector that accepts a URL, if any does.
    pub fn find(&self, url: &str) -> Option<&dyn Connector> {
        self.all().find(|connector| connector.accepts(url))
    }

    /// The connector for a URL, or an error that lists the supported forms.
    pub fn for_url(&self, url: &str) -> Result<&dyn Connector, SourceError> {
        self.find(url).ok_or_else(|| {
            let forms: Vec<&str> = self.all().map(Connector::url_form).collect();
            let forms = match forms.split_last() {
                Some((last, others)) if !others.is_empty() => format!("{} or {last}", others.join(", ")),
                _ => forms.concat(),
            };
            SourceError::engine(
                Code::Usage,
                redact_url(url),
                "it is not the URL of a supported database, service or directory",
            )
            .advise(format!("Give {forms}."))
        })
    }

    /// The connector whose snapshots record this engine name.
    pub fn for_engine(&self, engine: &str) -> Option<&dyn Connector> {
        self.all().find(|connector| connector.engine() == engine)
    }

    /// Any text that may be a URL, without its secrets.
    pub fn redact(&self, url: &str) -> String {
        self.find(url).map_or_else(|| redact_url(url), |connector| connector.redact(url))
    }
}
