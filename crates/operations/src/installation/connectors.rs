//! Opens sources by URL, through the client's connectors.

use std::sync::Arc;

use strongroom_connector::source::Source;
use strongroom_connector::{ConnectOptions, Connector};
use strongroom_model::failure::{Attempt as _, Failure};

use crate::Client;

impl Client {
    /// A URL without its secrets.
    pub fn redact(&self, url: &str) -> String {
        self.connectors.redact(url)
    }

    /// The connector for a URL.
    pub(crate) fn connector(&self, url: &str) -> Result<&dyn Connector, Failure> {
        self.connectors.for_url(url).map_err(|error| {
            let what = format!("{} is not the URL of a supported database or directory", self.redact(url));
            Failure::new(error.code(), what).advise(Failure::because(error.code(), "", error).next())
        })
    }

    /// Whether a text is meant as a URL and not as a source's name.
    pub(crate) fn is_url(&self, text: &str) -> bool {
        text.contains(':') || self.connectors.find(text).is_some()
    }

    /// The URL in the form in which it is stored.
    pub fn resolve_url(&self, url: &str) -> Result<String, Failure> {
        self.connector(url)?.resolve(url).attempt(|| "the source's URL can't be used")
    }

    /// The options with which a source or target is opened.
    pub fn connect_options(&self, password: Option<&str>) -> ConnectOptions {
        let password = password.map(|text| text.to_owned().into());
        ConnectOptions { password, tools: self.tools.clone(), ..ConnectOptions::new(Arc::clone(&self.clock)) }
    }

    /// The source at a URL.
    pub(crate) fn open_source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, Failure> {
        self.connector(url)?.source(url, options).attempt(|| format!("the source {} can't be used", self.redact(url)))
    }
}
