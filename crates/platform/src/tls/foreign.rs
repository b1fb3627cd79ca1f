//! TLS to third-party servers, such as the databases that Strongroom protects.
//!
//! The operator chooses how strictly a server is verified ([`ServerProof`]). The levels are the same as in PostgreSQL's
//! own clients. For compatibility with existing servers, this module also accepts:
//!
//! - certificates without subject alternative names;
//! - X.509 version 1 certificates, which the commands in PostgreSQL's manual produce with OpenSSL before 3.2;
//! - TLS 1.2, because a server may not support TLS 1.3.
//!
//! None of this applies between members, agents and depots. Their configurations ([`config`](super::config)) allow only
//! TLS 1.3.

mod authorities;
mod binding;
mod client;
mod refused;
#[cfg(test)]
mod tests;
mod verifier;

use std::sync::Arc;

use rustls::SupportedProtocolVersion;
use rustls::client::{ClientConfig, Resumption};
use rustls::version::{TLS12, TLS13};

pub use authorities::Authorities;
pub use binding::server_end_point;
pub use client::{ClientCertificate, ClientCertificateError};
pub use refused::ServerRefused;

use super::config::{ClockTime, ConfigError, provider};
use crate::clock::Clock;
use verifier::ServerVerifier;

const VERSIONS: &[&SupportedProtocolVersion] = &[&TLS13, &TLS12];

/// How strictly a server's identity is verified.
#[derive(Clone, Debug)]
pub enum ServerProof {
    /// No verification: the connection is encrypted, but anyone can impersonate the server.
    Nothing,
    /// One of these CAs must have certified the server. The host name in the certificate is not checked.
    Authority(Authorities),
    /// One of these CAs must have certified the server, and the certificate must be for the host name that the client
    /// connects to.
    Name(Authorities),
}

/// The client configuration for a third-party server. `own` is presented if the server requests a certificate.
pub fn foreign_client_config(
    proof: ServerProof,
    own: Option<ClientCertificate>,
    clock: Arc<dyn Clock>,
) -> Result<ClientConfig, ConfigError> {
    client_config(VERSIONS, proof, own, clock)
}

/// Like [`foreign_client_config`], but requires TLS 1.3 and presents no client certificate.
pub fn tls13_client_config(proof: ServerProof, clock: Arc<dyn Clock>) -> Result<ClientConfig, ConfigError> {
    client_config(&[&TLS13], proof, None, clock)
}

fn client_config(
    versions: &[&'static SupportedProtocolVersion],
    proof: ServerProof,
    own: Option<ClientCertificate>,
    clock: Arc<dyn Clock>,
) -> Result<ClientConfig, ConfigError> {
    let provider = Arc::new(provider());
    let verifier = ServerVerifier::new(proof, provider.signature_verification_algorithms);
    let builder = ClientConfig::builder_with_details(provider, Arc::new(ClockTime(clock)));
    let builder = builder.with_protocol_versions(versions).map_err(|source| ConfigError { source })?;
    let builder = builder.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let mut config = match own {
        Some(own) => builder.with_client_cert_resolver(own.resolver()),
        None => builder.with_no_client_auth(),
    };
    config.resumption = Resumption::disabled();
    Ok(config)
}
