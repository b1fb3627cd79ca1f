//! The server of an HTTP destination, with the options `ca_file` and `proxy` of its URL.

use std::path::PathBuf;

use reqwest::{Client, Url};
use strongroom_api::connection::{ConnectionSettings, PROXY_FORM, parse_proxy};
use strongroom_api::decoded;

use crate::address::Address;

/// A server, and how to connect to it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct HttpServer {
    url: Url,
    settings: ConnectionSettings,
}

impl HttpServer {
    /// Takes the connection options out of an address.
    pub(super) fn take_from(address: &mut Address) -> Result<Self, String> {
        Self::new(&address.url, |name| address.options.remove(name))
    }

    /// The query of a webhook's URL belongs to its server, so the options are in the fragment, which is never sent.
    pub(super) fn of_webhook(url: &str) -> Result<Self, String> {
        let url = Url::parse(url).ok().filter(|url| matches!(url.scheme(), "http" | "https"));
        let url = url.ok_or("it is not an HTTP URL")?;
        let options = url.fragment().unwrap_or_default();
        Self::new(&url, |name| options.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).map(decoded))
    }

    fn new(url: &Url, mut option: impl FnMut(&str) -> Option<String>) -> Result<Self, String> {
        let ca_file = option("ca_file").map(PathBuf::from);
        if ca_file.as_ref().is_some_and(|path| path.is_relative() || url.scheme() != "https") {
            return Err("its parameter `ca_file` needs an absolute path and an https:// URL".to_owned());
        }
        let invalid = || format!("its parameter `proxy` must be {PROXY_FORM}");
        let proxy = option("proxy").map(|text| parse_proxy(&text).ok_or_else(invalid)).transpose()?;
        let settings = ConnectionSettings::new(ca_file, proxy);
        if settings.has_proxy_password() {
            return Err("its parameter `proxy` must not hold a password; set HTTPS_PROXY instead".to_owned());
        }
        Ok(Self { url: url.clone(), settings })
    }

    pub(super) fn client(&self) -> Result<Client, String> {
        self.settings.client(&self.url).map_err(|error| format!("{error}. {}", error.advice().trim_end_matches('.')))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_webhook_has_its_options_in_the_fragment() {
        let settings = |rest: &str| HttpServer::of_webhook(&format!("https://127.0.0.1/{rest}")).map(|it| it.settings);
        let expected = ConnectionSettings::new(Some("/my ca.pem".into()), parse_proxy("http://127.0.0.1:3128"));
        assert!(settings("#ca_file=/my%20ca.pem&proxy=http://127.0.0.1:3128") == Ok(expected));
        assert!(settings("?proxy=yes#channel") == Ok(ConnectionSettings::default()));
        for (rest, problem) in
            [("#ca_file=ca.pem", "absolute"), ("#proxy=3128", "such as"), ("#proxy=http://a:b@c", "password")]
        {
            assert!(settings(rest).is_err_and(|error| error.contains(problem)), "{rest}");
        }
    }
}
