//! An identity that can be replaced while the process is running.
//!
//! The rustls configurations hold a [`HotIdentity`] and query it at each handshake, so the newest certificate is served
//! without a restart. Open connections keep the certificate that they started with. A replacement must have the same
//! SPIFFE id.

use std::sync::{Arc, PoisonError, RwLock};

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use thiserror::Error;

use super::Identity;
use crate::tls::spiffe::SpiffeId;

/// The replacement identity has a different SPIFFE id.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("the new certificate is for {found}, but this process is {own}")]
pub struct ReplaceError {
    /// The SPIFFE id in the replacement certificate.
    pub found: Box<SpiffeId>,
    /// The id of this process.
    pub own: Box<SpiffeId>,
}

/// The newest identity of this process.
#[derive(Debug)]
pub struct HotIdentity {
    current: RwLock<Arc<Identity>>,
}

impl HotIdentity {
    /// Creates a holder with an initial identity.
    pub fn new(identity: Identity) -> Self {
        Self { current: RwLock::new(Arc::new(identity)) }
    }

    /// The identity that handshakes use now.
    pub fn current(&self) -> Arc<Identity> {
        Arc::clone(&self.current.read().unwrap_or_else(PoisonError::into_inner))
    }

    /// Replaces the identity from the next handshake on. The new identity must have the same SPIFFE id.
    pub fn replace(&self, identity: Identity) -> Result<(), ReplaceError> {
        let mut current = self.current.write().unwrap_or_else(PoisonError::into_inner);
        if current.id() != identity.id() {
            let own = Box::new(current.id().clone());
            return Err(ReplaceError { found: Box::new(identity.id().clone()), own });
        }
        *current = Arc::new(identity);
        Ok(())
    }

    fn certified(&self) -> Arc<CertifiedKey> {
        Arc::clone(self.current().certified())
    }
}

impl ResolvesServerCert for HotIdentity {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.certified())
    }
}

impl ResolvesClientCert for HotIdentity {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.certified())
    }

    fn has_certs(&self) -> bool {
        true
    }
}
