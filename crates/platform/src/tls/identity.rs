//! A process's own identity: a private key and its certificate chain.
//!
//! The certificate is renewed halfway through its lifetime. A jitter of 10 % keeps hosts that were enrolled together
//! from all renewing at once. Over time, an identity passes through these states:
//!
//! ```text
//!   time:       valid from     half of lifetime ± 10 %        expiry        expiry + 7 days
//!   state: NotYet ───┼───── Fresh ─────┼───── RenewalDue ───────┼───── InGrace ─────┼── Expired
//! ```
//!
//! - In `InGrace`, the certificate can be used only to request a new one.
//! - In `Expired`, such a request must also use the key that was most recently certified for this identity. Renewal
//!   remains possible for a limited time, which is [`ABSENCE_DEFAULT`] unless configured otherwise.
//!
//! An identity survives a crash only if the caller writes it to files ([`Identity::chain_pem`], [`Identity::key_pem`]).
//! The key is never printed, and is zeroed when its last holder drops it.

mod hot;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use strongroom_core::time::WallTime;
use thiserror::Error;
use zeroize::Zeroizing;

pub use hot::{HotIdentity, ReplaceError};

use super::key::{KeyError, PrivateKey};
use super::name::{NameError, NamedCertificate};
use super::pem::{self, NotPem};
use super::request::{PendingIdentity, RequestError};
use super::spiffe::{Role, SpiffeId};
use super::validity::Validity;

// Aliases for programs written against an earlier release.
#[doc(hidden)]
pub use self::CertificateStatus as Standing;

/// How long after expiry a certificate may still be used to request a renewal.
pub const RENEWAL_GRACE: Duration = Duration::from_hours(7 * 24);

/// The default for how long after expiry an identity's most recent certificate may still be renewed. The coordinator's
/// members can configure another limit.
pub const ABSENCE_DEFAULT: Duration = Duration::from_hours(400 * 24);

/// The renewal time differs from the midpoint of the certificate's lifetime by at most the lifetime divided by this
/// number.
const JITTER_DIVISOR: i64 = 10;

/// Why a chain and a key don't form a valid identity.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum IdentityError {
    /// The chain does not consist of exactly a leaf certificate and its issuer's certificate.
    #[error("expected a chain of two certificates, found {found}")]
    ChainLength {
        /// The number of certificates in the chain.
        found: usize,
    },
    /// The leaf certificate can't be parsed, or has no valid SPIFFE id.
    #[error("the certificate can't be read")]
    Certificate {
        /// The cause.
        #[source]
        source: NameError,
    },
    /// The leaf certificate is for a different subject than expected.
    #[error("the certificate is for {found}, expected {expected}")]
    OtherName {
        /// The name in the certificate.
        found: Box<SpiffeId>,
        /// The expected name.
        expected: Box<SpiffeId>,
    },
    /// The leaf certificate is a CA certificate.
    #[error("the certificate is a CA certificate")]
    Authority,
    /// The key does not match the certificate.
    #[error("the key does not match the certificate")]
    NotItsKey,
    /// The key can't be read.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The file is not the expected kind of PEM.
    #[error(transparent)]
    Pem(#[from] NotPem),
}

/// A leaf certificate and the certificate of the issuer that signed it. The root certificate is omitted, because the
/// verifier already has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateChain {
    leaf: CertificateDer<'static>,
    issuer: CertificateDer<'static>,
}

impl CertificateChain {
    pub(super) const fn new(leaf: CertificateDer<'static>, issuer: CertificateDer<'static>) -> Self {
        Self { leaf, issuer }
    }

    /// Wraps unchecked DER bytes. They are parsed when an identity is built from the chain.
    pub fn from_der(leaf: &[u8], issuer: &[u8]) -> Self {
        Self::new(leaf.to_vec().into(), issuer.to_vec().into())
    }

    /// The leaf certificate.
    pub const fn leaf(&self) -> &CertificateDer<'static> {
        &self.leaf
    }

    /// The issuer's certificate.
    pub const fn issuer(&self) -> &CertificateDer<'static> {
        &self.issuer
    }

    /// Reads a chain in PEM, with the leaf first.
    pub fn from_pem(chain_pem: &str) -> Result<Self, IdentityError> {
        let certificates = pem::read_certificates(chain_pem)?;
        let found = certificates.len();
        let pair = <[_; 2]>::try_from(certificates).map_err(|_| IdentityError::ChainLength { found })?;
        let [leaf, issuer] = pair;
        Ok(Self { leaf, issuer })
    }

    /// The chain in PEM.
    pub fn to_pem(&self) -> String {
        [&self.leaf, &self.issuer].map(|der| pem::write("CERTIFICATE", der).to_string()).concat()
    }
}

