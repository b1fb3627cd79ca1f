//! The client certificate for a third-party server that requires one.

use std::sync::Arc;

use rustls::client::ResolvesClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use thiserror::Error;

use super::authorities::parse;
use crate::tls::config::provider;
use crate::tls::pem::NotPem;

/// Why a client certificate and its key can't be used.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum ClientCertificateError {
    /// One of the files does not have the expected PEM content.
    #[error(transparent)]
    NotPem(#[from] NotPem),
    /// The key has a type that TLS does not support, or an unsafe size.
    #[error("the private key has an unsupported type")]
    Key,
    /// The key belongs to another certificate.
    #[error("the private key does not match the certificate")]
    OtherKey,
}

/// A certificate chain and its private key.
#[derive(Clone, Debug)]
pub struct ClientCertificate(Arc<CertifiedKey>);

impl ClientCertificate {
    /// Reads PEM files: the certificate, followed by any intermediates that the server needs, and its unencrypted key.
    pub fn read(certificates: &[u8], key: &[u8]) -> Result<Self, ClientCertificateError> {
        let chain = CertificateDer::pem_slice_iter(certificates).collect::<Result<Vec<_>, _>>();
        let (leaf, chain) = match chain {
            Ok(chain) => (chain.first().cloned(), chain),
            Err(_) => (None, Vec::new()),
        };
        let leaf = leaf.ok_or(NotPem { what: "a certificate" })?;
        let key = PrivateKeyDer::from_pem_slice(key);
        let key = key.map_err(|_| NotPem { what: "a private key that needs no passphrase" })?;
        let key = provider().key_provider.load_private_key(key).map_err(|_| ClientCertificateError::Key)?;
        // Check here that the key matches the certificate, because rustls does so only for X.509 version 3
        // certificates.
        let certified = parse(&leaf).map_err(|_| NotPem { what: "a certificate" })?;
        if key.public_key().is_none_or(|public| public.as_ref() != certified.public_key().raw) {
            return Err(ClientCertificateError::OtherKey);
        }
        Ok(Self(Arc::new(CertifiedKey::new(chain, key))))
    }

    /// The certificate and its key as a resolver for a rustls `ClientConfig`.
    pub fn resolver(&self) -> Arc<dyn ResolvesClientCert> {
        Arc::new(SingleCertAndKey::from(CertifiedKey::clone(&self.0)))
    }
}
