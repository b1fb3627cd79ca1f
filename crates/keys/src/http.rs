//! JSON requests to a provider, with TLS and one deadline for each request.

use std::path::PathBuf;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::GeneralPurpose;
use reqwest::{Certificate, Client, RequestBuilder};
use serde_json::Value;
use strongroom_api::{Parameters, is_loopback, pause};
use strongroom_connector::source::SourceError;
use strongroom_core::error::Code;
use url::Url;
use zeroize::Zeroizing;

const TIMEOUT_DEFAULT: Duration = Duration::from_secs(15);
/// The pauses before a request is repeated that the provider was too busy for.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(1)];
/// The characters of a provider's message that an error repeats.
const REASON_CHARS_MAX: usize = 300;

/// A provider's address, and how to connect to it.
pub(crate) struct Endpoint {
    pub(crate) base: Url,
    ca_file: Option<PathBuf>,
    timeout: Duration,
}

/// A response.
pub(crate) struct Reply {
    pub(crate) status: u16,
    pub(crate) body: Value,
    subject: String,
}

impl Endpoint {
    /// Takes the parameters `ca_file` and `timeout`. `default_ca_file` applies if the URL has none.
    pub(crate) fn new(
        base: Url,
        parameters: &mut Parameters,
        default_ca_file: Option<String>,
    ) -> Result<Self, SourceError> {
        if !parameters.url.username().is_empty() || parameters.url.password().is_some() {
            return Err(parameters
                .error("the URL must not contain a login")
                .advise("Give credentials in a file; see docs/guides/keys.md."));
        }
        let ca_file = parameters.path("ca_file").or(default_ca_file.map(PathBuf::from));
        let timeout = parameters.duration("timeout")?.filter(|it| !it.is_zero()).unwrap_or(TIMEOUT_DEFAULT);
        Ok(Self { base, ca_file, timeout })
    }

    /// The server of a URL, with TLS unless its scheme ends in `+http`.
    pub(crate) fn server_of(parameters: &Parameters) -> Result<Url, SourceError> {
        let scheme = if parameters.url.scheme().ends_with("+http") { "http" } else { "https" };
        let server = &parameters.url[url::Position::BeforeHost..url::Position::AfterPort];
        Url::parse(&format!("{scheme}://{server}"))
            .map_err(|error| parameters.error(format!("the host is not valid: {error}")))
    }

    /// The URL of a path on the server.
    pub(crate) fn url(&self, path: &str) -> String {
        format!("{}/{path}", self.base.as_str().trim_end_matches('/'))
    }

    fn client(&self) -> Result<Client, SourceError> {
        let failed = |message: String| SourceError::engine(Code::KeyProviderDenied, self.base.as_str(), message);
        let mut builder = Client::builder().redirect(reqwest::redirect::Policy::none());
        if let Some(path) = &self.ca_file {
            let roots = std::fs::read(path).ok().and_then(|pem| Certificate::from_pem_bundle(&pem).ok());
            let unusable = || {
                failed(format!("{} has no readable certificate", path.display()))
                    .advise("Set ca_file to the PEM file of the server's CA.")
            };
            builder = builder.tls_certs_only(roots.filter(|roots| !roots.is_empty()).ok_or_else(unusable)?);
        } else if self.base.scheme() == "http" {
            // Plain HTTP must work on a host without CA certificates.
            builder = builder.tls_certs_only([]);
        }
        let builder = if is_loopback(&self.base) { builder.no_proxy() } else { builder };
        builder.build().map_err(|error| failed(format!("can't set up TLS: {}", root_cause(&error))))
    }

    /// Runs a future on a thread of its own, because the caller may be inside an async runtime.
    pub(crate) fn run<T: Send>(&self, work: impl Future<Output = T> + Send) -> Result<T, SourceError> {
        let unavailable =
            |message: String| SourceError::engine(Code::KeyProviderUnavailable, self.base.as_str(), message);
        let run = || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let runtime =
                runtime.map_err(|error| unavailable(format!("failed to start the async runtime: {error}")))?;
            let result = runtime.block_on(async { tokio::time::timeout(self.timeout, work).await });
            runtime.shutdown_background();
            result.map_err(|_| {
                unavailable(format!("no response within {} s", self.timeout.as_secs()))
                    .advise("Check the provider's load, or raise timeout in its URL.")
            })
        };
        std::thread::scope(|scope| scope.spawn(run).join())
            .unwrap_or_else(|_| Err(unavailable("the request was aborted".to_owned())))
    }

    /// Sends a request. A server that is overloaded or out of service is an error; any other status is the caller's to judge.
    pub(crate) fn send(&self, build: impl Fn(&Client) -> RequestBuilder) -> Result<Reply, SourceError> {
        let mut pauses = RETRY_PAUSES.into_iter();
        loop {
            let reply = self.exchange(build(&self.client()?))?;
            if reply.status != 429 && reply.status < 500 {
                return Ok(reply);
            }
            pause(pauses.next().ok_or_else(|| reply.error(Code::KeyProviderUnavailable))?);
        }
    }

    fn exchange(&self, request: RequestBuilder) -> Result<Reply, SourceError> {
        let exchanged = self.run(async {
            let response = request.send().await?;
            let (status, url) = (response.status().as_u16(), response.url().clone());
            let body = serde_json::from_slice(&response.bytes().await?).unwrap_or_default();
            Ok(Reply { status, body, subject: url[..url::Position::AfterPath].to_owned() })
        })?;
        exchanged.map_err(|error: reqwest::Error| {
            SourceError::engine(Code::KeyProviderUnavailable, self.base.as_str(), root_cause(&error))
        })
    }
}

impl Reply {
    /// The server's explanation, in the form of any of the providers.
    pub(crate) fn reason(&self) -> String {
        let places =
            ["/errors/0", "/__type", "/message", "/Message", "/error/code", "/error/message", "/error_description"];
        let parts: Vec<&str> = places.into_iter().filter_map(|place| self.body.pointer(place)?.as_str()).collect();
        parts.join(": ").split_whitespace().collect::<Vec<_>>().join(" ").chars().take(REASON_CHARS_MAX).collect()
    }

    fn error(&self, code: Code) -> SourceError {
        SourceError::engine(code, &self.subject, format!("HTTP {} {}", self.status, self.reason()).trim_end())
    }

    /// A text in a successful response.
    pub(crate) fn text(&self, pointer: &str) -> Result<Zeroizing<String>, SourceError> {
        if !(200..300).contains(&self.status) {
            return Err(self.error(Code::KeyProviderDenied));
        }
        let missing = || {
            SourceError::engine(
                Code::KeyProviderDenied,
                &self.subject,
                format!("the response has no text at {pointer}"),
            )
        };
        self.body.pointer(pointer).and_then(Value::as_str).map(|text| text.to_owned().into()).ok_or_else(missing)
    }

    /// Bytes in a successful response.
    pub(crate) fn bytes(&self, pointer: &str, encoding: &GeneralPurpose) -> Result<Zeroizing<Vec<u8>>, SourceError> {
        let invalid =
            |_| SourceError::engine(Code::KeyProviderDenied, &self.subject, format!("{pointer} is not valid Base64"));
        encoding.decode(self.text(pointer)?.as_bytes()).map(Zeroizing::new).map_err(invalid)
    }
}

fn root_cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |error| error.source()).last().map(ToString::to_string).unwrap_or_default()
}
