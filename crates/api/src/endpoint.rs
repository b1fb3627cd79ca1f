//! The address of an HTTP service, and the URL parameters that all HTTP connectors accept.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use strongroom_connector::ConnectOptions;
use strongroom_connector::paths::missing_file;
use strongroom_connector::source::SourceError;
use strongroom_platform::clock::{Clock, SystemClock};
use url::Url;

use crate::auth::{Authenticator, Login, OAuthClient};
use crate::connection::ConnectionSettings;
use crate::parameters::{Parameters, decoded, is_loopback};

/// An HTTP service and how to talk to it.
#[derive(Clone)]
pub struct HttpEndpoint {
    /// Scheme, host, port and path prefix.
    pub base: Url,
    /// The timeout that the URL gives, if any.
    pub timeout: Option<Duration>,
    pub(crate) login: Login,
    pub(crate) connection: ConnectionSettings,
    /// The least time between two requests.
    pub(crate) interval: Duration,
    pub(crate) retries: u32,
    pub(crate) clock: Arc<dyn Clock>,
}

impl HttpEndpoint {
    /// Takes the address and the common parameters from a URL. It uses TLS unless its scheme ends in `+http`.
    pub fn parse(parameters: &mut Parameters) -> Result<Self, SourceError> {
        let url = parameters.url.clone();
        let scheme = if url.scheme().ends_with("+http") { "http" } else { "https" };
        let base = Url::parse(&format!("{scheme}://{}", &url[url::Position::BeforeHost..url::Position::AfterPort]));
        let base = base.map_err(|error| parameters.error(format!("the host is not valid: {error}")))?;
        let login = Login {
            user: Some(decoded(url.username())).filter(|user| !user.is_empty()),
            password: url.password().map(|password| decoded(password).into()),
            token: parameters.path("token_file").map(|file| ("Bearer", file)),
            ..Login::default()
        };
        let interval = |text: &str| text.parse().ok().filter(|rate| *rate >= 0.01).map(|rate: f64| 1.0 / rate);
        let interval = parameters.value("rate", "a number of requests per second, at least 0.01", interval)?;
        let retries = |text: &str| text.parse().ok().filter(|retries| *retries <= 20);
        let endpoint = Self {
            base,
            timeout: parameters.duration("timeout")?.filter(|timeout| !timeout.is_zero()),
            login,
            connection: ConnectionSettings::parse(parameters, None)?,
            interval: Duration::from_secs_f64(interval.unwrap_or(0.0)),
            retries: parameters.value("retries", "a number from 0 to 20", retries)?.unwrap_or(5),
            clock: Arc::new(SystemClock),
        };
        if endpoint.connection.ca_file().is_some() && scheme == "http" {
            return Err(parameters.error("ca_file needs TLS").advise("Use https in the URL, or remove ca_file."));
        }
        Ok(endpoint)
    }

    /// The endpoint with the password and the clock of a command.
    #[must_use]
    pub fn with(mut self, options: &ConnectOptions) -> Self {
        self.login.password = options.password.clone().or(self.login.password);
        self.clock = Arc::clone(&options.clock);
        self
    }

    /// Logs in with the content of a file, under a scheme such as `ApiKey`.
    pub fn use_token(&mut self, scheme: &'static str, file: PathBuf) {
        self.login.token = Some((scheme, file));
    }

    /// Logs in through OAuth.
    pub fn use_oauth(&mut self, client: OAuthClient) {
        self.use_authenticator(Arc::new(client));
    }

    /// Logs in in the product's own way.
    pub fn use_authenticator(&mut self, authenticator: Arc<dyn Authenticator>) {
        self.login.authenticator = Some(authenticator);
    }

    /// Sets the next step that is advised when the login is refused.
    pub fn advise_on_login(&mut self, next: impl Into<String>) {
        self.login.advice = Some(next.into());
    }

    /// The user in the URL.
    pub fn user(&self) -> Option<&str> {
        self.login.user.as_deref()
    }

    /// The user's password.
    pub fn password(&self) -> Option<&str> {
        self.login.password.as_deref().map(String::as_str)
    }

    /// The file with a fixed token.
    pub fn token_file(&self) -> Option<&Path> {
        self.login.token.as_ref().map(|(_, file)| file.as_path())
    }

    /// The address, without a login.
    pub fn place(&self) -> String {
        self.base.as_str().trim_end_matches('/').to_owned()
    }

    /// Problems that can be seen without connecting.
    pub fn warnings(&self) -> Vec<String> {
        let Login { token, authenticator, .. } = &self.login;
        let files = authenticator.as_ref().map_or_default(|it| it.files());
        let secrets = token.iter().map(|(_, file)| file).chain(&files);
        let missing =
            secrets.chain(self.connection.ca_file()).filter(|file| !file.exists()).map(|file| missing_file(file));
        let unencrypted =
            "the URL uses HTTP without TLS, so anyone on the network path can read the login and the records";
        let is_exposed = self.base.scheme() == "http" && !is_loopback(&self.base);
        missing.chain(is_exposed.then(|| unencrypted.to_owned())).collect()
    }
}
