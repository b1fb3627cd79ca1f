//! Verifies a peer's certificates during the TLS handshake, and turns them into a `PeerIdentity`.
//!
//! A peer is named by a *SPIFFE id*, a URI in its certificate; host names are ignored. Each id belongs to a *trust
//! domain*, a namespace with its own root certificates. rustls's certificate library, webpki, makes only some of the
//! necessary checks. This module adds the others, and runs them all in this order:
//!
//! 1. The peer must present exactly two certificates: its own (the *leaf*) and its issuer's. They are counted here,
//!    because webpki ignores a root's limit on the length of a chain.
//! 2. Each certificate must be within the size limit, and contain exactly one SPIFFE id.
//! 3. webpki verifies the chain: signatures, validity, path length, the right to sign, and key usage. It gets only the
//!    roots of the trust domain that was chosen before the handshake. Another domain's root therefore can't certify a
//!    name in this domain.
//! 4. The peer's SPIFFE id must be one that the caller expects. webpki does not look at URIs.
//! 5. The peer must not be on the deny-list of revoked identities and certificates.
//!
//! A [`ValidityRule`] can allow a leaf that is not currently valid. Step 3 then runs as if it were the last second of
//! the leaf's validity. The issuer is valid then too, because no leaf outlives its issuer. This is allowed only:
//!
//! - between coordinator members, within a grace period after the leaf's expiry;
//! - for certificate renewals, within the same grace period;
//! - for time queries, and for services that check the dates themselves or renew expired certificates.

mod bundle;
mod peer;

use std::sync::Arc;

use rustls::DistinguishedName;
use rustls::client::danger::{ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};

pub use bundle::{BundleError, ROOTS_MAX, TrustBundle, TrustBundles};
pub use peer::{Expect, PeerIdentity, PeerRefused, ValidityRule};

use super::denylist::DenyWatch;
use super::spiffe::Role;
use super::validity::wall;

/// Implements a verifier's handshake signature methods: only TLS 1.3, and only ECDSA P-256, which all our keys use.
macro_rules! tls13_signatures {
    ($self:ident, $algorithms:expr) => {
        fn verify_tls12_signature(
            &$self,
            _: &[u8],
            _: &rustls::pki_types::CertificateDer<'_>,
            _: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            Err(rustls::Error::PeerIncompatible(rustls::PeerIncompatible::Tls12NotOfferedOrEnabled))
        }

        fn verify_tls13_signature(
            &$self,
            message: &[u8],
            cert: &rustls::pki_types::CertificateDer<'_>,
            dss: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            rustls::crypto::verify_tls13_signature(message, cert, dss, &$algorithms)
        }

        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            vec![rustls::SignatureScheme::ECDSA_NISTP256_SHA256]
        }
    };
}
pub(super) use tls13_signatures;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::ValidityRule as When;

/// The peer's side of the connection, which determines the key usage that its certificate must allow.
#[derive(Clone, Copy, Debug)]
enum Side {
    Client,
    Server,
}

/// Verifies the certificates of both clients and servers.
#[derive(Debug)]
pub struct PeerVerifier {
    expect: Expect,
    bundle: TrustBundle,
    denied: Arc<DenyWatch>,
    algorithms: WebPkiSupportedAlgorithms,
    clients: Arc<dyn ClientCertVerifier>,
}

impl PeerVerifier {
    /// Creates a verifier for the peers in `expect`, with the roots of the expected trust domain.
    pub fn new(expect: Expect, bundles: &TrustBundles, denied: Arc<DenyWatch>) -> Result<Self, BundleError> {
        let bundle = bundles.of(&expect.trust_domain)?.clone();
        let provider = Arc::new(super::config::provider());
        let algorithms = provider.signature_verification_algorithms;
        let clients = client_chains(&bundle, provider)?;
        Ok(Self { expect, bundle, denied, algorithms, clients })
    }

    fn check(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        now: UnixTime,
        side: Side,
    ) -> Result<PeerIdentity, rustls::Error> {
        let [issuer] = above else {
            return Err(PeerRefused::ChainLength { found: above.len().saturating_add(1) }.into());
        };
        let peer = PeerIdentity::read(leaf, issuer)?;
        self.check_chain(leaf, above, self.as_of(&peer, now), side)?;
        peer.check(&self.expect, &self.denied.current())?;
        Ok(peer)
    }

    /// The time at which the chain must be valid.
    fn as_of(&self, peer: &PeerIdentity, now: UnixTime) -> UnixTime {
        let at = wall(now);
        let may_be_outside_validity = match self.expect.when {
            ValidityRule::Now => false,
            ValidityRule::NowOrAsMember => {
                peer.id.role == Role::Coordinator && !peer.has_expired_for(self.expect.grace, at)
            }
            ValidityRule::InGrace => !peer.has_expired_for(self.expect.grace, at),
            ValidityRule::Ever => true,
        };
        if may_be_outside_validity && !peer.validity.holds_at(at) { peer.validity.last_unix() } else { now }
    }

    fn check_chain(
        &self,
        leaf: &CertificateDer<'_>,
        above: &[CertificateDer<'_>],
        as_of: UnixTime,
        side: Side,
    ) -> Result<(), rustls::Error> {
        match side {
            Side::Client => self.clients.verify_client_cert(leaf, above, as_of).map(|_| ()),
            Side::Server => {
                let leaf = ParsedCertificate::try_from(leaf)?;
                let (roots, algorithms) = (self.bundle.roots(), self.algorithms.all);
                verify_server_cert_signed_by_trust_anchor(&leaf, roots, above, as_of, algorithms)
            }
        }
    }
}

/// Builds rustls's client certificate verifier. rustls offers no other way to check a chain for client authentication.
fn client_chains(
    bundle: &TrustBundle,
    provider: Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, BundleError> {
    let builder = WebPkiClientVerifier::builder_with_provider(Arc::clone(bundle.roots()), provider);
    builder.build().map_err(|_| BundleError::Empty)
}

impl ClientCertVerifier for PeerVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        self.check(end_entity, intermediates, now, Side::Client).map(|_| ClientCertVerified::assertion())
    }

    tls13_signatures!(self, self.algorithms);
}

impl ServerCertVerifier for PeerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        self.check(end_entity, intermediates, now, Side::Server).map(|_| ServerCertVerified::assertion())
    }

    tls13_signatures!(self, self.algorithms);
}
