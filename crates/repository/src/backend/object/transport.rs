//! HTTP clients for a store: timeouts, trusted certificates, the lowest TLS version, and retries.

use std::error::Error;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use http::StatusCode;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService, ReqwestConnector,
};
use object_store::{BackoffConfig, Certificate, ClientOptions, Result, RetryConfig};
use reqwest::tls::Version;
use rustls::AlertDescription;
use strongroom_api::connection::root_cause;
use strongroom_platform::clock::{SystemClock, pause};
use strongroom_platform::tls::foreign::{Authorities, ServerProof, foreign_client_config, tls13_client_config};

use super::error::failed;
use super::location::{ObjectLocation, RETRY_SECONDS, Service};
use super::upload::{PART_BYTES, PARTS_IN_FLIGHT};

/// The retry limit of one request.
const RETRIES: usize = 12;
/// The first pause between tries; later ones grow, with jitter.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause between tries.
const PAUSE_MAX: Duration = Duration::from_secs(8);
/// The connection timeout.
const CONNECT: Duration = Duration::from_secs(10);
/// The timeout of one attempt. The parts that are in flight together need 134 s on a link of 1 Mbit/s.
const REQUEST: Duration = Duration::from_secs(150);
const _: () = assert!(REQUEST.as_secs() * 1_000_000 > (PARTS_IN_FLIGHT * PART_BYTES * 8) as u64);
// The retry budget counts from the first try, and must outlast one that times out.
const _: () = assert!(RETRY_SECONDS > REQUEST.as_secs());
const CA_BUNDLE: &str = "AWS_CA_BUNDLE";

/// How a store is reached.
#[derive(Clone, Debug)]
pub(super) struct Transport {
    /// These also apply to the services that issue credentials, which the URL's TLS settings don't.
    pub(super) options: ClientOptions,
    pub(super) retry: RetryConfig,
    /// The client for the URL's TLS settings, which `options` can't express.
    custom: Option<HttpClient>,
}

impl Transport {
    pub(super) fn new(location: &ObjectLocation) -> Result<Self> {
        let bundle = std::env::var_os(CA_BUNDLE).filter(|path| location.service == Service::S3 && !path.is_empty());
        let bundle = bundle.filter(|_| location.ca_file.is_none());
        let bundle = bundle.map_or_default(|path| read_bundle(Path::new(&path)));
        let options = ClientOptions::new()
            .with_allow_http(location.allow_http)
            .with_connect_timeout(CONNECT)
            .with_timeout(REQUEST);
        Ok(Self {
            options: Certificate::from_pem_bundle(&bundle)?
                .into_iter()
                .fold(options, ClientOptions::with_root_certificate),
            retry: RetryConfig {
                backoff: BackoffConfig { init_backoff: PAUSE_FIRST, max_backoff: PAUSE_MAX, base: 2.0 },
                max_retries: RETRIES,
                retry_timeout: location.retry,
            },
            custom: location.has_tls_settings().then(|| custom_client(location, &bundle)).transpose()?,
        })
    }

    /// A client for the requests that `object_store` does not have.
    pub(super) fn client(&self) -> Result<RetryingClient> {
        Ok(RetryingClient { once: self.connect(&self.options)?, budget: self.retry.retry_timeout })
    }
}

impl HttpConnector for Transport {
    fn connect(&self, options: &ClientOptions) -> Result<HttpClient> {
        let inner = self.custom.clone().map_or_else(|| ReqwestConnector::default().connect(options), Ok)?;
        Ok(HttpClient::new(ErrorClassifier(inner)))
    }
}

fn read_pem(setting: &str, path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).map_err(|error| failed(format!("failed to read {setting} {}: {error}", path.display())))
}

/// The variable is often set for other programs, and only adds trust. So an unusable file does not stop backups to a store
/// that the system already trusts.
fn read_bundle(path: &Path) -> Vec<u8> {
    let pem = read_pem(CA_BUNDLE, path).and_then(|pem| Certificate::from_pem_bundle(&pem).map(|_| pem));
    pem.inspect_err(
        |error| tracing::warn!(%error, "{CA_BUNDLE} is unusable; only the system's certificates are trusted"),
    )
    .unwrap_or_default()
}

