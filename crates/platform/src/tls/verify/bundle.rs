//! The root certificates against which peers are verified.
//!
//! A *trust domain* is an organisation's namespace of identities, and its *bundle* is the set of its roots. A bundle
//! has two roots while one is replacing the other.
//!
//! A root is trusted only for names in its own trust domain, so bundles are never mixed. A connection uses the bundle
//! of the trust domain to which the peer is expected to belong. That choice is made before any certificate is examined.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;
use strongroom_core::time::WallTime;
use thiserror::Error;

use crate::tls::name::{NameError, RootCertificate, is_signed_by};
use crate::tls::pem::{self, NotPem};
use crate::tls::spiffe::TrustDomain;

/// The maximum number of root certificates of a trust domain: the old and the new root during a rotation, and two
/// spare.
pub const ROOTS_MAX: usize = 4;

/// Why a bundle can't be built or found.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum BundleError {
    /// There is no root.
    #[error("there is no trusted root certificate")]
    Empty,
    /// There are more than [`ROOTS_MAX`] roots.
    #[error("a trust domain has at most {ROOTS_MAX} roots, and {found} were given")]
    TooMany {
        /// The number of root certificates that were given.
        found: usize,
    },
    /// A root can't be read.
    #[error("the certificate of a root can't be read")]
    Root {
        /// The cause.
        #[source]
        source: NameError,
    },
    /// The root could be parsed, but rustls rejects it as a trust anchor.
    #[error("a root certificate of {trust_domain} is not usable as a root")]
    NotAnAnchor {
        /// The root's trust domain.
        trust_domain: TrustDomain,
    },
    /// The roots belong to different trust domains.
    #[error("the root certificates are for different trust domains: {first} and {other}")]
    Mixed {
        /// The trust domain of the first root.
        first: TrustDomain,
        /// The trust domain of a later root certificate, which differs from `first`.
        other: TrustDomain,
    },
    /// No roots are known for the requested trust domain.
    #[error("no root of {trust_domain} is known")]
    Unknown {
        /// The requested trust domain.
        trust_domain: TrustDomain,
    },
    /// The file is not the expected kind of PEM.
    #[error(transparent)]
    Pem(#[from] NotPem),
}

/// The roots of one trust domain.
#[derive(Clone)]
pub struct TrustBundle {
    trust_domain: TrustDomain,
    certificates: Vec<CertificateDer<'static>>,
    roots: Arc<RootCertStore>,
}

impl TrustBundle {
    /// Creates a bundle from roots that all belong to one trust domain.
    pub fn new(roots: &[CertificateDer<'_>]) -> Result<Self, BundleError> {
        if roots.len() > ROOTS_MAX {
            return Err(BundleError::TooMany { found: roots.len() });
        }
        let mut store = RootCertStore::empty();
        let mut trust_domain: Option<TrustDomain> = None;
        for root in roots {
            let parsed = RootCertificate::read(root).map_err(|source| BundleError::Root { source })?;
            let other = parsed.trust_domain;
            let first = trust_domain.get_or_insert_with(|| other.clone());
            if *first != other {
                return Err(BundleError::Mixed { first: first.clone(), other });
            }
            let added = store.add(root.clone().into_owned());
            added.map_err(|_| BundleError::NotAnAnchor { trust_domain: other })?;
        }
        let trust_domain = trust_domain.ok_or(BundleError::Empty)?;
        let certificates = roots.iter().map(|root| root.clone().into_owned()).collect();
        Ok(Self { trust_domain, certificates, roots: Arc::new(store) })
    }

    /// Parses a PEM file of root certificates.
    pub fn from_pem(roots_pem: &str) -> Result<Self, BundleError> {
        Self::new(&pem::read_certificates(roots_pem)?)
    }

    /// The roots in PEM.
    pub fn to_pem(&self) -> String {
        self.certificates.iter().map(|root| pem::write("CERTIFICATE", root).to_string()).collect()
    }

    /// The roots' certificates, in the order in which they were given.
    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// The trust domain of these roots.
    pub const fn trust_domain(&self) -> &TrustDomain {
        &self.trust_domain
    }

    /// The latest expiry time among the bundle's root certificates.
    pub fn not_after(&self) -> WallTime {
        self.parsed().map(|root| root.validity.not_after()).max().unwrap_or(WallTime(0))
    }

    /// Returns this bundle with a renewed root certificate, which replaces earlier renewals of the same root. Returns
    /// `None` if the certificate's root is not in the bundle. The bundle's first certificate stays first, because join
    /// tokens pin it.
    pub fn with_renewed(&self, certificate_pem: &str) -> Option<Self> {
        let renewed = pem::read_certificate(certificate_pem).ok().filter(|der| self.has_signed(der))?;
        let key = RootCertificate::read(&renewed).ok()?.public;
        let (first, others) = self.certificates.split_first()?;
        let others = others.iter().filter(|der| RootCertificate::read(der).is_ok_and(|root| root.public != key));
        Self::new(&std::iter::once(first).chain(others).cloned().chain([renewed]).collect::<Vec<_>>()).ok()
    }

    /// Whether one of the roots has signed a certificate. The validity is not checked.
    pub(in crate::tls) fn has_signed(&self, certificate: &[u8]) -> bool {
        self.parsed().any(|root| is_signed_by(certificate, &root.public))
    }

    fn parsed(&self) -> impl Iterator<Item = RootCertificate> {
        self.certificates.iter().filter_map(|der| RootCertificate::read(der).ok())
    }

    pub(super) const fn roots(&self) -> &Arc<RootCertStore> {
        &self.roots
    }
}

impl fmt::Debug for TrustBundle {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "TrustBundle({}, {} roots)", self.trust_domain, self.roots.len())
    }
}

