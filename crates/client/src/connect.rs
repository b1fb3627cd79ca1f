//! Opens sources by URL, through the connector registry.

pub(crate) mod host_group;

use std::sync::Arc;

use strongroom_connector::source::Source;
use strongroom_connector::{ConnectOptions, Connector, Registry};

use crate::Client;
use crate::failure::{Attempt as _, Failure};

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
    pub(crate) fn resolve_url(&self, url: &str) -> Result<String, Failure> {
        self.connector(url)?.resolve(url).attempt(|| "the source's URL can't be used")
    }

    /// The options with which a source or target is opened.
    pub(crate) fn connect_options(&self, password: Option<&str>) -> ConnectOptions {
        let password = password.map(|text| text.to_owned().into());
        ConnectOptions { password, tools: self.tools.clone(), ..ConnectOptions::new(Arc::clone(&self.clock)) }
    }

    /// The source at a URL.
    pub(crate) fn open_source(&self, url: &str, options: &ConnectOptions) -> Result<Box<dyn Source>, Failure> {
        self.connector(url)?.source(url, options).attempt(|| format!("the source {} can't be used", self.redact(url)))
    }
}

/// Problems of a URL that can be seen without connecting.
pub(crate) fn url_warnings(connectors: &Registry, url: &str) -> Vec<String> {
    connectors.find(url).map(|connector| connector.warnings(url)).unwrap_or_default()
}

/// A command-line argument without its secrets.
pub fn redact_word(connectors: &Registry, word: &str) -> String {
    match word.split_once('=') {
        Some((option, value)) if option.starts_with("--") => format!("{option}={}", redact_word(connectors, value)),
        _ if connectors.find(word).is_some() || word.contains("://") => connectors.redact(word),
        _ => word.to_owned(),
    }
}

/// The name that a source gets when nobody gives it one: that of its database.
pub(crate) fn derived_name(connectors: &Registry, url: &str) -> String {
    let stem = connectors.find(url).map_or("", |connector| connector.default_name(url));
    let kept: String =
        stem.chars().map(|c| if c.is_ascii_alphanumeric() || "-_.".contains(c) { c } else { '-' }).collect();
    let trimmed = kept.trim_matches(['-', '.']);
    if trimmed.is_empty() { "source".to_owned() } else { trimmed.to_owned() }
}

#[cfg(test)]
mod tests {
    use strongroom_connectors::builtin;

    use super::*;

    #[test]
    fn what_a_url_lets_foresee_is_told() {
        assert!(url_warnings(&builtin(), "postgres://db.example/a?sslmode=disable")[0].contains("disables TLS"));
        assert!(
            url_warnings(&builtin(), "postgres://db.example/a?sslmode=require&sslrootcert=/no/ca.pem")[0]
                .contains("/no/ca.pem")
        );
        assert!(url_warnings(&builtin(), "sqlite:/no/such.db")[0].contains("/no/such.db"));
        for url in ["postgres://db.example/a", "postgres://localhost/a?sslmode=disable", "file:/no/such"] {
            assert_eq!(url_warnings(&builtin(), url), Vec::<String>::new(), "{url}");
        }
    }

    #[test]
    fn a_source_is_called_after_its_database() {
        for (url, name) in [
            ("postgres://ann@db/cmdb?x=/y", "cmdb"),
            ("sqlite:/var/lib/it top.db", "it-top"),
            ("postgres://db", "db"),
            ("sqlite:/", "source"),
            ("file:/srv/netbox/media/", "media"),
            ("file:/etc/net.d", "net.d"),
        ] {
            assert_eq!(derived_name(&builtin(), url), name, "{url}");
        }
    }
}
