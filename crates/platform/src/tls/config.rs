//! The rustls configurations for both QUIC and TCP: TLS 1.3, with a certificate on both sides.
//!
//! A connection never:
//!
//! - offers an older TLS version, or sends early data (0-RTT);
//! - resumes a TLS session, because a peer could then keep its rights after its certificate expires;
//! - sends a host name in clear text;
//! - uses the process-wide default crypto provider.
//!
//! Each handshake gets this process's certificate from a [`HotIdentity`], and the time from the caller's [`Clock`].

use std::fmt;
use std::sync::Arc;

use rustls::client::{ClientConfig, Resumption};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::{NoServerSessionStorage, ResolvesServerCert, ServerConfig, WantsServerCert};
use rustls::time_provider::TimeProvider;
use rustls::version::TLS13;
use rustls::{ConfigBuilder, SupportedProtocolVersion, WantsVerifier};
use thiserror::Error;

use super::enrol::{PinnedVerifier, WithRoot};
use super::identity::HotIdentity;
use super::validity::unix;
use super::verify::PeerVerifier;
use crate::clock::Clock;

/// A placeholder for the server name that rustls and quinn require. It is never sent or checked.
pub const SERVER_NAME: &str = "strongroom.invalid";

const VERSIONS: &[&SupportedProtocolVersion] = &[&TLS13];

/// The cryptographic library does not support TLS 1.3.
#[derive(Clone, Debug, PartialEq, Error)]
#[error("the cryptographic library does not support TLS 1.3")]
pub struct ConfigError {
    #[source]
    pub(super) source: rustls::Error,
}

/// The crypto provider, chosen explicitly instead of taken from the process default.
pub(super) fn provider() -> CryptoProvider {
    rustls::crypto::aws_lc_rs::default_provider()
}

/// Whether this build does all of its TLS within AWS-LC's FIPS module: `docs/operations/fips.md`.
pub fn is_fips() -> bool {
    provider().fips()
}

/// The configuration of a server that requires client certificates. `alpn` lists its protocols in order of preference.
/// TLS rejects a client that offers only other protocols. Over TCP, TLS accepts a client that offers no protocol, so
/// the server must check the negotiated protocol.
pub fn server_config(
    own: Arc<HotIdentity>,
    clients: Arc<PeerVerifier>,
    clock: Arc<dyn Clock>,
    alpn: &[&[u8]],
) -> Result<ServerConfig, ConfigError> {
    let builder = server_builder(clock)?.with_client_cert_verifier(clients);
    Ok(finish_server(builder, own, alpn))
}

/// The configuration of a client that presents its certificate.
pub fn client_config(
    own: Arc<HotIdentity>,
    servers: Arc<PeerVerifier>,
    clock: Arc<dyn Clock>,
    alpn: &[&[u8]],
) -> Result<ClientConfig, ConfigError> {
    let builder = client_builder(clock)?.dangerous().with_custom_certificate_verifier(servers);
    Ok(finish_client(builder.with_client_cert_resolver(own), alpn))
}

/// The configuration of the enrolment service, whose clients have no certificate yet. The server also presents the root
/// certificate, which clients compare with the hash in their join token. Use this configuration for nothing but
/// enrolment.
pub fn enrolment_server_config(
    own: Arc<HotIdentity>,
    root: CertificateDer<'static>,
    clock: Arc<dyn Clock>,
    alpn: &[&[u8]],
) -> Result<ServerConfig, ConfigError> {
    let builder = server_builder(clock)?.with_no_client_auth();
    Ok(finish_server(builder, Arc::new(WithRoot::new(own, root)), alpn))
}

/// The client configuration of a host that has a join token but no certificate.
pub fn enrolment_client_config(
    servers: Arc<PinnedVerifier>,
    clock: Arc<dyn Clock>,
    alpn: &[&[u8]],
) -> Result<ClientConfig, ConfigError> {
    let builder = client_builder(clock)?.dangerous().with_custom_certificate_verifier(servers);
    Ok(finish_client(builder.with_no_client_auth(), alpn))
}

fn server_builder(clock: Arc<dyn Clock>) -> Result<ConfigBuilder<ServerConfig, WantsVerifier>, ConfigError> {
    let builder = ServerConfig::builder_with_details(Arc::new(provider()), Arc::new(ClockTime(clock)));
    builder.with_protocol_versions(VERSIONS).map_err(|source| ConfigError { source })
}

fn client_builder(clock: Arc<dyn Clock>) -> Result<ConfigBuilder<ClientConfig, WantsVerifier>, ConfigError> {
    let builder = ClientConfig::builder_with_details(Arc::new(provider()), Arc::new(ClockTime(clock)));
    builder.with_protocol_versions(VERSIONS).map_err(|source| ConfigError { source })
}

fn finish_server(
    builder: ConfigBuilder<ServerConfig, WantsServerCert>,
    own: Arc<dyn ResolvesServerCert>,
    alpn: &[&[u8]],
) -> ServerConfig {
    let mut config = builder.with_cert_resolver(own);
    config.alpn_protocols = protocols(alpn);
    config.max_early_data_size = 0;
    config.send_tls13_tickets = 0;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config
}

fn finish_client(mut config: ClientConfig, alpn: &[&[u8]]) -> ClientConfig {
    config.alpn_protocols = protocols(alpn);
    config.enable_early_data = false;
    config.enable_sni = false;
    config.resumption = Resumption::disabled();
    config
}

fn protocols(alpn: &[&[u8]]) -> Vec<Vec<u8>> {
    alpn.iter().map(|protocol| protocol.to_vec()).collect()
}

/// Adapts the caller's clock for rustls. A time before 1970 can't be represented, so the handshake fails.
pub(super) struct ClockTime(pub(super) Arc<dyn Clock>);

impl TimeProvider for ClockTime {
    fn current_time(&self) -> Option<UnixTime> {
        unix(self.0.wall())
    }
}

impl fmt::Debug for ClockTime {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("ClockTime")
    }
}