fn custom_client(location: &ObjectLocation, bundle: &[u8]) -> Result<HttpClient> {
    let builder = reqwest::Client::builder().user_agent(concat!("strongroom/", env!("CARGO_PKG_VERSION")));
    let builder = builder.https_only(true).http1_only().connect_timeout(CONNECT).timeout(REQUEST);
    let version = location.tls_min.unwrap_or(Version::TLS_1_2);
    let builder = if let Some(path) = &location.ca_file {
        let authorities = Authorities::read(&read_pem("ca_file", path)?)
            .map_err(|_| failed(format!("ca_file {} has no PEM certificate", path.display())))?;
        let (proof, clock) = (ServerProof::Name(authorities), Arc::new(SystemClock));
        let config = if version == Version::TLS_1_3 {
            tls13_client_config(proof, clock)
        } else {
            foreign_client_config(proof, None, clock)
        };
        builder.tls_backend_preconfigured(config.map_err(failed)?)
    } else {
        builder.tls_version_min(version).tls_certs_merge(reqwest::Certificate::from_pem_bundle(bundle).map_err(failed)?)
    };
    builder.build().map(HttpClient::new).map_err(failed)
}

/// Decides which failed requests are retried, and explains a refused TLS handshake, which is not.
#[derive(Debug)]
struct ErrorClassifier(HttpClient);

#[async_trait]
impl HttpService for ErrorClassifier {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.0.execute(request).await.map_err(|error| {
            let advice = match tls_error(&error) {
                Some(rustls::Error::InvalidCertificate(_)) => {
                    "check the store's certificate, and name a private CA with ca_file=PATH in the URL"
                }
                Some(
                    rustls::Error::PeerIncompatible(_)
                    | rustls::Error::AlertReceived(
                        AlertDescription::ProtocolVersion | AlertDescription::HandshakeFailure,
                    ),
                ) => "the store must offer the TLS version in the URL's tls_min, or 1.2 without it",
                // `object_store` repeats a conditional put only after this kind. Repeating one is safe here, because a
                // conflict is resolved by comparing the stored bytes.
                _ if matches!(error.kind(), HttpErrorKind::Interrupted | HttpErrorKind::Timeout) => {
                    return HttpError::new_boxed(HttpErrorKind::Request, root_cause(&error).into());
                }
                _ => return error,
            };
            let message = format!("the TLS handshake failed ({}): {advice}", root_cause(&error));
            HttpError::new_boxed(HttpErrorKind::Unknown, message.into())
        })
    }
}

fn tls_error<'a>(error: &'a (dyn Error + 'static)) -> Option<&'a rustls::Error> {
    // The `source` of an I/O error skips the error that it wraps.
    if let Some(wrapped) = error.downcast_ref::<std::io::Error>().and_then(std::io::Error::get_ref) {
        return tls_error(wrapped);
    }
    error.downcast_ref().or_else(|| tls_error(error.source()?))
}

/// Sends idempotent requests.
pub(super) struct RetryingClient {
    /// The client without retries.
    pub(super) once: HttpClient,
    budget: Duration,
}

impl RetryingClient {
    /// Repeats a request after a broken connection, throttling or a server error.
    pub(super) async fn execute(&self, request: HttpRequest) -> Result<HttpResponse> {
        let (started, mut delay) = (tokio::time::Instant::now(), PAUSE_FIRST);
        for _ in 0..RETRIES {
            let result = self.once.execute(request.clone()).await;
            let may_pass = match &result {
                Ok(response) => is_transient(response.status()),
                Err(error) => !matches!(error.kind(), HttpErrorKind::Unknown | HttpErrorKind::Decode),
            };
            if !may_pass || started.elapsed() > self.budget {
                return result.map_err(failed);
            }
            pause(delay).await;
            delay = PAUSE_MAX.min(delay * 2);
        }
        self.once.execute(request).await.map_err(failed)
    }
}

pub(super) fn is_transient(status: StatusCode) -> bool {
    matches!(status.as_u16(), 408 | 429 | 500 | 502..=599)
}
