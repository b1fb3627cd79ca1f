//! Parses the URL of a destination: a server, a user, and options as query parameters.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use reqwest::Url;
use strongroom_model::text;

use crate::settings::Target;

/// What a destination's URL may hold.
pub(super) struct Syntax {
    /// The schemes, each with its default port. One without a port names a socket's path instead of a host.
    pub(super) schemes: &'static [(&'static str, Option<u16>)],
    pub(super) options: &'static [&'static str],
    pub(super) has_user: bool,
    pub(super) has_path: bool,
}

/// A URL that fits a [`Syntax`].
pub(super) struct Address {
    pub(super) url: Url,
    /// A name or an IP address, without brackets.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) path: String,
    pub(super) options: BTreeMap<String, String>,
}

/// Unlike in a form, `+` stays as it is: mail addresses contain it.
fn decoded(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

impl Syntax {
    /// The error says what is wrong, without repeating the URL.
    pub(super) fn parse(&self, text: &str) -> Result<Address, String> {
        let schemes = || self.schemes.iter().map(|(name, _)| format!("{name}://")).collect::<Vec<_>>().join(" or ");
        let scheme = text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase());
        let known = self.schemes.iter().find(|(name, _)| scheme.as_deref() == Some(name));
        let (_, port) = known.ok_or_else(|| format!("its URL must start with {}", schemes()))?;
        let url = Url::parse(text).map_err(|error| format!("its URL is not valid ({error})"))?;
        let (host, path) = (url.host_str().unwrap_or_default().trim_matches(['[', ']']), decoded(url.path()));
        let has_path = !matches!(path.as_str(), "" | "/");
        let faults = [
            (url.password().is_some(), "its URL must not hold a password"),
            (!self.has_user && !url.username().is_empty(), "its URL must not name a user"),
            (port.is_some() && host.is_empty(), "its URL names no host"),
            (port.is_some() && has_path && !self.has_path, "its URL must not have a path"),
            (port.is_none() && (!host.is_empty() || !has_path), "the socket's path must follow three slashes"),
            (url.fragment().is_some(), "a # in its URL must be written as %23"),
        ];
        if let Some((_, fault)) = faults.iter().find(|(is_true, _)| *is_true) {
            return Err((*fault).to_owned());
        }
        let (host, port) = (host.to_owned(), url.port().or(*port).unwrap_or_default());
        Ok(Address { options: self.options_of(&url)?, url, host, port, path })
    }

    fn options_of(&self, url: &Url) -> Result<BTreeMap<String, String>, String> {
        let mut options = BTreeMap::new();
        for pair in url.query().unwrap_or_default().split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let value = decoded(value).trim().to_owned();
            if !self.options.contains(&name) {
                let known = self.options.join(", ");
                return Err(format!("its URL has the unknown parameter `{}` (known: {known})", text::shown(name)));
            }
            if value.is_empty() || value.contains(char::is_control) {
                return Err(format!("its parameter `{name}` is empty or has a control character"));
            }
            if options.insert(name.to_owned(), value).is_some() {
                return Err(format!("its parameter `{name}` is given twice"));
            }
        }
        Ok(options)
    }
}

impl Address {
    /// The items of an option, which are separated by commas.
    pub(super) fn list(&self, name: &str) -> Vec<String> {
        let items = self.options.get(name).into_iter().flat_map(|value| value.split(','));
        items.map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    /// The user and the password, of which a target must have both or neither.
    pub(super) fn login(&self, target: &Target) -> Result<Option<(String, String)>, String> {
        match (self.url.username(), &target.secret) {
            ("", None) => Ok(None),
            ("", Some(_)) => Err("it has a password file, but its URL names no user".to_owned()),
            (_, None) => Err("its URL names a user, but it has no password file".to_owned()),
            (user, Some(password)) => Ok(Some((decoded(user), password.clone()))),
        }
    }
}
