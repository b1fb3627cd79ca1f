//! The expected peer of a connection, the actual peer, and the reasons for rejecting it.
//!
//! This module checks names. The parent module ([`super`]) verifies the signatures first.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use rustls::{CertificateError, OtherError};
use strongroom_core::time::WallTime;
use thiserror::Error;

use crate::tls::denylist::DenyList;
use crate::tls::identity::RENEWAL_GRACE;
use crate::tls::name::{NameError, NamedCertificate, Serial};
use crate::tls::spiffe::{Role, SpiffeId, TrustDomain};
use crate::tls::validity::Validity;

/// The peers that a connection accepts. This is fixed before any certificate is seen.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expect {
    /// The peer's trust domain, which selects the trusted roots.
    pub trust_domain: TrustDomain,
    /// The accepted roles. [`Role::Issuer`] makes no connections and is never accepted.
    pub roles: BTreeSet<Role>,
    /// The peer's id, if only one peer is accepted.
    pub id: Option<SpiffeId>,
    /// When the peer's certificate must be valid.
    pub when: ValidityRule,
    /// How long after expiry a certificate is accepted if [`ValidityRule`] allows that; [`RENEWAL_GRACE`] by default.
    pub grace: Duration,
}

/// When a certificate must be valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ValidityRule {
    /// The certificate must be valid now.
    Now,
    /// The certificate must be valid now, unless the peer is a coordinator member. A member's certificate is also
    /// accepted if it is not yet valid, or expired at most [`RENEWAL_GRACE`] ago. Issuing a certificate needs a quorum,
    /// so members that were all down for a day must connect with expired certificates before any of them can renew.
    NowOrAsMember,
    /// The certificate may be valid now, not yet valid, or expired for at most [`RENEWAL_GRACE`]. Only for the renewal
    /// service.
    InGrace,
    /// The certificate's dates are ignored. For time queries, and for services that check the dates themselves or renew
    /// expired certificates.
    Ever,
}

impl Expect {
    /// Accepts any peer with one of these roles.
    pub fn roles(trust_domain: TrustDomain, roles: impl IntoIterator<Item = Role>) -> Self {
        Self {
            trust_domain,
            roles: roles.into_iter().collect(),
            id: None,
            when: ValidityRule::Now,
            grace: RENEWAL_GRACE,
        }
    }

    /// Accepts only this peer.
    pub fn exactly(id: SpiffeId) -> Self {
        let (trust_domain, roles) = (id.trust_domain.clone(), BTreeSet::from([id.role]));
        Self { trust_domain, roles, id: Some(id), when: ValidityRule::Now, grace: RENEWAL_GRACE }
    }

    /// Also accepts coordinator members whose certificate is not yet valid or is in its grace period. For traffic
    /// between members.
    #[must_use]
    pub fn with_grace_for_members(self) -> Self {
        Self { when: ValidityRule::NowOrAsMember, ..self }
    }

    /// Also accepts peers whose certificate is not yet valid or is in its grace period. Only for the renewal service.
    #[must_use]
    pub fn with_grace(self) -> Self {
        Self { when: ValidityRule::InGrace, ..self }
    }

    /// Accepts peers regardless of their certificates' dates. See [`ValidityRule::Ever`].
    #[must_use]
    pub fn whenever(self) -> Self {
        Self { when: ValidityRule::Ever, ..self }
    }
}

/// Why a peer is rejected, even though its signatures may be valid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum PeerRefused {
    /// The peer did not present exactly a leaf and its issuer's certificate.
    #[error("the peer presented {found} certificates instead of two")]
    ChainLength {
        /// The number of certificates that the peer presented.
        found: usize,
    },
    /// A certificate can't be parsed, or has no valid name.
    #[error("the peer's certificate can't be read")]
    Certificate {
        /// The cause.
        #[source]
        source: NameError,
    },
    /// The certificate that signed the peer's certificate does not have the issuer role.
    #[error("{id} signed the peer's certificate, but is not an issuer")]
    NotAnIssuer {
        /// The name of the signer.
        id: SpiffeId,
    },
    /// The peer or its issuer belongs to another trust domain.
    #[error("the peer belongs to {found}, and {expected} was expected")]
    OtherTrustDomain {
        /// The trust domain found.
        found: TrustDomain,
        /// The trust domain expected.
        expected: TrustDomain,
    },
    /// The peer's role is not accepted here.
    #[error("the peer is {id}, whose role is not accepted here")]
    WrongRole {
        /// The peer's name.
        id: SpiffeId,
    },
    /// The peer is not the expected one.
    #[error("the peer is {id}, but a different peer was expected")]
    WrongId {
        /// The peer's name.
        id: SpiffeId,
    },
    /// The peer or its issuer is on the deny-list.
    #[error("{id} with serial number {serial} is on the deny-list")]
    Denied {
        /// The denied subject: the peer, or its issuer.
        id: SpiffeId,
        /// The serial number of that subject's certificate.
        serial: Serial,
    },
}