/// The status of an identity's certificate at a given time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CertificateStatus {
    /// The certificate is not yet valid. It should be renewed, because it may have been issued while a clock was ahead.
    /// If the cause is instead that the local clock is behind, the renewal service reports the clock error.
    NotYet,
    /// The certificate is valid, and no renewal is due.
    Fresh,
    /// The certificate is valid, and a renewal is due.
    RenewalDue,
    /// The certificate has expired. Only the renewal service accepts it.
    InGrace,
    /// The grace period after expiry is over. The certificate can be renewed only if no newer certificate has been
    /// issued for the same identity.
    Expired,
}

/// A private key and its certificate chain.
pub struct Identity {
    parsed: NamedCertificate,
    chain: CertificateChain,
    key: PrivateKey,
    certified: Arc<CertifiedKey>,
}

impl Identity {
    /// Parses an identity from its certificate chain and private key, both in PEM.
    pub fn from_pem(chain_pem: &str, key_pem: &str) -> Result<Self, IdentityError> {
        let chain = CertificateChain::from_pem(chain_pem)?;
        let parsed = NamedCertificate::read(chain.leaf()).map_err(|source| IdentityError::Certificate { source })?;
        Self::assemble(&parsed.id, chain, PrivateKey::from_pem(key_pem)?)
    }

    /// Combines a chain from an issuer with the key that was kept on this host.
    pub(super) fn assemble(
        expected: &SpiffeId,
        chain: CertificateChain,
        key: PrivateKey,
    ) -> Result<Self, IdentityError> {
        let parsed = NamedCertificate::read(chain.leaf()).map_err(|source| IdentityError::Certificate { source })?;
        if parsed.id != *expected {
            let expected = Box::new(expected.clone());
            return Err(IdentityError::OtherName { found: Box::new(parsed.id), expected });
        }
        if parsed.is_authority || parsed.id.role == Role::Issuer {
            return Err(IdentityError::Authority);
        }
        if parsed.public != key.public()? {
            return Err(IdentityError::NotItsKey);
        }
        let certificates = vec![chain.leaf.clone(), chain.issuer.clone()];
        let certified = Arc::new(CertifiedKey::new(certificates, key.for_tls()?));
        Ok(Self { parsed, chain, key, certified })
    }

    /// The identity's SPIFFE id.
    pub const fn id(&self) -> &SpiffeId {
        &self.parsed.id
    }

    /// The parsed leaf certificate.
    pub const fn certificate(&self) -> &NamedCertificate {
        &self.parsed
    }

    /// The validity period of the certificate.
    pub const fn validity(&self) -> Validity {
        self.parsed.validity
    }

    /// The certificates.
    pub const fn chain(&self) -> &CertificateChain {
        &self.chain
    }

    /// The certificate chain in PEM.
    pub fn chain_pem(&self) -> String {
        self.chain.to_pem()
    }

    /// The private key in PEM. It must not leave its owner.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.key.to_pem()
    }

    /// Prepares a renewal: generates a new key, and a certificate request for this identity's SPIFFE id.
    pub fn renewal(&self) -> Result<PendingIdentity, RequestError> {
        PendingIdentity::new(self.parsed.id.clone())
    }

    /// The time at which the certificate is due for renewal.
    pub fn renewal_at(&self) -> WallTime {
        let validity = self.parsed.validity;
        let spread_s = validity.span_s() / JITTER_DIVISOR;
        let later_s = 2 * spread_s * jitter_of(&self.parsed.id) / i64::from(u16::MAX);
        WallTime(renewals_begin(validity).0 + later_s * 1_000_000)
    }

    /// Whether the certificate is due for renewal at `now`.
    pub fn renewal_due(&self, now: WallTime) -> bool {
        self.standing(now) != CertificateStatus::Fresh
    }

    /// The status of the certificate at `now`.
    pub fn standing(&self, now: WallTime) -> CertificateStatus {
        match self.parsed.validity.since_end(now) {
            Some(past) if past > RENEWAL_GRACE => CertificateStatus::Expired,
            Some(_) => CertificateStatus::InGrace,
            None if now < self.parsed.validity.not_before() => CertificateStatus::NotYet,
            None if now >= self.renewal_at() => CertificateStatus::RenewalDue,
            None => CertificateStatus::Fresh,
        }
    }

    /// The chain and key in the form that rustls serves.
    pub(super) const fn certified(&self) -> &Arc<CertifiedKey> {
        &self.certified
    }
}

/// The earliest time at which a certificate with this validity can be due for renewal, whatever its holder's jitter.
pub const fn renewals_begin(validity: Validity) -> WallTime {
    let span_s = validity.span_s();
    WallTime(validity.not_before().0 + (span_s / 2 - span_s / JITTER_DIVISOR) * 1_000_000)
}

/// A number from 0 to 65,535 that is derived from an id, and uniformly distributed over ids.
fn jitter_of(id: &SpiffeId) -> i64 {
    let hash = digest(&SHA256, format!("strongroom v1 renewal\0{id}").as_bytes());
    let draw = hash.as_ref().first_chunk().copied().map_or(0, u16::from_be_bytes);
    i64::from(draw)
}

impl fmt::Debug for Identity {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Identity({}, serial {}, key not shown)", self.parsed.id, self.parsed.serial)
    }
}