/// The roots of all trust domains that a process knows.
#[derive(Clone, Debug, Default)]
pub struct TrustBundles(BTreeMap<TrustDomain, TrustBundle>);

impl TrustBundles {
    /// Adds a bundle, replacing any other for the same trust domain.
    #[must_use]
    pub fn with(mut self, bundle: TrustBundle) -> Self {
        self.0.insert(bundle.trust_domain.clone(), bundle);
        self
    }

    /// The roots of a trust domain.
    pub fn of(&self, trust_domain: &TrustDomain) -> Result<&TrustBundle, BundleError> {
        self.0.get(trust_domain).ok_or_else(|| BundleError::Unknown { trust_domain: trust_domain.clone() })
    }
}

#[cfg(test)]
mod tests {
    use strongroom_core::time::WallTime;

    use super::*;
    use crate::rng::SimEntropy;
    use crate::tls::RootAuthority;

    fn root(trust_domain: &str) -> CertificateDer<'static> {
        let (now, entropy) = (WallTime(1_795_348_800_000_000), SimEntropy::from_seed(1));
        RootAuthority::found(&trust_domain.parse().unwrap(), now, &entropy).unwrap().certificate().clone()
    }

    #[test]
    fn a_trust_domain_may_have_two_roots_for_a_while() {
        let bundle = TrustBundle::new(&[root("acme.example"), root("acme.example")]).unwrap();
        assert_eq!(format!("{bundle:?}"), "TrustBundle(acme.example, 2 roots)");
        assert_eq!(TrustBundle::from_pem(&bundle.to_pem()).unwrap().certificates, bundle.certificates);
    }

    #[test]
    fn roots_of_two_trust_domains_cannot_be_mixed() {
        let (first, other) = ("acme.example".parse().unwrap(), "other.example".parse().unwrap());
        let made = TrustBundle::new(&[root("acme.example"), root("other.example")]);
        assert_eq!(made.err(), Some(BundleError::Mixed { first, other }));
    }

    #[test]
    fn empty_oversized_and_malformed_bundles_are_refused() {
        assert_eq!(TrustBundle::new(&[]).err(), Some(BundleError::Empty));
        let many = vec![root("acme.example"); ROOTS_MAX + 1];
        assert_eq!(TrustBundle::new(&many).err(), Some(BundleError::TooMany { found: ROOTS_MAX + 1 }));
        let noise = TrustBundle::new(&[CertificateDer::from(vec![0x30; 9])]);
        assert_eq!(noise.err(), Some(BundleError::Root { source: NameError::Malformed }));
    }
}