impl PeerRefused {
    /// Extracts the reason for rejecting a peer from a rustls error, for logging.
    pub fn find(error: &rustls::Error) -> Option<&Self> {
        match error {
            rustls::Error::InvalidCertificate(CertificateError::Other(OtherError(inner))) => inner.downcast_ref(),
            _ => None,
        }
    }
}

impl From<PeerRefused> for rustls::Error {
    fn from(refused: PeerRefused) -> Self {
        Self::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(refused))))
    }
}

/// The identity of a peer and of its issuer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerIdentity {
    /// The peer.
    pub id: SpiffeId,
    /// The serial number of the peer's certificate.
    pub serial: Serial,
    /// The validity period of the peer's certificate. The server must close a connection that outlives this period.
    pub validity: Validity,
    /// The issuer that signed the peer's certificate.
    pub issuer: SpiffeId,
    /// The serial number of the issuer's certificate.
    pub issuer_serial: Serial,
}

impl PeerIdentity {
    /// The identity of a caller inside this process, which uses no network connection and so has no certificate. Never
    /// construct it from external input.
    pub fn of_this_process(id: SpiffeId) -> Self {
        // Use a 16-byte placeholder, because a serial number of any other length would be treated as being on the
        // deny-list.
        let serial = Serial::from_bytes(&[0xff; 16]).unwrap_or_default();
        Self { issuer: id.clone(), id, serial: serial.clone(), validity: Validity::ALWAYS, issuer_serial: serial }
    }

    /// Reads the peer's identity from the certificates that rustls keeps after a handshake. The result can be trusted
    /// only if a [`PeerVerifier`](super::PeerVerifier) verified that handshake.
    pub fn of_connection(certificates: &[CertificateDer<'_>]) -> Result<Self, PeerRefused> {
        let [leaf, issuer] = certificates else {
            return Err(PeerRefused::ChainLength { found: certificates.len() });
        };
        Self::read(leaf, issuer)
    }

    pub(super) fn read(leaf: &[u8], issuer: &[u8]) -> Result<Self, PeerRefused> {
        let read = |der| NamedCertificate::read(der).map_err(|source| PeerRefused::Certificate { source });
        let (leaf, issuer) = (read(leaf)?, read(issuer)?);
        if issuer.id.role != Role::Issuer || !issuer.is_authority {
            return Err(PeerRefused::NotAnIssuer { id: issuer.id });
        }
        Ok(Self {
            id: leaf.id,
            serial: leaf.serial,
            validity: leaf.validity,
            issuer: issuer.id,
            issuer_serial: issuer.serial,
        })
    }

    /// Whether the certificate expired more than [`RENEWAL_GRACE`] before `now`, which ends its grace period for
    /// renewal.
    pub fn is_past_grace(&self, now: WallTime) -> bool {
        self.has_expired_for(RENEWAL_GRACE, now)
    }

    /// Whether the certificate expired more than `time` before `now`.
    pub fn has_expired_for(&self, time: Duration, now: WallTime) -> bool {
        self.validity.since_end(now).is_some_and(|past| past > time)
    }

    /// Whether an open connection must be closed at `now` because the peer's certificate has expired. A coordinator
    /// member's connection stays open during the grace period, because the member could reconnect with the expired
    /// certificate anyway.
    pub fn is_over(&self, now: WallTime) -> bool {
        self.is_over_with(RENEWAL_GRACE, now)
    }

    /// Like [`Self::is_over`], with a different grace period.
    pub fn is_over_with(&self, grace: Duration, now: WallTime) -> bool {
        self.validity.since_end(now).is_some_and(|past| self.id.role != Role::Coordinator || past > grace)
    }

    /// Whether this peer must be rejected, and its open connections closed.
    pub fn is_denied(&self, list: &DenyList) -> bool {
        list.is_denied(&self.id, &self.serial) || list.is_denied(&self.issuer, &self.issuer_serial)
    }

    pub(super) fn check(&self, expect: &Expect, denied: &DenyList) -> Result<(), PeerRefused> {
        for id in [&self.issuer, &self.id] {
            if id.trust_domain != expect.trust_domain {
                let (found, expected) = (id.trust_domain.clone(), expect.trust_domain.clone());
                return Err(PeerRefused::OtherTrustDomain { found, expected });
            }
        }
        if self.id.role == Role::Issuer || !expect.roles.contains(&self.id.role) {
            return Err(PeerRefused::WrongRole { id: self.id.clone() });
        }
        if expect.id.as_ref().is_some_and(|id| *id != self.id) {
            return Err(PeerRefused::WrongId { id: self.id.clone() });
        }
        for (id, serial) in [(&self.issuer, &self.issuer_serial), (&self.id, &self.serial)] {
            if denied.is_denied(id, serial) {
                return Err(PeerRefused::Denied { id: id.clone(), serial: serial.clone() });
            }
        }
        Ok(())
    }
}
