//! TLS for enrolment: the connection on which a new host requests its first certificate from the coordinator.
//!
//! The host has only a *join token*, a single-use credential. It lacks the root certificate that it needs to verify the
//! coordinator, but the token contains that certificate's hash. The coordinator therefore appends the root to the
//! certificates that it presents. The host trusts that root only if the hash matches ([`RootPin`]), and then verifies
//! the server as usual. The coordinator identifies the host by its token, which is sent over the encrypted connection.
//!
//! The messages, in order:
//!
//! ```text
//!   host                                             coordinator
//!    │◄── server's certificate, issuer, root ────────────│   requests no client certificate
//!    │    (host compares the root's hash with the token) │
//!    │─── token's id and secret, certificate request ───►│   marks the token as used, in the Raft log
//!    │◄── host's new certificate chain ──────────────────│
//! ```

use std::sync::Arc;

use rustls::CertificateError;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use super::denylist::DenyWatch;
use super::identity::HotIdentity;
use super::spiffe::Role;
use super::token::RootPin;
use super::verify::{BundleError, Expect, PeerVerifier, TrustBundle, TrustBundles, tls13_signatures};

/// Presents a coordinator's certificate chain in the TLS handshake, with the root certificate appended.
#[derive(Debug)]
pub(super) struct WithRoot {
    own: Arc<HotIdentity>,
    root: CertificateDer<'static>,
}

impl WithRoot {
    pub(super) const fn new(own: Arc<HotIdentity>, root: CertificateDer<'static>) -> Self {
        Self { own, root }
    }
}

impl ResolvesServerCert for WithRoot {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut certified = CertifiedKey::clone(self.own.current().certified());
        certified.cert.push(self.root.clone());
        Some(Arc::new(certified))
    }
}

/// Verifies a server against the root certificate whose hash is in a join token. No deny-list is checked, because an
/// enrolling host has none yet.
#[derive(Clone, Copy, Debug)]
pub struct PinnedVerifier {
    pin: RootPin,
}

impl PinnedVerifier {
    /// Creates a verifier that accepts a coordinator if its certificate chains to the root certificate with the hash
    /// `pin`.
    pub const fn new(pin: RootPin) -> Self {
        Self { pin }
    }

    /// Finds, in the chain that a server presented, the root certificate that matches the join token's hash. The caller
    /// can save that certificate for later connections.
    pub fn root<'a>(&self, shown: &'a [CertificateDer<'a>]) -> Option<&'a CertificateDer<'a>> {
        shown.last().filter(|root| self.pin.matches(root))
    }

    /// Builds a `PeerVerifier` that accepts coordinators, with `root` as its only trust anchor.
    fn verifier(root: &CertificateDer<'_>) -> Result<PeerVerifier, BundleError> {
        let bundle = TrustBundle::new(std::slice::from_ref(root))?;
        let expect = Expect::roles(bundle.trust_domain().clone(), [Role::Coordinator]);
        PeerVerifier::new(expect, &TrustBundles::default().with(bundle), Arc::new(DenyWatch::default()))
    }
}

impl ServerCertVerifier for PinnedVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let unknown = || rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer);
        let root = self.root(intermediates).ok_or_else(unknown)?;
        let (_, issuers) = intermediates.split_last().ok_or_else(unknown)?;
        let verifier = Self::verifier(root).map_err(|_| unknown())?;
        verifier.verify_server_cert(end_entity, issuers, server_name, ocsp_response, now)
    }

    tls13_signatures!(self, super::config::provider().signature_verification_algorithms);
}
