//! An issuer: the intermediate certificate authority (CA) of one member. It signs short-lived certificates, and never
//! another CA.
//!
//! The issuer's SPIFFE id (the name in its certificate) contains the member's id. To revoke every certificate that a
//! member has signed, put that SPIFFE id on the deny-list.

use std::fmt;
use std::time::Duration;

use rcgen::{ExtendedKeyUsagePurpose, IsCa, Issuer as Signer, KeyUsagePurpose, SerialNumber};
use rustls::pki_types::CertificateDer;
use strongroom_core::entropy::Entropy;
use strongroom_core::time::WallTime;
use zeroize::Zeroizing;

use super::{AuthorityError, BACKDATED, check_scope, draw_serial, params};
use crate::tls::identity::CertificateChain;
use crate::tls::key::PrivateKey;
use crate::tls::name::NamedCertificate;
use crate::tls::pem;
use crate::tls::request::CheckedRequest;
use crate::tls::spiffe::{Role, SpiffeId};
use crate::tls::validity::Validity;
use crate::tls::verify::TrustBundle;

/// The maximum lifetime of a leaf certificate, which limits how long a stolen key is useful.
pub const CERTIFICATE_TTL_MAX: Duration = Duration::from_hours(24);

impl Role {
    /// The lifetime of a certificate with this role, unless policy sets a shorter one.
    pub const fn certificate_ttl(self) -> Duration {
        match self {
            Self::Agent => Duration::from_hours(24),
            Self::Coordinator | Self::Depot | Self::Operator => Duration::from_hours(12),
            Self::Issuer => super::ISSUER_TTL,
        }
    }
}

/// The key and certificate of an issuer.
pub struct Issuer {
    certificate: CertificateDer<'static>,
    parsed: NamedCertificate,
    key: PrivateKey,
}

impl Issuer {
    /// Parses an issuer's certificate and private key from PEM.
    pub fn from_pem(certificate_pem: &str, key_pem: &str) -> Result<Self, AuthorityError> {
        let certificate = pem::read_certificate(certificate_pem)?;
        let parsed = NamedCertificate::read(&certificate).map_err(|source| AuthorityError::Certificate { source })?;
        Self::assemble(&parsed.id, certificate, PrivateKey::from_pem(key_pem)?)
    }

    /// Builds an issuer from its certificate, which the root CA has signed, and its private key, which stayed on this
    /// member.
    pub(in crate::tls) fn assemble(
        id: &SpiffeId,
        certificate: CertificateDer<'static>,
        key: PrivateKey,
    ) -> Result<Self, AuthorityError> {
        let parsed = NamedCertificate::read(&certificate).map_err(|source| AuthorityError::Certificate { source })?;
        if parsed.id != *id || parsed.id.role != Role::Issuer || !parsed.is_authority {
            return Err(AuthorityError::NotItsCertificate);
        }
        if parsed.public != key.public()? {
            return Err(AuthorityError::NotItsKey);
        }
        Ok(Self { certificate, parsed, key })
    }

    /// The issuer's SPIFFE id.
    pub const fn id(&self) -> &SpiffeId {
        &self.parsed.id
    }

    /// The validity period of the issuer's certificate.
    pub const fn validity(&self) -> Validity {
        self.parsed.validity
    }

    /// The issuer's parsed certificate.
    pub const fn certificate(&self) -> &NamedCertificate {
        &self.parsed
    }

    /// Returns this issuer with a new certificate. The certificate must have the issuer's name and key, and be signed
    /// by one of `roots`.
    pub fn with_certificate(&self, certificate_pem: &str, roots: &TrustBundle) -> Result<Self, AuthorityError> {
        let certificate = pem::read_certificate(certificate_pem)?;
        if !roots.has_signed(&certificate) {
            return Err(AuthorityError::OtherRoot);
        }
        Self::assemble(&self.parsed.id, certificate, PrivateKey::from_pem(&self.key.to_pem())?)
    }

    /// The certificate in PEM. It is public.
    pub fn certificate_pem(&self) -> String {
        pem::write("CERTIFICATE", &self.certificate).to_string()
    }

    /// The private key in PEM. It must not leave the member.
    pub fn key_pem(&self) -> Zeroizing<String> {
        self.key.to_pem()
    }

    /// Signs a leaf (end-entity) certificate that is valid for `ttl`, or until the issuer expires if that is sooner.
    pub fn issue(
        &self,
        request: &CheckedRequest,
        ttl: Duration,
        now: WallTime,
        entropy: &dyn Entropy,
    ) -> Result<CertificateChain, AuthorityError> {
        let id = request.id();
        if id.role == Role::Issuer {
            return Err(AuthorityError::RoleNotSigned { role: id.role });
        }
        check_scope(&self.parsed.id.trust_domain, self.parsed.validity, id, now)?;
        if ttl < Duration::from_secs(1) || ttl > CERTIFICATE_TTL_MAX {
            return Err(AuthorityError::TtlOutOfRange { ttl });
        }
        let validity = Validity::around(now, BACKDATED, ttl)?.ending_within(self.parsed.validity);
        let mut params = params(&id.to_string(), validity, entropy)?;
        params.serial_number = Some(SerialNumber::from_slice(&request.bind_serial(draw_serial(entropy)?)));
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        let signer = Signer::from_ca_cert_der(&self.certificate, &self.key).map_err(AuthorityError::not_written)?;
        let leaf = params.signed_by(&request.public, &signer).map_err(AuthorityError::not_written)?;
        Ok(CertificateChain::new(leaf.into(), self.certificate.clone()))
    }
}

impl fmt::Debug for Issuer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Issuer({}, key not shown)", self.parsed.id)
    }
}
