//! The URL of a subtree, with its login and TLS settings.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use ldap3::LdapConnSettings;
use strongroom_api::connection::tls_config;
use strongroom_api::{Parameters, decoded, is_loopback};
use strongroom_connector::ConnectOptions;
use strongroom_connector::paths::missing_file;
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use zeroize::Zeroizing;

pub(crate) const FORM: &str = "ldaps://HOST/BASE_DN?bind_dn=DN";

const CONNECT_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Clone)]
pub(crate) struct Endpoint {
    /// Scheme, host and port.
    pub(crate) server: String,
    pub(crate) base: String,
    pub(crate) bind_dn: Option<String>,
    pub(crate) password: Option<Zeroizing<String>>,
    /// Whether password attributes are captured.
    pub(crate) passwords: bool,
    pub(crate) page_size: i32,
    pub(crate) timeout: Duration,
    starttls: bool,
    ca_file: Option<PathBuf>,
    is_exposed: bool,
}

impl Endpoint {
    pub(crate) fn parse(text: &str) -> Result<Self, SourceError> {
        let mut parameters = Parameters::parse(text, FORM)?;
        let url = parameters.url.clone();
        let (base, is_ldaps) = (decoded(url.path().trim_start_matches('/')), url.scheme() == "ldaps");
        if !base.contains('=') {
            return Err(parameters
                .error("the URL has no base DN")
                .advise(format!("Write it as {FORM}, where BASE_DN is like dc=example,dc=com.")));
        }
        if !url.username().is_empty() || url.password().is_some() {
            return Err(parameters
                .error("the URL has a login before the host")
                .advise("Add ?bind_dn=DN, and give the password with --password-file."));
        }
        let (starttls, ca_file) = (parameters.switch("starttls")?, parameters.path("ca_file"));
        if (starttls && is_ldaps) || (ca_file.is_some() && !starttls && !is_ldaps) {
            return Err(parameters
                .error("its TLS settings contradict each other")
                .advise("Use either ldaps://, or ldap:// with starttls=true."));
        }
        let port = url.port().unwrap_or(if is_ldaps { 636 } else { 389 });
        let size = |text: &str| text.parse().ok().filter(|size| (1..=10_000).contains(size));
        let endpoint = Self {
            server: format!("{}://{}:{port}", url.scheme(), url.host_str().unwrap_or_default()),
            base,
            bind_dn: parameters.text("bind_dn"),
            password: None,
            passwords: parameters.switch("with_hashes")?,
            page_size: parameters.value("page_size", "a number from 1 to 10000", size)?.unwrap_or(500),
            timeout: parameters.duration("timeout")?.filter(|it| !it.is_zero()).unwrap_or(Duration::from_mins(2)),
            starttls,
            ca_file,
            is_exposed: !is_ldaps && !starttls && !is_loopback(&url),
        };
        parameters.finish().map(|()| endpoint)
    }

    pub(crate) fn with(self, options: &ConnectOptions) -> Self {
        Self { password: options.password.clone(), ..self }
    }

    pub(crate) fn warnings(&self) -> Vec<String> {
        let unencrypted = "the URL uses no TLS, so anyone on the network path can read the password and the entries. Use \
                           ldaps:// or starttls=true";
        let missing = self.ca_file.iter().filter(|file| !file.exists()).map(|file| missing_file(file));
        missing.chain(self.is_exposed.then(|| unencrypted.to_owned())).collect()
    }

    pub(crate) fn settings(&self) -> Result<LdapConnSettings, SourceError> {
        let settings = LdapConnSettings::new().set_conn_timeout(CONNECT_TIMEOUT).set_starttls(self.starttls);
        let Some(path) = &self.ca_file else { return Ok(settings) };
        let config = tls_config(path).map_err(|error| {
            SourceError::engine(Code::SourceTls, "ca_file", error.to_string()).advise(error.advice())
        })?;
        Ok(settings.set_config(Arc::new(config)))
    }
}
